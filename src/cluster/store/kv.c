/* Stores the key-value state that is not part of the registry, such as saved alerts, in etcd. It implements
 * store_vtable.kv_put below KEY_STATE. Every node replicates the state, so that the next leader can continue from it.
 *
 * The changes of one event loop iteration are written in one transaction, which compares the fence like every write. If
 * it contains a leader-only key, it also compares the leader key. Only one transaction is in flight at a time, which
 * preserves the order.
 *
 * If the outcome of a transaction is unknown, the node advances the fence so that it cannot commit later, and resends
 * the values. If another node has become the leader, unsaved leader-only values are dropped, because that node has
 * continued from the stored state. */
#include "base/must.h"
#include "base/text/cstr.h"
#include "cluster/store/private.h"
#include "base/text/ascii.h"

#include <stdio.h>
#include <string.h>

#define BYTES_MAX (512 * 1024) /* Approximate limit on value bytes per transaction; etcd accepts 1.5 MiB. */

void cluster_kv_free(struct cluster_store *s)
{
    kv_fini(&s->kv.stored);
    kv_fini(&s->kv.sending);
    kv_fini(&s->kv.unsaved);
}

static bool is_led_by_other(const struct cluster_store *s)
{
    const struct node *leader = leader_node(s->membership);
    return leader != NULL && !node_is_self(leader);
}

int cluster_kv_put(struct store *interface, const char *key, const void *value, size_t len)
{
    struct cluster_store *s = CONTAINER_OF(interface, struct cluster_store, interface);
    if (!kv_any_node_may_write(key) && is_led_by_other(s))
        return ERR_UNAVAILABLE;
    int rc = kv_set(&s->kv.unsaved, key, value, len);
    if (rc == 0)
        context_wake(s->ctx);
    return rc;
}

int cluster_kv_load(struct store *interface, kv_visit_fn *each, void *arg, struct err *e)
{
    const struct cluster_store *s = CONTAINER_OF(interface, struct cluster_store, interface);
    int rc = kv_each(&s->kv.stored, each, arg);
    if (rc != 0)
        return rc;
    rc = kv_each(&s->kv.sending, each, arg);
    if (rc != 0)
        return rc;
    return kv_each(&s->kv.unsaved, each, arg);
}

void cluster_kv_put_node_value(struct cluster_store *s, const char *key, const char *text)
{
    int rc = cluster_kv_put(&s->interface, key, text, strlen(text));
    must(rc == 0);
}

void cluster_store_save_reached(struct cluster_store *s, const struct node *n)
{
    char key[KV_KEY_MAX];
    snprintf(key, sizeof(key), KV_REACHED "%s", n->name);
    cluster_kv_put_node_value(s, key, s->ctx->options.node);
}

bool cluster_kv_is_queued(const struct cluster_store *s, const char *key)
{
    return kv_find(&s->kv.sending, key) != NULL || kv_find(&s->kv.unsaved, key) != NULL;
}

void cluster_store_publish_digest(struct cluster_store *s, const char *digest)
{
    char key[KV_KEY_MAX];
    const struct node *self = membership_self(s->membership);
    if (!cluster_store_is_current(s) || cstr_equal(self->digest, digest))
        return;
    snprintf(key, sizeof(key), KV_DIGEST "%s", self->name);
    if (!cluster_kv_is_queued(s, key))
        (void)!cluster_kv_put(&s->interface, key, digest, strlen(digest)); /* Fails only above KV_VALUE_MAX. */
}

bool cluster_store_is_writing_kv(const struct cluster_store *s)
{
    return s->kv.is_pending;
}

void cluster_store_hurry_kv(struct cluster_store *s)
{
    retry_reset(&s->kv.retry);
}

/* ── writing ── */

void cluster_kv_drop_if_other_leads(struct cluster_store *s)
{
    if (!is_led_by_other(s))
        return;
    LIST_FOR_EACH_SAFE (struct kv_entry, entry, &s->kv.unsaved.values, link)
        if (!kv_any_node_may_write(entry->key))
            kv_remove(&s->kv.unsaved, entry);
}

/* Receives the result of a batch of key-value writes. After a failure, the values are queued again for a retry, except
 * leader-only ones if another node leads. After a failed comparison or an unknown outcome, the node key is rewritten
 * first, so that the batch cannot commit later. */
static void on_written(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster_store *s = arg;
    struct cluster_kv *kv = &s->kv;
    kv->is_pending = false;
    context_wake(s->ctx);
    if (etcd_batch_adapt(&kv->batching, kv->n_sending, code)) {
        kv_merge_older(&kv->unsaved, &kv->sending);
        cluster_kv_drop_if_other_leads(s);
        return;
    }
    context_record_outcome(s->ctx, code, reason);
    if (code == ERR_SPACE) { /* etcd will never take this value, and it would hold up all others. */
        kv_clear(&kv->sending);
        return;
    }

    if (code == 0 && result->succeeded) {
        context_clear_full(s->ctx);
        kv_clear(&kv->sending);
        retry_reset(&kv->retry);
        return;
    }

    bool has_failed_comparison = code == 0;
    bool is_outcome_unknown = code == ERR_UNAVAILABLE;
    if (has_failed_comparison || is_outcome_unknown) {
        session_advance_fence(s->membership, kv->fence);
        kv->stale_fence = kv->fence;
    }

    kv_merge_older(&kv->unsaved, &kv->sending);
    cluster_kv_drop_if_other_leads(s);
    retry_later(s->ctx, &kv->retry);
}

/* Moves the next batch from `unsaved` to `sending`. Leader-only values stay queued while this node is not the leader,
 * since it may be re-elected. */
