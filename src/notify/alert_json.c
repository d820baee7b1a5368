/* See alert_json.h. */
#include "notify/alert_json.h"

void alert_event_json(struct json *j, const struct alert_event *n)
{
    uint64_t duration_ms;
    json_text(j, "severity", alert_severity_name(n->severity));
    json_text(j, "event", alert_kind_name(n->kind));
    json_text(j, "service", n->service);
    json_text(j, "id", n->subject);
    json_text(j, "reason", n->reason);
    json_uint(j, "number", n->number);
    json_uint(j, "time_us", n->wall_us);
    json_uint(j, "served", n->n_served);
    json_uint(j, "registered", n->n_registered);
    if (alert_event_duration(n, &duration_ms))
        json_uint(j, "duration_ms", duration_ms);
    else
        json_text(j, "duration_ms", NULL);
}
