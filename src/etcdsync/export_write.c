/* Writes the exported keys to etcd under one lease, one batch at a time. A batch is a transaction with a nested
 * transaction for each of up to EXPORT_BATCH keys:
 *
 *     compare    MOD(key) == last known revision
 *     then       put or delete
 *     otherwise  get; the key is queued again with the revision found
 *
 * The comparison makes delayed writes harmless, whether they come from a previous writer or their response was lost.
 *
 * - If a response is lost, all keys of the batch are queued again. A delayed create could still commit after the key is
 *   deleted, because the key is absent again, so the delete is repeated VERIFY_MS later.
 * - If the lease expires during an etcd outage, all keys are rewritten under a new lease.
 * - A previous writer's lease is kept alive until all keys are taken over, which may take longer than its TTL.
 * - Each key is verified every VERIFY_MS, in case another program has changed or deleted it.
 * - If two registries export the same key, the last writer keeps it, as the key's lease shows. The other registry
 *   writes it again when it disappears. */
#include "etcdsync/export_private.h"

#define CALL_MS      5000
#define RETRY_MS     1000 /* Delay after a failed etcd call. */
#define VERIFY_MS    60000
#define RENEWALS     3    /* Number of keepalives per lease TTL. */
#define OLD_LEASE_MS 5000 /* Keepalive interval for a previous writer's lease. */

/* ── status reporting ── */

static void fail(struct export *x, const char *reason)
{
    x->counts.failures++;
    x->write_ms = x->now_ms + RETRY_MS;
    if (!x->is_failing)
        x->sink.report(x->sink.arg, reason);
    x->is_failing = true;
}

static void succeed(struct export *x)
{
    if (x->is_failing)
        x->sink.report(x->sink.arg, NULL);
    x->is_failing = false;
}

/* ── the lease ── */

/* Schedules the next grant or keepalive. */
static void schedule_lease(struct export *x, int code, int64_t ttl_s)
{
    x->is_leasing = false;
    x->lease_ms = x->now_ms + (code == 0 ? (uint64_t)ttl_s * 1000 / RENEWALS : RETRY_MS);
}

static void on_granted(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct export *x = arg;
    schedule_lease(x, code, ttl_s);
    if (code != 0) {
        fail(x, reason);
    } else if (x->is_writer) { /* Otherwise the unused lease expires by itself. */
        x->lease = lease;
        while (!list_is_empty(&x->synced))
            export_key_queue(x, CONTAINER_OF(x->synced.next, struct export_key, link));
    }
    x->sink.wake(x->sink.arg);
}

static void on_renewed(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct export *x = arg;
    (void)lease;
    if (code == 0 && ttl_s == 0)
        x->lease = 0;
    schedule_lease(x, code, x->lease != 0 ? ttl_s : 0); /* If there is no lease any more, request one immediately. */
    if (code != 0)
        fail(x, reason);
    else if (list_is_empty(&x->pending) && !x->is_writing) /* With writes pending, their result decides instead. */
        succeed(x);
    x->sink.wake(x->sink.arg);
}

static void maintain_lease(struct export *x)
{
    if (x->is_leasing || x->now_ms < x->lease_ms)
        return;
    x->is_leasing = true;
    if (x->lease == 0)
        x->etcd->vtable->grant(x->etcd, x->options.ttl_s, CALL_MS, on_granted, x);
    else
        x->etcd->vtable->keepalive(x->etcd, x->lease, CALL_MS, on_renewed, x);
}

static void on_old_renewed(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    (void)arg, (void)code, (void)reason, (void)lease, (void)ttl_s; /* The keepalive is best effort. */
}

/* Keeps the previous writer's lease alive until the takeover is complete. Obsolete keys then expire with it. */
static void renew_old_lease(struct export *x)
{
    if (list_is_empty(&x->pending) && !x->is_writing && !x->is_walking)
        x->has_taken_over = true;
    if (x->has_taken_over || x->old_lease == 0 || x->now_ms < x->old_lease_ms)
        return;
    x->old_lease_ms = x->now_ms + OLD_LEASE_MS;
    x->etcd->vtable->keepalive(x->etcd, x->old_lease, CALL_MS, on_old_renewed, x);
}

/* ── batches ── */

/* Frees a deleted key, or keeps it for a second delete if a put with an unknown outcome may still commit. */
static void finish_delete(struct export *x, struct export_key *k)
{
    if (x->now_ms < x->in_doubt_ms)
        export_key_synced(x, k);
    else
        export_key_free(x, k);
}

/* Handles the key that a verification or a failed comparison has read. `kv` is NULL if the key is absent. */
static void handle_read(struct export *x, struct export_key *k, const struct etcd_kv *kv)
{
    /* A key without a lease is a copy, such as from `etcdctl make-mirror`. Treat it as ours, or it would stay
     * forever. */
    bool is_ours = kv != NULL && (kv->lease == x->lease || kv->lease == 0);
    if (kv != NULL && !is_ours)
        x->old_lease = kv->lease;
    if (k->is_written && kv != NULL && (kv->mod_revision == k->mod || !is_ours)) {
        export_key_synced(x, k);
    } else if (k->spec == NULL && !is_ours) {
        finish_delete(x, k);
    } else {
        k->mod = kv != NULL ? kv->mod_revision : 0;
        export_key_queue(x, k);
    }
}

