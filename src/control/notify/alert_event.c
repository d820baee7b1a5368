/* Turns registry changes into alert events.
 *
 * When an instance without an active alert fails, an alert is raised and an event is recorded. When the instance
 * recovers, a second event resolves the alert. A change that leaves the alert as it was produces no event. Every
 * instance change also re-evaluates the service.
 *
 * If a new alert cannot be stored for lack of memory, it appears in notifications only as a count. If a
 * recovery cannot be stored, the alert is marked unverified until alert_tracker_verify compares it with the
 * registry. */
#include "control/notify/alert_event.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "control/notify/alerts.h"
#include "control/notify/options.h"
#include "control/notify/recent_events.h"
#include "model/spec/attribute.h"

#define REASON_MAX (CHECKS_REASON_MAX + SOURCE_MAX) /* holds the output of a check or the description of a crash */

struct alert_tracker {
    const struct registry *registry;
    struct alert_table alerts;
    struct recent_events history;
    bool has_new_events; /* this process has generated an event, in addition to any restored ones */
};

const char *alert_kind_name(enum alert_kind k)
{
    return config_event_words[k];
}

const char *alert_severity_name(enum alert_severity s)
{
    return config_severity_words[s];
}

/* Returns true for the failures that end an instance's registration. */
static bool is_loss(enum alert_kind k)
{
    return k == ALERT_EXPIRED || k == ALERT_CRASHED;
}

bool alert_kind_is_failure(enum alert_kind k)
{
    switch (k) {
    case ALERT_CRITICAL:
    case ALERT_EXPIRED:
    case ALERT_FLAPPING:
    case ALERT_SERVICE_DOWN:
    case ALERT_DEGRADED:
    case ALERT_CRASHED:
        return true;
    default:
        return false;
    }
}

int alert_tracker_new(uint32_t cap, uint64_t hash_key, const struct registry *r, struct alert_tracker **out)
{
    struct alert_tracker *tracker = calloc(1, sizeof(*tracker));
    if (tracker == NULL)
        return ERR_NOMEM;
    tracker->registry = r;
    int rc = alerts_init(&tracker->alerts, hash_key);
    if (rc == 0)
        rc = recent_events_init(&tracker->history, cap, hash_key);
    if (rc != 0) {
        alert_tracker_free(tracker);
        return ERR_NOMEM;
    }
    *out = tracker;
    return 0;
}

void alert_tracker_free(struct alert_tracker *tracker)
{
    if (tracker == NULL)
        return;
    recent_events_fini(&tracker->history);
    alerts_fini(&tracker->alerts);
    free(tracker);
}

const struct service *alert_tracker_service(const struct alert_tracker *tracker, const struct alert_event *event)
{
    if (event->service == NULL)
        return NULL;
    return registry_service(tracker->registry, event->service);
}

struct alert_table *alert_tracker_table(struct alert_tracker *tracker)
{
    return &tracker->alerts;
}

/* ── history ── */

const struct alert_event *alert_history_next(const struct alert_tracker *tracker, uint64_t after)
{
    uint32_t i = recent_events_index(&tracker->history, after);
    if (i == tracker->history.n)
        return NULL;
    return recent_events_at(&tracker->history, i);
}

bool alert_event_matches(const struct alert_event *event, const char *service)
{
    if (service[0] == '\0')
        return true;
    char folded[SERVICE_NAME_MAX + 1];
    return event->service != NULL && strcmp(label_fold(event->service, folded), service) == 0;
}

void alert_history_restore(struct alert_tracker *tracker, const struct alert_event *saved)
{
    if (tracker->has_new_events || saved->number <= tracker->history.last)
        return;
    struct alert_record *r;
    if (alert_record_new(saved, NULL, &r) != 0)
        return;
    recent_events_append(&tracker->history, r);
    alert_record_unref(r);
}

uint64_t alert_history_tail(const struct alert_tracker *tracker, uint32_t count)
{
    if (count >= tracker->history.n)
        return 0;
    return recent_events_at(&tracker->history, tracker->history.n - count - 1)->number;
}

/* ── crash loops ──
 *
 * If each restart comes within the grouping window, no single crash is reported. During a loop, only a removal
 * of the instance therefore changes its alert. */

