/* Lets an operator dismiss the alerts of instances that are gone. A dismissal reaches all nodes as a write of one
 * setting, whose value "TIME PATTERN INSTANCE" each node applies to the alerts that are not newer than TIME. A node
 * that starts applies it again, because the saved history may still lack its effect. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "control/notify/private.h"

#define DISMISSAL_KEY "alerts"
#define ANY_INSTANCE  "*"

static bool is_selected(const struct notify *n, const struct alert *alert, const char *service, const char *instance)
{
    char address[ADDRESS_TEXT_MAX];
    const struct alert_event *event = &alert->newest->event;
    const struct alert *host = host_alert_is_gone(n->tracker, alert) ? alert : alert->host;
    bool is_gone = host == alert || alert_is_loss(n->tracker, alert);
    if (!is_gone || !notify_matches(service, cstr_or_empty(event->service)))
        return false;
    if (strcmp(instance, ANY_INSTANCE) == 0)
        return true;
    if (event->subject != NULL && label_equal(event->subject, instance))
        return true;
    if (host != NULL && label_equal(alert_event_host(&host->newest->event), instance))
        return true;
    return event->spec != NULL && cstr_list_contains(spec_address(event->spec, address), instance);
}

int notify_request_dismissal(struct notify *n, struct registry *r, const struct dismissal_request *request,
                             const struct loop_time *t, struct event *out, struct err *e)
{
    const char *instance = request->instance != NULL ? request->instance : ANY_INSTANCE;
    int rc = notify_check_pattern(request->service, e);
    if (rc != 0)
        return rc;
    const struct alert *alert = alerts_next(n->alerts, NULL);
    while (alert != NULL && !is_selected(n, alert, request->service, instance))
        alert = alerts_next(n->alerts, alert);
    if (alert == NULL)
        return err_set(e, ERR_NOTFOUND, "no matching instance is gone and has an alert");
    rc = quota_admit_recovery(r, &request->client->actor, t->now_ms, e);
    if (rc != 0)
        return rc;
    snprintf(n->requested.value, sizeof(n->requested.value), "%" PRIu64 " %s %s", t->wall_us, request->service,
             instance);
    *out = notify_setting_event(n, EVENT_DISMISS, DISMISSAL_KEY, &request->client->actor);
    return 0;
}

void dismissal_apply(struct notify *n, const char *value, uint64_t wall_us)
{
    char service[SERVICE_NAME_MAX + 1], instance[HOST_NAME_LEN_MAX + 1];
    _Static_assert(SERVICE_NAME_MAX == 62 && HOST_NAME_LEN_MAX == 253, "the format below has these widths");
    uint64_t until_us;
    if (sscanf(value, "%" SCNu64 " %62s %253s", &until_us, service, instance) != 3)
        return;
    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        if (alert->newest->event.wall_us <= until_us && is_selected(n, alert, service, instance)) {
            alert->end_reason = "an operator has dismissed the alert";
            alerts_set_unverified(n->alerts, alert, true);
        }
    }
    alert_tracker_verify(n->tracker, false, wall_us);
}
