/* What one notifier is told at once: everything that happened within its grouping window, as one message. Its JSON is
 * what a webhook gets and a program reads. */
#ifndef NOTIFY_MESSAGE_H
#define NOTIFY_MESSAGE_H

#include "base/buf.h"
#include "notify/alert_event.h"

#define NOTIFY_LISTED 50  /* notices that a message for people lists; the others of its group are counted */
#define NOTIFY_ALERTS 200 /* that a message for Alertmanager has; the others of its group come in the next */
#define NOTIFY_KINDS  (NOTICE_RESTORED + 1)

struct notify_message {
    uint64_t id;          /* the same when it is sent again, by whatever node: receivers can tell duplicates by it */
    const char *notifier; /* the name of its section */
    const char *sender;   /* node or host */
    uint64_t wall_us;
    enum notice_severity severity; /* the worst of its notices; info: all of it is over */
    bool is_repeat;                /* nothing new: these problems still last */
    bool is_test;
    const struct notice *notices; /* the worst first, of those the oldest */
    size_t n_notices;
    uint32_t n_by_kind[NOTIFY_KINDS]; /* of the whole group */
    uint32_t n_services;              /* in the whole group */
};

#define NOTIFY_ID_LEN 16
/* As it is written everywhere: "00000000000004d2". Returns out. */
char *notify_message_id(const struct notify_message *m, char out[NOTIFY_ID_LEN + 1]);

/* Appends one line of JSON without its end. */
void notify_message_write(const struct notify_message *m, struct buf *out);

#endif
