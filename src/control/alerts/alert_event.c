/* Records raised and resolved alerts in the alert table and the event history, and restores and verifies saved alerts.
 * judge.c decides them. */
#include "control/alerts/alert_event.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/alerts/tracker.h"

const char *const alert_kind_words[] = {"critical",   "expired",  "flapping", "passing", "removed",  "service_down",
                                        "service_up", "degraded", "restored", "crashed", "shortage", NULL};
const char *const alert_severity_words[] = {"info", "warning", "critical", NULL};

const char *alert_kind_name(enum alert_kind k)
{
    return alert_kind_words[k];
}

const char *alert_severity_name(enum alert_severity s)
{
    return alert_severity_words[s];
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
    case ALERT_SHORTAGE:
        return true;
    default:
        return false;
    }
}

struct alert_tracker *alert_tracker_new(uint32_t cap, uint64_t hash_key, const struct registry *r)
{
    struct alert_tracker *tracker = xcalloc(1, sizeof(*tracker));
    tracker->registry = r;
    alerts_init(&tracker->alerts, hash_key);
    allowances_init(&tracker->allowances, hash_key);
    recent_events_init(&tracker->history, cap, hash_key);
    return tracker;
}

void alert_tracker_free(struct alert_tracker *tracker)
{
    if (tracker == NULL)
        return;
    recent_events_fini(&tracker->history);
    buf_fini(&tracker->details);
    map_free_entries(&tracker->onsets, offsetof(struct onset, node));
    allowances_fini(&tracker->allowances);
    alerts_fini(&tracker->alerts);
    free(tracker);
}

const struct service *alert_tracker_service(const struct alert_tracker *tracker, const struct alert_event *event)
{
    if (event->service == NULL)
        return NULL;
    return registry_service(tracker->registry, event->service);
}

const struct alert *alert_tracker_next(const struct alert_tracker *tracker, const struct alert *after)
{
    return alerts_next(&tracker->alerts, after);
}

struct alert_table *alert_tracker_table(struct alert_tracker *tracker)
{
    return &tracker->alerts;
}

bool alert_event_matches(const struct alert_event *event, const char *service)
{
    if (service[0] == '\0')
        return true;
    char folded[SERVICE_NAME_MAX + 1];
    return event->service != NULL && strcmp(label_fold(event->service, folded), service) == 0;
}

/* ── crash loops ──
 *
 * If each restart comes within the grouping window, no single crash is reported. During a loop, only a removal
 * of the instance therefore changes its alert. */

/* Records crash number `n_crashes` in a row, which may start or prolong a loop. */
static void note_crash(struct alert_table *table, struct alert *alert, uint32_t n_crashes, uint64_t wall_us)
{
    alert->n_crashes = n_crashes;
    alert->last_crash_us = wall_us;
    list_remove(&alert->looping);
    if (alert->n_crashes >= CRASH_LOOP_CRASHES)
        list_push(&table->looping, &alert->looping);
}

/* ── raising and resolving alerts ── */

/* Makes the update's event the latest one of `alert`, which is created if it is NULL. Unless skips_history is set, also
 * appends the event to the history, with a higher number if necessary. Returns the alert. */
static struct alert *record_event(struct alert_tracker *tracker, struct alert *alert, struct alert_update *update)
{
    struct alert_event *event = &update->event;
    bool is_failure = alert_kind_is_failure(event->kind);

    if (is_raised(alert) || (alert != NULL && !is_failure))
        event->since_us = alert->began_us;
    else if (!is_failure || event->since_us >= event->wall_us)
        event->since_us = 0;

    struct alert_record *r;
    if (update->skips_history) {
        r = alert_record_new(event, update->spec);
    } else {
        if (alert != NULL)
            event->number = MAX(event->number, alert->newest->event.number + 1);
        r = alert_history_add(tracker, event, update->spec);
    }

    if (alert == NULL)
        return alerts_add(&tracker->alerts, r);
    if (is_failure && !alert_is_active(alert)) { /* A resolved alert is raised again. */
        alert->began_us = alert_event_onset(event);
        alert->severity = event->severity;
    }
    alerts_update(&tracker->alerts, alert, r);
    return alert;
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
    bool is_active = is_raised(alert);
    if (update->n_crashes > 0)
        return true;
    if (alert_kind_is_failure(update->event.kind))
        return !is_active || update->has_new_cause || alert->newest->event.kind != update->event.kind;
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
    alert->is_delegated = update->is_delegated;
    alert->names_node = update->names_node;
    alert->excluded = update->excluded;
    alert->notified &= ~update->excluded; /* The other node also sends the recovery. */
    bool has_left_registry = update->event.service != NULL && update->is_unregistered;
    alert->left_without_deregistering = has_left_registry && (is_failure || update->is_automatic_removal);
    alerts_set_evictable(table, alert, update->is_unregistered || !is_failure);
}

