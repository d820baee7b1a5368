/* EVENTS and AUDIT list the history, QUERIES reads the query log, ALERTS lists or dismisses active alerts, and SILENCE
 * suppresses notifications for a time. */
#include "control/notify/notify.h"
#include "api/resp/command_private.h"
#include "api/resp/listing.h"
#include "api/resp/resp_backend.h"
#include "nameserver/querylog/querylog.h"

#define DEFAULT_COUNT 100 /* number of events returned without COUNT and SINCE */

/* ── EVENTS ── */

struct events_args {
    const char *since, *until; /* NULL if absent */
    uint64_t count;
};

/* Parses the options from argument `first` on. On failure, writes an error reply and returns false. */
static bool parse_events_options(struct command_call *call, size_t first, struct events_args *out)
{
    bool has_count = false;
    *out = (struct events_args){.count = DEFAULT_COUNT};
    for (size_t at = first; at < call->argc; at += 2) {
        if (command_is(&call->argv[at], "SINCE")) {
            out->since = call->argv[at + 1].text;
        } else if (command_is(&call->argv[at], "UNTIL")) {
            out->until = call->argv[at + 1].text;
        } else if (!command_is(&call->argv[at], "COUNT")) {
            command_bad_arg(call, at, "COUNT, followed by a number, or SINCE or UNTIL, followed by a time");
            return false;
        } else if (command_parse_number(&call->argv[at + 1], &out->count)) {
            has_count = true;
        } else {
            command_bad_arg(call, at + 1, "a number");
            return false;
        }
    }
    if (out->since != NULL && !has_count)
        out->count = UINT64_MAX;
    return true;
}

/* EVENTS|AUDIT [<service>|<pattern>] [COUNT n] [SINCE time] [UNTIL time]: lists the latest alerts and recoveries. AUDIT
 * adds all other changes. The number of arguments tells a keyword from a service of the same name. */
enum command_outcome command_events(struct command_call *call)
{
    const struct render_context context = command_context(call);
    bool has_service = call->argc % 2 == 0;
    const char *service = has_service ? call->argv[1].text : NULL;
    struct events_args args;
    struct event_cursor events;
    struct err e;

    if (!parse_events_options(call, has_service ? 2 : 1, &args))
        return COMMAND_REPLIED;
    if (has_service && !command_check_pattern(call, service))
        return COMMAND_REPLIED;
    event_cursor_init(&events, service, command_is(&call->argv[0], "AUDIT"));
    if (call->server->parse_period(args.since, args.until, context.time->wall_us, &events.period, &e) != 0)
        return command_fail_err(call, &e);
    return command_start_listing(call, listing_of_events(&context, &events, args.count));
}

/* ── QUERIES ── */

/* QUERIES <service>|<domain>|* [TOP] [CURSOR cursor]: polls the DNS query log. Without CURSOR, creates a reader that
 * collects matching queries, which may evict another reader. Replies with the reader's cursor and either its entries,
 * which are thereby consumed, or with TOP its rankings. */
enum command_outcome command_queries(struct command_call *call)
{
    const struct command_server *s = call->server;
    struct querylog_request request = {
        .name = call->argv[1].text, .client = &call->client->access, .now_ms = s->time->mono_ms};
    struct resp_backend backend;
    struct err e;

    for (size_t i = 2; i < call->argc; i++) {
        if (command_is(&call->argv[i], "TOP")) {
            request.is_top = true;
        } else if (command_is(&call->argv[i], "CURSOR") && i + 1 < call->argc) {
            i++;
            request.cursor = call->argv[i].text;
        } else {
            return command_bad_arg(call, i, "TOP, or CURSOR followed by the cursor of the previous reply");
        }
    }

    if (querylog_poll(s->querylog, &request, resp_backend_init(&backend, &call->reply), &e) != 0)
        return command_fail_err(call, &e);
    return COMMAND_REPLIED;
}

/* CALLERS <service>: replies with the clients that have most recently asked this server for the service. */
enum command_outcome command_callers(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct caller_list callers;
    struct resp_backend backend;
    struct err e;

    if (querylog_callers(call->server->querylog, call->argv[1].text, &callers, &e) != 0)
        return command_fail_err(call, &e);
    render_callers(resp_backend_init(&backend, &call->reply), &context, &callers);
    return COMMAND_REPLIED;
}

/* ── ALERTS ── */

static enum command_outcome dismiss_alerts(struct command_call *call)
{
    const struct command_server *s = call->server;
    const struct dismissal_request request = {.service = call->argv[2].text,
                                              .instance = call->argc == 4 ? call->argv[3].text : NULL,
                                              .client = &call->client->access};
    struct err e;

    if (!command_authorize(call, RIGHT_WRITE, request.service))
        return COMMAND_REPLIED;
    int rc = notify_request_dismissal(s->notify, s->registry, &request, s->time, &call->event, &e);
    if (rc == 0)
        return COMMAND_EVENT;
    if (rc != ERR_NOTFOUND)
        return command_fail_err(call, &e);
    resp_int(&call->reply, 0);
    return COMMAND_REPLIED;
}

/* ALERTS [LIST <pattern> | DISMISS <pattern> [<id>|<address>]]. DISMISS replies whether any alert has matched. */
enum command_outcome command_alerts(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    if (call->argc >= 3 && command_is(&call->argv[1], "DISMISS"))
        return dismiss_alerts(call);
    bool has_pattern = call->argc == 3 && command_is(&call->argv[1], "LIST");
    if (call->argc > 1 && !has_pattern)
        return command_bad_arg(call, 1, "LIST or DISMISS, followed by a service or a pattern");
    if (has_pattern && call->argv[2].len > SERVICE_NAME_MAX)
        return command_bad_arg(call, 2, "a service or a pattern");
    const char *pattern = has_pattern ? call->argv[2].text : "*";
    render_alerts(resp_backend_init(&backend, &call->reply), NULL, &context, pattern, SIZE_MAX);
    return COMMAND_REPLIED;
}

/* ── SILENCE ── */

static enum command_outcome list_silences(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    render_silences(resp_backend_init(&backend, &call->reply), NULL, &context);
    return COMMAND_REPLIED;
}

/* SILENCE [<service>|<pattern> <duration> [note]]: suppresses the notifications of matching services, ends that with a
 * duration of 0, or lists the silences. */
enum command_outcome command_silence(struct command_call *call)
{
    const struct command_server *s = call->server;
    struct err e;

    if (call->argc == 1)
        return list_silences(call);
    struct silence_request request = {
        .service = call->argv[1].text, .client = &call->client->access, .is_in_cluster = s->cluster != NULL};
    if (!command_authorize(call, RIGHT_WRITE, request.service))
        return COMMAND_REPLIED;
    if (call->argc == 2)
        return command_fail(call, ERR_BADARG, "missing duration; example: SILENCE %.64s 2h (0 ends a silence)",
                            request.service);
    request.duration = call->argv[2].text;
    if (call->argc > 3)
        request.note = call->argv[3].text;
    if (notify_request_silence(s->notify, s->registry, &request, s->time, &call->event, &e) != 0)
        return command_fail_err(call, &e);
    return COMMAND_EVENT;
}
