/* Iterates over the alert history for a client, optionally merged by time with the changes that clients made (the audit
 * trail). It serves EVENTS, AUDIT, their WATCH streams and /v1/history, and skips what the client may not read. A
 * cursor owns nothing and may be copied. Events that leave the history before they are read are skipped. Control thread
 * only. */
#ifndef API_RENDER_EVENT_CURSOR_H
#define API_RENDER_EVENT_CURSOR_H

#include "api/render/render.h"

struct alert_event;

struct event_cursor {
    char service[SERVICE_NAME_MAX + 1]; /* folded name of the selected service, or "" for all */
    bool is_pattern;                    /* that has a '*' */
    bool is_audit;                      /* includes the changes that clients made */
    uint64_t number;                    /* last alert event read */
    uint64_t revision;                  /* last change read, if is_audit */
    const struct alert_event *alert;    /* the current event, or NULL if it is `change` */
    const struct change *change;
};

/* Selects the events of `service`, a valid name or pattern, or NULL for all. The cursor starts before the oldest. */
void event_cursor_init(struct event_cursor *c, const char *service, bool is_audit);
/* Moves a new cursor before the latest `count` events. Returns how many there are, which may be fewer. */
uint64_t event_cursor_seek_latest(struct event_cursor *c, const struct render_context *context, uint64_t count);
/* Moves a new cursor behind the event for which event_cursor_number returned `number`. For an audit, that number gives
 * the position in both the alert history and the change log. */
void event_cursor_resume(struct event_cursor *c, const struct render_context *context, uint64_t number);
/* Advances to the next event that the cursor selects and the client may read. Returns false at the end. */
bool event_cursor_next(struct event_cursor *c, const struct render_context *context);
/* Returns the cursor's position as one number, from which a client can resume. An audit follows both the alert history
 * and the change log, so it returns the later position, with the revision scaled to an alert number. */
uint64_t event_cursor_number(const struct event_cursor *c);
/* Writes the event that event_cursor_next has just found. */
void event_cursor_write(const struct event_cursor *c, struct writer *w);

#endif