struct alert *update_alert(struct alert_tracker *tracker, struct alert *alert, struct alert_update *update)
{
    struct alert_table *table = &tracker->alerts;
    bool is_failure = alert_kind_is_failure(update->event.kind);
    bool was_active = is_raised(alert);
    bool is_in_crash_loop = was_active && alert_is_looping(alert);
    if (is_in_crash_loop && !update->is_unregistered) {
        alerts_set_unverified(table, alert, false); /* The end of the loop verifies it. */
        return alert;
    }
    if (!is_failure && !was_active) /* An event that resolves nothing stays out of the history. */
        update->skips_history = true;

    if (needs_record(alert, update)) {
        alert = record_event(tracker, alert, update);
        alerts_set_unverified(table, alert, false);
    } else if (alert == NULL) {
        return NULL;
    } else if (!list_is_empty(&alert->unverified)) {
        attach_spec(tracker, alert, update->spec);
        alerts_set_unverified(table, alert, false);
    }

    update_flags(table, alert, update);
    alert->end_reason = NULL;
    if (!was_active)
        alert->n_expected = update->n_expected;
    if (alert->n_expected == 0 && update->is_unregistered)
        alert->n_expected = update->event.n_served + 1;
    if (update->n_crashes > 0)
        note_crash(table, alert, update->n_crashes, update->event.wall_us);
    host_alert_merge(tracker, alert, update);
    return alert;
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
        .is_delegated = c->is_delegated,
        .names_node = c->names_node,
        .has_new_cause = c->has_new_cause,
        .excluded = c->excluded,
    };
    if (c->reason != NULL) {
        update.event.kind = ALERT_DEGRADED;
        update.event.severity = c->severity;
        update.event.since_us = c->age_ms < wall_us / 1000 ? wall_us - c->age_ms * 1000 : 0;
    } else if (c->is_removed) {
        update.event.kind = ALERT_REMOVED;
    }

    struct alert *alert = alerts_find(&tracker->alerts, NULL, c->subject);
    if (c->is_tentative && !is_raised(alert))
        return;
    if (c->reason != NULL && is_raised(alert) && c->severity > alert->severity) {
        alert->severity = c->severity;
        alert->notified = 0; /* The notifiers that received the warning must receive this too. */
        update.has_new_cause = true;
    }
    alert = update_alert(tracker, alert, &update);
    if (c->reason == NULL)
        return;
    /* A restored alert has no reason if that was delivered before the restart. */
    bool is_news = c->updates_reason || alert->newest->event.reason[0] == '\0';
    if (alerts_set_reason(alert, c->reason) && is_news)
        alerts_mark_changed(&tracker->alerts, alert);
}

/* ── alerts saved by a previous process or leader ── */

/* Returns the registered instance that the event is about, or NULL. */
static const struct instance *instance_of(const struct alert_tracker *tracker, const struct alert_event *event)
{
    if (!alert_event_is_about_instance(event))
        return NULL;
    return registry_find(tracker->registry, event->service, event->subject);
}

/* Adds the alert for a saved event, and marks it unverified if it is active. */
static struct alert *add_saved_alert(struct alert_tracker *tracker, const struct alert_event *saved,
                                     enum alert_severity severity)
{
    const struct instance *i = instance_of(tracker, saved);
    struct alert_record *r = alert_record_new(saved, i != NULL ? i->spec : NULL);
    struct alert *alert = alerts_add(&tracker->alerts, r);
    alert->severity = severity;
    alert->is_cluster_wide = saved->service != NULL;
    alert->has_lost_parts = alert_event_host(saved) != NULL && alert_is_active(alert);
    alerts_set_unverified(&tracker->alerts, alert, alert_is_active(alert));
    return alert;
}

struct alert *alert_tracker_restore(struct alert_tracker *tracker, const struct alert_event *saved, uint64_t began_us,
                                    enum alert_severity severity)
{
    struct alert *alert = alerts_find(&tracker->alerts, saved->service, saved->subject);
    if (is_raised(alert)) /* The previous sender may have learnt of the failure later. */
        began_us = MIN(began_us, alert->began_us);
    if (alert == NULL) {
        alert = add_saved_alert(tracker, saved, severity);
    } else if (saved->service != NULL && saved->number > alert->newest->event.number) {
        /* Another notifier's saved copy was older, so use the newer event. */
        struct alert_event event = *saved;
        if (event.reason[0] == '\0' && event.kind == alert->newest->event.kind) /* A delivered reason is not saved. */
            event.reason = alert->newest->event.reason;
        alerts_update(&tracker->alerts, alert, alert_record_new(&event, alert->newest->spec));
        alerts_set_unverified(&tracker->alerts, alert, alert_is_active(alert));
    }
    alert->began_us = began_us;
    return alert;
}