static void handle_written(struct export *x, struct export_key *k, bool is_put, int64_t revision)
{
    bool is_changed = !list_is_empty(&k->link);
    k->mod = is_put ? revision : 0;
    x->counts.writes++;
    if (is_changed)
        return;
    k->is_written = is_put;
    if (is_put)
        export_key_synced(x, k);
    else
        finish_delete(x, k);
}

static void on_written(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct export *x = arg;
    x->is_writing = false;
    if (code == 0) {
        succeed(x);
    } else {
        fail(x, reason);
        x->in_doubt_ms = x->now_ms + VERIFY_MS;
        x->lease_ms = x->now_ms; /* Check immediately whether the lease still exists. */
    }
    for (size_t i = 0; i < x->n_batch; i++) {
        struct export_key *k = x->batch[i];
        const struct etcd_op_result *r = code == 0 ? &result->ops[i] : NULL;
        if (k == NULL)
            continue;
        if (r == NULL)
            export_key_queue(x, k);
        else if (r->type != ETCD_TXN)
            handle_read(x, k, r->kv);
        else if (r->txn->succeeded)
            handle_written(x, k, r->txn->ops[0].type == ETCD_PUT, result->header.revision);
        else
            handle_read(x, k, r->txn->ops[0].kv);
    }
    x->sink.wake(x->sink.arg);
}

/* The nested transaction for one key of a batch. */
struct export_txn {
    struct etcd_compare compare;
    struct etcd_op change, get;
    struct etcd_txn txn;
    size_t value; /* Offset of the key's value in export.values. */
};

static void prepare(struct export *x, struct export_key *k, struct export_txn *p)
{
    p->value = x->values.len;
    p->get = (struct etcd_op){.type = ETCD_GET, .key = k->key, .key_len = k->len};
    p->change = (struct etcd_op){.type = k->spec != NULL ? ETCD_PUT : ETCD_DELETE, .key = k->key, .key_len = k->len};
    if (k->spec != NULL) {
        export_value(k->source, k->spec, k->weight, k->priority, k->ttl_s, &x->values);
        p->change.value_len = x->values.len - p->value;
        p->change.lease = k->lease = x->lease;
    }
    p->compare = (struct etcd_compare){ETCD_MOD, k->key, k->len, k->mod};
    p->txn = (struct etcd_txn){.compares = &p->compare,
                               .n_compares = 1,
                               .then = &p->change,
                               .n_then = 1,
                               .otherwise = &p->get,
                               .n_otherwise = 1};
}

/* Returns the next key to write or verify, or NULL. Keys at half of VERIFY_MS join a batch that is being sent anyway,
 * so that verifications are grouped. */
static struct list *next_due(const struct export *x, bool is_first)
{
    struct list *oldest = x->synced.next;
    if (!list_is_empty(&x->pending))
        return x->pending.next;
    uint64_t age_ms = is_first ? VERIFY_MS : VERIFY_MS / 2;
    return oldest != &x->synced && x->now_ms >= CONTAINER_OF(oldest, struct export_key, link)->verified_ms + age_ms
               ? oldest
               : NULL;
}

static void send_batch(struct export *x)
{
    struct export_txn txns[EXPORT_BATCH];
    struct etcd_op ops[EXPORT_BATCH];
    struct list *next;
    size_t n = 0;
    buf_reset(&x->values);
    for (; n < EXPORT_BATCH && (next = next_due(x, n == 0)) != NULL; n++) {
        struct export_key *k = x->batch[n] = CONTAINER_OF(next, struct export_key, link);
        list_remove(next);
        prepare(x, k, &txns[n]);
        ops[n] = k->is_written ? txns[n].get : (struct etcd_op){.type = ETCD_TXN, .txn = &txns[n].txn};
    }
    x->n_batch = n;
    if (n == 0)
        return;
    if (x->values.failed) {
        on_written(x, ERR_NOMEM, err_string(ERR_NOMEM), NULL);
        return;
    }
    for (size_t i = 0; i < n; i++)
        txns[i].change.value = txns[i].change.value_len > 0 ? (const char *)x->values.data + txns[i].value : NULL;
    x->is_writing = true;
    x->etcd->vtable->txn(x->etcd, &(struct etcd_txn){.then = ops, .n_then = n}, CALL_MS, on_written, x);
}

void export_write_due(struct export *x)
{
    maintain_lease(x);
    renew_old_lease(x);
    if (x->lease != 0 && !x->is_writing && x->now_ms >= x->write_ms)
        send_batch(x);
}

uint64_t export_write_ms(const struct export *x)
{
    const struct list *oldest = x->synced.next;
    uint64_t lease_ms = x->is_leasing ? UINT64_MAX : x->lease_ms, write_ms = UINT64_MAX;
    if (!list_is_empty(&x->pending))
        write_ms = x->write_ms;
    else if (oldest != &x->synced)
        write_ms = CONTAINER_OF((uintptr_t)oldest, struct export_key, link)->verified_ms + VERIFY_MS;
    write_ms = write_ms > x->write_ms ? write_ms : x->write_ms;
    if (x->lease == 0 || x->is_writing)
        write_ms = UINT64_MAX;
    return lease_ms < write_ms ? lease_ms : write_ms;
}
