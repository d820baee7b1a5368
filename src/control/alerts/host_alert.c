/* Raises one alert for a host that has stopped renewing its leases, in place of one for each of its instances.
 *
 * The instances still get their alerts, on which the verdicts on services, explanations and dismissals rest. While the
 * whole host is silent, those are merged into the host's alert, which lasts until the last of them has ended. */
#include <stdio.h>

#include "control/alerts/tracker.h"
#include "model/registry/host_name.h"

#define HOST_SUBJECT_SIZE (sizeof(CONDITION_HOST) + KEEPER_MAX)
#define OUTLIVED_US       (30 * UINT64_C(1000000)) /* No instance of a dead host stays healthy for this long. */
#define DOUBT_US          (20 * UINT64_C(1000000)) /* Most have failed by then, before the default group_wait. */

static bool has_silent_instance(const struct client_host *host, affected_fn *is_wanted, void *arg)
{
    if (host == NULL)
        return false;
    LIST_FOR_EACH (const struct host_client, client, &host->clients, in_host) {
        LIST_FOR_EACH (const struct kept_instance, kept, &client->instances, in_client) {
            const struct instance *i = kept->instance;
            if (i->is_silent && !instance_is_drained(i) && is_wanted(arg, i->service->name, i->spec))
                return true;
        }
    }
    return false;
}

bool host_alert_affects(const struct alert_tracker *tracker, const struct alert *alert, affected_fn *is_wanted,
                        void *arg)
{
    const char *address = alert_event_host(&alert->newest->event);
    if (address == NULL)
        return false;
    LIST_FOR_EACH (const struct alert, part, &alert->merged, in_host)
        if (is_wanted(arg, part->newest->event.service, part->newest->spec))
            return true;
    return has_silent_instance(registry_host(tracker->registry, address), is_wanted, arg);
}

bool host_alert_is_gone(const struct alert_tracker *tracker, const struct alert *alert)
{
    if (list_is_empty(&alert->merged) && !alert->has_lost_parts)
        return false;
    const struct client_host *host = registry_host(tracker->registry, alert_event_host(&alert->newest->event));
    return host == NULL || host->n_instances == 0;
}

struct host_reason {
    const struct registry *registry;
    char text[ERR_TEXT_MAX];
};

/* Writes the reason of a host's alert. It names no service, because several teams may read it; alert_present adds
 * those of each notifier. An affected_fn that stops at the first instance. */
static bool describe(void *arg, const char *service, const struct instance_spec *spec)
{
    struct host_reason *reason = arg;
    const char *name = registry_host_name(reason->registry, spec);
    if (name == NULL) { /* `rollcall run` states no name. */
        const struct host_claim *agent = registry_named_host(reason->registry, CLAIM_ADDRESS, spec_keeper_host(spec));
        name = agent != NULL ? agent->parts[CLAIM_NAME].text : spec_keeper_host(spec);
    }
    snprintf(reason->text, sizeof(reason->text), "its agent or a client has stopped renewing instances on %s", name);
    return true;
}

static bool lacks_alert(void *table, const char *service, const struct instance_spec *spec)
{
    return !is_raised(alerts_find(table, service, spec->id));
}

static const char *host_subject(const char *address, char out[HOST_SUBJECT_SIZE])
{
    snprintf(out, HOST_SUBJECT_SIZE, CONDITION_HOST "%s", address);
    return out;
}

static struct alert *find_host_alert(const struct alert_tracker *tracker, const char *address)
{
    char subject[HOST_SUBJECT_SIZE];
    return alerts_find(&tracker->alerts, NULL, host_subject(address, subject));
}

bool host_is_in_doubt(const struct alert_tracker *tracker, const struct client_host *host, uint64_t wall_us)
{
    const struct alert *alert = host != NULL && host->n_silent > 0 ? find_host_alert(tracker, host->address) : NULL;
    return is_raised(alert) && wall_us < alert->began_us + DOUBT_US;
}

/* Raises or resolves the host's alert. The caller sets the kind, the reason and the time. Returns it, or NULL. */
static struct alert *report(struct alert_tracker *tracker, const char *address, struct alert_update update)
{
    char subject[HOST_SUBJECT_SIZE];
    update.event.subject = host_subject(address, subject);
    update.event.number = instance_event_number(registry_revision(tracker->registry));
    update.event.severity = update.event.kind == ALERT_DEGRADED ? SEVERITY_WARNING : SEVERITY_INFO;
    update.is_cluster_wide = true;
    update.is_unregistered = true; /* The host may never return. */
    return update_alert(tracker, alerts_find(&tracker->alerts, NULL, subject), &update);
}

