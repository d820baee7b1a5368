/* A periodic scan of the registry sends the results of this node's instances to its peers, and makes each instance's
 * state follow the latest result. A result is void once the replica has a newer write of its instance. Messages are
 * repeated every REFRESH_MS, which also repairs allocation failures. No scan runs while all nodes are healthy.
 *
 * The scan also makes this node stand in for an unresponsive owner: it runs the checks of the instances that it would
 * adopt, and sends their results in the same way. */
#include "cluster/health/overlay.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "cluster/store/record.h"
#include "core/core.h"
#include "registry/registry.h"

#define SCAN_MS        250
#define REFRESH_MS     2000
#define BEHIND_MS      (3 * REFRESH_MS) /* Lifetime of a PEER_BEHIND. */
#define NEIGHBOURS     3                /* Peers that get a PEER_BEHIND while no write is known to be missing. */
#define SLICE          2000             /* Instances scanned per event loop iteration. */
#define UNANSWERED_MAX 4096             /* The scan waits at this many messages, to leave room for proxied renewals. */

/* The latest check result of an instance, from this node or from a peer. */
struct overlay_result {
    struct map_node by_path;
    uint64_t revision; /* Of the instance in the sender's replica. */
    uint64_t received_ms;
    enum check_status status;
    bool is_from_stand_in;
    bool is_fast_failure; /* It applies only if instance_may_fail_fast allows `kind`. */
    enum failure_kind kind;
    char path[];
};

/* A peer that has sent PEER_BEHIND. */
struct lagging_peer {
    struct map_node by_name;
    const struct node *node;
    uint64_t revision; /* At which its replica has stopped. */
    uint64_t until_ms; /* When the message expires. */
};

struct overlay {
    struct shared_health_deps deps;
    struct cluster_context *ctx;
    struct registry *registry;
    struct map results;
    struct map lagging_peers;
    uint64_t lagging_until_ms; /* The latest lagging_peer.until_ms. */
    uint64_t newest_revision;  /* The latest instance write that any node is known to have. */
    bool was_behind;           /* This node's replica was too old at the latest refresh. */
    uint64_t scan_ms;          /* When the next scan is due. */
    uint64_t refresh_ms;       /* When the next scan that repeats all messages is due. */

    /* The current or latest scan. */
    struct registry_cursor cursor;
    bool is_scanning;
    bool is_refresh;
    bool has_survivor;         /* The cursor's service has a healthy instance. */
    bool has_effects_to_undo;  /* A later scan must undo an overlaid state or the checks of a stand-in. */
    uint64_t scan_revision;    /* Registry revision at the start of this scan. */
    uint64_t scanned_revision; /* The same for the previous scan. */
};

struct overlay *overlay_new(const struct shared_health_deps *deps)
{
    struct overlay *o = calloc(1, sizeof(*o));
    if (o == NULL)
        return NULL;
    o->deps = *deps;
    o->ctx = deps->ctx;
    o->registry = core_deps(deps->core)->registry;
    int results_rc = map_init(&o->results);
    int peers_rc = map_init(&o->lagging_peers);
    if (results_rc != 0 || peers_rc != 0) {
        overlay_free(o);
        return NULL;
    }
    return o;
}

void overlay_free(struct overlay *o)
{
    if (o == NULL)
        return;
    if (o->is_scanning)
        registry_walk_end(&o->cursor);
    MAP_FOR_EACH_SAFE (struct overlay_result, r, &o->results, by_path)
        free(r);
    MAP_FOR_EACH_SAFE (struct lagging_peer, peer, &o->lagging_peers, by_name)
        free(peer);
    map_fini(&o->results);
    map_fini(&o->lagging_peers);
    free(o);
}

static const struct node *owner_of(const struct overlay *o, const struct instance *i)
{
    return node_of_owner(o->deps.membership, i->owner);
}

/* Returns true if the instance is host-bound, so that no other node may own it. */
static bool is_bound(const struct overlay *o, const struct instance *i)
{
    return cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id);
}

/* ── results ── */

static struct overlay_result *find_by_path(const struct overlay *o, const char *path)
{
    MAP_FOR_EACH_HASH (struct overlay_result, r, &o->results, by_path, context_hash(o->ctx, path))
        if (strcmp(r->path, path) == 0)
            return r;
    return NULL;
}

/* Returns the recorded check result of the instance, even if it is outdated, or NULL. */
static struct overlay_result *find_result(const struct overlay *o, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    if (o->results.len == 0)
        return NULL;
    (void)record_path(i->service->name, i->spec->id, path);
    return find_by_path(o, path);
}

