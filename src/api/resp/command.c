/* Command dispatch: looks up the command, checks authorisation and the argument count, and calls the handler. The
 * handlers are in command_*.c, one file per group.
 *
 * Errors suggest a fix: the closest name for an unknown command, or the usage for a wrong argument count. An HTTP
 * request closes the connection, so that a web page cannot register services by making a browser POST to a loopback
 * port. */
#include "api/resp/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "api/resp/command_private.h"
#include "api/resp/listing.h"
#include "api/resp/watch.h"
#include "base/array.h"
#include "base/text/nearest.h"
#include "base/text/number.h"

#define ANY_NUMBER 0

#define USAGE_ONE(keyword, name, usage, ...)  " [" usage "]"
#define USAGE_MANY(keyword, name, usage, ...) " [" usage "]..."

/* The table is searched linearly, so RENEW, the most frequent command, comes first. Commands that change the client's
 * identity have COMMAND_READS, so that batched renewals keep their actor. */
static const struct command table[] = {
    {"RENEW", 3, 5, RIGHT_WRITE, COMMAND_URGENT, "<service> <id> [HOLDER name]",
     "renews a lease; returns its duration in seconds, or -NOLEASE if the instance is not registered", command_renew},
    {"HEARTBEAT", 2, 5, RIGHT_ANY, COMMAND_URGENT, "<holder> [WITHLOAD] [MACHINE number]",
     "shows that the host of a holder's instances is alive; returns the milliseconds until the next one",
     command_heartbeat},
    {"PEER", 5, 4 + REPORT_ARGC_MAX, RIGHT_NONE, COMMAND_HIDDEN | COMMAND_URGENT,
     "<number> [BY actor] RENEW|REPORT ...", "runs a request proxied by another cluster node (internal)", command_peer},
    {"REGISTER", 3, ANY_NUMBER, RIGHT_WRITE, 0, "<service> [address] <port>" REGISTER_OPTIONS(USAGE_ONE, USAGE_MANY),
     "registers or replaces an instance; returns its id, lease seconds and revision", command_register},
    {"DEREGISTER", 3, 7, RIGHT_WRITE, 0, "<service> <id> [HOLD duration|CRASHED|RELEASE] [HOLDER name]",
     "removes an instance; HOLD blocks re-registration of the id; CRASHED raises an alert", command_deregister},
    {"DRAIN", 3, 8, RIGHT_WRITE, 0, "<service> <id> [OFF|HOLDER name|[REASON text] [BY author time]]",
     "removes an instance from DNS responses; returns the seconds until it is safe to stop", command_drain},
    {"DRAINS", 1, 2, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "[<service>]",
     "lists the drains of single instances, with their authors, times and reasons", command_drains},
    {"OVERRIDE", 1, 8, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "[<service> [<id> [WEIGHT n] [PRIORITY n] [FORCE] | ANSWER mode [FORCE] | [<id>] RESET]]",
     "overrides a weight, a priority or a service's answer mode; without a value, lists overrides", command_override},
    {"HOST", 2, 7, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "<address> [DRAIN [reason] [MACHINE number|BY author time]|OFF|SERVICES [KEEP|FORGET]|KEYS [OFF]]",
     "lists a host's instances, or drains it and returns the seconds until it is safe to stop", command_host},
    {"GROUP", 4, 12, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "<service>|* TAG|REGION <name> [DRAIN|OFF|SHARE percent|RESET|SERVICES [KEEP|FORGET]] [REASON text] [FORCE] "
     "[BY author time]",
     "lists the instances with a tag or in a region, drains them, or sets a tag's share of the traffic", command_group},
    {"AGENT", 2, 2, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<suffix>",
     "lists the instances of one agent, whose IDs end with a hyphen and the suffix", command_agent},
    {"HOSTINFO", 3, 11, RIGHT_CUSTOM, COMMAND_URGENT | COMMAND_NEEDS_REGISTRY,
     "<holder> <name> <address> <version> <resolver> [INVALIDFILE] [SKIPPED <lines>] [ADDRESSES <list>] | "
     "<holder> GONE",
     "reports on an agent's host; returns the address of another host with that name, or null", command_hostinfo},
    {"HOSTS", 1, 1, RIGHT_ANY, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "",
     "lists the hosts that run an agent, with their versions and the states of their resolvers", command_hosts},
    {"REPORT", 4, REPORT_ARGC_MAX, RIGHT_WRITE, COMMAND_URGENT,
     "<service> <id> PASSING|WARNING|CRITICAL [note] [CHECK check] [FAILURE kind] [FAILING seconds] [PUBLIC bytes] "
     "[PASSED ms]",
     "reports the status of a ttl (heartbeat) check; takes effect immediately", command_report},
    {"PICK", 2, 6, RIGHT_READ, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<service> [TAG t] [PORT name]",
     "selects one instance with the same load balancing as DNS; returns its address, port and id", command_pick},
    {"RESOLVE", 2, 2, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<name>",
     "lists the instances that a name has in DNS; returns the address, port, id and weight of each", command_resolve},
    {"LIST", 1, 4, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "[<service> [SECRETS]] [CONSISTENT]",
     "lists all services, or the instances of one service", command_list},
    {"FIND", 3, 5, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<name> <address> [<service> [CONSISTENT]]",
     "lists the instances that have this ID or container, or this address; either may be empty",
     command_find_instances},
    {"EXPLAIN", 1, 2, RIGHT_ANY, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "[<name>]",
     "explains a name, or lists the services whose instances all expired", command_explain},
    {"REGIONS", 2, 2, RIGHT_READ, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<service>",
     "shows which regions serve the clients of each region", command_regions},
    {"VIRTUAL", 1, 2, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "[<service>]",
     "lists the virtual addresses, with the instances to which they lead this client", command_virtual},
    {"NODES", 1, 1, RIGHT_ANY, COMMAND_READS, "", "lists the nodes of the cluster", command_nodes},
    {"ZONE", 2, 3, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<domain> [<cursor>]",
     "lists the static records of a domain", command_zone},
    {"FORGET", 2, 2, RIGHT_OPERATOR, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<node>",
     "declares that a node is gone on purpose; returns 1 if it is still live, otherwise 0", command_forget},
    {"WATCH", 1, 5, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "[<service>|*] [EVENTS|AUDIT] [FROM revision]",
     "streams changes, starting with a snapshot or at a revision; EVENTS streams alerts instead", command_watch},
    {"SUBSCRIBE", 2, ANY_NUMBER, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<service>|* ...",
     "subscribes to changes of services as Redis Pub/Sub messages", command_subscribe},
    {"UNSUBSCRIBE", 1, ANY_NUMBER, RIGHT_ANY, COMMAND_READS, "[<service>|* ...]", "cancels subscriptions",
     command_unsubscribe},
    {"PSUBSCRIBE", 2, ANY_NUMBER, RIGHT_ANY, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<pattern> ...",
     "subscribes to changes of services whose name matches a pattern", command_psubscribe},
    {"PUNSUBSCRIBE", 1, ANY_NUMBER, RIGHT_ANY, COMMAND_READS, "[<pattern> ...]", "cancels pattern subscriptions",
     command_punsubscribe},
    {"NOTIFY", 1, 3, RIGHT_ADMIN, COMMAND_READS, "[TEST name]",
     "lists the notifiers; TEST sends a test notification and returns the result", command_notify},
    {"EVENTS", 1, 8, RIGHT_CUSTOM, COMMAND_READS, "[<service>|<pattern>] [COUNT n] [SINCE time] [UNTIL time]",
     "lists recent alerts and recoveries, oldest first", command_events},
    {"AUDIT", 1, 8, RIGHT_CUSTOM, COMMAND_READS, "[<service>|<pattern>] [COUNT n] [SINCE time] [UNTIL time]",
     "like EVENTS, but also lists all changes, with their authors", command_events},
    {"QUERIES", 2, 5, RIGHT_CUSTOM, 0, "<service>|<domain>|* [TOP] [CURSOR cursor]",
     "reads this server's DNS query log, or its rankings", command_queries},
    {"CALLERS", 2, 2, RIGHT_READ, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "<service>",
     "lists the clients that have most recently asked this server for a service in DNS", command_callers},
    {"ALERTS", 1, 4, RIGHT_CUSTOM, COMMAND_READS | COMMAND_NEEDS_REGISTRY, "[LIST|DISMISS <service>|<pattern> [<id>]]",
     "lists the active alerts; DISMISS ends those of instances that are gone", command_alerts},
    {"SILENCE", 1, 4, RIGHT_CUSTOM, 0, "[<service>|<pattern> <duration> [note]]",
     "silences a service's alerts; a duration of 0 ends the silence; without arguments, lists silences",
     command_silence},
    {"FLUSH", 1, 2, RIGHT_OPERATOR, COMMAND_READS, "[<name>]",
     "removes cached upstream responses: all, or those of a name and the names below it", command_flush},
    {"SHARED", 1, 5, RIGHT_ADMIN, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "[SECRETS | DIFF|APPLY <name> <text> [FORCE]]",
     "returns the shared settings, compares them with a text, or replaces them", command_shared},
    {"TOKEN", 2, 5, RIGHT_NONE, COMMAND_READS | COMMAND_NEEDS_REGISTRY,
     "LIST [HASHES|USAGE] | CREATE|REPLACE <name> <hash> <rights> | GRANT <name> <right> | REVOKE <name> [<hash>] | "
     "REMAINS|LEASES <name> | CLIENTS",
     "lists, changes or revokes stored tokens; CLIENTS lists those that the first token locks out", command_token},
    {"PING", 1, 2, RIGHT_ANY, 0, "[message]", "returns PONG or the message", command_ping},
    {"AUTH", 2, 3, RIGHT_NONE, COMMAND_READS, "[name] <token>", "authenticates the connection", command_auth},
    {"HELLO", 1, ANY_NUMBER, RIGHT_NONE, COMMAND_READS, "[2|3 [AUTH name token] [SETNAME name]]",
     "selects RESP2 or RESP3 and returns server information", command_hello},
    {"INFO", 1, 2, RIGHT_ANY, COMMAND_READS, "[section]", "returns server status and metrics as key:value lines",
     command_info},
    {"HELP", 1, 2, RIGHT_ANY, 0, "[command]", "lists the commands, or shows the usage of one", command_help},
    {"QUIT", 1, 1, RIGHT_NONE, 0, "", "closes the connection", command_quit},
    {"ECHO", 2, 2, RIGHT_ANY, COMMAND_HIDDEN | COMMAND_BINARY, "message",
     "returns the message; required by redis-cli --pipe", command_echo},
    {"RESET", 1, 1, RIGHT_NONE, COMMAND_READS | COMMAND_HIDDEN, "", "resets the connection to its initial state",
     command_reset},
    {"CLIENT", 2, ANY_NUMBER, RIGHT_ANY, COMMAND_HIDDEN, "ID|GETNAME|SETNAME name|SETINFO key value",
     "gets or sets the connection's name, or returns its ID", command_client},
    {"SELECT", 2, 2, RIGHT_ANY, COMMAND_HIDDEN, "0", "selects database 0, the only one (for Redis clients)",
     command_select},
    {"CONFIG", 2, ANY_NUMBER, RIGHT_ANY, COMMAND_HIDDEN, "GET pattern",
     "returns the settings that Redis tools query at startup", command_config},
    {"NODE", 2, ANY_NUMBER, RIGHT_NONE, COMMAND_HIDDEN | COMMAND_READS, "<version> <name> <token>",
     "authenticates another cluster node (internal)", command_node},
    {"COMMAND", 1, ANY_NUMBER, RIGHT_ANY, COMMAND_HIDDEN, "[COUNT|LIST|INFO [command ...]|DOCS [command ...]]",
     "describes the commands in the format that Redis clients expect", command_command},
};
#define TABLE_LEN ARRAY_LEN(table)

