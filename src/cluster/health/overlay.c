/* A periodic scan of the registry gives each instance the state that this node has the best evidence for. That comes
 * from the node's own probes (stand_in.h), from the owner, which reports the results that it cannot write, or
 * from the silence of the client (silent_clients.h).
 *
 * A report is void once the replica has a newer write of its instance. Reports are repeated every REFRESH_MS, which
 * also repairs allocation failures. No scan runs while etcd and all nodes are healthy. */
#include "cluster/health/overlay.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "cluster/health/confirm.h"
#include "cluster/health/silent_clients.h"
#include "cluster/health/stand_in.h"
#include "cluster/store/record.h"
#include "control/core/core.h"
#include "model/registry/cluster/host.h"
#include "model/registry/registry.h"
#include "cluster/membership/messages.h"

#define SCAN_MS           250
#define OVERDUE_MARGIN_MS 4000 /* An owner restarts RENEW_TIMEOUT when etcd is back, which it may notice late. */
#define REFRESH_MS        2000
#define CURRENT_MS        5000  /* A report outranks this node's probes for this long, so one repetition may be lost. */
#define PAUSE_MS          500   /* A shorter pause, such as a resync at startup, starts no probes. */
#define SILENCE_MS        27000 /* As long as timeouts must last if the service cannot spare the instance. */
#define SLICE             2000  /* Instances scanned per event loop iteration. */
#define UNANSWERED_MAX    4096  /* The scan waits at this many messages, to leave room for proxied renewals. */

/* What is known about the health of an instance, apart from etcd. */
struct finding {
    enum check_status status; /* CHECK_NONE if nothing is. The other members describe CHECK_CRITICAL. */
    enum failure_kind kind;
    bool is_fast;       /* It applies only if instance_may_fail_fast allows `kind`. */
    bool is_doubtful;   /* This node has never reached the instance, so a firewall may be the cause. */
    const char *reason; /* A static text, or NULL if the checks tell. */
};

/* The latest finding of an instance's owner, which may be this node. */
struct report {
    struct map_node by_path;
    uint64_t revision; /* Of the instance in the owner's replica. */
    uint64_t received_ms;
    bool is_from_snapshot; /* No owner has sent it, so it never outranks this node's probes. */
    struct finding finding;
    char path[];
};

struct overlay {
    struct shared_health_deps deps;
    struct cluster_context *ctx;
    struct registry *registry;
    struct map reports;
    struct stand_ins stand_ins;
    struct silent_clients clients;
    uint64_t paused_since_ms; /* Since when the store has been paused, or 0 if it is not. */
    uint64_t settled_ms;      /* When owners and adopters will have written the results of the latest outage. */
    uint64_t scan_ms;         /* When the next scan is due. */
    uint64_t refresh_ms;      /* When the next scan that repeats all reports is due. */

    /* The current or latest scan. */
    struct registry_cursor cursor;
    bool is_scanning;
    bool is_refresh;
    bool is_isolated;         /* No peer replies to this node, or none did until recently. */
    bool has_survivor;        /* The cursor's service has a healthy instance. */
    bool has_reached_service; /* This node has reached an instance of the cursor's service over the network. */
    bool has_effects_to_undo; /* A later scan must undo an overlaid state or the checks of a stand-in. */
};

