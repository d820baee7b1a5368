/* Adds events to the history, and answers questions about it. */
#include "base/minmax.h"
#include "control/alerts/notice.h"
#include "control/alerts/tracker.h"

/* ── adding ── */

struct alert_record *alert_history_add(struct alert_tracker *tracker, struct alert_event *event,
                                       struct instance_spec *spec)
{
    const struct alert_event *saved = recent_events_claim(&tracker->history, event);
    if (saved != NULL) {
        event->number = saved->number;
        event->wall_us = saved->wall_us;
        if (saved->since_us != 0)
            event->since_us = saved->since_us;
        onset_recall(tracker, saved); /* When the copy came, the registry did not have the failure yet. */
        return alert_record_new(event, spec);
    }

    /* A revision has only two numbers, and timers have none. Further events take the following ones. */
    event->number = MAX(event->number, tracker->history.last + 1);
    struct alert_record *r = alert_record_new(event, spec);
    recent_events_append(&tracker->history, r);
    recent_events_make_room(&tracker->history);
    return r;
}

void alert_history_merge(struct alert_tracker *tracker, const struct alert_event *saved, uint32_t chunk, uint16_t len)
{
    const struct saved_origin origin = {.chunk = chunk, .len = len, .is_running = alert_history_is_loaded(tracker)};
    const struct alert_event *latest = recent_events_merge(&tracker->history, saved, origin);
    if (latest != NULL)
        onset_recall(tracker, latest);
    recent_events_make_room(&tracker->history);
}

/* ── reading ── */

const struct alert_event *alert_history_next(const struct alert_tracker *tracker, uint64_t after)
{
    uint32_t i = recent_events_index(&tracker->history, after);
    if (i == tracker->history.n)
        return NULL;
    return recent_events_at(&tracker->history, i);
}

const struct alert_event *alert_history_find_back(const struct alert_tracker *tracker, alert_event_fn *is_wanted,
                                                  void *arg)
{
    for (uint32_t end = tracker->history.n; end > 0; end--) {
        const struct alert_event *event = recent_events_at(&tracker->history, end - 1);
        if (is_wanted(arg, event))
            return event;
    }
    return NULL;
}

uint64_t alert_history_last(const struct alert_tracker *tracker)
{
    return tracker->history.last;
}

uint64_t alert_history_complete_since(const struct alert_tracker *tracker)
{
    const struct recent_events *recent = &tracker->history;
    return recent->dropped_us != 0 ? MAX(recent->began_us, recent->dropped_us + 1) : recent->began_us;
}

const struct alert_event *alert_history_last_departure(const struct alert_tracker *tracker, const char *service)
{
    const struct recent_events *recent = &tracker->history;
    uint64_t service_hash = recent_events_service_hash(recent, service);
    for (uint32_t end = recent->n; end > 0; end--) {
        if (recent->entries[end - 1].service_hash != service_hash)
            continue;
        const struct alert_event *event = recent_events_at(recent, end - 1);
        if (event->kind == NOTICE_INSTANCE || alert_kind_is_loss(event->kind))
            return notice_is(event, change_kind_name(CHANGE_DEREGISTERED)) ? event : NULL;
    }
    return NULL;
}