static bool has_recent_crash(const struct alert *alert, uint64_t wall_us)
{
    bool has_clock_gone_back = wall_us < alert->last_crash_us;
    return !has_clock_gone_back && wall_us - alert->last_crash_us < CRASH_LOOP_GAP_US;
}

/* Returns the number of crashes in a row, including one that has just happened. `alert` may be NULL. */
static uint32_t count_crashes(const struct alert *alert, uint64_t wall_us)
{
    if (alert == NULL || !has_recent_crash(alert, wall_us))
        return 1;
    return alert->n_crashes + 1;
}

/* Records crash number `n_crashes` in a row, which may start or prolong a loop. */
static void note_crash(struct alert_table *table, struct alert *alert, uint32_t n_crashes, uint64_t wall_us)
{
    alert->n_crashes = n_crashes;
    alert->last_crash_us = wall_us;
    list_remove(&alert->looping);
    if (alert->n_crashes >= CRASH_LOOP_CRASHES)
        list_push(&table->looping, &alert->looping);
}

uint64_t alert_tracker_end_loops(struct alert_tracker *tracker, uint64_t wall_us)
{
    LIST_FOR_EACH_SAFE (struct alert, alert, &tracker->alerts.looping, looping) {
        if (has_recent_crash(alert, wall_us))
            return (alert->last_crash_us + CRASH_LOOP_GAP_US - wall_us + 999) / 1000;
        list_remove(&alert->looping);
        if (alert_is_active(alert))
            alerts_set_unverified(&tracker->alerts, alert, true);
    }
    return UINT64_MAX;
}

/* ── raising and resolving alerts ── */

struct alert_update {
    struct alert_event event;
    struct instance_spec *spec; /* becomes alert_record.spec */
    bool skips_history;         /* update the alert without adding the event to the history */
    bool is_unregistered;       /* the instance or service is no longer registered */
    bool is_automatic_removal;  /* a lease expiry or a check's `remove=` caused it; may be unset for a failure */
    bool is_cluster_wide, names_node;
    uint32_t n_crashes; /* in a row, if the instance has just crashed; 0 for a crash that is verified or recalled */
    uint64_t excluded;
};

/* Makes the update's event the latest one of its alert, which is created if *in_out is NULL. Unless skips_history is
 * set, also appends the event to the history, with a higher number if necessary. Returns 0 or ERR_NOMEM. */
static int record_event(struct alert_tracker *tracker, struct alert_update *update, struct alert **in_out)
{
    struct alert *alert = *in_out;
    struct alert_event *event = &update->event;
    bool is_failure = alert_kind_is_failure(event->kind);
    if (!update->skips_history &&
        event->number <= tracker->history.last) /* The numbers in the history must increase. */
        event->number = tracker->history.last + 1;
    if (!is_failure && alert != NULL)
        event->since_us = alert->began_us;
    struct alert_record *r;
    int rc = alert_record_new(event, update->spec, &r);
    if (rc != 0)
        return rc;
    if (!update->skips_history) {
        recent_events_append(&tracker->history, r);
        tracker->has_new_events = true;
    }
    if (alert == NULL) {
        rc = alerts_add(&tracker->alerts, r, in_out);
        if (rc != 0)
            alert_record_unref(r);
        return rc;
    }
    if (is_failure && !alert_is_active(alert)) { /* A resolved alert is raised again. */
        alert->began_us = event->wall_us;
        alert->severity = event->severity;
    }
    alerts_update(&tracker->alerts, alert, r);
    return 0;
}

/* Attaches the instance spec to an alert that was restored before its instance was registered again. The alert is then
 * re-evaluated, because the spec's tags may match a notifier's filter. */
static void attach_spec(struct alert_tracker *tracker, struct alert *alert, struct instance_spec *spec)
{
    struct alert_record *r = alert->newest;
    if (r->spec == NULL && spec != NULL)
        r->spec = spec_ref(spec);
    if (r->event.subject != NULL)
        r->event.spec = r->spec;
    alerts_update(&tracker->alerts, alert, alert_record_ref(r));
}

/* Returns true if the update is a crash or a new kind of failure, resolves an active alert, or reports that the subject
 * left the registry without deregistering. `alert` is the subject's alert, or NULL. */