struct overlay *overlay_new(const struct shared_health_deps *deps)
{
    struct overlay *o = calloc(1, sizeof(*o));
    if (o == NULL)
        return NULL;
    o->deps = *deps;
    o->ctx = deps->ctx;
    o->registry = core_deps(deps->core)->registry;
    stand_ins_init(&o->stand_ins, &o->deps);
    if (map_init(&o->reports) != 0 || silent_clients_init(&o->clients, &o->deps) != 0) {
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
    MAP_FOR_EACH_SAFE (struct report, r, &o->reports, by_path)
        free(r);
    map_fini(&o->reports);
    stand_ins_fini(&o->stand_ins);
    silent_clients_fini(&o->clients);
    free(o);
}

static const struct node *owner_of(const struct overlay *o, const struct instance *i)
{
    return node_of_owner(o->deps.membership, i->owner);
}

/* Returns the time that the cluster needs after an outage to store all results, including those of dead owners. */
static uint64_t settling_ms(const struct overlay *o)
{
    return o->ctx->options.session_ms + 2 * REFRESH_MS;
}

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

/* Returns what this node has found itself: that it has lost the instance's address, which is as certain as a refused
 * connection, or else the result of the checks that it runs. */
static struct finding local_finding(const struct overlay *o, struct instance *i)
{
    if (instance_has_lost_address(i, i->spec))
        return (struct finding){.status = CHECK_CRITICAL, .kind = FAILURE_REFUSED};
    uint64_t now_ms = o->deps.time->now_ms;
    enum instance_state state = instance_checked_state(i, now_ms);
    if (state == STATE_STARTING)
        return (struct finding){.status = CHECK_NONE};
    if (state == STATE_PASSING)
        return (struct finding){.status = CHECK_PASSING};
    if (state == STATE_WARNING)
        return (struct finding){.status = CHECK_WARNING};
    struct finding f = {.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT};
    enum failure_kind fast_kind;
    f.is_fast = instance_has_failed_fast(i, now_ms, &fast_kind);
    for (uint16_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        bool has_reached_target = c->kind == FAILURE_ERROR || c->kind == FAILURE_REFUSED;
        if (c->status != CHECK_CRITICAL || !has_reached_target || i->checks->specs[k].has_tag)
            continue;
        f.kind = c->kind;
        f.is_doubtful = i->owner != NULL && !c->has_succeeded && !i->checks->specs[k].is_delegated;
    }
    return f;
}

/* ── the owners' reports ── */

static struct report *find_by_path(const struct overlay *o, const char *path)
{
    MAP_FOR_EACH_HASH (struct report, r, &o->reports, by_path, context_hash(o->ctx, path))
        if (strcmp(r->path, path) == 0)
            return r;
    return NULL;
}

/* Returns true if the report has not been repeated although etcd has been writable for a while. If the owner died,
 * another node has adopted the instance with its result by then. A report never outlives the probes that replace it. */
static bool has_expired(const struct overlay *o, const struct report *r)
{
    return o->ctx->now_ms >= MAX(o->settled_ms, r->received_ms + settling_ms(o));
}

/* Returns the instance's report, or NULL if there is none, it has expired, or a newer write has made it void. */
static const struct report *find_report(const struct overlay *o, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    if (o->reports.len == 0)
        return NULL;
    record_path(i->service->name, i->spec->id, path);
    const struct report *r = find_by_path(o, path);
    if (r == NULL || has_expired(o, r) || cluster_revision_is_newer(i->revision, r->revision))
        return NULL;
    return r;
}

/* Stores the report in a PEER_STATE, and schedules a wakeup for the scan that applies it. Does nothing if out of
 * memory, or if the stored report is for a newer write of the instance. */
static void record_report(struct overlay *o, const struct proxy_request *q, bool is_from_snapshot)
{
    char path[RECORD_PATH_MAX];
    size_t len = record_path(q->service, q->id, path);
    struct report *r = find_by_path(o, path);
    if (r == NULL) {
        r = calloc(1, sizeof(*r) + len + 1);
        if (r == NULL)
            return;
        strcpy(r->path, path);
        map_insert(&o->reports, &r->by_path, context_hash(o->ctx, path));
    }
    if (cluster_revision_is_newer(r->revision, q->value))
        return;
    r->revision = q->value;
    r->finding = (struct finding){.status = q->status, .kind = q->failure, .is_fast = q->is_fast != 0};
    r->received_ms = o->ctx->now_ms;
    r->is_from_snapshot = is_from_snapshot;
    context_schedule_in(o->ctx, SCAN_MS);
}

void overlay_receive(struct overlay *o, const struct proxy_request *q)
{
    const struct instance *i = registry_find(o->registry, q->service, q->id);
    if (i == NULL)
        return;
    if (q->kind == PEER_HEARD)
        silent_clients_receive(&o->clients, i);
    else
        record_report(o, q, false);
}

bool overlay_keep_failure(struct overlay *o, const struct store_record *r, bool was_critical)
{
    const struct instance *i = registry_find(o->registry, r->service, r->id);
    bool is_critical = was_critical;
    if (i != NULL) /* This node's probes are more recent than the snapshot. */
        is_critical = instance_own_state(i) == STATE_CRITICAL;
    if (!is_critical)
        return false;
    struct proxy_request q = {.service = r->service, .id = r->id, .value = r->revision, .status = CHECK_CRITICAL};
    q.failure = FAILURE_TIMEOUT;
    record_report(o, &q, true);
    return true;
}

static void expire_reports(struct overlay *o)
{
    MAP_FOR_EACH_SAFE (struct report, r, &o->reports, by_path) {
        if (!has_expired(o, r))
            continue;
        map_remove(&o->reports, &r->by_path);
        free(r);
    }
}

/* Reports the result of an instance that this node judges, to itself and to all peers. It starts when the result
 * differs from etcd and cannot be written. It also starts if the overlay has the result from this node's time as a
 * stand-in, because the stored state would otherwise return until the write commits. It then sends every change and
 * every refresh, until the report ends. */
static void announce(struct overlay *o, struct instance *i)
{
    const struct finding f = local_finding(o, i);
    if (f.status == CHECK_NONE)
        return;
    const struct report *previous = find_report(o, i);
    bool differs_from_etcd = state_with(i, f.status) != instance_stored_state(i);
    bool is_in_effect = state_with(i, f.status) == i->state;
    bool can_await_write = cluster_store_can_write(o->deps.store) && !is_in_effect;
    if (previous == NULL && (!differs_from_etcd || can_await_write))
        return;
    if (previous != NULL && cluster_revision_is_newer(previous->revision, i->revision))
        return; /* This node has missed a takeover. */
    const struct proxy_request q = {.kind = PEER_STATE,
                                    .service = i->service->name,
                                    .id = i->spec->id,
                                    .value = i->revision,
                                    .status = (uint8_t)f.status,
                                    .failure = f.kind,
                                    .is_fast = f.is_fast};
    bool has_changed = previous == NULL || previous->finding.status != f.status;
    if (has_changed || differs_from_etcd)
        record_report(o, &q, false);
    if (!has_changed && !o->is_refresh)
        return;
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link)
        if (node_has_session(n))
            message_send(o->deps.membership, n, q);
}

