/* Reads the history for API replies. */
#include "api/render/event_cursor.h"

#include <string.h>

#include "control/alerts/alert_json.h"
#include "control/alerts/notice.h"
#include "control/notify/notify.h"

void event_cursor_init(struct event_cursor *c, const char *service, bool is_audit)
{
    *c = (struct event_cursor){.is_audit = is_audit, .period = PERIOD_ALWAYS};
    if (service == NULL || strcmp(service, "*") == 0)
        return;
    label_fold(service, c->service);
    c->is_pattern = strchr(service, '*') != NULL;
}

/* `service` is NULL for an event that concerns none. */
static bool selects_service(const struct event_cursor *c, const char *service)
{
    if (c->service[0] == '\0')
        return true;
    if (service == NULL)
        return false;
    return c->is_pattern ? notify_matches(c->service, service) : label_equal(c->service, service);
}

static bool shows(const struct event_cursor *c, const struct access_client *client, const struct alert_event *event)
{
    bool is_of_wanted_kind = c->is_audit || !alert_kind_is_notice(event->kind);
    bool is_in_period = event->wall_us >= c->period.since_us && event->wall_us <= c->period.until_us;
    if (!is_of_wanted_kind || !is_in_period || !selects_service(c, event->service))
        return false;
    return access_allows(client, event->kind == NOTICE_PRIVATE ? RIGHT_ADMIN : RIGHT_READ, event->service);
}

struct countdown {
    const struct event_cursor *cursor;
    const struct access_client *client;
    uint64_t n_found, n_wanted;
};

/* Counts the events that the cursor shows, and stops at the first one that is too many. */
static bool is_one_too_many(void *arg, const struct alert_event *event)
{
    struct countdown *countdown = arg;
    if (!shows(countdown->cursor, countdown->client, event))
        return false;
    if (countdown->n_found == countdown->n_wanted)
        return true;
    countdown->n_found++;
    return false;
}

uint64_t event_cursor_seek_latest(struct event_cursor *c, const struct render_context *context, uint64_t count)
{
    struct countdown countdown = {.cursor = c, .client = context->client, .n_wanted = count};
    const struct alert_event *previous = alert_history_find_back(context->alerts, is_one_too_many, &countdown);
    c->number = previous != NULL ? previous->number : 0;

    uint64_t earliest_asked_us = c->period.since_us != 0 ? c->period.since_us : c->period.until_us;
    c->has_gap = earliest_asked_us < alert_history_complete_since(context->alerts);
    return countdown.n_found + c->has_gap;
}

bool event_cursor_next(struct event_cursor *c, const struct render_context *context)
{
    if (c->has_gap) {
        c->has_gap = false;
        c->event = NULL;
        return true;
    }
    while ((c->event = alert_history_next(context->alerts, c->number)) != NULL) {
        c->number = c->event->number;
        if (shows(c, context->client, c->event))
            return true;
    }
    return false;
}

static void write_gap(struct writer *w, const struct render_context *context)
{
    writer_text(w, "severity", "notice");
    writer_text(w, "event", NOTICE_INCOMPLETE);
    writer_text(w, "reason", "the history may lack events from before this time");
    writer_number(w, "number", 0);
    writer_number(w, "time_us", alert_history_complete_since(context->alerts));
}

void event_cursor_write(const struct event_cursor *c, const struct render_context *context, struct writer *w)
{
    writer_open_map(w, NULL);
    if (c->event == NULL)
        write_gap(w, context);
    else if (alert_kind_is_notice(c->event->kind))
        notice_write(w, c->event);
    else
        alert_event_write(w, c->event);
    writer_close_map(w);
}