static bool needs_record(const struct alert *alert, const struct alert_update *update)
{
    bool is_active = alert != NULL && alert_is_active(alert);
    if (update->n_crashes > 0)
        return true;
    if (alert_kind_is_failure(update->event.kind))
        return !is_active || alert->newest->event.kind != update->event.kind;
    if (is_active)
        return true;
    /* There is nothing to resolve, but explanations need a record of a subject that left without deregistering. */
    return update->is_unregistered && update->is_automatic_removal;
}

/* Sets from the update whether the alert is cluster-wide, whether its subject left the registry without deregistering,
 * and whether it may be evicted from the table. These can change without an event. */
static void update_flags(struct alert_table *table, struct alert *alert, const struct alert_update *update)
{
    bool is_failure = alert_kind_is_failure(update->event.kind);
    bool becomes_local = alert->is_cluster_wide && !update->is_cluster_wide;
    /* This node may now have to send the alert. Updating it has it evaluated again. */
    if (becomes_local || (alert->excluded & ~update->excluded) != 0)
        alerts_update(table, alert, alert_record_ref(alert->newest));
    alert->is_cluster_wide = update->is_cluster_wide;
    alert->names_node = update->names_node;
    alert->excluded = update->excluded;
    alert->notified &= ~update->excluded; /* The other node also sends the recovery. */
    bool has_left_registry = update->event.service != NULL && update->is_unregistered;
    alert->left_without_deregistering = has_left_registry && (is_failure || update->is_automatic_removal);
    alerts_set_evictable(table, alert, update->is_unregistered || !is_failure);
}

/* Raises, changes or resolves the subject's alert, which is NULL if it has none. Repeating the current state only
 * verifies the alert. If the event cannot be recorded, a new failure is counted as dropped, and an active alert is
 * marked unverified. */
static void update_alert(struct alert_tracker *tracker, struct alert *alert, struct alert_update *update)
{
    struct alert_table *table = &tracker->alerts;
    bool is_failure = alert_kind_is_failure(update->event.kind);
    bool was_active = alert != NULL && alert_is_active(alert);
    bool is_in_crash_loop = was_active && alert_is_looping(alert);
    if (is_in_crash_loop && !update->is_unregistered) {
        alerts_set_unverified(table, alert, false); /* The end of the loop verifies it. */
        return;
    }
    if (!is_failure && !was_active) /* An event that resolves nothing stays out of the history. */
        update->skips_history = true;

    if (needs_record(alert, update)) {
        int rc = record_event(tracker, update, &alert);
        if (rc != 0 && !was_active) {
            if (is_failure)
                table->dropped[update->event.kind]++;
            return;
        }
        alerts_set_unverified(table, alert, rc != 0);
    } else if (alert == NULL) {
        return;
    } else if (alert->is_unverified) {
        attach_spec(tracker, alert, update->spec);
        alerts_set_unverified(table, alert, false);
    }
    update_flags(table, alert, update);
    if (update->n_crashes > 0)
        note_crash(table, alert, update->n_crashes, update->event.wall_us);
}

/* ── instances ── */

/* Maps an instance state to an event kind. Draining and maintenance count as a removal, which resolves an alert.
 * Returns false if the state, such as STATE_STARTING, is neither a failure nor a recovery. */
static bool classify_state(enum instance_state s, enum alert_kind *out)
{
    static const struct {
        bool has_event;
        enum alert_kind kind;
    } by_state[] = {
        [STATE_PASSING] = {true, ALERT_PASSING},     [STATE_WARNING] = {true, ALERT_PASSING},
        [STATE_CRITICAL] = {true, ALERT_CRITICAL},   [STATE_HELD] = {true, ALERT_FLAPPING},
        [STATE_LOST] = {true, ALERT_EXPIRED},        [STATE_DRAINING] = {true, ALERT_REMOVED},
        [STATE_MAINTENANCE] = {true, ALERT_REMOVED},
    };
    *out = by_state[s].kind;
    return by_state[s].has_event;
}

/* Chooses the kind of event for an instance that has changed. An expiry is a failure outside a drain or maintenance. A
 * crash is one during a drain too, because the agent drains a container that is being killed. Any other removal is
 * ALERT_REMOVED. Returns false if the instance's new state has no event. */
