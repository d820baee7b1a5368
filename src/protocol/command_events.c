/* EVENTS, which lists the alert history, and SILENCE, which temporarily suppresses notifications. */

#include "base/duration.h"
#include "notify/alert_event.h"
#include "notify/notify.h"
#include "protocol/command_private.h"

#define DEFAULT_COUNT  100 /* number of events returned if COUNT is omitted */
#define US_PER_S       1000000
#define SILENCE_MS_MAX (UINT64_C(366) * 24 * 3600 * 1000)

static bool may_read(const struct command_call *call, const char *service)
{
    return access_allows(&call->client->access, RIGHT_READ, service);
}

/* ── EVENTS ── */

void command_write_alert(struct resp_writer *w, const struct alert_event *n)
{
    uint64_t duration_ms;
    resp_map(w, 10);
    resp_field_text(w, "severity", alert_severity_name(n->severity));
    resp_field_text(w, "event", alert_kind_name(n->kind));
    resp_field_text(w, "service", n->service);
    resp_field_text(w, "id", n->subject);
    resp_field_text(w, "reason", n->reason);
    resp_field_int(w, "number", n->number);
    resp_field_int(w, "time_us", n->wall_us);
    resp_field_int(w, "served", n->n_served);
    resp_field_int(w, "registered", n->n_registered);
    resp_text(w, "duration_ms");
    if (alert_event_duration(n, &duration_ms))
        resp_int(w, duration_ms);
    else
        resp_null(w);
}

/* EVENTS [<service>] [COUNT n] */
enum command_outcome command_events(struct command_call *call)
{
    const struct command_server *s = call->server;
    size_t count_at = call->argc >= 3 ? call->argc - 2 : 0; /* argv index of COUNT, or 0 if absent */
    const char *service = call->argc == 2 || call->argc == 4 ? call->argv[1].text : NULL;
    char folded[SERVICE_NAME_MAX + 1] = "";
    uint64_t count = DEFAULT_COUNT, n = 0;
    const struct alert_event *x;
    struct err e;

    if (count_at != 0 && !command_is(&call->argv[count_at], "COUNT"))
        return command_bad_arg(call, count_at, "COUNT, followed by a number");
    if (count_at != 0 && !command_number(&call->argv[count_at + 1], &count))
        return command_bad_arg(call, count_at + 1, "a number");
    if (service != NULL && service_name_check(service, &e) != 0)
        return command_fail_err(call, &e);
    if (service != NULL && !command_authorize(call, RIGHT_READ, service))
        return COMMAND_REPLIED;
    if (service != NULL)
        (void)label_fold(service, folded);
    for (x = alert_history_next(s->alerts, 0); x != NULL; x = alert_history_next(s->alerts, x->number))
        n += alert_event_matches(x, folded) && may_read(call, x->service);
    resp_array(&call->reply, n < count ? n : count);
    for (x = alert_history_next(s->alerts, 0); x != NULL; x = alert_history_next(s->alerts, x->number))
        if (alert_event_matches(x, folded) && may_read(call, x->service) && n-- <= count)
            command_write_alert(&call->reply, x);
    return COMMAND_REPLIED;
}

/* ── SILENCE ── */

static enum command_outcome list_silences(struct command_call *call)
{
    const struct command_server *s = call->server;
    struct notify_silence x;
    size_t n = 0;

    for (size_t i = 0; notify_silence_at(s->notify, i, &x); i++)
        n += may_read(call, x.service);
    resp_array(&call->reply, n);
    for (size_t i = 0; notify_silence_at(s->notify, i, &x); i++) {
        if (!may_read(call, x.service))
            continue;
        uint64_t remaining_us = x.until_us > s->time->wall_us ? x.until_us - s->time->wall_us : 0;
        resp_map(&call->reply, 3);
        resp_field_text(&call->reply, "service", x.service);
        resp_field_int(&call->reply, "remaining", (remaining_us + US_PER_S - 1) / US_PER_S);
        resp_field_text(&call->reply, "note", x.note);
    }
    return COMMAND_REPLIED;
}

/* SILENCE [<service>|<pattern> <duration> [note]] */
enum command_outcome command_silence(struct command_call *call)
{
    const struct command_server *s = call->server;
    uint64_t ms;
    struct err e;

    if (call->argc == 1)
        return list_silences(call);
    if (!command_authorize(call, RIGHT_WRITE, call->argv[1].text))
        return COMMAND_REPLIED;
    if (call->argc == 2)
        return command_fail(call, ERR_BADARG, "missing duration; example: SILENCE %.64s 2h (0 ends a silence)",
                            call->argv[1].text);
    if (duration_parse(call->argv[2].text, &ms) != 0 || ms > SILENCE_MS_MAX)
        return command_bad_arg(call, 2, "a duration of at most a year, such as 2h; 0 ends a silence");
    const struct notify_silence x = {.service = call->argv[1].text,
                                     .until_us = ms > 0 ? s->time->wall_us + ms * 1000 : 0,
                                     .note = call->argc > 3 ? call->argv[3].text : ""};
    return notify_silence(s->notify, &x, s->time, &e) == 0 ? command_ok(call) : command_fail_err(call, &e);
}
