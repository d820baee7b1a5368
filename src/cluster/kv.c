/* Key-value state outside the registry (store_vtable.kv_put), stored as kept/KEY. Every node replicates it, so that the
 * next leader can continue from it.
 *
 * The changes of one event loop iteration are written in one transaction, which compares the fence (session.c) like
 * every write. If it contains a leader-only key, it also compares the leader key. Only one transaction is in flight at
 * a time, which preserves the order.
 *
 * If the outcome of a transaction is unknown, the node advances the fence so that it cannot commit later, and resends
 * the values. If another node has become the leader, unsaved leader-only values are dropped, because that node has
 * continued from the stored state. */
#include "cluster/private.h"

#include <string.h>

#define OPS_MAX   100          /* Maximum operations per transaction; must not exceed ETCD_TXN_OPS. */
#define BYTES_MAX (512 * 1024) /* Approximate limit on value bytes per transaction; etcd accepts 1.5 MiB. */

static bool is_led_by_other(const struct cluster *c)
{
    return c->leader.node != NULL && c->leader.node != c->self;
}

int cluster_kv_put(struct store *s, const char *key, const void *value, size_t len)
{
    struct cluster *c = (struct cluster *)(void *)s;
    if (!kv_any_node_may_write(key) && is_led_by_other(c))
        return ERR_UNAVAILABLE;
    int rc = kv_set(&c->kv.unsaved, key, value, len);
    if (rc == 0)
        cluster_wake(c);
    return rc;
}

int cluster_kv_load(struct store *s, kv_visit_fn *each, void *arg, struct err *e)
{
    const struct cluster *c = (const struct cluster *)(void *)s;
    (void)e;
    int rc = kv_each(&c->kv.stored, each, arg);
    rc = rc == 0 ? kv_each(&c->kv.sending, each, arg) : rc;
    return rc == 0 ? kv_each(&c->kv.unsaved, each, arg) : rc;
}

/* ── writing ── */

static void drop_leader_only(struct kv *k)
{
    LIST_FOR_EACH_SAFE (struct kv_entry, v, &k->values, link)
        if (!kv_any_node_may_write(v->key))
            kv_remove(k, v);
}

void cluster_kv_on_leader(struct cluster *c)
{
    if (is_led_by_other(c))
        drop_leader_only(&c->kv.unsaved);
}

static void on_written(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    struct cluster_kv *v = &c->kv;
    v->is_pending = false;
    cluster_wake(c);
    if (etcd_succeeded(c, code, reason) && result->succeeded) {
        etcd_clear_full(c);
        kv_clear(&v->sending);
        retry_reset(&v->retry);
        return;
    }
    if (code == 0 || code == ERR_UNAVAILABLE) {
        session_advance_fence(c, v->fence);
        v->stale_fence = v->fence;
    }
    kv_merge_older(&v->unsaved, &v->sending);
    cluster_kv_on_leader(c);
    retry_later(c, &v->retry);
}

/* Moves the next batch from `unsaved` to `sending` and counts it in `*n`. Leader-only values stay queued while this
 * node is not the leader, since it may be re-elected. Returns true if the batch contains a leader-only value. */
static bool fill_batch(struct cluster *c, size_t *n)
{
    struct cluster_kv *v = &c->kv;
    bool has_leader_only = false;
    size_t bytes = 0;
    for (struct list *at = v->unsaved.values.next, *next; at != &v->unsaved.values && *n < OPS_MAX && bytes < BYTES_MAX;
         at = next) {
        struct kv_entry *entry = CONTAINER_OF(at, struct kv_entry, link);
        next = at->next;
        if (!kv_any_node_may_write(entry->key) && !cluster_is_leader(c))
            continue;
        has_leader_only = has_leader_only || !kv_any_node_may_write(entry->key);
        bytes += entry->len;
        kv_move(&v->sending, &v->unsaved, entry);
        ++*n;
    }
    return has_leader_only;
}

