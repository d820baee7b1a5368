/* EVENTS and AUDIT list the history, QUERIES reads the query log, and SILENCE suppresses notifications for a time. */
#include "base/duration.h"
#include "notify/notify.h"
#include "protocol/command_private.h"
#include "protocol/listing.h"
#include "protocol/resp_backend.h"
#include "querylog/querylog.h"
#include "registry/quota/quota.h"

#define DEFAULT_COUNT  100 /* number of events returned if COUNT is omitted */
#define SILENCE_MS_MAX (UINT64_C(366) * 24 * 3600 * 1000)

/* ── EVENTS ── */

/* EVENTS|AUDIT [<service>] [COUNT n]: lists the latest alerts and recoveries. AUDIT adds the changes that clients
 * made. */
enum command_outcome command_events(struct command_call *call)
{
    const struct render_context context = command_context(call);
    bool has_service = call->argc == 2 || call->argc == 4;
    bool has_count = call->argc >= 3;
    const char *service = has_service ? call->argv[1].text : NULL;
    uint64_t count = DEFAULT_COUNT;
    struct event_cursor events;

    if (has_count) {
        size_t at = call->argc - 2;
        if (!command_is(&call->argv[at], "COUNT"))
            return command_bad_arg(call, at, "COUNT, followed by a number");
        if (!command_parse_number(&call->argv[at + 1], &count))
            return command_bad_arg(call, at + 1, "a number");
    }
    if (has_service && !command_check_readable(call, service))
        return COMMAND_REPLIED;
    event_cursor_init(&events, service, command_is(&call->argv[0], "AUDIT"));
    return command_start_listing(call, listing_of_events(&context, &events, count));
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

/* ── SILENCE ── */

static enum command_outcome list_silences(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    render_silences(resp_backend_init(&backend, &call->reply), NULL, &context);
    return COMMAND_REPLIED;
}

/* Sets or ends a silence, within the write rate quota of the client's token. */
static int write_silence(const struct command_call *call, const struct notify_silence *silence, struct err *e)
{
    const struct command_server *s = call->server;
    const char *actor = call->client->access.actor;
    int rc;
    if (silence->until_us == 0)
        rc = quota_admit_recovery(s->registry, actor, s->time->now_ms, e);
    else
        rc = quota_admit_change(s->registry, actor, s->time->now_ms, e);
    if (rc == 0)
        rc = notify_silence(s->notify, silence, s->time, e);
    if (rc == 0)
        quota_count_value(s->registry, actor, strlen(silence->note), s->time->now_ms);
    return rc;
}

/* SILENCE [<service>|<pattern> <duration> [note]]: suppresses the notifications of matching services, ends that with a
 * duration of 0, or lists the silences. Returns COMMAND_SILENCED after a change, so that the caller logs it. */
enum command_outcome command_silence(struct command_call *call)
{
    const struct command_server *s = call->server;
    const struct render_context context = command_context(call);
    uint64_t duration_ms;
    struct err e;

    if (call->argc == 1)
        return list_silences(call);
    struct notify_silence silence = {.service = call->argv[1].text, .note = ""};
    if (!command_authorize(call, RIGHT_WRITE, silence.service))
        return COMMAND_REPLIED;
    if (call->argc == 2)
        return command_fail(call, ERR_BADARG, "missing duration; example: SILENCE %.64s 2h (0 ends a silence)",
                            silence.service);
    int rc = duration_parse(call->argv[2].text, &duration_ms);
    if (rc != 0 || duration_ms > SILENCE_MS_MAX)
        return command_bad_arg(call, 2, "a duration of at most a year, such as 2h; 0 ends a silence");
    if (duration_ms > 0)
        silence.until_us = s->time->wall_us + duration_ms * 1000;
    if (call->argc > 3)
        silence.note = call->argv[3].text;
    if (!access_allows(context.client, RIGHT_ADMIN, NULL))
        silence.token = access_name(context.client);
    if (write_silence(call, &silence, &e) != 0)
        return command_fail_err(call, &e);
    (void)command_ok(call);
    return COMMAND_SILENCED;
}
