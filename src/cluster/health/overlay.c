/* Decides the health of instances on this node while etcd cannot deliver their check results.
 *
 * A periodic scan of the registry gives each instance the verdict that this node has the best evidence for. That is the
 * owner's, which reports the verdicts that it cannot write, or else the grade of this node's own evidence: its probes
 * (stand_in.h) and the renewals that it hears of (silent_clients.h). The names then choose as always.
 *
 * A report is void once the replica has a newer write of its instance. Reports are repeated every REFRESH_MS. No scan
 * runs while etcd and all nodes are healthy. */
#include "cluster/health/overlay.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "cluster/health/silent_clients.h"
#include "cluster/health/stand_in.h"
#include "cluster/store/record.h"
#include "control/core/core.h"
#include "model/registry/cluster/host.h"
#include "model/registry/health/evidence.h"
#include "model/registry/health/verdict.h"
#include "model/registry/registry.h"
#include "cluster/membership/messages.h"

#define SCAN_MS           250
#define OVERDUE_MARGIN_MS 4000 /* An owner restarts RENEW_TIMEOUT when etcd is back, which it may notice late. */
#define REFRESH_MS        2000
#define PAUSE_MS          500  /* A shorter pause, such as a resync at startup, starts no probes. */
#define SEARCH_MS         8000 /* The clients of a failed node have moved within this time. */
#define SLICE             500  /* Instances scanned per event loop iteration. Their port probes must all find a slot. */
#define UNANSWERED_MAX    4096 /* The scan waits at this many messages, to leave room for proxied renewals. */
/* A report outranks this node's probes for this long, so one repetition may be lost. */
#define CURRENT_MS (2 * REFRESH_MS + 1000)

#define NO_VERDICT plain_verdict(STATE_NONE)

/* The latest verdict of an instance's owner, which may be this node. */
struct report {
    struct map_node by_path;
    uint64_t revision; /* Of the instance in the owner's replica. */
    uint64_t received_ms;
    bool is_from_snapshot; /* No owner has sent it, so it never outranks this node's probes. */
    struct verdict verdict;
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
    uint64_t search_ms;       /* When search_dead_hosts may next act. */

    /* The current or latest scan. */
    struct registry_cursor cursor;
    bool is_scanning;
    bool is_refresh;
    bool is_isolated;         /* No peer replies to this node, or none did until recently. */
    bool has_effects_to_undo; /* A later scan must undo an overlaid state or the checks of a stand-in. */
};

struct overlay *overlay_new(const struct shared_health_deps *deps)
{
    struct overlay *o = xcalloc(1, sizeof(*o));
    o->deps = *deps;
    o->ctx = deps->ctx;
    o->registry = core_deps(deps->core)->registry;
    registry_set_nodes(o->registry, liveness_node_list(deps->membership));
    stand_ins_init(&o->stand_ins, &o->deps);
    o->clients.deps = &o->deps;
    return o;
}

void overlay_free(struct overlay *o)
{
    registry_set_nodes(o->registry, NULL);
    if (o->is_scanning)
        registry_walk_end(&o->cursor);
    map_free_entries(&o->reports, offsetof(struct report, by_path));
    stand_ins_fini(&o->stand_ins);
    free(o);
}

static const struct node *owner_of(const struct overlay *o, const struct instance *i)
{
    return node_of_info(o->deps.membership, i->remote_owner);
}

/* Returns the time that the cluster needs after an outage to store all results, including those of dead owners. */
static uint64_t settling_ms(const struct overlay *o)
{
    return o->ctx->options.session_ms + 2 * REFRESH_MS;
}

/* Returns what the instance would show if this node knew `v`, starting from its verdict in etcd. That remains for
 * NO_VERDICT, for an instance that is draining or whose lease has expired, and for a failure of one that is down
 * anyway. */
static struct verdict verdict_with(const struct instance *i, struct verdict v)
{
    const struct verdict stored = instance_stored_verdict(i);
    bool follows_checks = stored.state <= STATE_CRITICAL || stored.state == STATE_SUPPRESSED;
    if (v.state <= STATE_STARTING || !follows_checks)
        return stored;
    bool is_down = v.finding == FINDING_FAILED || instance_own_verdict(i).finding == FINDING_FAILED;
    bool stays_down = stored.finding == FINDING_FAILED && v.state == STATE_CRITICAL && is_down;
    return stays_down ? stored : v;
}

/* Returns whether the host of a host-bound instance ignores pings, which take the place of its probes. Without a peer
 * that agrees, that starts to count only during an outage, and as late as the timeouts of an isolated node do. */
static bool has_offline_host(const struct overlay *o, const struct instance *i)
{
    const struct node *owner = owner_of(o, i);
    bool is_long_offline = owner->info.unreachable_ms >= GRADE_PATIENCE_MS;
    if (i->verdict.state == STATE_CRITICAL) /* The pings end when the node is down, shortly before that is stored. */
        is_long_offline = is_long_offline || owner->info.is_down;
    else
        is_long_offline = is_long_offline && o->ctx->now_ms < o->settled_ms;
    bool is_offline = owner->heartbeat.is_offline || is_long_offline;
    return is_offline && cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id);
}