void cluster_kv_begin(struct cluster *c)
{
    struct cluster_kv *v = &c->kv;
    char keys[OPS_MAX][KEY_MAX], self[KEY_MAX], leader[KEY_MAX];
    struct etcd_op ops[OPS_MAX];
    size_t n = 0;
    int64_t fence = session_fence(c);
    if (v->is_pending || list_is_empty(&v->unsaved.values) || fence == 0 || fence == v->stale_fence ||
        !is_due(c, v->retry.at_ms))
        return;
    bool has_leader_only = fill_batch(c, &n);
    if (n == 0)
        return;
    size_t i = 0;
    for (struct list *at = v->sending.values.next; at != &v->sending.values; at = at->next, i++) {
        const struct kv_entry *entry = CONTAINER_OF(at, struct kv_entry, link);
        ops[i] = (struct etcd_op){.type = entry->len > 0 ? ETCD_PUT : ETCD_DELETE,
                                  .key = keys[i],
                                  .key_len = key_name(c, "kept/", entry->key, keys[i]),
                                  .value = entry->data,
                                  .value_len = entry->len};
    }
    const struct etcd_compare compares[] = {
        {ETCD_MOD, self, key_name(c, "nodes/", c->options.node, self), fence},
        {ETCD_MOD, leader, key_name(c, "leader", "", leader), c->leader.mod},
    };
    const struct etcd_txn txn = {.compares = compares, .n_compares = has_leader_only ? 2 : 1, .then = ops, .n_then = n};
    v->fence = fence;
    v->is_pending = true;
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, on_written, c);
}

/* ── replication ── */

/* Reports a value from etcd to the callback, unless this node has a newer, uncommitted value for the key. */
static int report_change(struct cluster *c, const char *key, const void *value, size_t len)
{
    bool is_newer_here = kv_find(&c->kv.sending, key) != NULL || kv_find(&c->kv.unsaved, key) != NULL;
    return c->deps.kv_changed != NULL && !is_newer_here ? c->deps.kv_changed(c->deps.kv_arg, key, value, len) : 0;
}

static void remove_value(struct cluster *c, struct kv_entry *v)
{
    (void)report_change(c, v->key, "", 0); /* Reporting a deletion allocates no memory, so it cannot fail. */
    kv_remove(&c->kv.stored, v);
}

int cluster_kv_event(struct cluster *c, const char *key, const struct etcd_kv *kv, bool is_delete)
{
    struct kv *stored = &c->kv.stored;
    struct kv_entry *v = kv_find(stored, key);
    if (is_delete || kv->value_len == 0) {
        if (v != NULL)
            remove_value(c, v);
        return 0;
    }
    bool is_same = v != NULL && v->len == kv->value_len && memcmp(v->data, kv->value, v->len) == 0;
    if (!is_same) {
        int rc = kv_set(stored, key, kv->value, kv->value_len);
        if (rc != 0)
            return rc == ERR_NOMEM ? rc : 0; /* Ignore an oversized entry, which rollcall cannot have written. */
        v = kv_find(stored, key);
        if (report_change(c, key, v->data, v->len) != 0) {
            kv_remove(stored, v); /* This makes the next resync report the value again. */
            return ERR_NOMEM;
        }
    }
    v->mark = c->replica.generation;
    return 0;
}

void cluster_kv_sweep(struct cluster *c)
{
    struct list *kv = &c->kv.stored.values;
    for (struct list *at = kv->next, *next; at != kv; at = next) {
        struct kv_entry *v = CONTAINER_OF(at, struct kv_entry, link);
        next = at->next;
        if (v->mark != c->replica.generation)
            remove_value(c, v);
    }
}

int cluster_kv_init(struct cluster *c)
{
    int rc = kv_init(&c->kv.stored);
    rc = kv_init(&c->kv.sending) != 0 ? ERR_NOMEM : rc;
    return kv_init(&c->kv.unsaved) != 0 ? ERR_NOMEM : rc;
}

void cluster_kv_free(struct cluster *c)
{
    kv_fini(&c->kv.stored);
    kv_fini(&c->kv.sending);
    kv_fini(&c->kv.unsaved);
}
