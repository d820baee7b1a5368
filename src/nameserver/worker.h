/* A worker: a thread with its own event loop that answers DNS on its own sockets. Workers share nothing but the
 * published answers, which they read under RCU (QSBR: registered while they live, offline while they wait). */
#ifndef NAMESERVER_WORKER_H
#define NAMESERVER_WORKER_H

#include "answer/db/db.h"
#include "base/err.h"
#include "base/metrics.h"
#include "forward/io/acl.h"
#include "nameserver/counters.h"
#include "nameserver/tcp.h"
#include "net/acl.h"
#include "net/listen.h"

struct worker;

struct worker_options { /* can be changed while it runs */
    struct acl acl;
    struct acl_outside outside;
    struct forward_options forward;
    struct tcp_options tcp;
    struct acl unlimited; /* whoever is not limited to `rate` */
    uint32_t rate;        /* answers a second to a network of others; 0: `unlimited` has everybody */
    struct cookie_secrets cookie_secrets;
};

#define WORKER_ANYWHERE (-1)

struct worker_parts {
    struct answer_reader *reader; /* borrowed until worker_free */
    void (*wake)(void *arg);      /* tells the control thread, from the worker's, that names are wanted */
    void *wake_arg;
    uint64_t key;                     /* for hashing client addresses */
    struct limited_networks *limited; /* of all workers */
    int cpu;                          /* the processor to pin it to, or WORKER_ANYWHERE */
};

/* Whether the process may use this processor; control thread. */
bool worker_may_use(unsigned cpu);
/* Control thread. The worker does not run yet, but its sockets wait in its loop. ERR_NOMEM, ERR_IO. */
int worker_new(const struct worker_parts *parts, const struct worker_options *o, struct worker **out) MUST_CHECK;
/* Before worker_start; any number of pairs. Both sockets stay the caller's, to close after worker_free. */
int worker_listen(struct worker *w, const struct listen_pair *pair, bool is_wildcard) MUST_CHECK;
int worker_start(struct worker *w, struct err *e) MUST_CHECK;
/* Other options; the worker takes them in its next loop turn. Any thread. */
void worker_configure(struct worker *w, const struct worker_options *o);
/* Names that it wanted were built. Any thread. */
void worker_wake(struct worker *w);
/* Takes nothing more from its sockets, and answers what it has taken. `wake` is called at each stage. Any thread. */
void worker_finish(struct worker *w);
enum worker_stage { WORKER_SERVES, WORKER_FINISHES, WORKER_IS_DONE };
enum worker_stage worker_stage(const struct worker *w); /* any thread */
/* Ends the thread, if it runs, and frees all. The caller must be offline for RCU, or not registered. */
void worker_free(struct worker *w);
int worker_cpu(const struct worker *w); /* WORKER_ANYWHERE: not pinned */
/* Any thread, until worker_free. */
const struct io_counters *worker_counters(const struct worker *w);
const struct forward *worker_forward(const struct worker *w);

extern const struct metric_table nameserver_metrics;
void workers_collect(struct worker *const *workers, unsigned n, struct metric_sink *sink);

#endif