/* Verifies the alert of an instance or a service that is not registered. It stays for ALERT_RETENTION_MS. */
static void verify_loss(struct alert_tracker *tracker, const struct occasion *o, struct alert *alert)
{
    struct alert_update update = update_for(o, alert->newest->event.subject, alert->newest->event.kind);
    update.is_unregistered = true;
    if (alert->end_reason != NULL) {
        end_loss(tracker, o, alert, alert->end_reason);
    } else if (update.event.subject == NULL) { /* The alerts of its instances need not have been saved. */
        update_alert(tracker, alert, &update);
    } else if (alert_kind_is_loss(update.event.kind)) {
        update_alert(tracker, alert, &update);
        end_loss_if_replaced(tracker, o, alert);
    } else {
        end_loss(tracker, o, alert, NULL);
    }
}

/* Confirms, changes or resolves an unverified alert, such as one that a previous process saved, according to the
 * registry. An alert about the server is removed and freed instead. */
static void verify_alert(struct alert_tracker *tracker, struct alert *alert, uint64_t wall_us)
{
    const struct alert_event *saved = &alert->newest->event;
    if (alert_event_host(saved) != NULL) {
        alert_tracker_judge_host(tracker, alert_event_host(saved), wall_us);
        return;
    }
    if (saved->service == NULL) {
        alerts_remove(&tracker->alerts, alert); /* a self-check would have reported the fault again if it persisted */
        return;
    }

    struct occasion o = occasion_now(tracker, saved->service, wall_us);
    o.is_verdict_overdue = alert->end_reason != NULL; /* Nobody expects a replacement any more. */
    const struct instance *i = instance_of(tracker, saved);
    bool is_about_instance = alert_event_is_about_instance(saved);
    bool is_service_gone = saved->subject == NULL && o.service->n_registered == 0;
    bool has_other_cause = o.service->policy.min_instances > 0 || !list_is_empty(&alert->group->losses);
    bool is_cause_known = has_other_cause || (alert->is_recalled && alert->end_reason == NULL);
    if (i != NULL) {
        char reason[CHECKS_REASON_MAX];
        judge_instance(tracker, &o, i, instance_health_reason(i, reason));
    } else if (is_about_instance || (is_service_gone && !is_cause_known)) {
        verify_loss(tracker, &o, alert);
        if (!is_about_instance)
            return;
    }
    judge_service(tracker, &o);
}

/* Returns true if the event's instance or service is registered and its health is known, so that the alert can be
 * verified before the registry is fully loaded. */
static bool is_health_known(const struct alert_tracker *tracker, const struct alert_event *event)
{
    const struct service *s = alert_tracker_service(tracker, event);
    if (s == NULL)
        return false;
    if (!alert_event_is_about_instance(event))
        return s->n_chosen > 0 || s->n_registered > s->by_state[STATE_STARTING];
    const struct instance *i = registry_instance(s, event->subject);
    return i != NULL && i->verdict.state != STATE_STARTING;
}

void alert_tracker_verify(struct alert_tracker *tracker, bool is_complete, uint64_t wall_us)
{
    struct list pending; /* Verifying one alert may verify others, which removes them from this list. */
    list_init(&pending);
    list_splice(&pending, &tracker->alerts.unverified);
    LIST_WHILE_FIRST (struct alert, alert, &pending, unverified) {
        list_move(&tracker->alerts.unverified, &alert->unverified);
        if (is_complete || alert->end_reason != NULL || is_health_known(tracker, &alert->newest->event))
            verify_alert(tracker, alert, wall_us);
    }
}

/* ── vanished instances and services ── */

static bool is_registered(const struct alert_tracker *tracker, const struct alert_event *event)
{
    const struct service *s = alert_tracker_service(tracker, event);
    if (s == NULL)
        return false;
    return !alert_event_is_about_instance(event) || registry_instance(s, event->subject) != NULL;
}

/* Gives an active alert what the same event in the history knows: its reason, its time and a lost instance's spec. */
static void recall_details(struct alert_table *table, struct alert *alert, const struct alert_event *saved)
{
    struct alert_event event = *saved;
    struct instance_spec *spec = alert->newest->spec != NULL ? alert->newest->spec : saved->spec;
    event.number = MAX(event.number, alert->newest->event.number);
    if (!alert_is_active(alert) || event.kind != alert->newest->event.kind)
        return;
    alert->began_us = MIN(alert->began_us, alert_event_onset(&event));
    alerts_update(table, alert, alert_record_new(&event, spec));
}

/* Resolves a saved alert with the recovery that the history has. A notifier's state is not saved again for an alert
 * that ends before it is sent, and verifying that would record a second recovery. */
