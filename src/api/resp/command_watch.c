/* Handles WATCH and the Redis Pub/Sub commands, with which a client subscribes to changes in the registry. They only
 * set up the watch. The server calls watch_pump to write frames when there are changes and the output buffer has
 * room. */
#include <string.h>

#include "api/resp/command_private.h"
#include "api/resp/watch.h"

/* The arguments of WATCH. */
struct watch_args {
    const char *service; /* NULL for all services */
    bool is_events;      /* EVENTS or AUDIT */
    bool is_audit;
    bool has_from;
    uint64_t from;
};

/* Parses [<service>|*] [EVENTS|AUDIT] [FROM revision]. The number of arguments tells a keyword from a service of the
 * same name. On failure, writes an error reply and returns false. */
static bool parse_watch(struct command_call *call, struct watch_args *out)
{
    size_t n_args = call->argc - 1;

    *out = (struct watch_args){.service = NULL};
    if (n_args == 2 || n_args == 4) {
        out->is_audit = command_is(&call->argv[2], "AUDIT");
        out->is_events = out->is_audit || command_is(&call->argv[2], "EVENTS");
    }
    if (n_args == 4 && !out->is_events) {
        command_bad_arg(call, 2, "EVENTS or AUDIT");
        return false;
    }
    if (out->is_events)
        n_args--;

    bool has_service = n_args == 1 || n_args == 3;
    if (has_service && !command_is(&call->argv[1], "*"))
        out->service = call->argv[1].text;

    out->has_from = n_args >= 2;
    if (!out->has_from)
        return true;
    size_t at = call->argc - 2;
    if (!command_is(&call->argv[at], "FROM")) {
        command_bad_arg(call, at, "FROM, followed by a revision");
        return false;
    }
    if (!command_parse_number(&call->argv[at + 1], &out->from)) {
        command_bad_arg(call, at + 1, "the revision number of the last change received");
        return false;
    }
    return true;
}

/* Creates a watch of registry changes or, for EVENTS and AUDIT, of the event history. */
static struct watch *create_watch(const struct command_call *call, const struct watch_args *args)
{
    struct event_cursor events;

    if (!args->is_events)
        return watch_new(call->server, &call->client->access, args->service, args->has_from ? &args->from : NULL);
    event_cursor_init(&events, args->service, args->is_audit);
    events.number = args->from;
    return watch_new_events(&events);
}

/* WATCH: starts to stream changes or events on this connection, and replies with OK. A second WATCH replaces the
 * first. */
enum command_outcome command_watch(struct command_call *call)
{
    struct watch_args args;

    if (!parse_watch(call, &args))
        return COMMAND_REPLIED;
    bool (*check)(struct command_call *, const char *) =
        args.is_events ? command_check_pattern : command_check_readable;
    if (args.service != NULL && !check(call, args.service))
        return COMMAND_REPLIED;
    if (watch_is_subscription(call->client->watch))
        return command_fail(
            call, ERR_BADARG,
            "cannot WATCH on a connection with subscriptions; use another connection, or UNSUBSCRIBE first");
    struct watch *watch = create_watch(call, &args); /* before the old one is freed, so that their addresses differ */
    watch_free(call->client->watch);
    call->client->watch = watch;
    return command_ok(call);
}

/* ── subscriptions ── */

/* Validates the argument of SUBSCRIBE or PSUBSCRIBE. Returns 0, or an error with its message in `e`. */
static int check_channel(const struct resp_arg *a, bool is_pattern, struct err *e)
{
    if (is_pattern) {
        if (a->len == 0 || a->len > SERVICE_NAME_MAX)
            return err_set(e, ERR_BADARG, "invalid pattern: expected 1 to %d bytes, such as web-*", SERVICE_NAME_MAX);
        return 0;
    }
    if (command_is(a, "*"))
        return 0;
    return stored_service_name_check(a->text, e);
}

/* Returns true if all arguments are valid and the client may read the services that they name. Otherwise writes an
 * error reply. */
static bool may_subscribe(struct command_call *call, bool is_pattern)
{
    struct err e;

    for (size_t i = 1; i < call->argc; i++) {
        if (check_channel(&call->argv[i], is_pattern, &e) != 0) {
            command_fail(call, ERR_BADARG, "argument %zu: %s", i, e.text);
            return false;
        }
    }
    for (size_t i = 1; i < call->argc; i++) {
        bool names_service = !is_pattern && !command_is(&call->argv[i], "*");
        if (names_service && !command_authorize(call, RIGHT_READ, call->argv[i].text))
            return false;
    }
    return true;
}

/* Writes the Pub/Sub confirmation of one channel, with the number of subscriptions that the connection now has. */
static void confirm(struct command_call *call, const char *kind, const char *channel)
{
    const struct watch *w = call->client->watch;

    resp_push(&call->reply, 3);
    resp_text(&call->reply, kind);
    resp_text(&call->reply, channel);
    resp_int(&call->reply, w == NULL ? 0 : watch_n_channels(w));
}

/* Subscribes to each argument and confirms it. All names are validated first, but if the subscription limit is reached,
 * the earlier subscriptions remain. */
static enum command_outcome subscribe(struct command_call *call, bool is_pattern)
{
    struct command_client *c = call->client;

    if (!may_subscribe(call, is_pattern))
        return COMMAND_REPLIED;
    if (c->watch == NULL)
        c->watch = watch_new_subscription(call->server);
    else if (!watch_is_subscription(c->watch))
        return command_fail(call, ERR_BADARG, "cannot subscribe while WATCH is active; use another connection");
    for (size_t i = 1; i < call->argc; i++) {
        int rc = watch_subscribe(c->watch, call->argv[i].text, is_pattern);
        if (rc != 0)
            return command_fail(call, rc, "too many subscriptions: at most %d per connection", WATCH_CHANNELS_MAX);
        confirm(call, is_pattern ? "psubscribe" : "subscribe", call->argv[i].text);
    }
    return COMMAND_REPLIED;
}

/* Cancels and confirms one subscription. `w` is NULL if the connection has none. A NULL `name` is only confirmed. */
static void cancel_channel(struct command_call *call, struct watch *w, const char *name, bool is_pattern)
{
    if (w != NULL && name != NULL)
        watch_unsubscribe(w, name, is_pattern);
    confirm(call, is_pattern ? "punsubscribe" : "unsubscribe", name);
}

/* Cancels all subscriptions to patterns if `is_pattern`, and otherwise all to channels. Like Redis, confirms each
 * channel separately, or once with a null channel if there were no subscriptions. */
static void cancel_all_channels(struct command_call *call, struct watch *w, bool is_pattern)
{
    const char *channel = w != NULL ? watch_any_channel(w, is_pattern) : NULL;

    if (channel == NULL)
        cancel_channel(call, w, NULL, is_pattern);
    for (; channel != NULL; channel = watch_any_channel(w, is_pattern)) {
        char name[SERVICE_NAME_MAX + 1]; /* `channel` is freed before the confirmation is written. */
        strcpy(name, channel);
        cancel_channel(call, w, name, is_pattern);
    }
}

/* Cancels the named subscriptions or, without arguments, all of that kind. Frees the watch once none is left. */
static enum command_outcome unsubscribe(struct command_call *call, bool is_pattern)
{
    struct command_client *c = call->client;
    struct watch *w = watch_is_subscription(c->watch) ? c->watch : NULL;

    if (call->argc == 1)
        cancel_all_channels(call, w, is_pattern);
    for (size_t i = 1; i < call->argc; i++)
        cancel_channel(call, w, call->argv[i].text, is_pattern);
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
