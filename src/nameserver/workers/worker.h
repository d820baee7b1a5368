/* A worker is a thread with its own event loop that serves DNS on its own sockets. Workers share the answer database,
 * which they read under RCU (QSBR: a worker is offline while it waits for events). */
#ifndef NAMESERVER_WORKERS_WORKER_H
#define NAMESERVER_WORKERS_WORKER_H

#include "nameserver/answer/db/db.h"
#include "base/err.h"
#include "base/metrics.h"
#include "nameserver/forward/io/acl.h"
#include "nameserver/workers/counters.h"
#include "nameserver/workers/tcp.h"
#include "platform/net/acl.h"
#include "platform/net/listen.h"

struct worker;

struct worker_options { /* Settings that worker_configure can change at run time. */
    struct acl acl;
    struct forward_acl out_of_zone;
    struct forward_options forward;
    struct tcp_options tcp;
    struct acl rrl_exempt; /* Clients that are exempt from response rate limiting. */
    uint32_t rate;         /* Responses per second and client network. If 0, rrl_exempt must match all clients. */
    struct cookie_secrets cookie_secrets;
};

#define WORKER_ANY_CPU (-1)

struct worker_deps {
    struct answer_reader *reader; /* Borrowed until worker_free. */
    struct query_ring *log;       /* Borrowed until worker_free. */
    struct caller_feed *callers;  /* Borrowed until worker_free. */
    void (*wake)(void *arg);      /* Called on the worker thread at each new stage and after a flush. */
    void *wake_arg;
    uint64_t key;                 /* Random key for hashing client addresses. */
    struct rrl_networks *limited; /* Table of rate-limited networks, shared by all workers. */
    int cpu;                      /* The CPU to pin the thread to, or WORKER_ANY_CPU. */
};

/* Returns true if the CPU is in the process's affinity mask. Control thread only. */
bool worker_cpu_is_allowed(unsigned cpu);
/* Creates a worker without starting its thread. Returns 0 or ERR_IO. Control thread only. */
int worker_new(const struct worker_deps *deps, const struct worker_options *o, struct worker **out) MUST_CHECK;
/* Adds a UDP/TCP socket pair before worker_start. The caller closes both after worker_free. */
void worker_listen(struct worker *w, const struct listen_pair *pair, bool is_wildcard);
/* Starts the thread. Returns 0 or ERR_IO. */
int worker_start(struct worker *w, struct err *e) MUST_CHECK;
/* Copies new options, which the worker applies in its next event loop iteration. Thread-safe. */
void worker_configure(struct worker *w, const struct worker_options *o);
/* Makes the worker flush the lower-case `domain` from its forwarding cache, and call `wake` when it has done so. Its
 * previous flush must be complete. Control thread only. */
void worker_flush(struct worker *w, const struct dns_name *domain);
bool worker_is_flushing(const struct worker *w); /* Control thread only. */
/* Returns the number of responses that the latest flush has removed. It must be complete. Control thread only. */
uint64_t worker_flushed_responses(const struct worker *w);
enum worker_drain {
    DRAIN_NONE,
    DRAIN_TO_SUCCESSOR, /* In an upgrade: it reads no more queries, and also waits for its TCP connections. */
    DRAIN_TO_QUEUE,     /* It reads no more queries, because they can wait in sockets that outlive the process. */
    DRAIN_TO_CLOSE,     /* Nobody else would read the queries, so it answers those that need not wait. */
};
/* Makes the worker finish its pending queries. It calls `wake` at each new stage. Thread-safe. */
void worker_drain(struct worker *w, enum worker_drain drain);
enum worker_stage { WORKER_SERVING, WORKER_DRAINING, WORKER_DONE };
enum worker_stage worker_stage(const struct worker *w); /* Returns the shutdown progress. Thread-safe. */
/* Stops the thread, if running, and frees the worker. The caller must not be in an RCU read section. */
void worker_free(struct worker *w);
int worker_cpu(const struct worker *w); /* Returns the pinned CPU, or WORKER_ANY_CPU. */
/* Returns the worker's transport counters, which are valid until worker_free. Callable from any thread. */
const struct io_counters *worker_counters(const struct worker *w);
/* Returns the state of the worker's forwarder, which is valid until worker_free. Callable from any thread. */
const struct forward *worker_forward(const struct worker *w);

extern const struct metric_table nameserver_metrics;
/* Reports the transport metrics, summed over `n` workers. */
void workers_collect(struct worker *const *workers, unsigned n, struct metric_sink *sink);

#endif
