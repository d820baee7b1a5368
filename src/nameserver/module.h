/* Runs the DNS worker threads, rotates the DNS cookie secret, and logs response rate limiting. */
#ifndef NAMESERVER_MODULE_H
#define NAMESERVER_MODULE_H

#include "nameserver/worker.h"
#include "sys/module.h"

extern const struct module nameserver_module;

struct nameserver {
    struct worker **workers;
    unsigned n_workers;

    /* The remaining members are private to module.c. */
    struct module_env *env;
    struct ev_timer rrl_review, secret_rotation;
    struct rrl_networks limited;         /* Networks that are being rate limited. Written by the workers. */
    struct cookie_secrets generated;     /* Random secrets, used if [dns] cookie_secret_file is not set. */
    const struct cookie_secrets *loaded; /* Secrets from [dns] cookie_secret_file, or NULL. */
    uint64_t stalled_since_ms;           /* Start of the publishing stall that was logged, or 0. */
};

#endif
