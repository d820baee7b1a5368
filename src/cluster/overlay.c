/* Applies check results that etcd cannot deliver, because it accepts no writes, this node cannot read it, or the owner
 * of the instance has failed and still has its session.
 *
 * A periodic scan of the registry sends the results of this node's instances to its peers, and makes each instance's
 * state follow the latest result. A result is void once the replica has a newer write of its instance. Messages are
 * repeated every REFRESH_MS, which also repairs allocation failures. No scan runs while all nodes are healthy.
 *
 * The scan also makes this node stand in for an unresponsive owner: it runs the checks of the instances that it would
 * adopt, and sends their results in the same way. */
#include "cluster/checks.h"

#include <stdlib.h>

#define SCAN_MS        250
#define REFRESH_MS     2000
#define NEIGHBOURS     3
#define SLICE          2000 /* Instances scanned per event loop iteration. */
#define UNANSWERED_MAX 4096 /* The scan waits at this many messages, to leave room for proxied renewals. */

struct overlay_result {
    struct map_node node;           /* In checks->results, by path. */
    uint64_t revision, received_ms; /* `revision` is that of the instance in the owner's replica. */
    enum check_status status;
    bool is_from_stand_in;
    bool is_fast_failure; /* It applies only if instance_may_fail_fast allows `kind`. */
    enum failure_kind kind;
    char path[];
};

/* Positions within a transaction can differ between nodes. */
static bool is_newer(uint64_t revision, uint64_t than)
{
    return revision / TXN_POSITIONS > than / TXN_POSITIONS;
}

static struct overlay_result *find(const struct cluster *c, const char *service, const char *id,
                                   char path[RECORD_PATH_MAX])
{
    (void)record_path(service, id, path);
    return map_entry(find_named(c, &c->checks->results, path, offsetof(struct overlay_result, path)), 0);
}

static const struct overlay_result *find_valid(const struct cluster *c, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    const struct overlay_result *r = c->checks->results.len > 0 ? find(c, i->service->name, i->spec->id, path) : NULL;
    return r != NULL && !is_newer(i->revision, r->revision) ? r : NULL;
}

static const struct node *owner_of(const struct cluster *c, const struct instance *i)
{
    return i->owner != NULL ? CONTAINER_OF(i->owner, struct node, owner) : c->self;
}

static void discard(struct cluster *c, struct overlay_result *r)
{
    map_remove(&c->checks->results, &r->node);
    free(r);
}

void overlay_scan_now(struct cluster *c)
{
    c->checks->scan_ms = c->now_ms;
}

static void record(struct cluster *c, const struct proxy_request *q)
{
    char path[RECORD_PATH_MAX];
    struct overlay_result *r = find(c, q->service, q->id, path);
    if (r == NULL && (r = calloc(1, sizeof(*r) + strlen(path) + 1)) != NULL)
        map_insert(&c->checks->results, &r->node, cluster_hash(c, strcpy(r->path, path)));
    if (r == NULL || is_newer(r->revision, q->value))
        return;
    r->revision = q->value;
    r->status = q->status;
    r->is_fast_failure = q->serial != 0;
    r->kind = (enum failure_kind)(q->serial - 1);
    r->is_from_stand_in = q->kind == PEER_STAND_IN;
    r->received_ms = c->now_ms;
    (void)due_in(c, SCAN_MS);
}

bool overlay_restore(struct cluster *c, const char *path, const struct store_record *r)
{
    const struct key *k = r->revision <= c->snapshot_revision ? key_find(c, path) : NULL;
    if (k == NULL || !k->was_critical || c->checks == NULL || !instance_state_is_served(r->state))
        return false;
    const struct proxy_request q = {.service = r->service, .id = r->id, .value = r->revision, .status = CHECK_CRITICAL};
    record(c, &q);
    return true;
}

static void send_revision(struct cluster *c, const struct node *to, enum peer_kind kind, uint64_t revision)
{
    checks_send(c, to, (struct proxy_request){.kind = kind, .service = "", .id = "", .value = revision});
}

/* Contacts all peers only once this node has missed a write, so that an outage of etcd does not create a full mesh. */
static void subscribe(struct cluster *c)
{
    uint64_t revision = epoch_public(c, updates_delivered(c), 0);
    size_t n_left = c->checks->newest_revision > revision ? SIZE_MAX : NEIGHBOURS;
    for (int has_wrapped = 0; has_wrapped <= 1; has_wrapped++) { /* Each node starts after its own name. */
        LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
            if (n_left > 0 && n->mod != 0 && n != c->self && (strcmp(n->name, c->self->name) < 0) == has_wrapped) {
                send_revision(c, n, PEER_BEHIND, revision);
                n_left--;
            }
        }
    }
}