static void fill_batch(struct cluster_store *s)
{
    struct cluster_kv *kv = &s->kv;
    kv->n_sending = 0;
    size_t n_bytes = 0;
    LIST_FOR_EACH_SAFE (struct kv_entry, entry, &kv->unsaved.values, link) {
        if (kv->n_sending == etcd_batch_ops(&kv->batching) || n_bytes >= BYTES_MAX)
            return;
        if (!kv_any_node_may_write(entry->key) && !leader_is_self(s->membership))
            continue;
        kv->n_sending++;
        n_bytes += entry->len;
        kv_move(&kv->sending, &kv->unsaved, entry);
    }
}

/* Sends the values in `sending` in one transaction; an empty value deletes its key. The transaction requires the node
 * key to have the revision `fence` and, if a key is leader-only, the leader key to be unchanged. */
static void send_batch(struct cluster_store *s, int64_t fence)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    char keys[ETCD_BATCH_OPS][KEY_MAX], node_key[KEY_MAX], leader_key[KEY_MAX];
    struct etcd_op ops[ETCD_BATCH_OPS];
    size_t n_ops = 0;
    bool has_leader_only = false;
    LIST_FOR_EACH (const struct kv_entry, entry, &s->kv.sending.values, link) {
        ops[n_ops] = (struct etcd_op){.type = entry->len > 0 ? ETCD_PUT : ETCD_DELETE,
                                      .key = keys[n_ops],
                                      .key_len = context_key(s->ctx, KEY_STATE, entry->key, keys[n_ops]),
                                      .value = entry->data,
                                      .value_len = entry->len};
        n_ops++;
        if (!kv_any_node_may_write(entry->key))
            has_leader_only = true;
    }

    const struct etcd_compare compares[] = {session_compare(s->membership, fence, node_key),
                                            leader_compare(s->membership, leader_key)};
    const struct etcd_txn txn = {
        .compares = compares, .n_compares = has_leader_only ? 2 : 1, .then = ops, .n_then = n_ops};
    s->kv.fence = fence;
    s->kv.is_pending = true;
    etcd->vtable->txn(etcd, &txn, CALL_MS, on_written, s);
}

void cluster_kv_begin(struct cluster_store *s)
{
    struct cluster_kv *kv = &s->kv;
    if (kv->is_pending || list_is_empty(&kv->unsaved.values))
        return;
    int64_t fence = session_fence(s->membership);
    if (fence == 0 || fence == kv->stale_fence)
        return;
    if (!context_due_or_schedule(s->ctx, kv->retry.at_ms))
        return;
    fill_batch(s);
    if (!list_is_empty(&kv->sending.values))
        send_batch(s, fence);
}

/* ── replication ── */

/* Returns NAME if the key is `directory` followed by a node's NAME, and otherwise NULL. */
static const char *node_name_in(const char *directory, const char *key)
{
    const char *name = ascii_after_prefix(key, directory);
    if (name == NULL)
        return NULL;
    return node_name_is_valid(name) ? name : NULL;
}

static void report_digest(struct cluster_store *s, const char *name, const char *value, size_t len)
{
    struct node *n = node_find(s->membership, name);
    if (n == NULL)
        return; /* Adding the node would list it as failed. If it joins, event_for_node finds the digest. */
    node_set_digest(n, value, len);
}

/* Passes a value about a node to the membership, and ignores other keys. */
static void report_to_membership(struct cluster_store *s, const char *key, const char *value, size_t len)
{
    const char *name = node_name_in(KV_FORGOTTEN, key);
    if (name != NULL)
        node_set_forget_mark(node_find_or_add(s->membership, name), value, len);
    name = node_name_in(KV_DIGEST, key);
    if (name != NULL)
        report_digest(s, name, value, len);
}

/* Reports a value from etcd to the membership and, unless this node has a newer, uncommitted value for the key, to the
 * callback. */
static void report_change(struct cluster_store *s, const char *key, const void *value, size_t len)
{
    const struct cluster_deps *deps = &s->ctx->deps;
    report_to_membership(s, key, value, len);
    if (deps->kv_changed != NULL && !cluster_kv_is_queued(s, key))
        deps->kv_changed(deps->kv_arg, key, value, len);
}

void cluster_kv_recall_digest(struct cluster_store *s, struct node *n)
{
    char key[KV_KEY_MAX];
    snprintf(key, sizeof(key), KV_DIGEST "%s", n->name);
    const struct kv_entry *entry = kv_find(&s->kv.stored, key);
    if (entry != NULL && n->digest == NULL)
        node_set_digest(n, entry->data, entry->len);
}

static void remove_value(struct cluster_store *s, struct kv_entry *entry)
{
    report_change(s, entry->key, "", 0);
    kv_remove(&s->kv.stored, entry);
}

void cluster_kv_event(struct cluster_store *s, const char *key, const struct etcd_kv *kv, bool is_delete)
{
    struct kv *stored = &s->kv.stored;
    struct kv_entry *entry = kv_find(stored, key);
    if (is_delete || kv->value_len == 0) {
        if (entry != NULL)
            remove_value(s, entry);
        return;
    }
    bool is_same = entry != NULL && entry->len == kv->value_len && memcmp(entry->data, kv->value, entry->len) == 0;
    if (!is_same) {
        if (kv_set(stored, key, kv->value, kv->value_len) != 0)
            return; /* The entry is too large, so rollcall cannot have written it. */
        entry = kv_find(stored, key);
        report_change(s, key, entry->data, entry->len);
    }
    entry->mark = s->replica.generation;
}

void cluster_kv_sweep(struct cluster_store *s)
{
    LIST_FOR_EACH_SAFE (struct kv_entry, entry, &s->kv.stored.values, link)
        if (entry->mark != s->replica.generation)
            remove_value(s, entry);
}