/* Returns the instance's result, or NULL if there is none or a newer write has made it void. */
static const struct overlay_result *find_valid_result(const struct overlay *o, const struct instance *i)
{
    const struct overlay_result *r = find_result(o, i);
    if (r == NULL || cluster_revision_is_newer(i->revision, r->revision))
        return NULL;
    return r;
}

static void discard(struct overlay *o, struct overlay_result *r)
{
    map_remove(&o->results, &r->by_path);
    free(r);
}

/* Stores the check result in a PEER_STATE or PEER_STAND_IN, and schedules a wakeup for the scan that applies it. Does
 * nothing if out of memory, or if the stored result is for a newer write of the instance than the revision q->value. */
static void record_result(struct overlay *o, const struct proxy_request *q)
{
    char path[RECORD_PATH_MAX];
    size_t len = record_path(q->service, q->id, path);
    struct overlay_result *r = find_by_path(o, path);
    if (r == NULL) {
        r = calloc(1, sizeof(*r) + len + 1);
        if (r == NULL)
            return;
        strcpy(r->path, path);
        map_insert(&o->results, &r->by_path, context_hash(o->ctx, path));
    }
    if (cluster_revision_is_newer(r->revision, q->value))
        return;
    r->revision = q->value;
    r->status = q->status;
    r->is_fast_failure = q->is_fast_failure;
    r->kind = q->failure;
    r->is_from_stand_in = q->kind == PEER_STAND_IN;
    r->received_ms = o->ctx->now_ms;
    (void)context_schedule_in(o->ctx, SCAN_MS);
}

void overlay_restore_failure(struct overlay *o, const struct store_record *r)
{
    const struct proxy_request q = {
        .kind = PEER_STATE, .service = r->service, .id = r->id, .value = r->revision, .status = CHECK_CRITICAL};
    record_result(o, &q);
}

/* Discards the results that have not been repeated although etcd has been writable for a while. If the owner died,
 * another node has adopted the instance with its result by then. While etcd is not writable, the lifetime of every
 * result restarts instead. */
static void expire_results(struct overlay *o)
{
    uint64_t lifetime_ms = o->ctx->options.session_ms + 2 * REFRESH_MS;
    bool can_write = cluster_store_can_write(o->deps.store);
    MAP_FOR_EACH_SAFE (struct overlay_result, r, &o->results, by_path)
        if (!can_write)
            r->received_ms = o->ctx->now_ms;
        else if (o->ctx->now_ms >= r->received_ms + lifetime_ms)
            discard(o, r);
}

/* ── nodes that are behind ── */

static void send_revision(struct overlay *o, const struct node *to, enum peer_kind kind, uint64_t revision)
{
    message_send(o->deps.membership, to,
                 (struct proxy_request){.kind = kind, .service = "", .id = "", .value = revision});
}

/* Tells up to `max` live peers that this node's replica has stopped at `revision`. Only peers whose names sort after
 * this node's qualify, or before it if `to_later_names` is false. Returns the number of messages sent. */
static size_t send_behind(struct overlay *o, uint64_t revision, bool to_later_names, size_t max)
{
    size_t n_sent = 0;
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link) {
        bool is_live_peer = node_has_session(n) && !node_is_self(n);
        bool is_later = strcmp(n->name, o->ctx->options.node) > 0;
        if (n_sent < max && is_live_peer && is_later == to_later_names) {
            send_revision(o, n, PEER_BEHIND, revision);
            n_sent++;
        }
    }
    return n_sent;
}

/* Asks peers for the results that this node cannot get from etcd. It asks all of them only once it has missed a write,
 * so that an outage of etcd does not create a full mesh. To spread the load, each node starts after its own name. */
static void subscribe(struct overlay *o)
{
    uint64_t revision = cluster_store_delivered_revision(o->deps.store);
    bool has_missed_write = o->newest_revision > revision;
    size_t max = has_missed_write ? SIZE_MAX : NEIGHBOURS;
    size_t n_sent = send_behind(o, revision, true, max);
    (void)send_behind(o, revision, false, max - n_sent);
}

static struct lagging_peer *find_lagging_peer(const struct overlay *o, const struct node *n)
{
    MAP_FOR_EACH_HASH (struct lagging_peer, peer, &o->lagging_peers, by_name, n->name_hash)
        if (peer->node == n)
            return peer;
    return NULL;
}

/* Handles a PEER_BEHIND: the replica of `from` has stopped at `revision`, so it gets this node's check results for the
 * next BEHIND_MS. Replies with PEER_AHEAD if a newer revision is known. */