void overlay_receive(struct cluster *c, struct node *from, const struct proxy_request *q)
{
    const struct instance *i = registry_find(c->checks->registry, q->service, q->id);
    uint64_t revision = q->kind == PEER_AHEAD ? q->value : epoch_public(c, c->last, 0);
    if (revision > c->checks->newest_revision)
        c->checks->newest_revision = revision;
    if (q->kind == PEER_BEHIND) {
        if (c->checks->newest_revision > q->value)
            send_revision(c, from, PEER_AHEAD, c->checks->newest_revision);
        if (from->behind_until_ms <= c->now_ms)
            c->checks->refresh_ms = 0;
        from->behind_revision = q->value;
        from->behind_until_ms = c->checks->behind_until_ms = c->now_ms + 3 * REFRESH_MS;
        cluster_wake(c);
    } else if (i != NULL && (q->kind != PEER_STAND_IN || owner_of(c, i)->heartbeat.has_failed)) {
        record(c, q);
    }
}

/* Returns the state that a result gives the instance. Results do not override draining or an expired lease. */
static enum instance_state state_with(const struct instance *i, enum check_status status)
{
    enum instance_state stored = instance_stored_state(i);
    if (status == CHECK_NONE || (stored > STATE_CRITICAL && stored != STATE_HELD))
        return stored;
    if (status == CHECK_CRITICAL)
        return instance_state_is_served(stored) ? STATE_CRITICAL : stored;
    return status == CHECK_PASSING ? STATE_PASSING : STATE_WARNING;
}

static bool is_bound(const struct cluster *c, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    (void)record_path(i->service->name, i->spec->id, path);
    const struct key *k = key_find(c, path);
    return k != NULL && k->binding != KEY_MOVABLE;
}

/* The senders of results do not know of each other's, so each node decides itself what a service can spare. */
static enum instance_state latest_state(const struct cluster *c, const struct instance *i)
{
    const struct overlay_result *r = find_valid(c, i);
    bool is_on_silent_host = owner_of(c, i)->heartbeat.is_silent && is_bound(c, i);
    if (is_on_silent_host && instance_may_fail_fast(i, FAILURE_TIMEOUT))
        return state_with(i, CHECK_CRITICAL);
    if (r == NULL)
        return instance_stored_state(i);
    if (r->is_fast_failure && !instance_may_fail_fast(i, r->kind))
        return i->state;
    return state_with(i, r->status);
}

static bool has_adaptive_check(const struct instance *i)
{
    if (i->spec->n_checks == 0)
        return i->service->policy.check != NULL && i->service->policy.check->is_adaptive;
    for (uint16_t k = 0; k < i->spec->n_checks; k++)
        if (i->spec->more->checks[k].is_adaptive)
            return true;
    return false;
}

static bool should_stand_in(const struct cluster *c, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    const struct node *owner = owner_of(c, i);
    bool follows_checks = instance_stored_state(i) <= STATE_CRITICAL;
    if (!owner->heartbeat.is_unresponsive || !follows_checks)
        return false;
    if (!has_adaptive_check(i) || is_bound(c, i))
        return false;
    (void)record_path(i->service->name, i->spec->id, path);
    return adopt_ranks_first(c, owner, path);
}

/* Starts or stops the checks of another node's instance. When its owner is back, only the owner's results count. */
static void update_stand_in(struct cluster *c, struct instance *i)
{
    char path[RECORD_PATH_MAX];
    struct cluster_checks *h = c->checks;
    struct event ev = {.type = EVENT_STAND_IN, .service = i->service->name, .id = i->spec->id};
    ev.u.stands_in = should_stand_in(c, i);
    if (ev.u.stands_in != (instance_n_checks(i) > 0))
        core_event(h->core, &ev, h->time);
    h->is_applied |= instance_n_checks(i) > 0;
    if (h->results.len == 0 || owner_of(c, i)->heartbeat.has_failed)
        return;
    struct overlay_result *r = find(c, i->service->name, i->spec->id, path);
    if (r != NULL && r->is_from_stand_in)
        discard(c, r);
}