/* ── applying findings ── */

/* Returns a timeout for a host-bound instance whose host ignores pings, which take the place of its probes. Without a
 * peer that agrees, that starts to count only during an outage, and as late as the timeouts of an isolated node do. */
static struct finding host_finding(const struct overlay *o, const struct instance *i)
{
    const struct node *owner = owner_of(o, i);
    bool is_long_silent = owner->owner.unreachable_ms >= SILENCE_MS;
    if (i->state == STATE_CRITICAL) /* The pings end when the node is down, shortly before that is stored. */
        is_long_silent = is_long_silent || owner->owner.is_down;
    else
        is_long_silent = is_long_silent && o->ctx->now_ms < o->settled_ms;
    bool is_silent = owner->heartbeat.is_silent || is_long_silent;
    if (!is_silent || !cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id))
        return (struct finding){.status = CHECK_NONE};
    return (struct finding){.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .is_fast = !is_long_silent};
}

/* Returns the best evidence of the checks' results: the loss of its address, the silence of its host, the report of
 * an owner that still repeats it, this node's own probes, or an older report. */
static struct finding checked_finding(const struct overlay *o, struct instance *i)
{
    if (instance_has_lost_address(i, i->spec))
        return local_finding(o, i);
    const struct report *r = find_report(o, i);
    struct finding reported = {.status = CHECK_NONE};
    if (r != NULL)
        reported = r->finding;
    const struct finding of_host = host_finding(o, i);
    bool is_known_to_fail = reported.status == CHECK_CRITICAL && !reported.is_fast;
    if (of_host.status != CHECK_NONE && !is_known_to_fail)
        return of_host;
    bool stands_in = i->owner != NULL && instance_n_checks(i) > 0;
    bool is_recent = r != NULL && !r->is_from_snapshot && o->ctx->now_ms < r->received_ms + CURRENT_MS;
    bool is_repeated = is_recent && !owner_of(o, i)->heartbeat.has_failed;
    if (stands_in && !is_repeated)
        return local_finding(o, i);
    return reported;
}