/* Returns true if the instance of a merged alert is registered again, and awaits its first success. */
static bool is_returning(const struct alert_tracker *tracker, const struct alert *part)
{
    const struct alert_event *event = &part->newest->event;
    const struct instance *i = registry_find(tracker->registry, event->service, event->subject);
    return i != NULL && alert_is_active(part) && alert_awaits_start(tracker, i);
}

void alert_tracker_judge_host(struct alert_tracker *tracker, const char *address, uint64_t wall_us)
{
    struct host_reason reason = {.registry = tracker->registry};
    const struct client_host *host = registry_host(tracker->registry, address);
    struct alert *alert = find_host_alert(tracker, address);
    bool is_gone = host == NULL || host->n_instances == 0;
    bool is_heard = !is_gone && !host_is_silent(host);

    if (alert != NULL && is_heard) { /* What has not returned with it needs its own alert. */
        LIST_FOR_EACH_SAFE (struct alert, part, &alert->merged, in_host)
            if (!is_returning(tracker, part))
                alerts_merge(&tracker->alerts, part, NULL);
    }
    if (alert != NULL && (!is_gone || alert->end_reason != NULL))
        alert->has_lost_parts = false;

    if (alert != NULL && !list_is_empty(&alert->merged)) {
        alerts_set_unverified(&tracker->alerts, alert, false);
        return;
    }

    struct alert_event event = {.kind = ALERT_DEGRADED, .wall_us = wall_us};
    if (is_gone) {
        if (!is_raised(alert) || !alert->has_lost_parts)
            event.kind = ALERT_REMOVED;
    } else if (is_heard && !has_silent_instance(host, lacks_alert, &tracker->alerts)) {
        event.kind = ALERT_RESTORED;
        event.reason = "a client there is heard, and any instance that is still missing has its own alert";
    } else if (has_silent_instance(host, describe, &reason)) {
        event.reason = reason.text;
    }
    report(tracker, address, (struct alert_update){.event = event});
}

void host_alert_note_silence(struct alert_tracker *tracker, const struct registry_change *x, uint64_t wall_us)
{
    const struct instance *i = x->instance;
    const struct host_client *client = instance_client(i);
    struct alert *alert = client != NULL ? find_host_alert(tracker, client->host->address) : NULL;
    if (!is_raised(alert))
        return;
    alerts_mark_changed(&tracker->alerts, alert);

    struct alert *part = alerts_find(&tracker->alerts, i->service->name, i->spec->id);
    bool has_failed = instance_state_is_healthy(x->old_state) && i->verdict.state == STATE_CRITICAL;
    if (has_failed && is_raised(part) && wall_us > alert->began_us + OUTLIVED_US) {
        part->has_outlived_client = true;
        alerts_merge(&tracker->alerts, part, NULL);
    }
}

static bool is_explained_by_host(const struct alert_tracker *tracker, const struct alert *alert,
                                 const struct instance_spec *spec)
{
    enum alert_kind kind = alert->newest->event.kind;
    if (kind != ALERT_CRITICAL && kind != ALERT_EXPIRED)
        return false;
    if (spec == NULL || !spec_has_keeper(spec) || !spec_is_silent(spec))
        return false;
    const struct client_host *host = registry_host(tracker->registry, spec_keeper_host(spec));
    return host == NULL || host_is_silent(host);
}

void host_alert_merge(struct alert_tracker *tracker, struct alert *alert, const struct alert_update *cause)
{
    struct host_reason reason = {.registry = tracker->registry};
    const struct instance_spec *spec = cause->spec != NULL ? cause->spec : alert->newest->spec;
    struct alert *host_alert = NULL;
    if (alert->host != NULL && is_returning(tracker, alert))
        return;

    if (!alert_is_active(alert)) {
        alert->has_outlived_client = false;
        if (alert->host != NULL) /* The parts that remain speak for the lost ones. */
            alert->host->has_lost_parts = false;
    }

    if (!alert->has_outlived_client && is_explained_by_host(tracker, alert, spec)) {
        describe(&reason, alert->newest->event.service, spec);
        const struct alert_update update = {
            .event = {.kind = ALERT_DEGRADED, .reason = reason.text, .wall_us = cause->event.wall_us},
            .skips_history = cause->skips_history};
        host_alert = report(tracker, spec_keeper_host(spec), update);
    }
    alerts_merge(&tracker->alerts, alert, host_alert);
}
