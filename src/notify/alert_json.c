/* See alert_json.h. */
#include "notify/alert_json.h"

void alert_event_write(struct writer *w, const struct alert_event *n)
{
    uint64_t duration_ms;
    writer_text(w, "severity", alert_severity_name(n->severity));
    writer_text(w, "event", alert_kind_name(n->kind));
    writer_text(w, "service", n->service);
    writer_text(w, "id", n->subject);
    writer_text(w, "reason", n->reason);
    writer_number(w, "number", n->number);
    writer_number(w, "time_us", n->wall_us);
    writer_number(w, "served", n->n_served);
    writer_number(w, "registered", n->n_registered);
    if (alert_event_duration(n, &duration_ms))
        writer_number(w, "duration_ms", duration_ms);
    else
        writer_null(w, "duration_ms");
}
