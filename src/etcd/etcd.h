/* etcd v3 as this program needs it: a table of functions, with plain structs in place of its protobuf messages.
 * etcd/io/client.h speaks to real members; tests/lib/fakes/etcd_model.h is one on virtual time. One test body runs
 * against both.
 *
 * Every call is asynchronous. `done` is called once, from the loop, never from within the call; what it is given is
 * valid until it returns. A call that is not cancelled always ends: by its answer, or by ERR_UNAVAILABLE after
 * timeout_ms. Then nobody knows whether a write was done; only another read, or a write that compares, can tell.
 * Likewise after ERR_LIMIT, at once: etcd's quota is used up, which it also says of the write that did so. Control
 * thread only. */
#ifndef ETCD_ETCD_H
#define ETCD_ETCD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define ETCD_TXN_OPS 128 /* --max-txn-ops, of each level; etcd refuses more */

struct etcd_kv {
    const char *key; /* not terminated */
    size_t key_len;
    const char *value;
    size_t value_len;
    int64_t create_revision, mod_revision; /* mod_revision is that of the delete in an event that is one */
    int64_t lease;                         /* 0: none */
};

/* ── reading ── */

struct etcd_range {
    const char *key;
    size_t key_len;
    const char *end; /* exclusive; NULL: this key alone. etcd_prefix_end makes one */
    size_t end_len;
    int64_t revision;         /* 0: the newest */
    int64_t limit;            /* 0: none */
    int64_t min_mod_revision; /* 0: all */
    bool is_serializable;     /* the member's own copy, however old; also without a majority */
    bool keys_only, count_only;
};

struct etcd_header {
    uint64_t cluster; /* id: another one, or a smaller revision, means that etcd was replaced or restored */
    uint64_t member;
    int64_t revision; /* of the store when it answered */
};

struct etcd_range_result {
    struct etcd_header header;
    const struct etcd_kv *kvs; /* in the order of their keys */
    size_t n;
    int64_t count; /* of all in the range, whatever the limit */
    bool more;
};

/* `code`: 0, ERR_UNAVAILABLE, ERR_NOAUTH, ERR_NOTFOUND (the revision is compacted), ERR_BADARG (etcd refuses the
 * request as such). `why` is for people, "" if code is 0. `result` is NULL unless code is 0. */
typedef void etcd_range_done(void *arg, int code, const char *why, const struct etcd_range_result *result);

/* ── writing ── */

enum etcd_target { ETCD_MOD, ETCD_CREATE, ETCD_LEASE };

struct etcd_compare { /* all of a transaction must hold */
    enum etcd_target target;
    const char *key;
    size_t key_len;
    int64_t is; /* equal to this; ETCD_MOD, ETCD_CREATE: 0 if there is no such key */
};

enum etcd_op_type { ETCD_PUT, ETCD_DELETE, ETCD_GET, ETCD_TXN };

struct etcd_txn;

struct etcd_op {
    enum etcd_op_type type;
    const char *key; /* a key may be written once in a transaction, nested ones that exclude each other aside */
    size_t key_len;
    const char *value; /* ETCD_PUT */
    size_t value_len;
    int64_t lease;
    const struct etcd_txn *txn; /* ETCD_TXN: done or not on its own compares */
};

struct etcd_txn {
    const struct etcd_compare *compares;
    size_t n_compares;
    const struct etcd_op *then, *otherwise;
    size_t n_then, n_otherwise;
};

struct etcd_txn_result {
    struct etcd_header header;
    bool succeeded; /* the compares held: `then` was done */
    const struct etcd_op_result *ops;
    size_t n;
};

struct etcd_op_result {
    enum etcd_op_type type;
    const struct etcd_kv *kv;          /* ETCD_GET; NULL: there is none */
    const struct etcd_txn_result *txn; /* ETCD_TXN */
};

typedef void etcd_txn_done(void *arg, int code, const char *why, const struct etcd_txn_result *result);

/* ── watching ── */

struct etcd_event {
    bool is_delete;
    struct etcd_kv kv; /* of a delete only key and mod_revision */
};

struct etcd_watch {
    const char *key;
    size_t key_len;
    const char *end;
    size_t end_len;
    int64_t from; /* the first revision to tell of */
};

/* Events come in the order of their revisions, and all events of one revision in one call. */
struct etcd_watch_handler {
    void *arg;
    void (*events)(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n);
    /* No more events will come. ERR_NOTFOUND: `from` is compacted; ERR_UNAVAILABLE: connection lost, no leader, silent.
     * Not called after cancel. */
    void (*ended)(void *arg, int code, const char *why);
};

/* ── leases, and the members ── */

/* keepalive: ttl_s 0: the lease is gone. */
typedef void etcd_lease_done(void *arg, int code, const char *why, int64_t lease, int64_t ttl_s);

struct etcd_status {
    struct etcd_header header;
    const char *endpoint, *version;
    int64_t db_bytes, db_in_use_bytes;
    uint64_t leader; /* 0: none */
    uint64_t raft_term;
    bool has_no_space; /* an alarm: the quota is used up, writes are refused */
};
/* `status` of a member that does not answer has its endpoint alone, or is NULL. */
typedef void etcd_status_done(void *arg, int code, const char *why, const struct etcd_status *status);
typedef void etcd_done(void *arg, int code, const char *why);

struct etcd; /* each kind begins with `const struct etcd_vtable *vtable` */
struct etcd_watcher;

struct etcd_vtable {
    void (*range)(struct etcd *e, const struct etcd_range *r, uint32_t timeout_ms, etcd_range_done *done, void *arg);
    void (*txn)(struct etcd *e, const struct etcd_txn *t, uint32_t timeout_ms, etcd_txn_done *done, void *arg);
    /* NULL: no memory. Ends by `ended`, or by cancel, which may be called from within `events` and after `ended` must
     * not be. */
    struct etcd_watcher *(*watch)(struct etcd *e, const struct etcd_watch *w, const struct etcd_watch_handler *h);
    void (*cancel)(struct etcd_watcher *w);
    void (*grant)(struct etcd *e, int64_t ttl_s, uint32_t timeout_ms, etcd_lease_done *done, void *arg);
    void (*keepalive)(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_lease_done *done, void *arg);
    void (*revoke)(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_done *done, void *arg);
    /* Of one member, the n-th configured endpoint; ERR_BADARG: there are not so many. */
    void (*status)(struct etcd *e, size_t endpoint, uint32_t timeout_ms, etcd_status_done *done, void *arg);
    void (*compact)(struct etcd *e, int64_t revision, uint32_t timeout_ms, etcd_done *done, void *arg);
};

struct etcd {
    const struct etcd_vtable *vtable;
};

/* The end of the range of all keys that begin with `prefix`: the prefix with its last byte raised by one. `end` has
 * room for len; returns its length. The last byte must not be 255. */
size_t etcd_prefix_end(const char *prefix, size_t len, char *end);

#endif
