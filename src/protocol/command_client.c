/* Connection commands: client name, protocol version and authentication. They do not use the registry, so they never
 * wait.
 *
 * Failed attempts are logged by the server but not throttled, because guessing a generated token is infeasible. */
#include <ctype.h>
#include <string.h>

#include "protocol/command_private.h"
#include "protocol/resp_backend.h"
#include "protocol/watch.h"

/* The user "default" matches any token, because Redis clients send it if they have no user name. On failure, writes an
 * error reply and returns false; the connection keeps its previous token. */
static bool authenticate(struct command_call *call, const struct resp_arg *user, const struct resp_arg *input)
{
    struct access_client c = call->client->access;

    if (call->server->tokens == NULL) {
        (void)command_fail(call, ERR_BADARG, "this server has no password or tokens; omit AUTH");
        return false;
    }
    access_login(&c, call->server->tokens, input->text);
    if (!access_is_authenticated(&c) ||
        (user != NULL && !command_is(user, PASSWORD_NAME) && !command_is(user, access_name(&c)))) {
        call->client->auth_failures++;
        (void)command_fail(call, ERR_NOAUTH, "invalid password, token or token name");
        return false;
    }
    call->client->access = c;
    return true;
}

enum command_outcome command_auth(struct command_call *call)
{
    const struct resp_arg *user = call->argc == 3 ? &call->argv[1] : NULL;

    if (!authenticate(call, user, &call->argv[call->argc - 1]))
        return COMMAND_REPLIED;
    return command_ok(call);
}

static bool name_is_valid(const struct resp_arg *name)
{
    for (size_t i = 0; i < name->len; i++)
        if (!isgraph((unsigned char)name->text[i]))
            return false;
    return name->len < CLIENT_NAME_MAX;
}

static bool set_name(struct command_call *call, const struct resp_arg *name)
{
    if (!name_is_valid(name)) {
        (void)command_fail(call, ERR_BADARG,
                           "invalid connection name: expected at most %d printable bytes without spaces",
                           CLIENT_NAME_MAX - 1);
        return false;
    }
    memcpy(call->client->name, name->text, name->len + 1);
    return true;
}

/* Writes the fields that Redis clients expect, and the version of the rollcall protocol. */
static void hello_reply(struct command_call *call)
{
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, &call->reply);

    writer_open_map(w, NULL);
    writer_text(w, "server", "rollcall");
    writer_text(w, "version", call->server->version);
    writer_number(w, "proto", call->reply.is_resp3 ? 3 : 2);
    writer_number(w, "id", call->client->id);
    writer_text(w, "mode", "standalone");
    writer_text(w, "role", "master");
    writer_open_array(w, "modules");
    writer_close_array(w);
    writer_number(w, "rollcall_protocol", PROTOCOL_VERSION);
    writer_close_map(w);
}

/* HELLO [2|3 [AUTH user password] [SETNAME name]]. The protocol version changes only if all arguments are valid. */
enum command_outcome command_hello(struct command_call *call)
{
    bool is_resp3 = call->client->is_resp3;
    const struct resp_arg *name = NULL, *auth = NULL;

    if (call->argc > 1 && !command_is(&call->argv[1], "2") && !command_is(&call->argv[1], "3")) {
        resp_error(&call->reply, "NOPROTO", "argument 1 must be 2 or 3: RESP2 or RESP3");
        return COMMAND_REPLIED;
    }
    if (call->argc > 1)
        is_resp3 = call->argv[1].text[0] == '3';
    for (size_t i = 2; i < call->argc;) {
        if (command_is(&call->argv[i], "AUTH") && i + 2 < call->argc) {
            auth = &call->argv[i + 1];
            i += 3;
        } else if (command_is(&call->argv[i], "SETNAME") && i + 1 < call->argc) {
            name = &call->argv[i + 1];
            i += 2;
        } else {
            return command_bad_arg(call, i, "AUTH default <token> or SETNAME <name>");
        }
    }
    if (auth != NULL && !authenticate(call, &auth[0], &auth[1]))
        return COMMAND_REPLIED;
    if (!access_allows(&call->client->access, RIGHT_ANY, NULL))
        return command_fail(call, ERR_NOAUTH, "authentication required: send HELLO 3 AUTH default <token>");
    if (name != NULL && !set_name(call, name))
        return COMMAND_REPLIED;
    call->client->is_resp3 = call->reply.is_resp3 = is_resp3;
    hello_reply(call);
    return COMMAND_REPLIED;
}

enum command_outcome command_client(struct command_call *call)
{
    const struct resp_arg *subcommand = &call->argv[1];

    if (command_is(subcommand, "ID") && call->argc == 2)
        resp_int(&call->reply, call->client->id);
    else if (command_is(subcommand, "GETNAME") && call->argc == 2)
        resp_text(&call->reply, call->client->name[0] != '\0' ? call->client->name : NULL);
    else if (command_is(subcommand, "SETNAME") && call->argc == 3)
        return set_name(call, &call->argv[2]) ? command_ok(call) : COMMAND_REPLIED;
    else if ((command_is(subcommand, "SETINFO") && call->argc == 4) ||
             (command_is(subcommand, "NO-EVICT") && call->argc == 3) ||
             (command_is(subcommand, "NO-TOUCH") && call->argc == 3))
        return command_ok(call);
    else
        return command_bad_arg(call, 1, "ID, GETNAME, SETNAME name or SETINFO key value");
    return COMMAND_REPLIED;
}

/* A RESP2 subscriber expects every frame to be an array, including the reply to PING. */
enum command_outcome command_ping(struct command_call *call)
{
    const struct resp_arg *message = call->argc > 1 ? &call->argv[1] : NULL;

    if (!call->reply.is_resp3 && watch_is_subscription(call->client->watch)) {
        resp_array(&call->reply, 2);
        resp_text(&call->reply, "pong");
        resp_bulk(&call->reply, message != NULL ? message->text : "", message != NULL ? message->len : 0);
    } else if (message != NULL) {
        resp_bulk(&call->reply, message->text, message->len);
    } else {
        resp_simple(&call->reply, "PONG");
    }
    return COMMAND_REPLIED;
}

enum command_outcome command_echo(struct command_call *call)
{
    resp_bulk(&call->reply, call->argv[1].text, call->argv[1].len);
    return COMMAND_REPLIED;
}

enum command_outcome command_select(struct command_call *call)
{
    return command_is(&call->argv[1], "0") ? command_ok(call) : command_bad_arg(call, 1, "0, the only database");
}

enum command_outcome command_reset(struct command_call *call)
{
    struct command_client *c = call->client;

    watch_free(c->watch);
    c->watch = NULL;
    c->is_resp3 = call->reply.is_resp3 = false;
    access_login(&c->access, call->server->tokens, NULL);
    c->name[0] = '\0';
    resp_simple(&call->reply, "RESET");
    return COMMAND_REPLIED;
}

enum command_outcome command_quit(struct command_call *call)
{
    (void)command_ok(call);
    return COMMAND_CLOSE;
}