const struct command *command_table(size_t *n)
{
    *n = TABLE_LEN;
    return table;
}

bool command_is(const struct resp_arg *a, const char *keyword)
{
    size_t len = strlen(keyword);
    return a->len == len && strncasecmp(a->text, keyword, len) == 0;
}

const struct command *command_find(const struct resp_arg *name)
{
    int initial = name->text[0] & ~ASCII_CASE_BIT; /* in upper case, to skip most string comparisons */

    for (size_t i = 0; i < TABLE_LEN; i++)
        if (initial == table[i].name[0] && command_is(name, table[i].name))
            return &table[i];
    return NULL;
}

bool command_takes_text(const struct command *cmd)
{
    return cmd == NULL || (cmd->flags & COMMAND_BINARY) == 0;
}

bool command_parse_number(const struct resp_arg *a, uint64_t *out)
{
    return number_parse_bytes(a->text, a->len, 0, UINT64_MAX, out);
}

struct render_context command_render_context(const struct command_server *s, const struct access_client *client)
{
    return (struct render_context){.registry = s->registry,
                                   .publisher = s->publisher,
                                   .host_instances = s->host_instances,
                                   .changelog = s->changelog,
                                   .alerts = s->alerts,
                                   .host_reports = s->host_reports,
                                   .notify = s->notify,
                                   .nodes = s->cluster != NULL ? s->cluster->nodes : NULL,
                                   .time = s->time,
                                   .client = client};
}