static bool classify_change(const struct effect *x, enum alert_kind *out)
{
    if (!x->u.change.is_removed)
        return classify_state(x->u.change.new_state, out);
    bool was_in_maintenance = x->u.change.old_state == STATE_MAINTENANCE;
    bool was_drained = x->u.change.old_state == STATE_DRAINING || was_in_maintenance;
    if (x->u.change.kind == CHANGE_EXPIRED && !was_drained)
        *out = ALERT_EXPIRED;
    else if (x->u.change.kind == CHANGE_CRASHED && !was_in_maintenance)
        *out = ALERT_CRASHED;
    else
        *out = ALERT_REMOVED;
    return true;
}

/* Copies the service's name and its instance counts into the event. */
static void describe_service(struct alert_event *event, const struct service *s)
{
    event->service = s->name;
    event->n_served = service_served_count(s);
    event->n_registered = s->n_registered;
}

/* Returns the instance's spec after the change, or the one that it had if it was removed. */
static struct instance_spec *latest_spec(const struct effect *x)
{
    if (x->u.change.new_spec != NULL)
        return x->u.change.new_spec;
    return x->u.change.old_spec;
}

/* Writes what has crashed and, in a loop, how often: "container web1 on app1, 3 times in a row". The instance's ID does
 * not tell a reader that. */
static void describe_crash(const struct instance_spec *spec, uint32_t n_crashes, char out[REASON_MAX])
{
    const char *source = attribute_text(spec, ATTRIBUTE_SOURCE);
    const char *origin = "";
    const char *separator = "";
    if (source != NULL) {
        origin = attribute_source_origin(source);
        separator = ", ";
    }
    if (n_crashes < CRASH_LOOP_CRASHES)
        snprintf(out, REASON_MAX, "%s", origin);
    else
        snprintf(out, REASON_MAX, "%s%s%" PRIu32 " times in a row", origin, separator, n_crashes);
}

/* A revision has two event numbers: the even one for the instance, and the odd one for its service. */
static uint64_t instance_event_number(uint64_t revision)
{
    return 2 * revision;
}

static uint64_t service_event_number(uint64_t revision)
{
    return 2 * revision + 1;
}

/* Builds an event of this kind for the changed instance, and raises or resolves the instance's alert with it. The
 * reason of a health failure is the check's output. */
static void update_instance_alert(struct alert_tracker *tracker, const struct effect *x, enum alert_kind kind,
                                  uint64_t wall_us)
{
    char reason[REASON_MAX];
    reason[0] = '\0';
    struct instance_spec *spec = latest_spec(x);
    struct alert *alert = alerts_find(&tracker->alerts, x->u.change.service->name, spec->id);
    struct alert_update update = {
        .event = {.number = instance_event_number(x->u.change.revision),
                  .wall_us = wall_us,
                  .kind = kind,
                  .severity = alert_kind_is_failure(kind) ? SEVERITY_WARNING : SEVERITY_INFO,
                  .subject = spec->id,
                  .reason = reason},
        .spec = spec,
        .skips_history = x->u.change.is_quiet, /* Watchers do not see such a change either. */
        .is_unregistered = x->u.change.is_removed,
        .is_automatic_removal = x->u.change.kind == CHANGE_REMOVED || x->u.change.kind == CHANGE_EXPIRED,
        .is_cluster_wide = true,
    };
    if (kind == ALERT_CRITICAL || kind == ALERT_FLAPPING) {
        effect_health_reason(x, reason);
    } else if (kind == ALERT_CRASHED) {
        update.n_crashes = count_crashes(alert, wall_us);
        describe_crash(spec, update.n_crashes, reason);
    } else if (kind == ALERT_REMOVED && x->u.change.kind == CHANGE_EXPIRED) {
        update.event.reason = "its lease expired during a drain";
    }
    describe_service(&update.event, x->u.change.service);
    update_alert(tracker, alert, &update);
}

/* ── services ── */

/* Chooses the kind of event for the service of a change. `is_lost` says that it is an expiry or a crash. The
 * service is up if it serves an instance, down if it serves none because instances failed or expired, and removed if
 * its last instance left in another way. Returns false in any other case, such as when all instances are starting. */