/* Returns the best evidence of the instance's health. A silent client counts like an overdue renewal, and a lost one
 * like an expired lease. */
static struct finding best_finding(const struct overlay *o, struct instance *i)
{
    static const char silent[] = "its client has stopped renewing";
    const struct finding f = checked_finding(o, i);
    enum client_activity client = silent_clients_verdict(&o->clients, i, f.status == CHECK_CRITICAL);
    if (client == CLIENT_LOST)
        return (struct finding){.status = CHECK_CRITICAL, .kind = FAILURE_ERROR, .reason = silent};
    if (client == CLIENT_SILENT && f.status != CHECK_CRITICAL)
        return (struct finding){.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .is_fast = true, .reason = silent};
    bool has_only_renewals = !spec_is_bound(i->spec) && !spec_has_health_check(i->spec, NULL);
    if (client == CLIENT_HEARD && has_only_renewals)
        return (struct finding){.status = CHECK_PASSING};
    return f;
}

/* Returns true if the service still has an instance to serve once all findings are applied. A fast failure (an adaptive
 * check's early verdict) is ignored, because it applies only while other instances remain. */
static bool has_survivor(const struct overlay *o, const struct service *s)
{
    LIST_FOR_EACH (struct instance, i, &s->ordered, link) {
        const struct finding f = best_finding(o, i);
        enum instance_state state = instance_stored_state(i);
        if (!f.is_fast)
            state = state_with(i, f.status);
        if (!i->is_unresolved && !i->is_host_drained && instance_state_is_served(state))
            return true;
    }
    return false;
}

/* Returns true if a network check of any instance has succeeded on this node, so no firewall rejects the service. */
static bool has_reached_service(const struct overlay *o, const struct service *s)
{
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
        for (uint16_t k = 0; k < instance_n_checks(i); k++)
            if (i->checks->states[k].has_succeeded && confirm_is_network_check(&o->deps, i, &i->checks->specs[k]))
                return true;
    return false;
}

/* Returns true if the failure may leave the service without an instance. One that this node's own network can cause may
 * not, unless another cluster takes over. An isolated node could not reach that cluster either. */
static bool may_empty_service(const struct overlay *o, const struct service *s, const struct finding *f)
{
    bool has_other_cluster = s->policy.failover[0] != 0;
    if (f->kind == FAILURE_TIMEOUT)
        return has_other_cluster && !o->is_isolated;
    return has_other_cluster || !f->is_doubtful || o->has_reached_service;
}

/* Returns the state that the instance should have on this node. Each node decides for itself whether the service can
 * spare an instance, because the owners do not know of each other's failures. If failures that may not empty the
 * service would do so, all of them are ignored, so that the last instance to fail does not get all the traffic. */
static enum instance_state decide_state(const struct overlay *o, struct instance *i, struct finding f)
{
    if (f.status != CHECK_CRITICAL)
        return state_with(i, f.status);
    if (f.is_fast && !instance_may_fail_fast(i, f.kind))
        return i->state;
    /* n_served includes this instance if it is healthy. */
    bool is_no_other_served = i->service->n_served == (uint32_t)instance_is_healthy(i);
    bool empties_service = is_no_other_served || !o->has_survivor;
    if (empties_service && !may_empty_service(o, i->service, &f))
        return instance_stored_state(i);
    return state_with(i, CHECK_CRITICAL);
}

