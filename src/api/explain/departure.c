#include "api/explain/departure.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/text/ascii.h"

#define CLIENT_TEXT_MAX 200

const struct change *departure_find(const struct render_context *context, const char *service)
{
    if (stored_service_name_check(service, NULL) != 0 || !access_allows(context->client, RIGHT_READ, service))
        return NULL;
    const struct service *s = registry_service(context->registry, service);
    if (s != NULL && s->n_registered > 0)
        return NULL;
    const struct change *latest = changelog_latest_of(context->changelog, service);
    return latest != NULL && latest->kind == CHANGE_DEREGISTERED ? latest : NULL;
}

static bool is_same_service(const void *name, const char *service)
{
    return label_equal(name, service);
}

/* Formats an actor as in "the client at 10.0.0.7 with the token app1". Returns `out`. */
static const char *describe_client(const char *actor, char out[CLIENT_TEXT_MAX])
{
    const struct actor by = actor_parse(actor);
    const char *user = ascii_after_prefix(by.client, "unix:");
    int len;
    if (user != NULL)
        len = snprintf(out, CLIENT_TEXT_MAX, "user %.20s on a server's host", user);
    else if (by.client[0] != '\0')
        len = snprintf(out, CLIENT_TEXT_MAX, "the client at %s", by.client);
    else
        len = snprintf(out, CLIENT_TEXT_MAX, "a client");
    if (actor_is_named(&by))
        snprintf(out + len, CLIENT_TEXT_MAX - (size_t)len, " with the token %s", by.token);
    return out;
}

const char *departure_describe(const struct render_context *context, const struct change *c,
                               char out[DEPARTURE_TEXT_MAX])
{
    char age[DURATION_TEXT_MAX], client[CLIENT_TEXT_MAX];
    duration_format_approx(render_age_ms(context, c->wall_us), age);
    bool may_be_earlier = changelog_has_dropped(context->changelog, c->revision, is_same_service, c->service);
    const char *which = may_be_earlier ? "An" : "The last";
    char host[sizeof(" on ") + NODE_NAME_MAX] = "";
    if (c->host_name != NULL && !host_is_loopback(c->host_name))
        snprintf(host, sizeof(host), " on %s", c->host_name);
    if (c->actor != NULL)
        snprintf(out, DEPARTURE_TEXT_MAX, "%s instance of %s, %s%s at %s, was deregistered %s ago by %s.", which,
                 c->service, c->id, host, c->address, age, describe_client(c->actor, client));
    else /* Its service file is gone, or a resync has not found it. The latter does not show why. */
        snprintf(out, DEPARTURE_TEXT_MAX,
                 "%s instance of %s, %s%s at %s, left the registry %s ago; no client is on record for that.", which,
                 c->service, c->id, host, c->address, age);
    return out;
}