static void recall_recovery(struct alert_table *table, struct alert *alert, const struct alert_event *saved)
{
    bool is_later_recovery = !alert_kind_is_failure(saved->kind) && saved->number > alert->newest->event.number;
    if (!is_later_recovery || list_is_empty(&alert->unverified))
        return;
    alerts_update(table, alert, alert_record_new(saved, alert->newest->spec));
    alerts_set_unverified(table, alert, false);
    alerts_set_evictable(table, alert, true);
}

/* Restores a subject's alert from its latest event in the history. Ignores the older ones, which must come later. */
static void recall_alert(struct alert_tracker *tracker, const struct alert_event *event, uint64_t wall_us)
{
    struct alert *alert = alerts_find(&tracker->alerts, event->service, event->subject);
    bool is_gone = !is_registered(tracker, event);
    bool is_too_old = is_gone && event->wall_us + ALERT_RETENTION_MS * 1000 < wall_us;
    if (is_too_old || (alert != NULL && alert->is_recalled))
        return;
    if (alert == NULL && alerts_is_full(&tracker->alerts)) /* It was evicted, and a message has already counted it. */
        return;
    if (alert == NULL) {
        alert = add_saved_alert(tracker, event, event->severity);
        alerts_set_evictable(&tracker->alerts, alert, is_gone || !alert_is_active(alert));
    }
    recall_details(&tracker->alerts, alert, event);
    recall_recovery(&tracker->alerts, alert, event);
    alert->is_recalled = true;
    if (is_gone) {
        alert->n_expected = event->n_served + 1;
        alert->left_without_deregistering = alert_kind_is_loss(event->kind) || event->kind == ALERT_SERVICE_DOWN;
    }
}

/* A host's alert is raised again from those of its instances, but only the history still knows the host's name. */
static void recall_host_alerts(struct alert_tracker *tracker, uint64_t wall_us)
{
    for (uint32_t i = tracker->history.n; i > 0; i--) {
        const struct alert_event *event = recent_events_at(&tracker->history, i - 1);
        if (alert_event_host(event) != NULL && is_raised(alerts_find(&tracker->alerts, NULL, event->subject)))
            recall_alert(tracker, event, wall_us);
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
    for (uint32_t i = tracker->history.n; i > 0; i--) {
        const struct alert_event *event = recent_events_at(&tracker->history, i - 1);
        if (event->service != NULL && !alert_kind_is_notice(event->kind))
            recall_alert(tracker, event, wall_us);
    }
    tracker->is_recalled = true;
    if (tracker->history.began_us == 0)
        tracker->history.began_us = wall_us;
    if (tracker->history.was_paused)
        tracker->history.dropped_us = wall_us;
    LIST_FOR_EACH (struct alert, alert, &tracker->alerts.unverified, unverified)
        host_alert_merge(tracker, alert, &(struct alert_update){.event.wall_us = wall_us, .skips_history = true});
    recall_host_alerts(tracker, wall_us);
    recall_crashes(tracker);
    /* The restart has ended the timing of outages, and a last resort may not change again for a day. */
    const struct registry *r = tracker->registry;
    for (const struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s)) {
        if (s->n_healthy == 0 && s->n_chosen > 0) {
            const struct occasion o = occasion_now(tracker, s->name, wall_us);
            judge_service(tracker, &o);
        }
    }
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
    if (latest == NULL || latest->kind != kind_of_state[i->verdict.state])
        return NULL;
    return latest;
}

const char *alert_failure_reason(const struct alert_tracker *tracker, const struct instance *i)
{
    if (i->verdict.state != STATE_CRITICAL && i->verdict.state != STATE_SUPPRESSED)
        return "";
    const struct allowance *allowance = allowance_of_instance(&tracker->allowances, i);
    const struct alert_event *latest = alert_of_state(tracker, i);
    if (allowance != NULL)
        return cstr_or_empty(allowance->reason);
    return latest != NULL ? latest->reason : "";
}

bool alert_instance_is_looping(const struct alert_tracker *tracker, const struct instance *i)
{
    const struct alert *alert = alerts_find(&tracker->alerts, i->service->name, i->spec->id);
    return is_raised(alert) && alert_is_looping(alert);
}

bool alert_is_loss(const struct alert_tracker *tracker, const struct alert *alert)
{
    const struct alert_event *event = &alert->newest->event;
    if (event->service == NULL || event->kind == ALERT_SHORTAGE || !alert_is_active(alert))
        return false;
    const struct service *s = alert_tracker_service(tracker, event);
    if (event->subject == NULL && s != NULL)
        return s->n_registered == 0 && s->policy.min_instances == 0;
    return !is_registered(tracker, event);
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
    return alert_event_is_about_instance(event) && alert_event_matches(event, service);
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
