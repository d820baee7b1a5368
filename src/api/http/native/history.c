/* GET /v1/history: returns recent events, like the commands EVENTS and AUDIT in rollcall-protocol(7). Omits
 * services that the token may not read. GET /v1/queries: reads the query log, like QUERIES. */

#include "api/http/native/native.h"
#include "api/render/event_cursor.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "nameserver/querylog/querylog.h"

#define COUNT_DEFAULT 100 /* events returned if the request has neither ?count nor ?since */

/* GET /v1/history: responds with the latest ?count alerts and recoveries that the client may read, oldest first.
 * ?audit adds all other changes, and ?since and ?until select a period. */
enum http_outcome api_history(struct http_call *call)
{
    const struct render_context context = api_context(call);
    const char *service = http_param(call, "service");
    const char *count_text = http_param(call, "count");
    const char *audit = http_param(call, "audit");
    const char *since = http_param(call, "since");
    uint64_t count = since != NULL ? UINT64_MAX : COUNT_DEFAULT;
    struct event_cursor events;
    struct json j;
    struct err e;

    if (service != NULL) {
        bool is_pattern = strchr(service, '*') != NULL;
        if ((is_pattern ? service_pattern_check(service, &e) : stored_service_name_check(service, &e)) != 0)
            return http_fail(call, 400, "%s", e.text);
        if (!is_pattern && !http_is_allowed(call, RIGHT_READ, service))
            return http_deny(call, RIGHT_READ, service);
    }
    if (count_text != NULL) {
        if (!number_is_digits(count_text))
            return http_fail(call, 400, "invalid count: expected a number");
        count = number_at_start(count_text);
    }
    if (!cstr_is_empty(audit))
        return http_fail(call, 400, "the audit parameter takes no value");
    event_cursor_init(&events, service, audit != NULL);
    if (call->server->parse_period(since, http_param(call, "until"), context.time->wall_us, &events.period, &e) != 0)
        return http_fail(call, 400, "%s", e.text);

    api_begin(call, &j);
    struct writer w = writer_json(&j);
    event_cursor_seek_latest(&events, &context, count);
    writer_open_array(&w, NULL);
    while (event_cursor_next(&events, &context))
        event_cursor_write(&events, &context, &w);
    writer_close_array(&w);
    return HTTP_RESPONDED;
}

/* GET /v1/queries: polls the DNS query log for ?name. Without ?cursor, creates a reader that collects matching queries,
 * which may evict another reader. Responds with the reader's cursor and either its entries, which are thereby consumed,
 * or with ?top its rankings. */
enum http_outcome api_queries(struct http_call *call)
{
    const char *name = http_param(call, "name");
    const char *top = http_param(call, "top");
    const struct querylog_request request = {.name = name != NULL ? name : "*",
                                             .is_top = top != NULL,
                                             .cursor = http_param(call, "cursor"),
                                             .client = &call->access,
                                             .now_ms = call->server->time->mono_ms};
    struct json j;
    struct err e;
    if (!cstr_is_empty(top))
        return http_fail(call, 400, "the top parameter takes no value");
    api_begin(call, &j);
    struct writer w = writer_json(&j);
    int rc = querylog_poll(call->server->querylog, &request, &w, &e);
    if (rc != 0)
        return http_fail(call, rc == ERR_NOPERM ? 403 : 400, "%s", e.text);
    return HTTP_RESPONDED;
}

/* GET /v1/callers/SERVICE: responds with the clients that have most recently asked this server for the service. */
enum http_outcome api_callers(struct http_call *call)
{
    const struct render_context context = api_context(call);
    struct caller_list callers;
    struct json j;
    struct err e;

    if (querylog_callers(call->server->querylog, call->args[0], &callers, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    api_begin(call, &j);
    struct writer w = writer_json(&j);
    render_callers(&w, &context, &callers);
    return HTTP_RESPONDED;
}
