/* Makes this cluster node take over the instances of nodes whose etcd session has ended. Such an instance is an orphan:
 * its owner no longer has a node key, or stays stale (rule 7 in docs/design/lease-protocol.md).
 *
 * Each live node scans the orphans every ROUND_MS and adopts those for which it ranks first by rendezvous hashing.
 * Lower-ranked nodes follow in later rounds, so a failing node does not block adoption. They keep waiting while a
 * higher-ranked node makes progress, because two nodes that write the same instances are slower than one.
 *
 * On UPDATE_ORPHANED, the registry writes the instance with this node as owner, and the compare-and-swap lets only one
 * node win. The number of pending adoptions is limited so that they do not delay other writes.
 *
 * An etcd restored from a backup lacks the instances registered since. Their owners rewrite them by the same mechanism.
 * Instances that are still missing after two session durations are removed.
 *
 * A restarted node owns nothing, because the others keep what they adopted. To rebalance, a node takes over instances
 * from one that has many more, at a limited rate, until the counts are roughly equal. */
#include "cluster/store/private.h"

#include "base/hash.h"
#include "base/minmax.h"

#define ROUND_MS       1000
#define FULL_MS        4000 /* Adoption pauses this long after etcd has rejected a write for lack of space. */
#define PENDING_MAX    1000 /* Adoption pauses while this many writes are pending. */
#define SCAN_MAX       5000 /* Maximum keys of one node scanned per event loop iteration. */
#define REBALANCE_MS   20   /* Minimum interval between takeovers from a live node. */
#define REBALANCE_SCAN 100  /* Maximum keys scanned to find an imported instance to take over. */

/* ── ranking ── */

/* For each instance, the node with the highest weight ranks first. All nodes compute the same weights. */
static uint64_t weight(const struct node *n, const char *path)
{
    return hash_text(path, n->name_hash);
}

/* Returns true if this node is the first in line to adopt the instance at `path`: no working peer other than `owner`
 * has a higher rendezvous hash (weight) for it. */
static bool ranks_first(const struct cluster_store *s, const struct node *owner, const char *path)
{
    uint64_t own_weight = weight(s->keys.self->node, path);
    LIST_FOR_EACH (const struct node, n, membership_nodes(s->membership), link)
        if (n != owner && node_is_working_peer(n) && weight(n, path) > own_weight)
            return false;
    return true;
}

/* Returns the time from which the node that is first in line may adopt the instances of `owner`.
 * If `owner` is down, this is the end of its grace period. Otherwise it is the end of its session, postponed after an
 * etcd outage so that the owner has time to return. */
static uint64_t orphaned_ms(const struct cluster_store *s, const struct node *owner)
{
    const struct node *self = s->keys.self->node;
    if (node_has_session(owner))
        return node_relieved_ms(owner);
    if (owner->info.is_down)
        return owner->grace_from_ms + s->ctx->options.grace_ms;
    uint64_t since_ms = owner->dead_ms;
    if (since_ms <= self->joined_ms) /* An outage may have ended both sessions, so let the owner return too. */
        since_ms = self->joined_ms + s->ctx->options.session_ms;
    return MAX(since_ms, s->adoption.resume_ms);
}

/* Returns true once this node has waited ROUND_MS for each live node that ranks higher for the instance. The wait
 * restarts whenever one of those nodes adopts an instance. */
static bool has_waited_for_rank(const struct cluster_store *s, const struct key *k)
{
    uint64_t own_weight = weight(s->keys.self->node, k->path);
    uint64_t since_ms = orphaned_ms(s, k->owner->node);
    uint64_t n_above = 0;
    LIST_FOR_EACH (const struct key_owner, other, &s->keys.owners, link) {
        if (node_has_session(other->node) && weight(other->node, k->path) > own_weight) {
            n_above++;
            since_ms = MAX(since_ms, other->adopted_ms);
        }
    }
    return s->ctx->now_ms >= since_ms + n_above * ROUND_MS;
}

