/* Declares the handlers of the rollcall protocol's commands, and their helpers for arguments and simple replies. */
#ifndef API_RESP_COMMAND_PRIVATE_H
#define API_RESP_COMMAND_PRIVATE_H

#include "api/resp/command.h"

#define QUOTED_MAX     40   /* maximum bytes of an invalid argument quoted in an error */
#define ASCII_CASE_BIT 0x20 /* set in lower-case letters */

typedef enum command_outcome command_handler(struct command_call *call);

/* command_write.c: commands that modify the registry */
command_handler command_register, command_renew, command_heartbeat, command_deregister, command_report;
/* Formats the client's TOKEN@HOST, and returns `out`. */
const char *command_own_host(const struct command_call *call, char out[KEEPER_MAX + 1]);
/* Prepares call->event for the service in argv[1] and the instance ID in argv[2], on behalf of this client. */
void command_init_event(struct command_call *call, enum event_type type);
/* Moves a final "HOLDER name" into the event, and returns the number of arguments that remain. */
size_t command_take_holder(struct command_call *call);
/* Reads a final "MACHINE number" after at least `n_fixed` arguments, and returns how many arguments remain. */
size_t command_take_machine(const struct command_call *call, size_t n_fixed, uint64_t *machine);
/* command_steer.c */
command_handler command_drain, command_drains, command_override, command_host, command_group, command_agent;
/* command_read.c */
command_handler command_pick, command_resolve, command_list, command_regions, command_explain, command_nodes,
    command_zone, command_virtual, command_find_instances;
/* Takes ownership of the listing and writes its first part; the connection sends the rest. */
enum command_outcome command_start_listing(struct command_call *call, struct listing *listing);
/* command_watch.c */
command_handler command_watch, command_subscribe, command_unsubscribe, command_psubscribe, command_punsubscribe;
/* command_events.c */
command_handler command_events, command_queries, command_callers, command_alerts, command_silence;
/* command_client.c: connection management */
command_handler command_ping, command_echo, command_auth, command_hello, command_client, command_select, command_reset,
    command_quit;
/* command_node.c: commands between and about cluster nodes */
command_handler command_node, command_peer, command_forget;
/* command_hosts.c */
command_handler command_hostinfo, command_hosts;
/* command_notify.c */
command_handler command_notify;
/* command_shared.c */
command_handler command_shared;
/* command_token.c */
command_handler command_token;
/* command_remains.c */
command_handler command_token_remains;
/* command_flush.c */
command_handler command_flush;
/* command_help.c */
command_handler command_info, command_help, command_command, command_config;

/* Writes the error reply "-PREFIX message" for a code from base/err.h. Returns COMMAND_REPLIED. */
enum command_outcome command_fail(struct command_call *call, int code, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Writes `e` as an error reply. Returns COMMAND_REPLIED. */
enum command_outcome command_fail_err(struct command_call *call, const struct err *e);
/* Writes the reply "+OK". Returns COMMAND_REPLIED. */
enum command_outcome command_ok(struct command_call *call);
/* Replies with an error saying that argv[at] is invalid and what was expected instead. */
enum command_outcome command_bad_arg(struct command_call *call, size_t at, const char *expected);

/* Returns true if the client has `right` for `service`, or for all services if that is NULL. Otherwise writes a -NOPERM
 * reply, or -NOAUTH if the client has not authenticated. */
bool command_authorize(struct command_call *call, enum access_right right, const char *service) MUST_CHECK;

/* Rejects a client without a valid token: with -NOAUTH and `message`, or with -UNAVAILABLE while the node has not
 * loaded the stored tokens. Returns COMMAND_REPLIED. */
enum command_outcome command_fail_auth(struct command_call *call, const char *message);

/* Returns true if `service` is a valid name that the client may read. Otherwise writes an error reply. */
bool command_check_readable(struct command_call *call, const char *service) MUST_CHECK;
/* The same, but also accepts a pattern, whose matches the caller filters by the client's rights. */
bool command_check_pattern(struct command_call *call, const char *pattern) MUST_CHECK;
/* Returns the context in which objects are rendered for the call's client. */
struct render_context command_context(const struct command_call *call);

bool command_accepts_argc(const struct command *cmd, size_t argc); /* `argc` includes the command name */
/* Returns true if the argument equals the keyword, ignoring case. */
bool command_is(const struct resp_arg *a, const char *keyword);
/* Parses an unsigned 64-bit decimal number. Returns false if the argument is invalid or overflows. */
bool command_parse_number(const struct resp_arg *a, uint64_t *out);

/* Returns the nodes of the cluster, or NULL on a standalone server. */
static inline const struct node_list *command_nodes_of(const struct command_call *call)
{
    return call->server->cluster != NULL ? call->server->cluster->nodes : NULL;
}

/* Returns the client's host, as in the attribute KEEPER. */
static inline const char *command_client_host(const struct command_call *call)
{
    const struct access_client *client = &call->client->access;
    return client->is_local ? nodes_own_host(command_nodes_of(call)) : client->address;
}

#endif