/* Records the result of local checks if etcd lacks it, and sends it to the nodes that cannot get it from etcd. */
static void announce(struct cluster *c, struct instance *i)
{
    const struct cluster_checks *h = c->checks;
    const struct overlay_result *r = find_valid(c, i);
    enum instance_state state = instance_checked_state(i, h->time->now_ms);
    struct proxy_request q = {.kind = PEER_STATE, .service = i->service->name, .id = i->spec->id, .value = i->revision};
    q.status = state == STATE_PASSING ? CHECK_PASSING : state == STATE_WARNING ? CHECK_WARNING : CHECK_CRITICAL;
    enum failure_kind kind;
    if (instance_has_failed_fast(i, h->time->now_ms, &kind))
        q.serial = 1 + (uint64_t)kind;
    if (i->owner != NULL)
        q.kind = PEER_STAND_IN;
    if (state == STATE_STARTING || (r != NULL && is_newer(r->revision, i->revision)))
        return; /* There is no result yet, or this node has missed a takeover. */
    bool can_save = i->owner == NULL && cluster_can_write(c);
    bool is_unsaved = state_with(i, q.status) != instance_stored_state(i) && (r != NULL || !can_save);
    bool has_changed = r != NULL ? r->status != q.status : is_unsaved;
    bool is_for_all = has_changed || (r != NULL && h->is_refresh);
    if (is_unsaved || has_changed)
        record(c, &q);
    if (!is_for_all && !h->is_refresh && i->revision <= h->scanned_revision)
        return;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
        bool is_behind = n->behind_until_ms > c->now_ms;
        if (is_behind ? is_for_all || is_newer(i->revision, n->behind_revision) : is_for_all && n->mod != 0)
            checks_send(c, n, q);
    }
}

/* A fast failure does not count, because it applies only while other instances remain. */
static bool has_survivor(const struct cluster *c, const struct service *s)
{
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        const struct overlay_result *r = find_valid(c, i);
        enum instance_state state = instance_stored_state(i);
        if (r != NULL && !r->is_fast_failure)
            state = state_with(i, r->status);
        if (!i->is_unresolved && !i->is_host_drained && instance_state_is_served(state))
            return true;
    }
    return false;
}

/* If all instances have failed, all get their stored states, so that the last to fail does not get all the traffic. */
static void visit(struct cluster *c, struct instance *i)
{
    struct cluster_checks *h = c->checks;
    if (i->owner != NULL)
        update_stand_in(c, i);
    if (instance_n_checks(i) > 0)
        announce(c, i);
    struct event ev = {.type = EVENT_OVERLAY, .service = i->service->name, .id = i->spec->id};
    ev.u.overlay = latest_state(c, i);
    bool is_last = i->service->n_served == (uint32_t)instance_is_healthy(i);
    if (ev.u.overlay == STATE_CRITICAL && (is_last || !h->has_survivor))
        ev.u.overlay = instance_stored_state(i);
    if (ev.u.overlay != i->state && !i->is_host_drained)
        core_event(h->core, &ev, h->time);
    h->is_applied |= i->overlaid != STATE_NONE && !i->is_host_drained;
}

static void start_scan(struct cluster *c)
{
    struct cluster_checks *h = c->checks;
    bool is_behind = c->fresh_ms != 0 && c->now_ms - c->fresh_ms >= c->options.max_staleness_ms;
    registry_walk(h->registry, NULL, &h->cursor);
    h->is_scanning = true;
    h->is_applied = false;
    h->scanned_revision = h->scan_revision;
    h->scan_revision = registry_revision(h->registry);
    h->is_refresh = c->now_ms >= h->refresh_ms || is_behind != h->was_behind;
    if (!h->is_refresh)
        return;
    h->refresh_ms = c->now_ms + REFRESH_MS;
    h->was_behind = is_behind;
    if (is_behind)
        subscribe(c);
    MAP_FOR_EACH_SAFE (struct overlay_result, r, &h->results, node) {
        if (!cluster_can_write(c)) {
            r->received_ms = c->now_ms;
        } else if (c->now_ms >= r->received_ms + c->options.session_ms + 2 * REFRESH_MS) {
            /* If the owner died, another node has adopted the instance with this result by now. */
            discard(c, r);
        }
    }
}

static bool needs_scan(const struct cluster *c)
{
    const struct cluster_checks *h = c->checks;
    if (h->results.len > 0 || h->is_applied)
        return true;
    return !cluster_can_write(c) || h->behind_until_ms > c->now_ms || h->has_unresponsive_owner;
}

void overlay_begin(struct cluster *c)
{
    struct cluster_checks *h = c->checks;
    if (!h->is_scanning && needs_scan(c) && is_due(c, h->scan_ms))
        start_scan(c);
    for (size_t n = 0; h->is_scanning && n < SLICE && h->n_unanswered < UNANSWERED_MAX; n++) {
        struct instance *i = registry_walk_instance(&h->cursor);
        const struct service *s = i == NULL ? registry_walk_service(&h->cursor) : NULL;
        if (i != NULL) {
            visit(c, i);
        } else if (s != NULL) {
            h->has_survivor = has_survivor(c, s);
        } else {
            registry_walk_end(&h->cursor);
            h->is_scanning = false;
            h->scan_ms = due_in(c, SCAN_MS);
        }
    }
    if (h->is_scanning)
        (void)due_in(c, 1);
}
