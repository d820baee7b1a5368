/* NODE and PEER, the commands between cluster nodes. protocol/peer_codec.h is the client side.
 *
 * Each process stores a token in etcd. The connecting node presents this node's token, which proves that it can read
 * etcd, and the reply contains the connecting node's token as proof in return. The connection may then use PEER, but
 * hardly any other command, regardless of the client tokens.
 *
 * If another process has taken over the address or node name since etcd was read, the tokens differ. The connecting
 * node then gets an error and re-evaluates its request. */
#include "protocol/command_private.h"
#include "protocol/peer_codec.h"

enum command_outcome command_node(struct command_call *call)
{
    const struct command_cluster *cluster = call->server->cluster;
    const char *token;

    if (cluster == NULL)
        return command_fail(call, ERR_BADARG, "this server is not part of a cluster");
    if (strcmp(call->argv[1].text, PEER_PROTOCOL_VERSION) != 0)
        return command_fail(call, ERR_BADARG,
                            "unknown peer protocol version \"%.20s\": this node supports only version %s",
                            call->argv[1].text, PEER_PROTOCOL_VERSION);
    if (call->argc != 4)
        return command_fail(call, ERR_BADARG, "expected NODE <version> <name> <token>");
    const char *name = call->argv[2].text;
    if (!cluster->knows_token(cluster->arg, call->argv[3].text)) {
        call->client->auth_failures++;
        return command_fail(call, ERR_NOAUTH, "invalid node authentication token");
    }
    token = cluster->token_of(cluster->arg, name);
    if (token == NULL)
        return command_fail(call, ERR_UNAVAILABLE, "unknown cluster node \"%.60s\"", name);
    call->client->is_node = true;
    resp_text(&call->reply, token);
    return COMMAND_REPLIED;
}

/* Returns the command wrapped in PEER, or NULL unless it is RENEW or REPORT with a valid argument count. */
static const struct command *proxied_command(const struct command_call *call)
{
    const struct command *cmd = command_find(&call->argv[0]);
    size_t n = call->argc;

    if (cmd == NULL || (cmd->run != command_renew && cmd->run != command_report) || n < cmd->min || n > cmd->max)
        return NULL;
    return cmd;
}

static enum command_outcome receive_health(struct command_call *call, enum peer_kind kind)
{
    const struct resp_arg *a = call->argv;
    struct proxy_request q = {.kind = kind, .service = a[3].text, .id = a[4].text, .from = a[5].text};

    if (!command_number(&a[6], &q.serial) || !command_number(&a[7], &q.value))
        return command_fail(call, ERR_BADARG, "the serial and the value of a health message must be numbers");
    q.status = (uint8_t)check_status_parse(a[8].text);
    q.is_fast_failure = failure_kind_parse(a[9].text, &q.failure);
    call->server->cluster->receive(call->server->cluster->arg, &q);
    resp_int(&call->reply, 0);
    return COMMAND_REPLIED;
}

/* PEER <number> [BY actor] RENEW|REPORT ... The reply is [number, lease duration in seconds] or [number, error]. */
enum command_outcome command_peer(struct command_call *call)
{
    const char *actor = command_is(&call->argv[2], "BY") ? call->argv[3].text : NULL;
    size_t mark = call->reply.out->len;
    uint64_t number;

    if (!call->client->is_node)
        return command_fail(call, ERR_NOAUTH, "PEER is reserved for cluster nodes authenticated with NODE");
    if (!command_number(&call->argv[1], &number) || number > PROXY_NUMBER_MAX)
        return command_bad_arg(call, 1, "a number of at most 24 bits");
    resp_array(&call->reply, 2);
    resp_int(&call->reply, number);
    for (enum peer_kind kind = PEER_PROBE; call->argc == HEALTH_ARGC && kind < PEER_KINDS; kind++)
        if (strcmp(call->argv[2].text, peer_kind_names[kind]) == 0)
            return receive_health(call, kind);
    call->argv += actor != NULL ? 4 : 2;
    call->argc -= actor != NULL ? 4 : 2;
    const struct command *cmd = proxied_command(call);
    if (cmd == NULL)
        return command_fail(call, ERR_BADARG, "only RENEW and REPORT can be proxied with PEER");
    if (cmd->run(call) != COMMAND_EVENT)
        return COMMAND_REPLIED;
    call->reply.out->len = mark;
    call->event.is_proxied = true;
    call->event.actor = actor;
    call->event.request = number;
    return COMMAND_EVENT;
}

void command_proxy_reply(uint32_t number, const struct effect *reply, struct resp_writer *w)
{
    resp_array(w, 2);
    resp_int(w, number);
    command_reply(EVENT_RENEW, reply, w);
}