/* Returns whether the instance seems to have died together with its owner, which cannot say so. */
static bool is_suspected_with_owner(const struct overlay *o, const struct instance *i)
{
    if (i->remote_owner == NULL || !stand_in_is_needed_for(owner_of(o, i)))
        return false;
    return suspicions_include(i) && !instance_has_only_standbys(i);
}

/* Grades what this node knows itself. */
static struct verdict local_verdict(const struct overlay *o, const struct instance *i)
{
    struct evidence ev = instance_evidence(i, o->deps.time->now_ms);
    if (silent_clients_know(&o->clients, i))
        evidence_add_client(&ev, silent_clients_observe(&o->clients, i));
    if (has_offline_host(o, i))
        ev.probed = (struct observation){SIGN_NO_REPLY, (uint32_t)owner_of(o, i)->info.unreachable_ms};
    ev.is_suspected |= is_suspected_with_owner(o, i);
    if (o->is_isolated)
        ev.sighted_ms = 0;
    const struct verdict v = verdict_build(i, i->spec, &ev, o->deps.time->now_ms);
    return v.state == STATE_SUPPRESSED ? verdict_in_state(v, STATE_CRITICAL) : v; /* PEER_STATE lacks that state. */
}

static bool has_local_evidence(const struct overlay *o, const struct instance *i)
{
    if (instance_n_checks(i) > 0 || instance_has_lost_address(i, i->spec))
        return true;
    if (i->remote_owner == NULL && i->syns != 0) /* Only the owner sends SYNs. */
        return true;
    return silent_clients_know(&o->clients, i) || is_suspected_with_owner(o, i);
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

/* Returns true if a newer write of the instance has superseded the report. A stale owner misses even its own last
 * write, and nobody else can check what is bound to its host. */
static bool is_void(const struct overlay *o, const struct instance *i, const struct report *r)
{
    if (!cluster_revision_is_newer(i->revision, r->revision))
        return false;
    return !owner_of(o, i)->info.is_behind || !cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id);
}

/* Returns the instance's report, or NULL if there is none, it has expired, or a newer write has made it void. */
static const struct report *find_report(const struct overlay *o, const struct instance *i)
{
    char path[RECORD_PATH_MAX];
    if (o->reports.len == 0)
        return NULL;
    record_path(i->service->name, i->spec->id, path);
    const struct report *r = find_by_path(o, path);
    if (r == NULL || has_expired(o, r) || is_void(o, i, r))
        return NULL;
    return r;
}

/* Builds a PEER_STATE. */
static struct proxy_request describe_verdict(const struct instance *i, struct verdict v)
{
    struct proxy_request q = {.kind = PEER_STATE, .service = i->service->name, .id = i->spec->id, .value = i->revision};
    q.evidence = v.evidence;
    q.status = v.state == STATE_WARNING ? CHECK_WARNING : CHECK_PASSING;
    if (finding_is_notable(v.finding))
        q.finding = finding_rules[v.finding].number;
    if (v.finding >= FINDING_FAILING)
        q.status = CHECK_CRITICAL;
    return q;
}

/* The inverse of describe_verdict. */
static struct verdict read_verdict(const struct proxy_request *q)
{
    static const enum instance_state states[] = {[CHECK_NONE] = STATE_NONE,
                                                 [CHECK_PASSING] = STATE_PASSING,
                                                 [CHECK_WARNING] = STATE_WARNING,
                                                 [CHECK_CRITICAL] = STATE_CRITICAL};
    struct verdict v = verdict_of(states[q->status], finding_of_number(q->finding));
    v.evidence = q->evidence;
    return v;
}

/* Stores the report in a PEER_STATE, and schedules a wakeup for the scan that applies it. Does nothing if the
 * stored report is for a newer write of the instance. */
static void record_report(struct overlay *o, const struct proxy_request *q, bool is_from_snapshot)
{
    char path[RECORD_PATH_MAX];
    size_t len = record_path(q->service, q->id, path);
    struct report *r = find_by_path(o, path);
    if (r == NULL) {
        r = xcalloc(1, sizeof(*r) + len + 1);
        strcpy(r->path, path);
        map_insert(&o->reports, &r->by_path, context_hash(o->ctx, path));
    }
    if (cluster_revision_is_newer(r->revision, q->value))
        return;
    r->revision = q->value;
    r->verdict = read_verdict(q);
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
    const struct verdict v = i != NULL ? instance_known_failure(i) : verdict_of(STATE_CRITICAL, FINDING_FAILING);
    q.finding = finding_rules[v.finding].number;
    q.evidence = v.evidence;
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
    const struct verdict v = local_verdict(o, i);
    if (v.state == STATE_STARTING)
        return;

    const struct report *previous = find_report(o, i);
    bool differs_from_etcd = !verdict_equal(verdict_with(i, v), instance_stored_verdict(i));
    bool is_in_effect = verdict_equal(verdict_with(i, v), instance_own_verdict(i));
    bool can_write = cluster_store_can_write(o->deps.store);
    bool can_await_write = can_write && !is_in_effect;
    /* Each node's own probes would give such an instance another finding at another time. */
    bool is_erratic = v.finding == FINDING_UNSTEADY || v.finding == FINDING_ERROR;
    bool starts_report = differs_from_etcd ? !can_await_write : is_erratic && !can_write;
    if (previous == NULL && !starts_report)
        return;
    if (previous != NULL && cluster_revision_is_newer(previous->revision, i->revision))
        return; /* This node has missed a takeover. */

    const struct proxy_request q = describe_verdict(i, v);
    bool has_changed = previous == NULL || !verdict_equal(previous->verdict, v);
    if (has_changed || differs_from_etcd)
        record_report(o, &q, false);

    if (!has_changed && !o->is_refresh)
        return;
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link)
        if (node_may_be_running(n))
            message_send(o->deps.membership, n, q);
}

