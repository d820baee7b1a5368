/* Defines an alert notification, the message that holds all alert events of one notifier's grouping window. Webhooks
 * and programs receive it as JSON. */
#ifndef CONTROL_NOTIFY_MESSAGE_H
#define CONTROL_NOTIFY_MESSAGE_H

#include "base/buf.h"
#include "control/alerts/alert_event.h"

#define NOTIFY_LISTED 50  /* maximum events listed in a message; the rest are only counted */
#define NOTIFY_ALERTS 200 /* maximum events in an Alertmanager message; the rest go in the next one */

struct notify_message {
    uint64_t id;          /* the same on retries and on all nodes, so that receivers can detect duplicates */
    const char *notifier; /* NAME of the [notify NAME] section */
    const char *sender;   /* name of the sending node or host */
    uint64_t wall_us;
    enum alert_severity severity; /* highest severity of the events; info if all are recoveries */
    bool is_repeat;               /* the message is a reminder of alerts that are still active */
    bool is_test;
    uint32_t skipped;                 /* mask of the mail recipients for whom the message is not meant */
    const struct alert_event *events; /* tokens take turns, each by descending severity and then oldest first */
    size_t n_events;
    uint32_t n_by_kind[ALERT_KINDS]; /* event counts, including events that are not listed */
    uint32_t n_silent_hosts;         /* the part of n_by_kind[ALERT_DEGRADED] that is about hosts */
    uint32_t n_services;             /* distinct services, including those of unlisted events */
};

#define NOTIFY_ID_LEN 16
/* Formats the message ID as 16 hexadecimal digits. Returns `out`. */
char *notify_message_id(const struct notify_message *m, char out[NOTIFY_ID_LEN + 1]);

/* Appends the message as one line of JSON, without a newline. `meta_keys` is a value of [notify] meta. */
void notify_message_write(const struct notify_message *m, const char *meta_keys, struct buf *out);

#endif
