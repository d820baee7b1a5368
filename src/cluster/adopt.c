/* Adopts orphaned instances, whose owner no longer has a node key (rule 7 in docs/design/lease-protocol.md).
 *
 * Each live node scans the orphans every ROUND_MS and adopts those for which it ranks first by rendezvous hashing.
 * Lower-ranked nodes follow in later rounds, so a failing node does not block adoption. They keep waiting while a
 * higher-ranked node makes progress, because two nodes that write the same instances are slower than one.
 *
 * On UPDATE_ORPHANED, the registry writes the instance with this node as owner, and the compare-and-swap lets only one
 * node win. The number of pending adoptions is limited so that they do not delay other writes.
 *
 * An etcd restored from a backup lacks the instances registered since. Their owners rewrite them by the same mechanism.
 * Instances that are still missing after two session durations are removed. */
#include "cluster/private.h"

#include <string.h>

#include "base/hash.h"

#define ROUND_MS       1000
#define FULL_MS        4000 /* Adoption pauses this long after etcd has rejected a write for lack of space. */
#define PENDING_MAX    1000 /* Adoption pauses while this many writes are pending. */
#define SCAN_MAX       5000 /* Maximum keys of one node scanned per event loop iteration. */
#define REBALANCE_MS   20   /* Minimum interval between takeovers from a live node. */
#define REBALANCE_SCAN 100  /* Maximum keys scanned to find an imported instance to take over. */

static uint64_t weight(const struct node *n, const char *path, size_t len)
{
    return hash_bytes(path, len, hash_bytes(n->name, strlen(n->name), 0)); /* Fixed seed, so that all nodes agree. */
}

/* Returns true once this node has waited ROUND_MS for each live node that ranks higher for the instance. The wait
 * restarts whenever one of those nodes adopts an instance. */
static bool has_waited_for_rank(const struct cluster *c, const struct node *owner, const char *path)
{
    size_t len = strlen(path);
    uint64_t own = weight(c->self, path, len), rank = 0, since_ms = owner->dead_ms;
    if (owner->owner.is_down)
        since_ms = owner->grace_from_ms + c->options.grace_ms;
    else if (since_ms <= c->self->joined_ms) /* An outage may have ended both sessions, so let the owner return too. */
        since_ms = c->self->joined_ms + c->options.session_ms;
    if (!owner->owner.is_down && since_ms < c->adopt_ms)
        since_ms = c->adopt_ms;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
        if (n->mod == 0 || n == c->self || weight(n, path, len) <= own)
            continue;
        rank++;
        since_ms = n->adopted_ms > since_ms ? n->adopted_ms : since_ms;
    }
    return c->now_ms >= since_ms + rank * ROUND_MS;
}

static bool should_adopt(const struct cluster *c, const struct node *owner, const struct key *k)
{
    if (write_find(c, k->path) != NULL)
        return false;
    if (k->is_lost && owner != c->self && c->now_ms < c->lost_ms)
        return false; /* After an etcd restore, the owner may be about to rewrite its node key. */
    if (k->binding != KEY_MOVABLE && !k->is_lost) /* It is not adopted, but marked as critical. */
        return k->binding == KEY_BOUND && owner->owner.is_down && has_waited_for_rank(c, owner, k->path);
    return owner == c->self ? k->is_lost : has_waited_for_rank(c, owner, k->path);
}

bool adopt_ranks_first(const struct cluster *c, const struct node *owner, const char *path)
{
    size_t len = strlen(path);
    uint64_t own = weight(c->self, path, len);
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        if (node_is_working_peer(c, n) && n != owner && weight(n, path, len) > own)
            return false;
    return true;
}

/* Takes over one imported instance from `n` if that node is overloaded. Other instances are rebalanced on renewal
 * (nodes.c), but imported ones are never renewed. Each takeover is an etcd write, so they are rate limited. */
static void rebalance_imported(struct cluster *c, struct node *n)
{
    if (!node_is_overloaded(c, n) || c->counts.partition[0] != '\0' || !is_due(c, c->rebalance_ms))
        return;
    c->rebalance_ms = due_in(c, ROUND_MS);
    for (uint64_t left = n->n_keys < REBALANCE_SCAN ? n->n_keys : REBALANCE_SCAN; left > 0; left--) {
        struct key *k = CONTAINER_OF(n->keys.next, struct key, link);
        list_remove(&k->link);
        list_push(&n->keys, &k->link);
        if (k->is_imported && write_find(c, k->path) == NULL && adopt_ranks_first(c, n, k->path)) {
            (void)!updates_add_orphan(c, k->path); /* If out of memory, the next attempt picks another instance. */
            c->rebalance_ms = due_in(c, REBALANCE_MS);
            return;
        }
    }
}

/* Continues the scan of the instances of `n`. Returns the number of adoptions started, at most `max`. */
static size_t scan_orphans(struct cluster *c, struct node *n, size_t max)
{
    size_t adopted = 0;
    for (size_t scanned = 0; n->scan_left > 0 && n->n_keys > 0 && scanned < SCAN_MAX && adopted < max; scanned++) {
        struct key *k = CONTAINER_OF(n->keys.next, struct key, link);
        if (should_adopt(c, n, k)) {
            if (updates_add_orphan(c, k->path) != 0)
                return max; /* Out of memory: retry in a later iteration. */
            adopted++;
        }
        list_remove(&k->link);
        list_push(&n->keys, &k->link);
        n->scan_left--;
    }
    if (n->scan_left > 0)
        cluster_wake(c);
    return adopted;
}

/* Removes the instances that were lost in an etcd restore and that their live owners have not rewritten in time. */
static void purge_lost(struct cluster *c)
{
    static const struct store_record removal = {.reason = CHANGE_DEREGISTERED};
    int rc = 0;
    for (struct map_node *m = map_each(&c->keys, NULL), *next; m != NULL && rc == 0; m = next) {
        struct key *k = CONTAINER_OF(m, struct key, node);
        next = map_each(&c->keys, m);
        if (!k->is_lost || k->owner == c->self || k->owner->mod == 0)
            continue;
        rc = updates_add(c, k->path, &removal, c->received, 0);
        if (rc == 0)
            key_free(c, k);
    }
    c->purge_ms = due_in(c, c->options.session_ms);
}

void adopt_begin(struct cluster *c)
{
    if (!replica_is_watching(c) || !view_is_fresh(c) || session_fence(c) == 0)
        return;
    /* An outage this long may end the sessions of live owners, even if this node's own survives. */
    if (c->now_ms - (c->usable_ms != 0 ? c->usable_ms : c->self->dead_ms) >= c->options.session_ms / 2)
        c->adopt_ms = c->now_ms + c->options.session_ms;
    c->usable_ms = c->now_ms;
    if (c->n_lost > 0 && is_due(c, c->purge_ms))
        purge_lost(c);
    if (c->full_ms != 0 && !is_due(c, c->full_ms + FULL_MS))
        return;
    size_t budget = c->writes.len < PENDING_MAX ? PENDING_MAX - c->writes.len : 0;
    LIST_FOR_EACH (struct node, n, &c->nodes, link) {
        bool has_orphans = n == c->self ? c->n_lost > 0 : n->mod == 0;
        if (n != c->self && n->mod != 0)
            rebalance_imported(c, n);
        if (!has_orphans || n->n_keys == 0)
            continue;
        if (n->scan_left == 0 && is_due(c, n->scan_ms)) {
            n->scan_left = n->n_keys;
            n->scan_ms = due_in(c, ROUND_MS);
        }
        budget -= budget > 0 ? scan_orphans(c, n, budget) : 0;
    }
}
