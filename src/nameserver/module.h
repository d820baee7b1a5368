/* Runs the DNS worker threads, rotates the DNS cookie secret, and logs response rate limiting. */
#ifndef NAMESERVER_MODULE_H
#define NAMESERVER_MODULE_H

#include "nameserver/worker.h"
#include "sys/module.h"

extern const struct module nameserver_module;

struct nameserver {
    struct worker **workers;
    unsigned n_workers;

    /* Private. */
    struct module_env *env;
    struct ev_timer rrl_review, secret_rotation;
    struct limited_networks limited;     /* written by the workers */
    struct cookie_secrets generated;     /* used without [dns] cookie_secret_file */
    const struct cookie_secrets *loaded; /* from that file, or NULL */
    uint64_t stalled_since_ms;           /* start of the publishing stall that was logged, or 0 */
};

#endif
