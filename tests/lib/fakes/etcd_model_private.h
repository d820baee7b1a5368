/* Declarations shared by the parts of the etcd model: client calls and message delivery (etcd_model.c), watches
 * (etcd_model_watch.c) and the server side (etcd_model_server.c). */
#ifndef TESTS_LIB_FAKES_ETCD_MODEL_PRIVATE_H
#define TESTS_LIB_FAKES_ETCD_MODEL_PRIVATE_H

#include "tests/lib/fakes/etcd_model.h"

#define LATENCY_MIN_US 100 /* Minimum one-way latency of a message. */

struct etcd_model {
    unsigned n_restores;
    struct vtime *time;
    struct rng rng;
    struct etcd_faults faults;
    struct etcd_store store;
    struct list clients;
    struct vtimer election; /* Armed during an election; fires when the new leader takes over. */
    struct vtimer expiry;   /* Fires when the next lease expires. */
    bool has_quorum;
    int64_t next_lease;
    unsigned n_members;
    unsigned n_clients; /* Total number of clients that have ever connected. */
    uint64_t term;
};

struct etcd_client {
    struct etcd etcd; /* Must be the first member, because client_of casts the pointer. */
    struct etcd_model *model;
    struct vhost *host;
    struct list link, calls, watchers; /* `calls` lists the calls whose callbacks have not run yet. */
    unsigned id;                       /* Unique client id, starting at 1. */
    bool is_send_blocked, is_receive_blocked, is_shut_down, is_disconnected;
    unsigned n_calls;     /* Allocated calls, including timed-out ones whose requests are still in flight. */
    uint64_t total_calls; /* Total number of calls that the client has made. */
};

static inline struct etcd_client *client_of(struct etcd *e)
{
    return (struct etcd_client *)(void *)e;
}

/* Returns a random one-way latency for a message, according to the fault settings. */
uint64_t model_latency_us(struct etcd_model *m);
bool model_has_leader(const struct etcd_model *m);

enum kind { CALL_RANGE, CALL_TXN, CALL_GRANT, CALL_KEEPALIVE, CALL_REVOKE, CALL_STATUS, CALL_COMPACT };

struct call {
    struct etcd_client *client;
    struct list link;
    struct arena arena; /* Memory for the request's arguments and its result. */
    enum kind kind;
    union {
        struct etcd_range range;
        struct etcd_txn *txn;
        int64_t number; /* Lease id, TTL, revision or endpoint index, depending on `kind`. */
    } args;
    union {
        struct etcd_range_result range;
        struct etcd_txn_result txn;
        struct etcd_status status;
        int64_t lease[2]; /* Lease id and TTL in seconds. */
    } result;
    union {
        etcd_range_done *range;
        etcd_txn_done *txn;
        etcd_lease_done *lease;
        etcd_status_done *status;
        etcd_done *plain;
    } done;
    void *arg;
    int code;
    const char *reason;
    struct vtimer request, response, deadline;
    unsigned n_restores; /* Its value in the model when the call was sent. A restore drops earlier calls. */
    bool is_completed;   /* The client's completion callback has run. */
};

/* Executes a request that has reached the server. Sets c->result, or c->code and c->reason on error. */
void model_execute(struct call *c);
/* Simulates a connection reset: the client's pending calls and watches fail after a short delay. */
void model_reset_connection(struct etcd_client *client);

/* ── watches ── */
struct etcd_watcher *model_watch(struct etcd *e, const struct etcd_watch *w, const struct etcd_watch_handler *h);
void model_cancel(struct etcd_watcher *w);
void model_watch_committed(struct etcd_model *m); /* Schedules delivery of new revisions to all watches. */
/* Called on a partition or leader loss. The client's watches fail after a few seconds unless the outage ends first. */
void model_watch_outage(struct etcd_client *c);
/* Called on a connection reset. The client's watches fail after one message delay. */
void model_watch_reset(struct etcd_client *c);

#endif