/* Gives the instance the state from decide_state on this node only. Does nothing if its host is drained. */
static void apply_finding(struct overlay *o, struct instance *i)
{
    if (i->is_host_drained)
        return;
    const struct finding f = best_finding(o, i);
    enum instance_state state = decide_state(o, i, f);
    if (state != i->state) {
        struct event ev = {.type = EVENT_OVERLAY, .service = i->service->name, .id = i->spec->id};
        ev.u.overlay.state = state;
        ev.u.overlay.reason = f.reason;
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

static bool has_missing_owner(const struct overlay *o)
{
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link)
        if (stand_in_is_needed_for(n) && n->n_instances > 0)
            return true;
    return false;
}

/* Returns true if there are reports to apply or effects of a scan to undo, or if etcd may not deliver check results. */
static bool needs_scan(const struct overlay *o)
{
    if (o->reports.len > 0 || o->has_effects_to_undo)
        return true;
    return !cluster_store_can_write(o->deps.store) || has_missing_owner(o);
}

/* Returns true if the replica has been out of date for long enough that this node probes all instances itself. */
static bool lacks_etcd(const struct overlay *o)
{
    return o->paused_since_ms != 0 && o->ctx->now_ms >= o->paused_since_ms + PAUSE_MS;
}

/* Updates paused_since_ms and settled_ms. An outage begins for this node when etcd is full or a pause lasts. */
static void observe_store(struct overlay *o)
{
    uint64_t now_ms = o->ctx->now_ms;
    if (!cluster_store_progress(o->deps.store).is_paused)
        o->paused_since_ms = 0;
    else if (o->paused_since_ms == 0)
        o->paused_since_ms = now_ms;
    bool is_in_outage = lacks_etcd(o) || o->ctx->full_ms != 0 || now_ms < o->settled_ms;
    if (is_in_outage && !cluster_store_can_write(o->deps.store))
        o->settled_ms = now_ms + settling_ms(o);
}

/* Starts a scan of the registry. Every REFRESH_MS, the scan repeats this node's reports and expires old ones. */
static void start_scan(struct overlay *o)
{
    uint64_t now_ms = o->ctx->now_ms;
    registry_walk(o->registry, NULL, &o->cursor);
    o->is_scanning = true;
    o->has_effects_to_undo = false;
    o->is_isolated = heartbeat_is_isolated(o->deps.membership);
    stand_ins_begin_scan(&o->stand_ins, lacks_etcd(o), now_ms < o->settled_ms);
    silent_clients_begin_scan(&o->clients, lacks_etcd(o), settling_ms(o) + OVERDUE_MARGIN_MS);
    o->is_refresh = now_ms >= o->refresh_ms;
    if (!o->is_refresh)
        return;
    o->refresh_ms = now_ms + REFRESH_MS;
    expire_reports(o);
}

/* Returns true if the peers depend on this node for the instance's health: it owns the instance, or it has restarted
 * without etcd and inherited one that is bound to its host. */
static bool is_judged_here(const struct overlay *o, const struct instance *i)
{
    if (i->owner == NULL)
        return true;
    return node_is_self(owner_of(o, i)) && cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id);
}

/* Starts or stops the checks of an instance that this process does not own, and reports on one that it judges. Then
 * updates the state. */
static void visit(struct overlay *o, struct instance *i)
{
    if (i->owner != NULL) {
        stand_ins_update(&o->stand_ins, i);
        if (instance_n_checks(i) > 0)
            o->has_effects_to_undo = true; /* A later scan must stop the checks. */
    }
    bool has_finding = instance_n_checks(i) > 0 || instance_has_lost_address(i, i->spec);
    if (has_finding && is_judged_here(o, i))
        announce(o, i);
    silent_clients_update(&o->clients, i);
    apply_finding(o, i);
}

/* Visits the next instance, moves to the next service, or ends the scan and schedules the next one. */
static void scan_step(struct overlay *o, struct confirmer *confirmer)
{
    struct instance *i = registry_walk_instance(&o->cursor);
    if (i != NULL) {
        visit(o, i);
        if (o->is_refresh)
            silent_clients_probe(&o->clients, confirmer, i);
        return;
    }
    const struct service *s = registry_walk_service(&o->cursor);
    if (s != NULL) {
        o->has_survivor = has_survivor(o, s);
        o->has_reached_service = has_reached_service(o, s);
        return;
    }
    registry_walk_end(&o->cursor);
    o->is_scanning = false;
    o->scan_ms = context_schedule_in(o->ctx, SCAN_MS);
}

void overlay_begin(struct overlay *o, struct confirmer *confirmer)
{
    observe_store(o);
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
        scan_step(o, confirmer);
    }
    if (o->is_scanning)
        context_schedule_in(o->ctx, 1);
}