/* ── applying verdicts ── */

/* Returns the best verdict: that on a lost address or an offline host, the report of an owner that still repeats it,
 * the grade of this node's own evidence, or an older report. */
static struct verdict best_verdict(const struct overlay *o, const struct instance *i)
{
    if (instance_has_lost_address(i, i->spec) || has_offline_host(o, i))
        return local_verdict(o, i);
    const struct report *r = find_report(o, i);
    bool is_recent = r != NULL && !r->is_from_snapshot && o->ctx->now_ms < r->received_ms + CURRENT_MS;
    bool is_repeated = is_recent && !owner_of(o, i)->heartbeat.has_failed;
    if (i->remote_owner != NULL && !is_repeated && has_local_evidence(o, i))
        return local_verdict(o, i);
    return r != NULL ? r->verdict : NO_VERDICT;
}

/* Gives the instance the best verdict on this node only. Does nothing in STATE_MAINTENANCE. */
static void apply_verdict(struct overlay *o, const struct instance *i)
{
    if (i->maintenance != 0)
        return;
    struct event ev = {.type = EVENT_OVERLAY, .service = i->service->name, .id = i->spec->id};
    ev.u.overlay = verdict_with(i, best_verdict(o, i));
    bool has_new_evidence =
        instance_is_overlaid(i) && stored_evidence_is_new(ev.u.overlay.evidence, i->verdict.evidence);
    if (has_new_evidence || !verdict_equal(ev.u.overlay, instance_own_verdict(i)))
        core_event(o->deps.core, &ev, o->deps.time);
    if (instance_is_overlaid(i))
        o->has_effects_to_undo = true; /* A later scan must restore the stored verdict. */
}

/* Stops the stand-in's checks and restores the stored verdict, from which they will start again. */
static void forget_results(struct overlay *o, const struct instance *i)
{
    struct event ev = {.type = EVENT_STAND_IN, .service = i->service->name, .id = i->spec->id};
    ev.u.stand_in.is_on = false;
    core_event(o->deps.core, &ev, o->deps.time);
    ev.type = EVENT_OVERLAY;
    ev.u.overlay = instance_stored_verdict(i);
    core_event(o->deps.core, &ev, o->deps.time);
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
    if (i->remote_owner == NULL)
        return true;
    return node_is_self(owner_of(o, i)) && cluster_store_is_bound(o->deps.store, i->service->name, i->spec->id);
}

/* Starts or stops the checks of an instance that this process does not own, and reports on one that it judges. Then
 * updates the state. */
static void visit(struct overlay *o, struct instance *i)
{
    if (i->remote_owner != NULL) {
        if (silent_clients_missed_restart(&o->clients, i))
            forget_results(o, i);
        stand_ins_update(&o->stand_ins, i);
        if (instance_n_checks(i) > 0)
            o->has_effects_to_undo = true; /* A later scan must stop the checks. */
    }
    silent_clients_update(&o->clients, i);
    if (has_local_evidence(o, i) && is_judged_here(o, i))
        announce(o, i);
    apply_verdict(o, i);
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
    if (registry_walk_service(&o->cursor) != NULL)
        return;
    registry_walk_end(&o->cursor);
    o->is_scanning = false;
    o->scan_ms = context_schedule_in(o->ctx, SCAN_MS);
}

/* Hosts may have died together with a node, which alone heard their heartbeats. The search is repeated while the live
 * ones move to other nodes, because the machines of a rack do not fail at the same instant. */
static void search_dead_hosts(struct overlay *o)
{
    uint64_t now_ms = o->ctx->now_ms;
    LIST_FOR_EACH (const struct node, n, membership_nodes(o->deps.membership), link) {
        bool has_just_failed = n->heartbeat.has_failed && now_ms < n->heartbeat.failing_since_ms + SEARCH_MS;
        if (has_just_failed && stand_in_is_needed_for(n) && now_ms >= o->search_ms) {
            suspicions_node_failed(core_suspicions(o->deps.core));
            o->search_ms = now_ms + REFRESH_MS;
        }
    }
}

void overlay_begin(struct overlay *o, struct confirmer *confirmer)
{
    observe_store(o);
    search_dead_hosts(o);
    if (!o->is_scanning) {
        if (!o->has_effects_to_undo)
            registry_end_overlays(o->registry);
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
