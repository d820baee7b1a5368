/* WATCH and the Redis Pub/Sub commands. They only set up the watch. The server calls watch_pump to write frames when
 * there are changes and the output buffer has room. */
#include <string.h>

#include "protocol/command_private.h"
#include "protocol/watch.h"

static enum command_outcome no_memory(struct command_call *call)
{
    return command_fail(call, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
}

/* WATCH [<service>|*] [EVENTS|AUDIT] [FROM revision]; a second WATCH replaces the first. */
enum command_outcome command_watch(struct command_call *call)
{
    bool is_audit = call->argc > 2 && command_is(&call->argv[2], "AUDIT");
    bool has_events = call->argc % 2 == 1 && call->argc > 1 && (is_audit || command_is(&call->argv[2], "EVENTS"));
    size_t n = call->argc - has_events;           /* argument count without the EVENTS keyword */
    size_t from_at = n >= 3 ? call->argc - 2 : 0; /* argv index of FROM, or 0 if absent */
    const char *service = n % 2 == 0 && !command_is(&call->argv[1], "*") ? call->argv[1].text : NULL;
    uint64_t from = 0;
    struct watch *watch;
    struct err e;

    if (n == 5)
        return command_bad_arg(call, 2, "EVENTS or AUDIT");
    if (from_at != 0 && !command_is(&call->argv[from_at], "FROM"))
        return command_bad_arg(call, from_at, "FROM, followed by a revision");
    if (from_at != 0 && !command_number(&call->argv[from_at + 1], &from))
        return command_bad_arg(call, from_at + 1, "the revision number of the last change received");
    if (service != NULL && service_name_check(service, &e) != 0)
        return command_fail_err(call, &e);
    if (service != NULL && !command_authorize(call, RIGHT_READ, service))
        return COMMAND_REPLIED;
    if (watch_is_subscription(call->client->watch))
        return command_fail(
            call, ERR_BADARG,
            "cannot WATCH on a connection with subscriptions; use another connection, or UNSUBSCRIBE first");
    if ((has_events ? watch_new_events(call->server, service, from, is_audit, &watch)
                    : watch_new(call->server, service, from_at != 0 ? &from : NULL, &watch)) != 0)
        return no_memory(call);
    watch_free(call->client->watch);
    call->client->watch = watch;
    return command_ok(call);
}

/* ── subscriptions ── */

static bool pattern_check(const struct resp_arg *a, struct err *e)
{
    if (a->len == 0 || a->len > SERVICE_NAME_MAX)
        return err_set(e, ERR_BADARG, "invalid pattern: expected 1 to %d bytes, such as web-*", SERVICE_NAME_MAX) == 0;
    return true;
}

static bool channel_check(const struct resp_arg *a, struct err *e)
{
    return strcmp(a->text, "*") == 0 || service_name_check(a->text, e) == 0;
}

static void confirm(struct command_call *call, const char *kind, const char *channel)
{
    const struct watch *w = call->client->watch;

    resp_push(&call->reply, 3);
    resp_text(&call->reply, kind);
    resp_text(&call->reply, channel);
    resp_int(&call->reply, w == NULL ? 0 : watch_n_channels(w));
}

/* Validates all names before subscribing to any of them. */
static enum command_outcome subscribe(struct command_call *call, bool is_pattern)
{
    struct command_client *c = call->client;
    struct err e;
    int r = 0;

    for (size_t i = 1; i < call->argc; i++)
        if (!(is_pattern ? pattern_check(&call->argv[i], &e) : channel_check(&call->argv[i], &e)))
            return command_fail(call, ERR_BADARG, "argument %zu: %s", i, e.text);
    for (size_t i = 1; !is_pattern && i < call->argc; i++)
        if (!command_is(&call->argv[i], "*") && !command_authorize(call, RIGHT_READ, call->argv[i].text))
            return COMMAND_REPLIED;
    if (c->watch != NULL && !watch_is_subscription(c->watch))
        return command_fail(call, ERR_BADARG, "cannot subscribe while WATCH is active; use another connection");
    if (c->watch == NULL && watch_new_subscription(call->server, &c->watch) != 0)
        return no_memory(call);
    for (size_t i = 1; i < call->argc && r == 0; i++) {
        r = watch_subscribe(c->watch, call->argv[i].text, is_pattern);
        if (r == 0)
            confirm(call, is_pattern ? "psubscribe" : "subscribe", call->argv[i].text);
    }
    if (r == ERR_LIMIT)
        return command_fail(call, ERR_LIMIT, "too many subscriptions: at most %d per connection", WATCH_CHANNELS_MAX);
    return r != 0 ? no_memory(call) : COMMAND_REPLIED;
}

/* Like Redis, confirms each channel separately, or once with a null channel if there were no subscriptions. */
static enum command_outcome unsubscribe(struct command_call *call, bool is_pattern)
{
    const char *kind = is_pattern ? "punsubscribe" : "unsubscribe";
    struct command_client *c = call->client;
    struct watch *w = watch_is_subscription(c->watch) ? c->watch : NULL;
    bool any = false;

    for (size_t i = 1; i < call->argc; i++, any = true) {
        if (w != NULL)
            watch_unsubscribe(w, call->argv[i].text, is_pattern);
        confirm(call, kind, call->argv[i].text);
    }
    while (call->argc == 1 && w != NULL && watch_any_channel(w, is_pattern) != NULL) {
        char name[SERVICE_NAME_MAX + 1];
        const char *channel = watch_any_channel(w, is_pattern);
        memcpy(name, channel, strlen(channel) + 1);
        watch_unsubscribe(w, name, is_pattern);
        confirm(call, kind, name);
        any = true;
    }
    if (!any)
        confirm(call, kind, NULL);
    if (w != NULL && watch_n_channels(w) == 0) {
        watch_free(w);
        c->watch = NULL;
    }
    return COMMAND_REPLIED;
}

enum command_outcome command_subscribe(struct command_call *call)
{
    return subscribe(call, false);
}

enum command_outcome command_psubscribe(struct command_call *call)
{
    return subscribe(call, true);
}

enum command_outcome command_unsubscribe(struct command_call *call)
{
    return unsubscribe(call, false);
}

enum command_outcome command_punsubscribe(struct command_call *call)
{
    return unsubscribe(call, true);
}