static bool classify_service(const struct effect *x, bool is_lost, enum alert_kind *out)
{
    const struct service *s = x->u.change.service;
    bool was_last = s->n_registered == 0 || instance_state_is_served(x->u.change.old_state);
    if (service_served_count(s) > 0)
        *out = ALERT_SERVICE_UP;
    else if (s->n_failed > 0 || (is_lost && was_last))
        *out = ALERT_SERVICE_DOWN;
    else if (s->n_registered == 0 && !is_lost)
        *out = ALERT_REMOVED;
    else
        return false;
    return true;
}

/* Returns true if the change removes an instance without a deregistration, and yet raises no ALERT_SERVICE_DOWN: a
 * check's `remove=`, or a lease expiry in maintenance. `rollcall explain` must still know the service afterwards. */
static bool is_removal_without_outage(const struct effect *x)
{
    if (x->u.change.kind == CHANGE_EXPIRED)
        return x->u.change.old_state == STATE_MAINTENANCE;
    return x->u.change.kind == CHANGE_REMOVED;
}

/* Raises (ALERT_SERVICE_DOWN) or resolves (any other `kind`) the alert about the whole service of a registry change. */
static void update_service_alert(struct alert_tracker *tracker, const struct effect *x, enum alert_kind kind,
                                 uint64_t wall_us)
{
    const struct service *s = x->u.change.service;
    struct alert_event event = {
        .number = service_event_number(x->u.change.revision),
        .wall_us = wall_us,
        .kind = kind,
        .severity = SEVERITY_INFO,
    };
    if (kind == ALERT_SERVICE_DOWN)
        event.severity = SEVERITY_CRITICAL;
    describe_service(&event, s);

    struct alert_update update = {
        .event = event,
        .spec = latest_spec(x),
        .skips_history = x->u.change.is_quiet, /* Watchers do not see such a change either. */
        .is_unregistered = s->n_registered == 0,
        .is_automatic_removal = is_removal_without_outage(x),
        .is_cluster_wide = true,
    };
    update_alert(tracker, alerts_find(&tracker->alerts, s->name, NULL), &update);
}

void alert_tracker_change(struct alert_tracker *tracker, const struct effect *change, uint64_t wall_us)
{
    enum alert_kind kind;
    bool is_lost = false;
    if (change->u.change.instance != NULL && classify_change(change, &kind)) {
        update_instance_alert(tracker, change, kind, wall_us);
        is_lost = is_loss(kind);
    }
    if (classify_service(change, is_lost, &kind))
        update_service_alert(tracker, change, kind, wall_us);
}

/* ── server self-checks ── */

void alert_tracker_condition(struct alert_tracker *tracker, const struct condition *c, uint64_t wall_us)
{
    struct alert_update update = {
        .event = {.number = instance_event_number(registry_revision(tracker->registry)),
                  .wall_us = wall_us,
                  .kind = ALERT_RESTORED,
                  .severity = SEVERITY_INFO,
                  .subject = c->subject,
                  .reason = c->reason},
        .is_unregistered = c->is_cluster_wide, /* A lost node may never return, so its alert must be evictable. */
        .is_cluster_wide = c->is_cluster_wide,
        .names_node = c->names_node,
        .excluded = c->excluded,
    };
    if (c->reason != NULL) {
        update.event.kind = ALERT_DEGRADED;
        update.event.severity = c->severity;
    } else if (c->is_removed) {
        update.event.kind = ALERT_REMOVED;
    }
    update_alert(tracker, alerts_find(&tracker->alerts, NULL, c->subject), &update);
}

/* ── alerts saved by a previous process or leader ── */

/* Returns the registered instance that the event is about, or NULL. */
static const struct instance *instance_of(const struct alert_tracker *tracker, const struct alert_event *event)
{
    if (event->service == NULL || event->subject == NULL)
        return NULL;
    return registry_find(tracker->registry, event->service, event->subject);
}

/* Adds the alert for a saved event, and marks it unverified if it is active. Returns NULL if memory runs out. */
static struct alert *add_saved_alert(struct alert_tracker *tracker, const struct alert_event *saved,
                                     enum alert_severity severity)
{
    const struct instance *i = instance_of(tracker, saved);
    struct alert_record *r;
    if (alert_record_new(saved, i != NULL ? i->spec : NULL, &r) != 0)
        return NULL;
    struct alert *alert;
    if (alerts_add(&tracker->alerts, r, &alert) != 0) {
        alert_record_unref(r);
        return NULL;
    }
    alert->severity = severity;
    alert->is_cluster_wide = saved->service != NULL;
    alerts_set_unverified(&tracker->alerts, alert, alert_is_active(alert));
    return alert;
}