struct render_context command_context(const struct command_call *call)
{
    return command_render_context(call->server, &call->client->access);
}

/* ── status and error replies ── */

enum command_outcome command_fail_err(struct command_call *call, const struct err *e)
{
    resp_error(&call->reply, err_prefix(e->code), e->text);
    return COMMAND_REPLIED;
}

enum command_outcome command_fail(struct command_call *call, int code, const char *fmt, ...)
{
    char text[ERR_TEXT_MAX];
    va_list args;

    va_start(args, fmt);
    vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    resp_error(&call->reply, err_prefix(code), text);
    return COMMAND_REPLIED;
}

enum command_outcome command_bad_arg(struct command_call *call, size_t at, const char *expected)
{
    return command_fail(call, ERR_BADARG, "argument %zu (\"%.*s\") must be %s", at, QUOTED_MAX, call->argv[at].text,
                        expected);
}

enum command_outcome command_ok(struct command_call *call)
{
    resp_simple(&call->reply, "OK");
    return COMMAND_REPLIED;
}

/* Replies with an error that suggests the closest command. */
static enum command_outcome reply_unknown(struct command_call *call)
{
    const struct resp_arg *arg = &call->argv[0];
    struct nearest near;
    const char *name;

    nearest_init(&near, arg->text);
    for (size_t i = 0; i < TABLE_LEN; i++)
        nearest_offer(&near, table[i].name);
    name = nearest_best(&near);
    if (name != NULL)
        return command_fail(call, ERR_BADARG, "unknown command \"%.*s\"; did you mean %s?", QUOTED_MAX, arg->text,
                            name);
    return command_fail(call, ERR_BADARG, "unknown command \"%.*s\"; HELP lists the commands", QUOTED_MAX, arg->text);
}