/* Returns the owner's first key and moves it to the end, so that repeated calls visit all keys. There must be one. */
static struct key *rotate_keys(struct key_owner *owner)
{
    struct key *k = CONTAINER_OF(owner->keys.next, struct key, link);
    list_move(&owner->keys, &k->link);
    return k;
}

/* ── rebalancing ── */

void cluster_store_suspend_rebalancing(struct cluster_store *s, bool is_suspended)
{
    s->adoption.is_rebalancing_suspended = is_suspended;
}

void cluster_store_take_over(struct cluster_store *s, const char *service, const char *id)
{
    char path[RECORD_PATH_MAX];
    record_path(service, id, path);
    updates_request_rewrite(s, path);
}

/* Returns true if this node should take over instances from `owner`, because `owner` has more than 1.5 times as many
 * plus the allowed imbalance, and rebalancing is not suspended. */
static bool should_relieve(const struct cluster_store *s, const struct node *owner)
{
    if (s->adoption.is_rebalancing_suspended)
        return false;
    uint64_t n_own = s->keys.self->node->n_instances;
    return owner->n_instances > n_own + n_own / 2 + s->ctx->options.imbalance;
}

bool adopt_claim_takeover(struct cluster_store *s, const struct node *owner)
{
    if (!should_relieve(s, owner))
        return false;
    if (s->ctx->now_ms < s->adoption.takeover_ms + REBALANCE_MS)
        return false;
    s->adoption.takeover_ms = s->ctx->now_ms;
    return true;
}

/* If `owner` is overloaded and an attempt is due, asks the registry to take over one of its imported instances for
 * which this node ranks first. Other instances are rebalanced on renewal (proxy.c), but imported ones are never
 * renewed. */
static void rebalance_imported(struct cluster_store *s, struct key_owner *owner)
{
    if (!should_relieve(s, owner->node))
        return;
    if (!context_due_or_schedule(s->ctx, s->adoption.rebalance_ms))
        return;
    uint64_t n_to_scan = MIN(owner->node->n_instances, REBALANCE_SCAN);
    for (uint64_t i = 0; i < n_to_scan; i++) {
        const struct key *k = rotate_keys(owner);
        if (k->is_imported && write_find(s, k->path) == NULL && ranks_first(s, owner->node, k->path)) {
            updates_request_rewrite(s, k->path);
            s->adoption.rebalance_ms = context_schedule_in(s->ctx, REBALANCE_MS);
            return;
        }
    }
    s->adoption.rebalance_ms = context_schedule_in(s->ctx, ROUND_MS);
}

/* ── adoption ── */

/* Returns true for an instance that no other node can take from its owner, which was removed on purpose. */
static bool is_abandoned(const struct cluster_store *s, const struct key *k)
{
    if (k->owner == s->keys.self || k->is_lost)
        return false;
    const struct node *owner = k->owner->node;
    return k->binding != KEY_MOVABLE && owner->is_forgotten && !node_has_session(owner);
}

/* Returns true if this node should write the instance now: to restore it after an etcd restore has lost it (is_lost),
 * to adopt it, to make it critical, or to delete it. Its owner is this node, has no session or has been relieved. */
static bool should_adopt(const struct cluster_store *s, const struct key *k)
{
    if (write_find(s, k->path) != NULL)
        return false;
    if (k->owner == s->keys.self)
        return k->is_lost;
    if (k->is_lost) /* After an etcd restore, the owner may be about to rewrite its node key. */
        return s->ctx->now_ms >= s->adoption.lost_ms && has_waited_for_rank(s, k);
    if (k->binding == KEY_MOVABLE || is_abandoned(s, k))
        return has_waited_for_rank(s, k);
    /* A host-bound instance keeps its owner. The write only makes it critical. */
    return k->binding == KEY_BOUND && k->owner->node->info.is_down && has_waited_for_rank(s, k);
}

/* Starts the write that should_adopt has selected. */
static void adopt(struct cluster_store *s, const struct key *k)
{
    if (is_abandoned(s, k))
        cleanup_delete_key(s, k);
    else
        updates_request_rewrite(s, k->path);
}

