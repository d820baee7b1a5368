/* GET /v1/history: returns recent alerts and recoveries, like the EVENTS command in rollcall-protocol(7). Omits
 * services that the token may not read. GET /v1/queries: reads the query log, like QUERIES. */
#include <stdlib.h>

#include "http/api/api.h"
#include "notify/alert_json.h"
#include "querylog/querylog.h"

#define COUNT_DEFAULT 100 /* events returned if the request has no ?count */

static bool is_visible(const struct http_call *call, const char *folded, const struct alert_event *n)
{
    return alert_event_matches(n, folded) && http_is_allowed(call, RIGHT_READ, n->service);
}

enum http_outcome api_history(struct http_call *call)
{
    const struct alert_tracker *events = call->server->alert_events;
    const char *service = http_param(call, "service"), *count = http_param(call, "count");
    char folded[SERVICE_NAME_MAX + 1] = "";
    size_t limit = count != NULL ? strtoul(count, NULL, 10) : COUNT_DEFAULT, n = 0;
    struct json j;
    struct err e;
    if (service != NULL && service_name_check(service, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (service != NULL && !http_is_allowed(call, RIGHT_READ, service))
        return http_fail(call, 403, "Permission denied");
    if (count != NULL && (count[0] == '\0' || count[strspn(count, "0123456789")] != '\0'))
        return http_fail(call, 400, "invalid count: expected a number");
    if (service != NULL)
        (void)label_fold(service, folded);
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number))
        n += is_visible(call, folded, x);
    json_open(&j, NULL, '[');
    for (const struct alert_event *x = alert_history_next(events, 0); x != NULL;
         x = alert_history_next(events, x->number)) {
        if (!is_visible(call, folded, x) || n-- > limit)
            continue;
        json_open(&j, NULL, '{');
        alert_event_json(&j, x);
        json_close(&j, '}');
    }
    json_close(&j, ']');
    return HTTP_RESPONDED;
}

enum http_outcome api_queries(struct http_call *call)
{
    const char *name = http_param(call, "name"), *top = http_param(call, "top");
    const struct querylog_request rq = {name != NULL ? name : "*", top != NULL, http_param(call, "cursor"),
                                        &call->access, call->server->time->mono_ms};
    struct json j;
    struct err e;
    if (top != NULL && top[0] != '\0')
        return http_fail(call, 400, "the top parameter takes no value");
    int rc = api_begin(call, &j) ? querylog_poll(call->server->querylog, &rq, &j, &e) : 0;
    if (rc == ERR_NOMEM)
        return http_fail(call, 503, "%s", e.text);
    return rc == 0 ? HTTP_RESPONDED : http_fail(call, rc == ERR_NOPERM ? 403 : 400, "%s", e.text);
}
