/* See alert_json.h. */
#include "notify/alert_json.h"

void notice_json(struct json *j, const struct notice *n)
{
    uint64_t lasted_ms;
    json_text(j, "severity", notice_severity_name(n->severity));
    json_text(j, "event", notice_kind_name(n->kind));
    json_text(j, "service", n->service);
    json_text(j, "id", n->subject);
    json_text(j, "reason", n->why);
    json_uint(j, "number", n->number);
    json_uint(j, "time_us", n->wall_us);
    json_uint(j, "served", n->n_served);
    json_uint(j, "registered", n->n_registered);
    if (notice_lasted(n, &lasted_ms))
        json_uint(j, "duration_ms", lasted_ms);
    else
        json_text(j, "duration_ms", NULL);
}
