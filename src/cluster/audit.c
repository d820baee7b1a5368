/* Verifies the local replica against etcd, because watches in some etcd versions lose events. About every AUDIT_MS, the
 * audit reads the number of instances and the keys modified since the previous audit, at the replica's revision. A
 * mismatch triggers a resync, which repairs and counts the differences.
 *
 * A key that is updated during the request is not a mismatch. A key that is deleted during the request can no longer be
 * verified, so the next audit covers the same revisions again. */
#include "cluster/private.h"

#include <string.h>

#define AUDIT_MS  60000
#define AUDIT_MAX 10000 /* Maximum modified keys verified per audit; the rest are skipped. */
#define AUDITORS  10    /* Above this many nodes, the interval grows with their number. */

/* Returns true if the replica has this version of the key or a later one. */
static bool is_known(struct cluster *c, const struct etcd_kv *kv)
{
    char path[KEY_MAX];
    size_t prefix = c->prefix_len + strlen("instances/");
    if (kv->key_len <= prefix || kv->key_len - prefix >= sizeof(path) || memchr(kv->key, '\0', kv->key_len) != NULL)
        return true; /* Not a valid rollcall key, so ignore it. */
    memcpy(path, kv->key + prefix, kv->key_len - prefix);
    path[kv->key_len - prefix] = '\0';
    const struct key *k = key_find(c, path);
    return k != NULL ? k->mod >= kv->mod_revision : c->audit.has_deletes;
}

static uint32_t count_live(const struct cluster *c)
{
    uint32_t n_live = 0;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        n_live += n->mod != 0;
    return n_live;
}

/* Verifies the node keys. If this node wrongly considered a peer dead, it would take over that peer's instances on
 * every renewal. Node keys rarely change, so if one changed during the request, the check is left to the next audit. */
static void nodes_done(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct cluster *c = arg;
    struct audit *x = &c->audit;
    size_t prefix = c->prefix_len + strlen("nodes/"), n_known = 0;
    char name[NODE_NAME_MAX + 1];
    bool is_same = true;
    x->is_pending = false;
    if (!etcd_succeeded(c, code, reason) || x->generation != c->replica.generation || c->replica.needs_resync ||
        x->has_node_changed)
        return;
    for (size_t i = 0; i < r->n && is_same; i++) {
        const struct etcd_kv *kv = &r->kvs[i];
        if (kv->key_len - prefix >= sizeof(name) || node_incarnation(kv) == 0)
            continue; /* Not a valid node key. */
        memcpy(name, kv->key + prefix, kv->key_len - prefix);
        name[kv->key_len - prefix] = '\0';
        const struct node *n = node_find(c, name);
        is_same = n != NULL && n->mod == kv->mod_revision;
        n_known++;
    }
    if (!is_same || n_known != count_live(c))
        replica_resync(c, "the local node list differs from etcd");
    cluster_wake(c);
}

static void read_nodes(struct cluster *c)
{
    char key[KEY_MAX], end[KEY_MAX];
    size_t len = key_name(c, "nodes/", "", key);
    const struct etcd_range r = {
        .key = key, .key_len = len, .end = end, .end_len = etcd_prefix_end(key, len, end), .revision = c->received};
    c->audit.is_pending = true;
    c->audit.are_nodes_next = c->audit.has_node_changed = false;
    c->deps.etcd->vtable->range(c->deps.etcd, &r, CALL_MS, nodes_done, c);
}

static void audit_done(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct cluster *c = arg;
    struct audit *x = &c->audit;
    x->is_pending = false;
    if (!etcd_succeeded(c, code, reason) || x->generation != c->replica.generation || c->replica.needs_resync)
        return;
    bool is_same = r->count == (int64_t)x->n_keys;
    for (size_t i = 0; i < r->n && is_same; i++)
        is_same = is_known(c, &r->kvs[i]);
    if (!is_same)
        replica_resync(c, "the local instance list differs from etcd");
    else if (!x->has_deletes)
        x->from = x->at;
    x->are_nodes_next = is_same;
    cluster_wake(c);
}

/* A resync counts as an audit, so the next audit covers only later revisions. */
void audit_resynced(struct cluster *c, int64_t revision)
{
    c->audit.from = revision;
}

/* An audit makes etcd read every instance and node, so a fixed interval would cost the square of the cluster size. */
static uint32_t interval_ms(const struct cluster *c)
{
    uint32_t n_live = count_live(c);
    return n_live > AUDITORS ? n_live * (AUDIT_MS / AUDITORS) : AUDIT_MS;
}

void audit_begin(struct cluster *c)
{
    struct audit *x = &c->audit;
    char key[KEY_MAX], end[KEY_MAX];
    if (!replica_is_watching(c) || c->n_lost > 0 || x->is_pending)
        return;
    if (x->are_nodes_next)
        read_nodes(c);
    if (x->is_pending || !is_due(c, x->due_ms))
        return;
    bool is_first = x->due_ms == 0;
    x->due_ms = due_in(c, jitter(c, interval_ms(c)));
    x->generation = c->replica.generation;
    x->at = c->received;
    x->n_keys = c->keys.len;
    x->has_deletes = false;
    if (is_first)
        return;
    size_t len = key_name(c, "instances/", "", key);
    const struct etcd_range r = {
        .key = key,
        .key_len = len,
        .end = end,
        .end_len = etcd_prefix_end(key, len, end),
        .revision = x->at,
        .min_mod_revision = x->from + 1,
        .limit = AUDIT_MAX,
        .keys_only = true,
    };
    x->is_pending = true;
    c->deps.etcd->vtable->range(c->deps.etcd, &r, CALL_MS, audit_done, c);
}
