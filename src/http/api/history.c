/* GET /v1/history: returns recent alerts and recoveries, like the EVENTS command in rollcall-protocol(7). Omits
 * services that the token may not read. */
#include <stdlib.h>

#include "http/api/api.h"
#include "notify/alert_json.h"

#define SHOWN 100 /* events returned if the request has no ?count */

static bool is_shown(const struct http_call *call, const char *folded, const struct notice *n)
{
    return notice_is_of(n, folded) && (n->service == NULL || http_may(call, RIGHT_READ, n->service));
}

enum http_outcome own_history(struct http_call *call)
{
    const struct notices *notices = call->server->notices;
    const char *service = http_param(call, "service"), *count = http_param(call, "count");
    char folded[SERVICE_NAME_MAX + 1] = "";
    size_t most = count != NULL ? strtoul(count, NULL, 10) : SHOWN, n = 0;
    struct json j;
    struct err e;
    if (service != NULL && service_name_check(service, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (count != NULL && (count[0] == '\0' || count[strspn(count, "0123456789")] != '\0'))
        return http_fail(call, 400, "invalid count: expected a number");
    if (service != NULL)
        (void)label_fold(service, folded);
    if (!own_begin(call, &j))
        return HTTP_REPLIED;
    for (const struct notice *x = notices_after(notices, 0); x != NULL; x = notices_after(notices, x->number))
        n += is_shown(call, folded, x);
    json_open(&j, NULL, '[');
    for (const struct notice *x = notices_after(notices, 0); x != NULL; x = notices_after(notices, x->number)) {
        if (!is_shown(call, folded, x) || n-- > most)
            continue;
        json_open(&j, NULL, '{');
        notice_json(&j, x);
        json_close(&j, '}');
    }
    json_close(&j, ']');
    return HTTP_REPLIED;
}