static enum command_outcome reply_wrong_arity(const struct command *cmd, struct command_call *call)
{
    size_t n_args = call->argc - 1;
    return command_fail(call, ERR_BADARG, "%s does not take %zu argument%s; usage: %s %s", cmd->name, n_args,
                        n_args == 1 ? "" : "s", cmd->name, cmd->usage);
}

/* Writes a -NOPERM reply that names the right which the client's token lacks. A NULL service means all services. */
static void reply_denied(struct command_call *call, enum access_right right, const char *service)
{
    const char *token = access_name(&call->client->access);
    const char *scope = service != NULL ? service : "*";

    if (right == RIGHT_READ)
        command_fail(call, ERR_NOPERM, "token \"%s\" lacks the right read=%.64s", token, scope);
    else if (right == RIGHT_WRITE)
        command_fail(call, ERR_NOPERM, "token \"%s\" lacks the right write=%.64s", token, scope);
    else
        command_fail(call, ERR_NOPERM, "token \"%s\" lacks the right admin", token);
}

static void reply_denied_to_user(struct command_call *call, enum access_right right, const char *service)
{
    struct err e;
    int code = access_explain_refusal(&call->client->access, right, service, &e);
    command_fail(call, code, "%s%s", code == ERR_NOPERM ? "permission denied: " : "", e.text);
}

