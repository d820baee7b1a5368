/* Runs the DNS worker threads, rotates the DNS cookie secret, and logs response rate limiting. */
#ifndef NAMESERVER_WORKERS_MODULE_H
#define NAMESERVER_WORKERS_MODULE_H

#include "nameserver/forward/io/module.h"
#include "nameserver/workers/flush.h"
#include "nameserver/workers/worker.h"
#include "nameserver/publish/publish.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/sys/module.h"

struct nameserver;

struct nameserver_module_deps {
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    const struct sockets *sockets;
    const struct hostnet *hostnet;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct forwarding *forwarding;
    struct flusher *flusher;
    struct query_ring *const *query_rings;   /* one for each worker */
    struct caller_feed *const *caller_feeds; /* likewise */
    unsigned n_workers;
};

extern const struct module nameserver_module;
/* Starts the worker threads, and the timers for the cookie secret and for the logging of rate limits. After an error,
 * the module's stop function releases what was started. */
int nameserver_module_start(struct nameserver *n, const struct nameserver_module_deps *deps,
                            const struct module_settings *settings, struct err *e) MUST_CHECK;

struct nameserver {
    struct worker **workers;
    unsigned n_workers;

    /* The remaining members are private to module.c. */
    struct nameserver_module_deps deps;
    const struct config *config;
    struct connection_limits limits;
    struct ev_timer rrl_review, secret_rotation;
    struct rrl_networks limited;         /* Networks that are being rate limited. Written by the workers. */
    struct cookie_secrets generated;     /* Random secrets, used if [dns] cookie_secret_file is not set. */
    const struct cookie_secrets *loaded; /* Secrets from [dns] cookie_secret_file, or NULL. */
    uint64_t stalled_since_ms;           /* Start of the publishing stall that was logged, or 0. */
};

void nameserver_drain(struct nameserver *n, enum worker_drain drain); /* Calls worker_drain for all workers. */
enum worker_stage nameserver_stage(const struct nameserver *n);       /* Returns that of the least advanced worker. */

#endif