/* Starts a scan of the owner's instances every ROUND_MS, or continues one, and asks the registry to write those that
 * should_adopt selects. Each takes one from `*budget`. */
static void scan_orphans(struct cluster_store *s, struct key_owner *owner, size_t *budget)
{
    if (owner->node->n_instances == 0)
        return;

    if (owner->scan_left == 0) {
        if (!context_due_or_schedule(s->ctx, owner->scan_ms))
            return;
        owner->scan_left = owner->node->n_instances;
        owner->scan_ms = context_schedule_in(s->ctx, ROUND_MS);
    }

    if (*budget == 0)
        return;
    for (size_t n_scanned = 0; n_scanned < SCAN_MAX && owner->scan_left > 0 && *budget > 0; n_scanned++) {
        const struct key *k = rotate_keys(owner);
        owner->scan_left--;
        if (!should_adopt(s, k))
            continue;
        adopt(s, k);
        *budget -= 1;
    }

    if (owner->scan_left > 0)
        context_wake(s->ctx);
}

/* Removes the instances that were lost in an etcd restore and that their live owners have not rewritten in time. Only
 * this node's replica and registry change. Also schedules the next purge. */
static void purge_lost(struct cluster_store *s)
{
    static const struct store_record removal = {.reason = CHANGE_DEREGISTERED};
    s->adoption.purge_ms = context_schedule_in(s->ctx, s->ctx->options.session_ms);
    MAP_FOR_EACH_SAFE (struct key, k, &s->keys.by_path, by_path) {
        if (!k->is_lost || path_is_setting(k->path))
            continue;
        if (k->owner == s->keys.self || !node_has_session(k->owner->node))
            continue;
        updates_add(s, k->path, &removal, s->replica.received, 0);
        key_free(s, k);
    }
}

/* Makes the adoption scan of each node that has just gone down due at once, so that its host-bound instances turn
 * critical without waiting for the next round. */
static void hasten_scans_of_down_nodes(struct cluster_store *s)
{
    LIST_FOR_EACH (struct key_owner, owner, &s->keys.owners, link) {
        bool is_down = owner->node->info.is_down;
        if (is_down && !owner->was_down)
            owner->scan_ms = s->ctx->now_ms;
        owner->was_down = is_down;
    }
}

/* Records that etcd is usable now. If it has not been for half a session duration, which includes the time before
 * startup, live owners may have lost their sessions. Adoption is then postponed by one session duration, so that they
 * can return. */
static void record_usable(struct cluster_store *s)
{
    struct adoption *a = &s->adoption;
    if (s->ctx->now_ms - a->usable_ms >= s->ctx->options.session_ms / 2)
        a->resume_ms = s->ctx->now_ms + s->ctx->options.session_ms;
    a->usable_ms = s->ctx->now_ms;
}

void adopt_begin(struct cluster_store *s)
{
    hasten_scans_of_down_nodes(s);
    if (!cluster_store_is_current(s))
        return;
    record_usable(s);

    if (s->keys.n_lost > 0 && context_due_or_schedule(s->ctx, s->adoption.purge_ms))
        purge_lost(s);

    if (s->ctx->full_ms != 0 && !context_due_or_schedule(s->ctx, s->ctx->full_ms + FULL_MS))
        return;
    size_t budget = PENDING_MAX - MIN(s->writes.by_path.len, PENDING_MAX);
    if (s->keys.n_lost > 0)
        settings_rewrite_lost(s, budget);
    LIST_FOR_EACH (struct key_owner, owner, &s->keys.owners, link) {
        if (owner == s->keys.self) {
            if (s->keys.n_lost > 0)
                scan_orphans(s, owner, &budget);
        } else if (node_has_session(owner->node) && !node_is_relieved(owner->node)) {
            rebalance_imported(s, owner);
        } else {
            scan_orphans(s, owner, &budget);
        }
    }
}
