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

int values_keep(struct store *s, const char *key, const void *value, size_t len)
{
    struct cluster *c = (struct cluster *)(void *)s;
    if (!kept_is_by_all(key) && is_led_by_other(c))
        return ERR_UNAVAILABLE;
    int rc = kept_set(&c->values.unsaved, key, value, len);
    if (rc == 0)
        cluster_wake(c);
    return rc;
}

int values_kept(struct store *s, kept_visit *each, void *arg, struct err *e)
{
    const struct cluster *c = (const struct cluster *)(void *)s;
    (void)e;
    int rc = kept_each(&c->values.known, each, arg);
    rc = rc == 0 ? kept_each(&c->values.sending, each, arg) : rc;
    return rc == 0 ? kept_each(&c->values.unsaved, each, arg) : rc;
}

/* ── writing ── */

static void drop_leaders(struct kept *k)
{
    LIST_FOR_EACH_SAFE (struct kept_value, v, &k->values, link)
        if (!kept_is_by_all(v->key))
            kept_drop(k, v);
}

void values_led(struct cluster *c)
{
    if (is_led_by_other(c))
        drop_leaders(&c->values.unsaved);
}

static void sent(void *arg, int code, const char *why, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    struct values *v = &c->values;
    v->is_asking = false;
    cluster_wake(c);
    if (etcd_answered(c, code, why) && result->succeeded) {
        etcd_has_space(c);
        kept_clear(&v->sending);
        retry_reset(&v->retry);
        return;
    }
    if (code == 0 || code == ERR_UNAVAILABLE) {
        session_doubt(c, v->fence);
        v->doubted = v->fence;
    }
    kept_put_back(&v->unsaved, &v->sending);
    values_led(c);
    retry_later(c, &v->retry);
}

/* Moves the next batch from `unsaved` to `sending` and counts it in `*n`. Leader-only values stay queued while this
 * node is not the leader, since it may be re-elected. Returns true if the batch contains a leader-only value. */
static bool take(struct cluster *c, size_t *n)
{
    struct values *v = &c->values;
    bool has_leaders = false;
    size_t bytes = 0;
    for (struct list *at = v->unsaved.values.next, *next; at != &v->unsaved.values && *n < OPS_MAX && bytes < BYTES_MAX;
         at = next) {
        struct kept_value *one = CONTAINER_OF(at, struct kept_value, link);
        next = at->next;
        if (!kept_is_by_all(one->key) && !cluster_is_leader(c))
            continue;
        has_leaders = has_leaders || !kept_is_by_all(one->key);
        bytes += one->len;
        kept_move(&v->sending, &v->unsaved, one);
        ++*n;
    }
    return has_leaders;
}

void values_begin(struct cluster *c)
{
    struct values *v = &c->values;
    char keys[OPS_MAX][KEY_MAX], self[KEY_MAX], leader[KEY_MAX];
    struct etcd_op ops[OPS_MAX];
    size_t n = 0;
    int64_t fence = session_fence(c);
    if (v->is_asking || list_is_empty(&v->unsaved.values) || fence == 0 || fence == v->doubted ||
        !is_due(c, v->retry.at_ms))
        return;
    bool has_leaders = take(c, &n);
    if (n == 0)
        return;
    size_t i = 0;
    for (struct list *at = v->sending.values.next; at != &v->sending.values; at = at->next, i++) {
        const struct kept_value *one = CONTAINER_OF(at, struct kept_value, link);
        ops[i] = (struct etcd_op){.type = one->len > 0 ? ETCD_PUT : ETCD_DELETE,
                                  .key = keys[i],
                                  .key_len = key_name(c, "kept/", one->key, keys[i]),
                                  .value = one->data,
                                  .value_len = one->len};
    }
    const struct etcd_compare compares[] = {
        {ETCD_MOD, self, key_name(c, "nodes/", c->options.node, self), fence},
        {ETCD_MOD, leader, key_name(c, "leader", "", leader), c->leader.mod},
    };
    const struct etcd_txn txn = {.compares = compares, .n_compares = has_leaders ? 2 : 1, .then = ops, .n_then = n};
    v->fence = fence;
    v->is_asking = true;
    c->parts.etcd->vtable->txn(c->parts.etcd, &txn, CALL_MS, sent, c);
}

/* ── replication ── */

/* Reports a value from etcd to the callback, unless this node has a newer, uncommitted value for the key. */
static int tell(struct cluster *c, const char *key, const void *value, size_t len)
{
    bool is_newer_here = kept_find(&c->values.sending, key) != NULL || kept_find(&c->values.unsaved, key) != NULL;
    return c->parts.kept != NULL && !is_newer_here ? c->parts.kept(c->parts.kept_arg, key, value, len) : 0;
}

static void forget(struct cluster *c, struct kept_value *v)
{
    (void)tell(c, v->key, NULL, 0); /* Reporting a deletion allocates no memory, so it cannot fail. */
    kept_drop(&c->values.known, v);
}

int values_event(struct cluster *c, const char *key, const struct etcd_kv *kv, bool is_delete)
{
    struct kept *known = &c->values.known;
    struct kept_value *v = kept_find(known, key);
    if (is_delete || kv->value_len == 0) {
        if (v != NULL)
            forget(c, v);
        return 0;
    }
    bool is_same = v != NULL && v->len == kv->value_len && memcmp(v->data, kv->value, v->len) == 0;
    if (!is_same) {
        int rc = kept_set(known, key, kv->value, kv->value_len);
        if (rc != 0)
            return rc == ERR_NOMEM ? rc : 0; /* Ignore an oversized entry, which rollcall cannot have written. */
        v = kept_find(known, key);
        if (tell(c, key, v->data, v->len) != 0) {
            kept_drop(known, v); /* This makes the next resync report the value again. */
            return ERR_NOMEM;
        }
    }
    v->mark = c->copy.number;
    return 0;
}

void values_sweep(struct cluster *c)
{
    struct list *values = &c->values.known.values;
    for (struct list *at = values->next, *next; at != values; at = next) {
        struct kept_value *v = CONTAINER_OF(at, struct kept_value, link);
        next = at->next;
        if (v->mark != c->copy.number)
            forget(c, v);
    }
}

int values_init(struct cluster *c)
{
    int rc = kept_init(&c->values.known);
    rc = kept_init(&c->values.sending) != 0 ? ERR_NOMEM : rc;
    return kept_init(&c->values.unsaved) != 0 ? ERR_NOMEM : rc;
}

void values_free(struct cluster *c)
{
    kept_fini(&c->values.known);
    kept_fini(&c->values.sending);
    kept_fini(&c->values.unsaved);
}
