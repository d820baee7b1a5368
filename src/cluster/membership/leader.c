/* Elects the leader of the cluster through a key in etcd. Any node that finds no `leader` key tries to create it. The
 * key is attached to that node's session and expires with it. A leader that stays stale would see no failure, so its
 * key is overwritten. Its writes compare the key's revision, and fail from then on. */
#include "cluster/membership/private.h"

#include <string.h>

#include "base/text/cstr.h"
#include "model/spec/spec.h"

const struct node *leader_node(const struct membership *m)
{
    return m->leader.node;
}

bool node_is_acting_leader(const struct node *n)
{
    bool is_replaced = node_is_self(n) && n->membership->node_list.is_relieved;
    return n == leader_node(n->membership) && !is_replaced;
}

/* Returns true if the key `leader` belongs to this node's current session. The name alone is not enough, because the
 * key may belong to an earlier session. */
static bool has_leader_key(const struct membership *m)
{
    return m->leader.node == m->self && m->leader.lease == m->session.lease;
}

bool leader_is_self(const struct membership *m)
{
    return has_leader_key(m) && session_fence(m) != 0;
}

struct etcd_compare leader_compare(const struct membership *m, char key[KEY_MAX])
{
    size_t len = context_key(m->ctx, KEY_LEADER, "", key);
    return (struct etcd_compare){key, len, m->leader.key_revision};
}

/* Copies the leader's name from its key. Returns false if the key is invalid. */
static bool parse_name(const struct etcd_kv *kv, char name[NODE_NAME_MAX + 1])
{
    if (kv->value_len > NODE_NAME_MAX)
        return false;
    if (kv->lease == 0)
        return false; /* The key would never expire. */
    cstr_from_bytes(name, kv->value, kv->value_len);
    return node_name_is_valid(name);
}

void leader_event(struct membership *m, const struct etcd_kv *kv, bool is_delete)
{
    struct leader *l = &m->leader;
    char name[NODE_NAME_MAX + 1];
    const struct node *elected = NULL;
    if (!is_delete && parse_name(kv, name))
        elected = node_find_or_add(m, name);
    if (elected != l->node)
        context_log(m->ctx, LOG_LEVEL_INFO, "leader", elected != NULL ? elected->name : "none", "");
    l->node = elected;
    l->lease = kv->lease;
    l->key_revision = is_delete ? 0 : kv->mod_revision;
}

void leader_forget(struct membership *m)
{
    m->leader = (struct leader){.is_campaigning = m->leader.is_campaigning};
}

/* Called when the attempt to become the leader has ended. The watch reports which node won, so this only records the
 * outcome of the etcd call and delays the next attempt. */
static void on_campaign_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct membership *m = arg;
    m->leader.is_campaigning = false;
    context_record_outcome(m->ctx, code, reason);
    retry_later(m->ctx, &m->leader.retry);
    context_wake(m->ctx);
}

/* Writes this node's name to the key `leader`, unless another node is faster. */
static void campaign(struct membership *m)
{
    struct etcd *etcd = m->ctx->deps.etcd;
    char leader_key[KEY_MAX], node_key[KEY_MAX];
    const struct etcd_compare compares[] = {leader_compare(m, leader_key),
                                            session_compare(m, session_fence(m), node_key)};
    const struct etcd_op put = {.type = ETCD_PUT,
                                .key = leader_key,
                                .key_len = compares[0].key_len,
                                .value = m->self->name,
                                .value_len = strlen(m->self->name),
                                .lease = m->session.lease};
    const struct etcd_txn txn = {.compares = compares, .n_compares = 2, .then = &put, .n_then = 1};
    m->leader.is_campaigning = true;
    etcd->vtable->txn(etcd, &txn, CALL_MS, on_campaign_done, m);
}

void leader_begin(struct membership *m)
{
    struct leader *l = &m->leader;
    if (leader_is_self(m))
        retry_reset(&l->retry);
    bool has_leader = l->node != NULL && !node_is_relieved(l->node);
    if (has_leader || l->is_campaigning)
        return;
    if (context_due_or_schedule(m->ctx, l->retry.at_ms))
        campaign(m);
}

bool leader_resign(struct membership *m, etcd_txn_done *done, void *arg)
{
    struct etcd *etcd = m->ctx->deps.etcd;
    char key[KEY_MAX];
    if (!has_leader_key(m))
        return false;
    const struct etcd_compare compare = leader_compare(m, key);
    const struct etcd_op op = {.type = ETCD_DELETE, .key = key, .key_len = compare.key_len};
    const struct etcd_txn txn = {.compares = &compare, .n_compares = 1, .then = &op, .n_then = 1};
    etcd->vtable->txn(etcd, &txn, CALL_MS, done, arg);
    return true;
}
