/* The words that tell a reader about an alert event, in the reasons of other alerts and in notifications. */
#ifndef CONTROL_ALERTS_PHRASES_H
#define CONTROL_ALERTS_PHRASES_H

#include "control/alerts/alert_event.h"

struct alert_phrase {
    enum alert_kind kind;
    const char *one;      /* summary of a single event: "web: web-1 critical" */
    const char *many;     /* summary of several events: "web: 12 instances critical" */
    const char *sentence; /* wording in the message body, after "web: web-1 at 10.0.0.5:8080" */
};

/* The wording for each event kind, in the order in which a summary lists them. */
extern const struct alert_phrase alert_phrases[ALERT_KINDS];

const struct alert_phrase *alert_phrase_of(const struct alert_event *event);
/* Returns the subject as a reader knows it. For a container, that is "container web1 on app1" and not its ID. */
const char *alert_subject_name(const struct alert_event *event);
/* Returns false if the event's reason is empty, or only names its subject again. */
bool alert_has_telling_reason(const struct alert_event *event);
/* Writes what has happened to the event's subject, which must not be NULL: "web-1 has failed: ttl 1m: disk full". */
void alert_describe(const struct alert_event *event, char *out, size_t cap);

#endif