static void add_subscriber(struct overlay *o, const struct node *from, uint64_t revision)
{
    if (o->newest_revision > revision)
        send_revision(o, from, PEER_AHEAD, o->newest_revision);
    struct lagging_peer *peer = find_lagging_peer(o, from);
    if (peer == NULL) {
        peer = calloc(1, sizeof(*peer));
        if (peer == NULL)
            return;
        peer->node = from;
        map_insert(&o->lagging_peers, &peer->by_name, from->name_hash);
    }
    bool is_new = peer->until_ms <= o->ctx->now_ms;
    if (is_new)
        o->refresh_ms = 0; /* It needs all results. */
    peer->revision = revision;
    peer->until_ms = o->ctx->now_ms + BEHIND_MS;
    o->lagging_until_ms = peer->until_ms;
    context_wake(o->ctx);
}

/* Records a peer's check result for a known instance. A result from a stand-in, which runs the checks for an
 * unresponsive owner, counts only while this node cannot reach the owner either. */
static void receive_result(struct overlay *o, const struct proxy_request *q)
{
    const struct instance *i = registry_find(o->registry, q->service, q->id);
    if (i == NULL)
        return;
    if (q->kind == PEER_STAND_IN && !owner_of(o, i)->heartbeat.has_failed)
        return;
    record_result(o, q);
}

void overlay_receive(struct overlay *o, const struct node *from, const struct proxy_request *q)
{
    if (q->kind == PEER_AHEAD) {
        o->newest_revision = MAX(o->newest_revision, q->value);
        return;
    }
    uint64_t own_revision = cluster_store_last_write_revision(o->deps.store);
    o->newest_revision = MAX(o->newest_revision, own_revision);
    if (q->kind == PEER_BEHIND)
        add_subscriber(o, from, q->value);
    else
        receive_result(o, q);
}

/* ── standing in ── */

/* Returns true if one of the instance's checks is adaptive, that is, leaves its timing to the server so that a failure
 * is noticed fast. An instance without checks of its own has the service's default check. */
static bool has_adaptive_check(const struct instance *i)
{
    if (i->spec->n_checks == 0)
        return i->service->policy.check != NULL && i->service->policy.check->is_adaptive;
    for (uint16_t k = 0; k < i->spec->n_checks; k++)
        if (i->spec->more->checks[k].is_adaptive)
            return true;
    return false;
}

/* Returns true if this node should run the checks of an instance whose owner is unresponsive. The instance must be
 * movable and have an adaptive check, and this node must be the first in line to adopt it. */
static bool should_stand_in(const struct overlay *o, const struct instance *i)
{
    const struct node *owner = owner_of(o, i);
    bool follows_checks = instance_stored_state(i) <= STATE_CRITICAL; /* Not draining, held or lost. */
    if (!owner->heartbeat.is_unresponsive || !follows_checks)
        return false;
    if (!has_adaptive_check(i) || is_bound(o, i))
        return false;
    return cluster_store_ranks_first(o->deps.store, owner, i->service->name, i->spec->id);
}

/* Starts or stops running the checks of another node's instance in place of its unresponsive owner. Once the owner
 * replies to pings again, discards the result of any stand-in. */
static void update_stand_in(struct overlay *o, struct instance *i)
{
    struct event ev = {.type = EVENT_STAND_IN, .service = i->service->name, .id = i->spec->id};
    ev.u.stands_in = should_stand_in(o, i);
    bool stood_in = instance_n_checks(i) > 0;
    if (ev.u.stands_in != stood_in)
        core_event(o->deps.core, &ev, o->deps.time);
    if (instance_n_checks(i) > 0)
        o->has_effects_to_undo = true; /* A later scan must stop the checks. */
    if (owner_of(o, i)->heartbeat.has_failed)
        return;
    struct overlay_result *r = find_result(o, i);
    if (r != NULL && r->is_from_stand_in)
        discard(o, r);
}

/* ── sending results ── */

/* Returns the state that the check result `status` would give the instance, starting from its state in etcd. That
 * stored state remains for CHECK_NONE, for an instance that is draining or whose lease has expired, and for a failure
 * of an instance that is not served anyway. */
static enum instance_state state_with(const struct instance *i, enum check_status status)
{
    enum instance_state stored = instance_stored_state(i);
    bool follows_checks = stored <= STATE_CRITICAL || stored == STATE_HELD;
    if (status == CHECK_NONE || !follows_checks)
        return stored;
    if (status == CHECK_PASSING)
        return STATE_PASSING;
    if (status != CHECK_CRITICAL)
        return STATE_WARNING;
    if (instance_state_is_served(stored))
        return STATE_CRITICAL;
    return stored;
}