static enum command_outcome reply_starting(struct command_call *call)
{
    const struct node_list *nodes = command_nodes_of(call);
    bool is_outage = nodes != NULL && nodes->is_outage_shared; /* Lease clients then stay. */
    return command_fail(call, ERR_UNAVAILABLE, "%sthis node is starting and has not loaded the registry yet",
                        is_outage ? "OUTAGE " : "");
}

enum command_outcome command_fail_auth(struct command_call *call, const char *message)
{
    if (call->server->is_starting)
        return reply_starting(call);
    if (!access_has_tokens(call->server->tokens))
        return command_fail(call, ERR_NOAUTH,
                            "the server needs a token, but has none; run on its host: "
                            "sudo rollcall token create admin admin");
    return command_fail(call, ERR_NOAUTH, "%s", message);
}

bool command_authorize(struct command_call *call, enum access_right right, const char *service)
{
    const struct access_client *c = &call->client->access;

    if (access_allows(c, right, service))
        return true;
    if (access_is_authenticated(c))
        reply_denied(call, right, service);
    else if (call->server->tokens == NULL)
        reply_denied_to_user(call, right, service);
    else
        command_fail_auth(call, "authentication required: send AUTH <token>");
    return false;
}

bool command_check_readable(struct command_call *call, const char *service)
{
    struct err e;

    if (stored_service_name_check(service, &e) != 0) {
        command_fail_err(call, &e);
        return false;
    }
    return command_authorize(call, RIGHT_READ, service);
}

bool command_check_pattern(struct command_call *call, const char *pattern)
{
    struct err e;

    if (strchr(pattern, '*') == NULL)
        return command_check_readable(call, pattern);
    if (service_pattern_check(pattern, &e) != 0) {
        command_fail_err(call, &e);
        return false;
    }
    return true;
}

/* Checks that the client may run the command now. If not, writes an error reply and returns false. */
static bool may_run(const struct command *cmd, struct command_call *call)
{
    const char *service = call->argc > 1 ? call->argv[1].text : NULL;

    if (cmd->right != RIGHT_NONE && call->client->is_node) {
        command_fail(call, ERR_NOAUTH, "only PEER is allowed on a connection between cluster nodes");
        return false;
    }
    if (!command_authorize(call, cmd->right, service))
        return false;
    if ((cmd->flags & COMMAND_NEEDS_REGISTRY) != 0 && call->server->is_starting) {
        reply_starting(call);
        return false;
    }
    return true;
}

bool command_accepts_argc(const struct command *cmd, size_t argc)
{
    return argc >= cmd->min && (cmd->max == ANY_NUMBER || argc <= cmd->max);
}

enum command_outcome command_run(const struct command *cmd, struct command_call *call)
{
    if (cmd == NULL)
        return reply_unknown(call);
    if (!may_run(cmd, call))
        return COMMAND_REPLIED;
    if (!command_accepts_argc(cmd, call->argc))
        return reply_wrong_arity(cmd, call);
    return cmd->run(call);
}

/* ── connections ── */

void command_client_init(struct command_client *c, uint64_t id)
{
    *c = (struct command_client){.id = id};
}

void command_client_fini(struct command_client *c)
{
    watch_free(c->watch);
    listing_free(c->listing);
    c->watch = NULL;
    c->listing = NULL;
}
