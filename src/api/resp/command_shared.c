/* Handles the SHARED command, which reads, compares and replaces the configuration settings that all nodes of a cluster
 * share. The daemon does the work, because it owns the loader. */
#include <string.h>

#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"

#define LABEL_MAX 100 /* leaves room for the reason in an error message */

static enum command_outcome show(struct command_call *call, bool has_secrets)
{
    const struct command_shared *shared = call->server->shared_settings;
    struct resp_backend backend;
    struct err e;

    if (shared->show(shared->arg, has_secrets, resp_backend_init(&backend, &call->reply), &e) != 0)
        return command_fail_err(call, &e);
    return COMMAND_REPLIED;
}

static enum command_outcome diff(struct command_call *call, const struct shared_request *request)
{
    const struct command_shared *shared = call->server->shared_settings;
    struct resp_backend backend;
    struct err e;

    if (shared->diff(shared->arg, request, resp_backend_init(&backend, &call->reply), &e) != 0)
        return command_fail_err(call, &e);
    return COMMAND_REPLIED;
}

static enum command_outcome apply(struct command_call *call, const struct shared_request *request)
{
    const struct command_shared *shared = call->server->shared_settings;
    const char *text;
    struct err e;

    if (shared->prepare(shared->arg, request, &text, &e) != 0)
        return command_fail_err(call, &e);
    call->event = (struct event){
        .type = EVENT_CONFIG, .actor = &call->client->access.actor, .u.config = {.text = text, .len = strlen(text)}};
    return COMMAND_EVENT;
}

/* SHARED [SECRETS | DIFF <name> <text> | APPLY <name> <text> [FORCE]]. With a text, the caller has already completed an
 * EVENT_SYNC. */
enum command_outcome command_shared(struct command_call *call)
{
    if (call->server->shared_settings == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "shared settings are not available on this server");
    if (call->argc == 1)
        return show(call, false);

    if (!command_authorize(call, RIGHT_OPERATOR, NULL)) /* DIFF too, because it tells whether a secret is right. */
        return COMMAND_REPLIED;
    if (call->argc == 2 && command_is(&call->argv[1], "SECRETS"))
        return show(call, true);

    bool is_diff = command_is(&call->argv[1], "DIFF");
    if (call->argc < 4 || !(is_diff || command_is(&call->argv[1], "APPLY")))
        return command_bad_arg(call, 1, "SECRETS, or DIFF or APPLY with a name and a text");
    if (call->argc == 5 && !command_is(&call->argv[4], "FORCE"))
        return command_fail(call, ERR_BADARG, "only FORCE may follow the text"); /* It may be a misplaced secret. */

    const struct access_client *client = &call->client->access;
    const struct resp_arg *label = &call->argv[2];
    const struct shared_request request = {
        .layer = {.label = label->len > LABEL_MAX ? label->text + label->len - LABEL_MAX : label->text,
                  .text = call->argv[3].text,
                  .len = call->argv[3].len},
        .token = access_is_authenticated(client) ? access_name(client) : NULL,
        .is_forced = call->argc == 5,
    };
    if (is_diff)
        return diff(call, &request);
    return apply(call, &request);
}
