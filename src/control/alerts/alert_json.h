/* Writes the fields of an alert event for clients and external programs. EVENTS, GET /v1/history, webhooks and the
 * environment of notifier programs use the same field names. External programs depend on these names, so they must
 * remain stable. */
#ifndef CONTROL_ALERTS_ALERT_JSON_H
#define CONTROL_ALERTS_ALERT_JSON_H

#include "base/writer.h"
#include "control/alerts/alert_event.h"

/* Writes the event's fields into an open map. Inapplicable and unknown values are null. */
void alert_event_write(struct writer *w, const struct alert_event *n);

#endif
