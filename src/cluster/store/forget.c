/* Records the cluster nodes that an operator has removed, and deletes their keys from etcd ("Removing a node" in
 * docs/design/cluster.md).
 *
 * The mark is key-value state, so every node has it. Its value is the token of the process that was running, or
 * NO_PROCESS. Any other process with that name deletes the mark, because the node is then evidently back in use.
 * adopt.c deletes the host-bound instances of a forgotten node, and the leader its other keys. */
#include "cluster/store/private.h"

#include <stdio.h>

#include "base/array.h"
#include "control/notify/senders.h"

#define NO_PROCESS "-"
#define RETRY_MS   5000

static void mark_key(const char *name, char out[KV_KEY_MAX])
{
    snprintf(out, KV_KEY_MAX, KV_FORGOTTEN "%s", name);
}

int cluster_store_forget(struct cluster_store *s, const char *name, struct err *e)
{
    char key[KV_KEY_MAX];
    if (!cluster_store_is_current(s))
        return err_set(e, ERR_UNAVAILABLE, "this node cannot use etcd now; try again, or use another node");
    const struct node *n = node_find(s->membership, name);
    if (n == NULL && copy_token(s->membership, name) == NULL)
        return err_set(e, ERR_NOTFOUND, "unknown node \"%.64s\"; `rollcall status cluster` lists the nodes", name);
    const char *mark = NO_PROCESS;
    if (n != NULL && node_has_session(n))
        mark = n->token;
    mark_key(name, key);
    cluster_kv_put_node_value(s, key, mark);
    return 0;
}

/* Deletes a mark under this node's name that was not meant for this process. */
static void delete_outdated_mark(struct cluster_store *s)
{
    char key[KV_KEY_MAX];
    const struct node *self = membership_self(s->membership);
    if (self->forget_mark[0] == '\0' || self->is_forgotten)
        return;
    mark_key(self->name, key);
    if (!cluster_kv_is_queued(s, key))
        cluster_kv_put_node_value(s, key, "");
}

/* The watch reports the deletion. Until then, forget_begin repeats it. */
static void on_purged(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster_store *s = arg;
    context_record_outcome(s->ctx, code, reason);
}

/* Deletes the keys that a node has left behind, unless it has returned. */
static void purge(struct cluster_store *s, const struct node *n)
{
    static const char *const directories[] = {KEY_NODE_COPIES, KEY_STATE KV_REACHED, KEY_STATE KV_DIGEST,
                                              KEY_STATE SENDERS_KEY};
    enum { N_KEYS = ARRAY_LEN(directories) };
    struct etcd *etcd = s->ctx->deps.etcd;
    char node_key[KEY_MAX], keys[N_KEYS][KEY_MAX];
    struct etcd_op ops[N_KEYS];
    for (size_t i = 0; i < N_KEYS; i++) {
        size_t len = context_key(s->ctx, directories[i], n->name, keys[i]);
        ops[i] = (struct etcd_op){.type = ETCD_DELETE, .key = keys[i], .key_len = len};
    }
    size_t node_key_len = context_key(s->ctx, KEY_NODES, n->name, node_key);
    const struct etcd_compare is_absent = {node_key, node_key_len, 0};
    const struct etcd_txn txn = {.compares = &is_absent, .n_compares = 1, .then = ops, .n_then = N_KEYS};
    etcd->vtable->txn(etcd, &txn, CALL_MS, on_purged, s);
}

/* A node that is not down yet may only have lost etcd, and its peers then need the copy of its node key. */
static bool needs_purge(const struct cluster_store *s, const struct node *n)
{
    return n->is_forgotten && n->info.is_down && copy_token(s->membership, n->name) != NULL;
}

void forget_begin(struct cluster_store *s)
{
    if (!cluster_store_is_current(s))
        return;
    delete_outdated_mark(s);
    if (!leader_is_self(s->membership))
        return;
    LIST_FOR_EACH (const struct node, n, membership_nodes(s->membership), link) {
        if (needs_purge(s, n) && context_due_or_schedule(s->ctx, s->purge_ms)) {
            s->purge_ms = context_schedule_in(s->ctx, RETRY_MS);
            purge(s, n);
        }
    }
}
