/* Leader election and the leader's tasks. Any node that finds no `leader` key tries to create it. The key is attached
 * to that node's session and expires with it.
 *
 * The leader compacts etcd's history, which would otherwise exhaust the quota, and deletes expired re-registration
 * blocks (DEREGISTER ... HOLD). A delayed delete is harmless, because it compares the key's revision. */
#include "cluster/private.h"

#include <string.h>

/* Interval between scans for expired re-registration blocks. Blocks also stay this much longer, for clock skew. */
#define SWEEP_MS  60000
#define SWEEP_MAX 100

bool cluster_is_leader(const struct cluster *c)
{
    return c->leader.node == c->self && c->leader.lease == c->session.lease && session_fence(c) != 0;
}

int leader_event(struct cluster *c, const struct etcd_kv *kv, bool is_delete)
{
    struct leader *l = &c->leader;
    char name[NODE_NAME_MAX + 1] = "";
    if (!is_delete && kv->value_len < sizeof(name))
        memcpy(name, kv->value, kv->value_len);
    bool is_valid = node_name_is_valid(name) && kv->lease != 0; /* A key without a lease would never expire. */
    struct node *n = is_valid ? node_find_or_add(c, name) : NULL;
    if (is_valid && n == NULL)
        return ERR_NOMEM;
    if (n != l->node)
        cluster_log(c, LOG_LEVEL_INFO, "leader", n != NULL ? name : "none", "");
    l->node = n;
    l->lease = kv->lease;
    l->mod = is_delete ? 0 : kv->mod_revision;
    l->compact_to = 0;
    cluster_kv_on_leader(c);
    return 0;
}

static void campaign_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    (void)result; /* The watch reports which node won the election. */
    c->leader.is_pending = false;
    (void)etcd_succeeded(c, code, reason);
    retry_later(c, &c->leader.retry);
    cluster_wake(c);
}

static void campaign(struct cluster *c)
{
    char leader[KEY_MAX], self[KEY_MAX];
    size_t leader_len = key_name(c, "leader", "", leader);
    const struct etcd_compare compares[] = {
        {ETCD_MOD, leader, leader_len, c->leader.mod},
        {ETCD_MOD, self, key_name(c, "nodes/", c->options.node, self), session_fence(c)},
    };
    const struct etcd_op put = {.type = ETCD_PUT,
                                .key = leader,
                                .key_len = leader_len,
                                .value = c->options.node,
                                .value_len = strlen(c->options.node),
                                .lease = c->session.lease};
    const struct etcd_txn txn = {.compares = compares, .n_compares = 2, .then = &put, .n_then = 1};
    c->leader.is_pending = true;
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, campaign_done, c);
}

bool cluster_resign(struct cluster *c, etcd_txn_done *done, void *arg)
{
    char key[KEY_MAX];
    size_t len = key_name(c, "leader", "", key);
    const struct etcd_compare compare = {ETCD_MOD, key, len, c->leader.mod};
    const struct etcd_op op = {.type = ETCD_DELETE, .key = key, .key_len = len};
    const struct etcd_txn txn = {.compares = &compare, .n_compares = 1, .then = &op, .n_then = 1};
    if (c->leader.node != c->self || c->leader.lease != c->session.lease)
        return false;
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, done, arg);
    return true;
}

static void compact_done(void *arg, int code, const char *reason)
{
    struct cluster *c = arg;
    if (code != 0 && code != ERR_NOTFOUND) /* ERR_NOTFOUND means that the revision is already compacted. */
        cluster_log(c, LOG_LEVEL_WARN, "compaction_failed", "etcd", reason);
}

/* Compacts etcd up to the revision recorded compact_ms ago, and records the current revision for the next run. */
static void compact(struct cluster *c)
{
    struct leader *l = &c->leader;
    if (l->compact_to > l->compacted) {
        c->deps.etcd->vtable->compact(c->deps.etcd, l->compact_to, CALL_MS, compact_done, c);
        l->compacted = l->compact_to;
    }
    l->compact_to = c->received;
    l->compact_at_ms = due_in(c, c->options.compact_ms);
}

static void sweep(struct cluster *c)
{
    size_t n = 0;
    for (struct list *at = c->unowned.next; at != &c->unowned && n < SWEEP_MAX; at = at->next) {
        const struct key *k = CONTAINER_OF(at, struct key, link);
        if (k->until_ms == 0 || k->until_ms + SWEEP_MS > c->wall_ms || write_find(c, k->path) != NULL)
            continue;
        char service[RECORD_PATH_MAX];
        size_t len = strcspn(k->path, "/");
        memcpy(service, k->path, len);
        service[len] = '\0';
        const struct store_op op = {
            .kind = STORE_DELETE, .service = service, .id = k->path + len + 1, .base = epoch_public(c, k->mod, 0)};
        if (writes_submit(c, &op) != 0)
            return;
        n++;
    }
}

void leader_begin(struct cluster *c)
{
    struct leader *l = &c->leader;
    if (!replica_is_watching(c) || !view_is_fresh(c) || session_fence(c) == 0)
        return;
    if (l->node == NULL && !l->is_pending && is_due(c, l->retry.at_ms))
        campaign(c);
    if (!cluster_is_leader(c))
        return;
    retry_reset(&l->retry);
    if (c->options.compact_ms > 0 && (l->compact_to == 0 || is_due(c, l->compact_at_ms)))
        compact(c);
    if (is_due(c, l->sweep_ms)) {
        l->sweep_ms = due_in(c, SWEEP_MS);
        sweep(c);
    }
}
