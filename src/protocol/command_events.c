/* EVENTS and AUDIT list the history, QUERIES reads the query log, and SILENCE suppresses notifications for a time. */
#include <string.h>

#include "base/duration.h"
#include "notify/alert_event.h"
#include "notify/notify.h"
#include "protocol/command_private.h"
#include "protocol/listing.h"
#include "querylog/querylog.h"
#include "registry/override/override.h"

#define DEFAULT_COUNT     100   /* number of events returned if COUNT is omitted */
#define AUDIT_CHANGES_MAX 10000 /* bounds the time of one request if [registry] history is large */
#define US_PER_S          1000000
#define SILENCE_MS_MAX    (UINT64_C(366) * 24 * 3600 * 1000)

/* ── EVENTS ── */

static void write_alert(struct resp_writer *w, const struct alert_event *n)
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

uint64_t event_cursor_number(const struct event_cursor *c)
{
    return c->revision == UINT64_MAX || c->number > 2 * c->revision ? c->number : 2 * c->revision;
}

static void write_change(struct resp_writer *w, const struct change *c, uint64_t number)
{
    const struct actor_fields by = actor_split(c->actor);
    char address[ADDRESS_TEXT_MAX], text[OVERRIDE_TEXT_MAX];

    resp_map(w, 12 + service_name_is_internal(c->service));
    if (service_name_is_internal(c->service))
        resp_field_text(w, "reason", override_text(c->spec, text));
    resp_field_text(w, "severity", "audit");
    resp_field_text(w, "event", change_kind_name(c->kind));
    resp_field_text(w, "service", c->service);
    resp_field_text(w, "id", c->spec->id);
    resp_field_int(w, "number", number);
    resp_field_int(w, "time_us", c->wall_us);
    resp_field_text(w, "address", spec_address(c->spec, address));
    resp_field_int(w, "port", c->spec->port);
    resp_field_text(w, "state", instance_state_name(c->new_state));
    resp_field_text(w, "token", by.token);
    resp_field_text(w, "client", by.client);
    resp_field_text(w, "interface", by.interface);
}

void event_cursor_write(const struct event_cursor *c, struct resp_writer *w)
{
    if (c->alert != NULL)
        write_alert(w, c->alert);
    else
        write_change(w, c->change, event_cursor_number(c));
}

bool event_cursor_next(struct event_cursor *c, const struct command_server *s, const struct access_client *client,
                       const char *service)
{
    for (char folded[SERVICE_NAME_MAX + 1];;) {
        c->alert = alert_history_next(s->alerts, c->number);
        c->change = changelog_after(s->changelog, c->revision);
        if (c->change != NULL && (c->alert == NULL || c->change->wall_us <= c->alert->wall_us)) {
            c->alert = NULL;
            c->revision = c->change->revision;
            if (c->change->actor != NULL && access_allows(client, RIGHT_READ, c->change->service) &&
                (service[0] == '\0' || strcmp(label_fold(c->change->service, folded), service) == 0))
                return true;
        } else if (c->alert != NULL) {
            c->number = c->alert->number;
            if (alert_event_matches(c->alert, service) && access_allows(client, RIGHT_READ, c->alert->service))
                return true;
        } else {
            return false;
        }
    }
}

/* EVENTS|AUDIT [<service>] [COUNT n] */
enum command_outcome command_events(struct command_call *call)
{
    const struct command_server *s = call->server;
    size_t count_at = call->argc >= 3 ? call->argc - 2 : 0; /* argv index of COUNT, or 0 if absent */
    const char *service = call->argc == 2 || call->argc == 4 ? call->argv[1].text : NULL;
    char folded[SERVICE_NAME_MAX + 1] = "";
    uint64_t count = DEFAULT_COUNT, n = 0;
    struct listing *listing;
    struct event_cursor start = {.revision = command_is(&call->argv[0], "AUDIT")
                                                 ? changelog_before(s->changelog, AUDIT_CHANGES_MAX)
                                                 : UINT64_MAX};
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
    for (struct event_cursor c = start; event_cursor_next(&c, s, &call->client->access, folded);)
        n++;
    for (; n > count; n--)
        (void)event_cursor_next(&start, s, &call->client->access, folded);
    if (listing_new(s, &call->client->access, "", &listing) != 0)
        return command_fail(call, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    listing_select_events(listing, &start, folded, n);
    return command_start_listing(call, listing);
}

/* ── QUERIES ── */

/* QUERIES <service>|<domain>|* [TOP] [CURSOR cursor] */
enum command_outcome command_queries(struct command_call *call)
{
    const struct command_server *s = call->server;
    struct querylog_request rq = {call->argv[1].text, .client = &call->client->access, .now_ms = s->time->mono_ms};
    struct buf text;
    struct err e;

    for (size_t i = 2; i < call->argc; i++)
        if (command_is(&call->argv[i], "TOP"))
            rq.is_top = true;
        else if (command_is(&call->argv[i], "CURSOR") && i + 1 < call->argc)
            rq.cursor = call->argv[++i].text;
        else
            return command_bad_arg(call, i, "TOP, or CURSOR followed by the cursor of the previous reply");
    buf_init(&text, 0);
    struct json j = json_begin(&text, false);
    int rc = querylog_poll(s->querylog, &rq, &j, &e);
    if (rc == 0)
        resp_text(&call->reply, buf_cstr(&text));
    buf_fini(&text);
    return rc == 0 ? COMMAND_REPLIED : command_fail_err(call, &e);
}

/* ── SILENCE ── */

static enum command_outcome list_silences(struct command_call *call)
{
    const struct command_server *s = call->server;
    struct notify_silence x;
    size_t n = 0;

    for (size_t i = 0; notify_silence_at(s->notify, i, &x); i++)
        n += access_allows(&call->client->access, RIGHT_READ, x.service);
    resp_array(&call->reply, n);
    for (size_t i = 0; notify_silence_at(s->notify, i, &x); i++) {
        if (!access_allows(&call->client->access, RIGHT_READ, x.service))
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
    if (notify_silence(s->notify, &x, s->time, &e) != 0)
        return command_fail_err(call, &e);
    (void)command_ok(call);
    return COMMAND_SILENCED;
}