/* Returns the message for an instance to which this node's checks give `state`. It is a PEER_STAND_IN if another node
 * owns the instance, and a PEER_STATE otherwise. */
static struct proxy_request result_message(const struct overlay *o, struct instance *i, enum instance_state state)
{
    struct proxy_request q = {.kind = PEER_STATE, .service = i->service->name, .id = i->spec->id, .value = i->revision};
    if (i->owner != NULL)
        q.kind = PEER_STAND_IN;
    if (state == STATE_PASSING)
        q.status = CHECK_PASSING;
    else if (state == STATE_WARNING)
        q.status = CHECK_WARNING;
    else
        q.status = CHECK_CRITICAL;
    q.is_fast_failure = instance_has_failed_fast(i, o->deps.time->now_ms, &q.failure);
    return q;
}

/* Records the result `q` of this node's checks if it has changed or differs from etcd, except for a first result that a
 * write to etcd will deliver. `previous` is the instance's valid result, or NULL. Returns true if all peers need the
 * message, because the recorded result is new or changed, or because this scan repeats all messages. */
static bool record_own_result(struct overlay *o, const struct instance *i, const struct overlay_result *previous,
                              const struct proxy_request *q)
{
    bool differs_from_etcd = state_with(i, q->status) != instance_stored_state(i);
    if (previous == NULL) {
        bool will_be_saved = i->owner == NULL && cluster_store_can_write(o->deps.store);
        if (!differs_from_etcd || will_be_saved)
            return false;
        record_result(o, q);
        return true;
    }
    bool has_changed = previous->status != q->status;
    if (has_changed || differs_from_etcd)
        record_result(o, q);
    return has_changed || o->is_refresh;
}

/* Returns true if node `n` should be sent the instance's check result. `is_for_all` covers every node that is live or
 * behind. Otherwise only a node whose replica lacks the instance's latest write needs it. */
static bool needs_result(const struct overlay *o, const struct node *n, const struct instance *i, bool is_for_all)
{
    const struct lagging_peer *peer = find_lagging_peer(o, n);
    if (peer == NULL || peer->until_ms <= o->ctx->now_ms)
        return is_for_all && node_has_session(n);
    /* A node that is behind cannot get newer instances from etcd. */
    return is_for_all || cluster_revision_is_newer(i->revision, peer->revision);
}

/* Records the result of local checks if etcd lacks it, and sends it to the nodes that cannot get it from etcd. */
static void announce(struct overlay *o, struct instance *i)
{
    enum instance_state state = instance_checked_state(i, o->deps.time->now_ms);
    if (state == STATE_STARTING)
        return; /* There is no result yet. */
    const struct overlay_result *previous = find_valid_result(o, i);
    if (previous != NULL && cluster_revision_is_newer(previous->revision, i->revision))
        return; /* This node has missed a takeover. */
    const struct proxy_request q = result_message(o, i, state);
    bool is_for_all = record_own_result(o, i, previous, &q);
    bool is_written_since_last_scan = i->revision > o->scanned_revision;
    if (!is_for_all && !o->is_refresh && !is_written_since_last_scan)
        return;
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link)
        if (needs_result(o, n, i, is_for_all))
            message_send(o->deps.membership, n, q);
}

/* ── applying results ── */

/* Returns the state that the instance should have: critical if it is bound to a silent host, otherwise that of its
 * recorded result, or else its stored state. A silent host or a fast failure counts only if the service can spare the
 * instance. Each node decides that itself, because the senders of results do not know of each other's. */
static enum instance_state latest_state(const struct overlay *o, const struct instance *i)
{
    bool is_on_silent_host = owner_of(o, i)->heartbeat.is_silent && is_bound(o, i);
    if (is_on_silent_host && instance_may_fail_fast(i, FAILURE_TIMEOUT))
        return state_with(i, CHECK_CRITICAL);
    const struct overlay_result *r = find_valid_result(o, i);
    if (r == NULL)
        return instance_stored_state(i);
    if (r->is_fast_failure && !instance_may_fail_fast(i, r->kind))
        return i->state;
    return state_with(i, r->status);
}

/* Returns true if the service still has an instance to serve once the recorded check results are applied. A fast
 * failure (an adaptive check's early verdict) is ignored, because it applies only while other instances remain. */
