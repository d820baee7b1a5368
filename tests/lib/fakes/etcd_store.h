/* The keys of an etcd with all their history: what its members agree on, without network, members or time.
 * tests/lib/fakes/etcd_model.h puts those around it. The log is public, so that a test can check what was written, when
 * and by whom. */
#ifndef TESTS_LIB_FAKES_ETCD_STORE_H
#define TESTS_LIB_FAKES_ETCD_STORE_H

#include "etcd/etcd.h"
#include "base/arena.h"

struct etcd_change {
    struct etcd_kv kv; /* of a delete: key and mod_revision */
    bool is_delete;
    bool is_swap;   /* the version of this very key was compared */
    bool is_fenced; /* and so was another key */
    uint64_t at_us;
    unsigned by;   /* number of the client; 0: a lease has ended */
    size_t before; /* the change of this key before: its place in the log, from 1; 0: none */
};

struct etcd_store_key {
    const char *name;
    size_t len;
    size_t last; /* its newest change: place in the log, from 1 */
};

struct etcd_store_lease {
    int64_t id, ttl_s;
    uint64_t granted_us, ended_us; /* UINT64_MAX: it lives */
    uint64_t due_us;               /* keepalives are too late from then on */
    uint64_t late_us;              /* and so much later its keys go */
};

struct etcd_store {
    struct etcd_change *log; /* in the order of revisions */
    size_t n, cap;
    struct etcd_store_key *keys; /* sorted; also those that are deleted */
    size_t n_keys, keys_cap;
    struct etcd_store_lease *leases; /* also those that have ended */
    size_t n_leases, leases_cap;
    int64_t revision, compacted;
    uint64_t cluster;
    struct arena arena; /* of names and values */
    const char *blind;  /* a fault, see struct etcd_faults */
};

/* Who writes, and when. */
struct etcd_author {
    unsigned by;
    uint64_t now_us;
};

void etcd_store_init(struct etcd_store *s, uint64_t cluster);
void etcd_store_fini(struct etcd_store *s);
/* What `from` was at that moment, as a snapshot that is put back: its leases begin anew. */
void etcd_store_restore(struct etcd_store *s, const struct etcd_store *from, uint64_t at_us, uint64_t now_us,
                        uint64_t cluster);

/* The key as it was at that revision; NULL: it was not there. */
const struct etcd_kv *etcd_store_get(const struct etcd_store *s, const char *key, size_t len, int64_t revision);
/* The newest change of a key, a delete, too; NULL: there never was one. */
const struct etcd_change *etcd_store_last(const struct etcd_store *s, const char *key, size_t len);
/* The one before it. */
static inline const struct etcd_change *etcd_store_before(const struct etcd_store *s, const struct etcd_change *c)
{
    return c->before > 0 ? &s->log[c->before - 1] : NULL;
}
/* The newest revision at that moment. */
int64_t etcd_store_revision_at(const struct etcd_store *s, uint64_t at_us);

/* As the calls of struct etcd_vtable: their codes, with the reason in *why. Results are in `a` and share no memory with
 * the store. `newest`: what the member that answers has. */
int etcd_store_range(const struct etcd_store *s, const struct etcd_range *r, int64_t newest, struct arena *a,
                     struct etcd_range_result *out, const char **why);
int etcd_store_txn(struct etcd_store *s, const struct etcd_txn *t, const struct etcd_author *author, struct arena *a,
                   struct etcd_txn_result *out, const char **why);
/* A deep copy. */
struct etcd_txn *etcd_txn_copy(struct arena *a, const struct etcd_txn *t);
struct etcd_kv etcd_kv_copy(struct arena *a, const struct etcd_kv *kv);

struct etcd_store_lease *etcd_store_lease(const struct etcd_store *s, int64_t id); /* NULL: there is none that lives */
struct etcd_store_lease *etcd_store_grant(struct etcd_store *s, int64_t id, int64_t ttl_s, uint64_t now_us);
/* Its keys go with it, in one revision. */
void etcd_store_revoke(struct etcd_store *s, struct etcd_store_lease *l, const struct etcd_author *author);

#endif