struct alert *alert_tracker_restore(struct alert_tracker *tracker, const struct alert_event *saved, uint64_t began_us,
                                    enum alert_severity severity)
{
    struct alert *alert = alerts_find(&tracker->alerts, saved->service, saved->subject);
    if (alert == NULL) {
        alert = add_saved_alert(tracker, saved, severity);
        if (alert == NULL)
            return NULL;
    } else if (saved->service != NULL && saved->number > alert->newest->event.number) {
        /* Another notifier's saved copy was older, so use the newer event. */
        struct alert_record *r;
        if (alert_record_new(saved, alert->newest->spec, &r) == 0) {
            alerts_update(&tracker->alerts, alert, r);
            alerts_set_unverified(&tracker->alerts, alert, alert_is_active(alert));
        }
    }
    alert->began_us = began_us;
    return alert;
}

/* Returns the kind of event that describes an instance now. `i` is NULL if it is not registered, and `last` is the kind
 * of its latest event. An unregistered instance counts as removed unless it expired or crashed, and one that is still
 * starting keeps `last`. */
static enum alert_kind current_kind(const struct instance *i, enum alert_kind last)
{
    if (i == NULL)
        return is_loss(last) ? last : ALERT_REMOVED;
    enum alert_kind kind;
    if (!classify_state(i->state, &kind))
        return last;
    return kind;
}

/* Confirms, changes or resolves an unverified alert, such as one that a previous process saved, according to the
 * registry. An alert about the server is removed and freed instead. */
static void verify_alert(struct alert_tracker *tracker, struct alert *alert, uint64_t wall_us)
{
    const struct alert_event *saved = &alert->newest->event;
    if (saved->service == NULL) {
        alerts_remove(&tracker->alerts, alert); /* a self-check would have reported the fault again if it persisted */
        return;
    }
    struct alert_update update = {.event = {.wall_us = wall_us, .service = saved->service, .subject = saved->subject},
                                  .is_cluster_wide = true};
    const struct service *s = alert_tracker_service(tracker, saved);
    if (s != NULL)
        describe_service(&update.event, s);
    if (saved->subject == NULL) {
        update.event.kind = update.event.n_served > 0 ? ALERT_SERVICE_UP : ALERT_SERVICE_DOWN;
        update.is_unregistered = update.event.n_registered == 0;
    } else {
        const struct instance *i = instance_of(tracker, saved);
        update.event.kind = current_kind(i, saved->kind);
        update.is_unregistered = i == NULL;
        if (alert_kind_is_failure(update.event.kind))
            update.event.severity = SEVERITY_WARNING;
        if (i != NULL) {
            update.spec = i->spec;
            update.event.number = instance_event_number(i->revision);
        }
    }
    update_alert(tracker, alert, &update);
}

/* Returns true if the event's instance or service is registered and its health is known, so that the alert can be
 * verified before the registry is fully loaded. */
static bool is_health_known(const struct alert_tracker *tracker, const struct alert_event *event)
{
    const struct service *s = alert_tracker_service(tracker, event);
    if (s == NULL)
        return false;
    if (event->subject == NULL)
        return service_served_count(s) > 0 || s->n_registered > s->by_state[STATE_STARTING];
    const struct instance *i = registry_instance(s, event->subject);
    enum alert_kind ignored;
    return i != NULL && classify_state(i->state, &ignored);
}

void alert_tracker_verify(struct alert_tracker *tracker, bool is_complete, uint64_t wall_us)
{
    LIST_FOR_EACH_SAFE (struct alert, alert, &tracker->alerts.all, link) {
        if (tracker->alerts.n_unverified == 0)
            return;
        if (!alert->is_unverified)
            continue;
        if (is_complete || is_health_known(tracker, &alert->newest->event))
            verify_alert(tracker, alert, wall_us);
    }
}

/* ── vanished instances and services ── */

