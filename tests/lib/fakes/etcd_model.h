/* An etcd v3 cluster on virtual time, for many clients: struct etcd_vtable of etcd/etcd.h with the semantics of the
 * real one (the same test body runs against both) and with its bad days. Each request and each answer travels by
 * itself, for a random time, and may be lost: a write may be done and nobody hear of it, or be done seconds after its
 * caller has given up.
 *
 *     struct etcd_model *m = etcd_model_new(&time, 3, seed);
 *     struct etcd *e = etcd_model_connect(m, &host);      // the client of one process
 *     e->vtable->range(e, ...);                           // done is called while vtime_step runs
 *     etcd_model_cut(e, true, true);
 *
 * All randomness comes from `seed`. For one thread. Aborts when memory runs out. */
#ifndef TESTS_LIB_FAKES_ETCD_MODEL_H
#define TESTS_LIB_FAKES_ETCD_MODEL_H

#include "etcd/etcd.h"
#include "tests/lib/c/virtual_time.h"
#include "tests/lib/fakes/etcd_store.h"

#define ETCD_MODEL_MEMBERS 5 /* at most */

/* May be changed at any time. All zero: each message takes a tenth of a millisecond, nothing is lost. */
struct etcd_faults {
    uint32_t delay_us;               /* a message takes up to so long */
    uint32_t late_permille, late_us; /* and so many up to so long */
    uint32_t lost_permille;          /* requests and answers, each */
    uint32_t dead_us;                /* what a process has sent just before it died may take up to so long */
    uint32_t old_permille, old_us;   /* serializable reads that see what was there up to so long ago */
    uint32_t repeat_permille;        /* a watch tells its last revisions again */
    uint32_t skip_permille;          /* a watch leaves a revision out: a bug that etcd has had */
    bool is_full;                    /* its quota is used up: no transaction is done */
    const char *blind;               /* compares of keys with this in their names always hold; NULL: none do */
};

struct etcd_model;

struct etcd_model *etcd_model_new(struct vtime *time, unsigned n_members, uint64_t seed);
void etcd_model_free(struct etcd_model *m); /* after all its clients */
struct etcd_faults *etcd_model_faults(struct etcd_model *m);
/* Another one after a restore; valid until then. */
const struct etcd_store *etcd_model_store(const struct etcd_model *m);

/* ── clients ── */

/* `host`: the process, in which its callbacks run; NULL: it cannot be stopped. */
struct etcd *etcd_model_connect(struct etcd_model *m, struct vhost *host);
unsigned etcd_model_number(const struct etcd *e); /* who it is in the store's log */
uint64_t etcd_model_asked(const struct etcd *e);  /* how many calls it has made; watches are none */
/* The process ends: each call on its way gets its `done` with ERR_UNAVAILABLE, now; what it does then is not sent, and
 * is ended likewise. Requests that were sent may still be done. */
void etcd_model_end(struct etcd *e);
void etcd_model_disconnect(struct etcd *e); /* after etcd_model_end; its watches must have been cancelled */
/* The links from this client to etcd, and back. Messages on their way arrive when the link is back, or never. */
void etcd_model_cut(struct etcd *e, bool is_cut, bool is_back_cut);

/* ── etcd's bad days ── */

/* Without a majority only serializable reads are answered. When it is back all leases begin anew. */
void etcd_model_set_majority(struct etcd_model *m, bool has_majority);
/* No majority for up to two seconds, and all leases begin anew. */
void etcd_model_change_leader(struct etcd_model *m);
/* Drops all history but the newest `kept` revisions. */
void etcd_model_compact(struct etcd_model *m, int64_t kept);
/* All is again as it was at that moment, under another cluster id; all connections break. 0: an empty etcd. */
void etcd_model_restore(struct etcd_model *m, uint64_t at_us);

#endif
