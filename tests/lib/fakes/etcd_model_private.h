/* What the parts of the model share: calls and how they travel (etcd_model.c), watches (etcd_model_watch.c), and what
 * is at their other end (etcd_model_server.c). */
#ifndef TESTS_LIB_FAKES_ETCD_MODEL_PRIVATE_H
#define TESTS_LIB_FAKES_ETCD_MODEL_PRIVATE_H

#include "tests/lib/fakes/etcd_model.h"

#define MESSAGE_US 100 /* the quickest one */

struct etcd_model {
    struct vtime *time;
    struct rng rng;
    struct etcd_faults faults;
    struct etcd_store store;
    struct list clients;
    struct vtimer leader; /* armed: there is none, but will be */
    struct vtimer expiry; /* of the lease that ends next */
    bool has_majority;
    int64_t next_lease;
    unsigned n_members;
    unsigned n_clients; /* that there ever were */
    uint64_t term;
};

struct etcd_client {
    struct etcd etcd; /* first */
    struct etcd_model *model;
    struct vhost *host;
    struct list link, calls, watchers; /* `calls`: whose end it has not heard yet */
    unsigned number;                   /* from 1 */
    bool is_cut, is_back_cut, is_ended, is_disconnected;
    unsigned n_calls; /* also those whose end it has heard, while their requests travel */
    uint64_t n_asked; /* calls that there ever were */
};

static inline struct etcd_client *client_of(struct etcd *e)
{
    return (struct etcd_client *)(void *)e;
}

/* How long a message travels. */
uint64_t model_travel_us(struct etcd_model *m);
bool model_has_leader(const struct etcd_model *m);

enum kind { CALL_RANGE, CALL_TXN, CALL_GRANT, CALL_KEEPALIVE, CALL_REVOKE, CALL_STATUS, CALL_COMPACT };

struct call {
    struct etcd_client *client;
    struct list link;
    struct arena arena; /* of request and result */
    enum kind kind;
    union {
        struct etcd_range range;
        struct etcd_txn *txn;
        int64_t number; /* lease, time to live, revision or endpoint */
    } ask;
    union {
        struct etcd_range_result range;
        struct etcd_txn_result txn;
        struct etcd_status status;
        int64_t lease[2]; /* and its time to live */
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
    const char *why;
    struct vtimer request, answer, deadline;
    uint64_t cluster; /* that it was sent to: one that was restored is another */
    bool is_heard;    /* the client has had its answer */
};

/* It has arrived: `result`, or `code` and `why`. */
void model_do_call(struct call *c);
/* The connection broke: those on their way end soon. */
void model_break_calls(struct etcd_client *client);

/* Watches. */
struct etcd_watcher *model_watch(struct etcd *e, const struct etcd_watch *w, const struct etcd_watch_handler *h);
void model_cancel(struct etcd_watcher *w);
void model_watch_committed(struct etcd_model *m); /* there are new revisions */
void model_watch_troubled(struct etcd_client *c); /* cut, or no leader: they end after a while, unless that is over */
void model_watch_reset(struct etcd_client *c);    /* the connection broke: they end now */

#endif