static bool is_registered(const struct alert_tracker *tracker, const struct alert_event *event)
{
    const struct service *s = alert_tracker_service(tracker, event);
    if (s == NULL)
        return false;
    return event->subject == NULL || registry_instance(s, event->subject) != NULL;
}

/* Replays the last day's events of subjects that are not registered, oldest first. */
static void recall_vanished(struct alert_tracker *tracker, uint64_t wall_us)
{
    uint64_t changes_before = tracker->alerts.n_changes;
    for (uint32_t i = 0; i < tracker->history.n; i++) {
        const struct alert_event *event = recent_events_at(&tracker->history, i);
        bool is_too_old = event->wall_us + ALERT_RETENTION_MS * 1000 < wall_us;
        if (event->service == NULL || is_too_old || is_registered(tracker, event))
            continue;
        struct alert *alert = alerts_find(&tracker->alerts, event->service, event->subject);
        bool is_lost_or_down = is_loss(event->kind) || event->kind == ALERT_SERVICE_DOWN;
        if (alert == NULL) {
            struct alert_update update = {*event, .skips_history = true, .is_unregistered = true,
                                          .is_cluster_wide = true};
            if (is_lost_or_down)
                update_alert(tracker, alert, &update);
        } else if (alert->change <= changes_before) { /* It comes from a notifier's saved state. */
            alert->left_without_deregistering = is_lost_or_down;
        } else if (!is_lost_or_down) {
            /* This loop added it for an earlier event, and the subject came back later. */
            alerts_remove(&tracker->alerts, alert);
        }
    }
}

/* Counts the crashes in the history, so that a loop continues. Skips those that this process has counted. */
static void recall_crashes(struct alert_tracker *tracker)
{
    for (uint32_t i = 0; i < tracker->history.n; i++) {
        const struct alert_event *event = recent_events_at(&tracker->history, i);
        if (event->kind != ALERT_CRASHED)
            continue;
        struct alert *alert = alerts_find(&tracker->alerts, event->service, event->subject);
        if (alert != NULL && event->wall_us > alert->last_crash_us)
            note_crash(&tracker->alerts, alert, count_crashes(alert, event->wall_us), event->wall_us);
    }
}

void alert_tracker_recall(struct alert_tracker *tracker, uint64_t wall_us)
{
    recall_vanished(tracker, wall_us);
    recall_crashes(tracker);
}

const struct alert_event *alert_latest(const struct alert_tracker *tracker, const char *service, const char *id)
{
    const struct alert *alert = alerts_find(&tracker->alerts, service, id);
    if (alert == NULL)
        return NULL;
    return &alert->newest->event;
}

const struct alert_event *alert_of_state(const struct alert_tracker *tracker, const struct instance *i)
{
    const struct alert_event *latest = alert_latest(tracker, i->service->name, i->spec->id);
    enum alert_kind kind;
    if (latest == NULL || !classify_state(i->state, &kind) || latest->kind != kind)
        return NULL;
    return latest;
}

bool alert_instance_is_looping(const struct alert_tracker *tracker, const struct instance *i)
{
    const struct alert *alert = alerts_find(&tracker->alerts, i->service->name, i->spec->id);
    return alert != NULL && alert_is_active(alert) && alert_is_looping(alert);
}

bool alert_has_vanished(const struct alert_tracker *tracker, const char *service)
{
    const struct alert *alert = alerts_find(&tracker->alerts, service, NULL);
    return alert != NULL && alert->left_without_deregistering && !is_registered(tracker, &alert->newest->event);
}

/* Returns true for an event about an instance of `service` or, if that is NULL, about any whole service. */
static bool is_in_scope(const struct alert_event *event, const char *service)
{
    if (service == NULL)
        return event->subject == NULL;
    return event->subject != NULL && alert_event_matches(event, service);
}

const struct alert_event *alert_next_vanished(const struct alert_tracker *tracker, const struct access_client *c,
                                              const char *service, struct alert **at)
{
    for (*at = alerts_next(&tracker->alerts, *at); *at != NULL; *at = alerts_next(&tracker->alerts, *at)) {
        const struct alert_event *event = &(*at)->newest->event;
        if (!(*at)->left_without_deregistering || !is_in_scope(event, service))
            continue;
        if (!is_registered(tracker, event) && access_allows(c, RIGHT_READ, event->service))
            return event;
    }
    return NULL;
}