static bool has_survivor(const struct overlay *o, const struct service *s)
{
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        const struct overlay_result *r = find_valid_result(o, i);
        enum instance_state state = instance_stored_state(i);
        if (r != NULL && !r->is_fast_failure)
            state = state_with(i, r->status);
        if (!i->is_unresolved && !i->is_host_drained && instance_state_is_served(state))
            return true;
    }
    return false;
}

/* Gives the instance the state from latest_state on this node only, without a write to etcd. If that state is critical
 * and the service has no other instance to serve, it gets its state in etcd instead, so that the last to fail does not
 * get all the traffic. Does nothing if its host is drained. */
static void apply_result(struct overlay *o, struct instance *i)
{
    if (i->is_host_drained)
        return;
    enum instance_state state = latest_state(o, i);
    /* n_served includes this instance if it is healthy. */
    bool is_no_other_served = i->service->n_served == (uint32_t)instance_is_healthy(i);
    if (state == STATE_CRITICAL && (is_no_other_served || !o->has_survivor))
        state = instance_stored_state(i);
    if (state != i->state) {
        struct event ev = {.type = EVENT_OVERLAY, .service = i->service->name, .id = i->spec->id, .u.overlay = state};
        core_event(o->deps.core, &ev, o->deps.time);
    }
    if (i->overlaid != STATE_NONE)
        o->has_effects_to_undo = true; /* A later scan must restore the stored state. */
}

/* ── the scan ── */

void overlay_scan_now(struct overlay *o)
{
    o->scan_ms = o->ctx->now_ms;
}

static bool has_unresponsive_owner(const struct overlay *o)
{
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link)
        if (n->heartbeat.is_unresponsive && n->n_instances > 0)
            return true;
    return false;
}

/* Returns true if there are results to apply or effects of a scan to undo, or if etcd may not deliver check results:
 * this node cannot write, a peer is behind, or an owner is unresponsive. */
static bool needs_scan(const struct overlay *o)
{
    if (o->results.len > 0 || o->has_effects_to_undo)
        return true;
    bool has_lagging_peer = o->lagging_until_ms > o->ctx->now_ms;
    return !cluster_store_can_write(o->deps.store) || has_lagging_peer || has_unresponsive_owner(o);
}

/* Starts a scan of the registry. Every REFRESH_MS, and when the replica becomes stale or fresh, the scan is a refresh:
 * it repeats all messages, expires old results and, if the replica is stale, asks peers for their results. */
static void start_scan(struct overlay *o)
{
    uint64_t age_ms = cluster_store_age_ms(o->deps.store);
    bool is_behind = age_ms != UINT64_MAX && age_ms >= o->ctx->options.max_staleness_ms;
    registry_walk(o->registry, NULL, &o->cursor);
    o->is_scanning = true;
    o->has_effects_to_undo = false;
    o->scanned_revision = o->scan_revision;
    o->scan_revision = registry_revision(o->registry);
    o->is_refresh = o->ctx->now_ms >= o->refresh_ms || is_behind != o->was_behind;
    if (!o->is_refresh)
        return;
    o->refresh_ms = o->ctx->now_ms + REFRESH_MS;
    o->was_behind = is_behind;
    if (is_behind)
        subscribe(o);
    expire_results(o);
}

/* Visits the next instance to send and apply its check result, moves to the next service, or ends the scan and
 * schedules the next one. */
static void scan_step(struct overlay *o)
{
    struct instance *i = registry_walk_instance(&o->cursor);
    if (i != NULL) {
        if (i->owner != NULL)
            update_stand_in(o, i);
        if (instance_n_checks(i) > 0)
            announce(o, i);
        apply_result(o, i);
        return;
    }
    const struct service *s = registry_walk_service(&o->cursor);
    if (s != NULL) {
        o->has_survivor = has_survivor(o, s);
        return;
    }
    registry_walk_end(&o->cursor);
    o->is_scanning = false;
    o->scan_ms = context_schedule_in(o->ctx, SCAN_MS);
}

void overlay_begin(struct overlay *o)
{
    if (!o->is_scanning) {
        if (!needs_scan(o))
            return;
        if (!context_due_or_schedule(o->ctx, o->scan_ms))
            return;
        start_scan(o);
    }
    for (size_t n = 0; n < SLICE && o->is_scanning; n++) {
        if (messages_unanswered(o->deps.membership) >= UNANSWERED_MAX)
            break;
        scan_step(o);
    }
    if (o->is_scanning)
        (void)context_schedule_in(o->ctx, 1);
}
