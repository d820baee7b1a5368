#include "api/explain/departure.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/text/ascii.h"
#include "control/alerts/notice.h"

#define CLIENT_TEXT_MAX 200

const struct alert_event *departure_find(const struct render_context *context, const char *service)
{
    if (stored_service_name_check(service, NULL) != 0 || !access_allows(context->client, RIGHT_READ, service))
        return NULL;
    const struct service *s = registry_service(context->registry, service);
    if (s != NULL && s->n_registered > 0)
        return NULL;
    return alert_history_last_departure(context->alerts, service);
}

/* Formats an actor as in "the client at 10.0.0.7 with the token app1". Returns `out`. */
static const char *describe_client(const struct actor *by, char out[CLIENT_TEXT_MAX])
{
    const char *user = ascii_after_prefix(by->client, "unix:");
    int len;
    if (user != NULL)
        len = snprintf(out, CLIENT_TEXT_MAX, "user %.20s on a server's host", user);
    else if (by->client[0] != '\0')
        len = snprintf(out, CLIENT_TEXT_MAX, "the client at %s", by->client);
    else
        len = snprintf(out, CLIENT_TEXT_MAX, "a client");
    if (actor_is_named(by))
        snprintf(out + len, CLIENT_TEXT_MAX - (size_t)len, " with the token %s", by->token);
    return out;
}

const char *departure_describe(const struct render_context *context, const struct alert_event *notice,
                               char out[DEPARTURE_TEXT_MAX])
{
    char value[NOTICE_VALUE_MAX], age[DURATION_TEXT_MAX], client[CLIENT_TEXT_MAX];
    struct buf text = {0};
    bool may_be_earlier = notice->wall_us < alert_history_complete_since(context->alerts);
    buf_printf(&text, "%s instance of %s, %s", may_be_earlier ? "An" : "The last", notice->service, notice->subject);
    if (notice_detail(notice, "host_name", value)[0] != '\0' && !host_is_loopback(value))
        buf_printf(&text, " on %s", value);
    buf_printf(&text, " at %s, ", notice_detail(notice, "address", value));

    const struct actor by = notice_actor(notice);
    duration_format_approx(render_age_ms(context, notice->wall_us), age);
    if (by.token[0] != '\0')
        buf_printf(&text, "was deregistered %s ago by %s.", age, describe_client(&by, client));
    else /* Its service file is gone, or a resync has not found it. The latter does not show why. */
        buf_printf(&text, "left the registry %s ago; no client is on record for that.", age);
    snprintf(out, DEPARTURE_TEXT_MAX, "%s", buf_cstr(&text));
    buf_fini(&text);
    return out;
}
