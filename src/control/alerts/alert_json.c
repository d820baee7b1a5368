/* Writes the fields of an alert event for clients and external programs. */
#include "control/alerts/alert_json.h"

void alert_event_write(struct writer *w, const struct alert_event *event)
{
    uint64_t duration_ms;
    writer_text(w, "severity", alert_severity_name(event->severity));
    writer_text(w, "event", alert_kind_name(event->kind));
    writer_text(w, "service", event->service);
    writer_text(w, "id", event->subject);
    writer_text(w, "reason", event->reason);
    writer_number(w, "number", event->number);
    writer_number(w, "time_us", event->wall_us);
    writer_number(w, "since_us", alert_event_onset(event));
    writer_number(w, "served", event->n_served);
    writer_number(w, "registered", event->n_registered);
    if (alert_event_duration(event, &duration_ms))
        writer_number(w, "duration_ms", duration_ms);
    else
        writer_null(w, "duration_ms");
}
