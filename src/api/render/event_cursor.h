/* Iterates over the history for a client: over its alerts, or over all of it (the audit trail). It serves EVENTS,
 * AUDIT, their WATCH streams and /v1/history, and skips what the client may not read. A cursor owns nothing and may be
 * copied. Events that leave the history before they are read are skipped. Control thread only. */
#ifndef API_RENDER_EVENT_CURSOR_H
#define API_RENDER_EVENT_CURSOR_H

#include "api/render/render.h"
#include "base/period.h"

struct alert_event;

struct event_cursor {
    char service[SERVICE_NAME_MAX + 1]; /* folded name of the selected service, or "" for all */
    bool is_pattern;                    /* that has a '*' */
    bool is_audit;                      /* includes the notices */
    struct period period;               /* selects events by their time; the caller may set it before seeking */
    uint64_t number;                    /* of the last event read; the caller may set it to resume */
    bool has_gap;                       /* The first item says that the history lacks a part of the period. */
    const struct alert_event *event;    /* the current event, or NULL for that item */
};

/* Selects the events of `service`, a valid name or pattern, or NULL for all. The cursor starts before the oldest. */
void event_cursor_init(struct event_cursor *c, const char *service, bool is_audit);
/* Moves a new cursor before the latest `count` events. Returns how many items follow. */
uint64_t event_cursor_seek_latest(struct event_cursor *c, const struct render_context *context, uint64_t count);
/* Advances to the next item that the cursor selects and the client may read. Returns false at the end. */
bool event_cursor_next(struct event_cursor *c, const struct render_context *context);
/* Writes the item that event_cursor_next has just found. */
void event_cursor_write(const struct event_cursor *c, const struct render_context *context, struct writer *w);

#endif
