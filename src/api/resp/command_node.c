/* Handles the commands that cluster nodes send to each other, NODE and PEER, and FORGET, which declares that a node is
 * gone on purpose. api/resp/peer_codec.h is the client side.
 *
 * Each process stores a token in etcd. The connecting node presents this node's token, which proves that it can read
 * etcd, and the reply contains the connecting node's token as proof in return. The connection may then use PEER, but
 * hardly any other command, regardless of the client tokens.
 *
 * A token outlasts the access to etcd that revealed it. A node that requires TLS therefore also demands a certificate
 * from one of its CAs, so that replacing the CA locks out a former node.
 *
 * If another process has taken over the address or node name since etcd was read, the tokens differ. The connecting
 * node then gets an error and re-evaluates its request. */
#include "api/resp/command_private.h"
#include "api/resp/peer_codec.h"
#include "base/text/ascii.h"

/* FORGET <node>: returns COMMAND_FORGET without a reply, so that the caller starts the write. */
enum command_outcome command_forget(struct command_call *call)
{
    struct err e;

    if (call->server->cluster == NULL)
        return command_fail(call, ERR_BADARG, "this server is not part of a cluster");
    if (node_name_check(call->argv[1].text, &e) != 0)
        return command_fail_err(call, &e);
    return COMMAND_FORGET;
}

/* NODE <version> <name> <token>: authenticates another cluster node by this node's token, and marks the connection as a
 * node's. The reply is the token of the node `name`, which authenticates this node in return. */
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
    if (call->client->is_uncertified) {
        call->client->auth_failures++;
        return command_fail(call, ERR_NOAUTH, "a node must present a certificate that [registry] tls_ca has signed");
    }

    const char *name = call->argv[2].text;
    token = cluster->token_of(cluster->arg, name);
    if (!cluster->knows_token(cluster->arg, call->argv[3].text)) {
        /* After a crash, a node pings the address of its previous process, and so reaches itself. */
        bool has_own_name = token != NULL && cluster->knows_token(cluster->arg, token);
        if (!has_own_name)
            call->client->auth_failures++;
        return command_fail(call, ERR_NOAUTH, "invalid node authentication token");
    }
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

    if (cmd == NULL || !command_accepts_argc(cmd, call->argc))
        return NULL;
    bool may_be_proxied = cmd->run == command_renew || cmd->run == command_report;
    return may_be_proxied ? cmd : NULL;
}

/* Returns the kind of a health message, or PEER_LEASE for any other PEER request. */
static enum peer_kind kind_of(const struct command_call *call)
{
    if (call->argc != HEALTH_ARGC)
        return PEER_LEASE;
    for (enum peer_kind kind = PEER_PROBE; kind < PEER_KINDS; kind++)
        if (strcmp(call->argv[2].text, peer_kind_names[kind]) == 0)
            return kind;
    return PEER_LEASE;
}

/* Passes another node's health message to the cluster, and acknowledges it with 0 or PEER_RELIEVED_MS. The
 * arguments are: PEER <number> <kind> <service> <id> <node> <serial> <value> <status> <evidence> */
static enum command_outcome receive_health(struct command_call *call, enum peer_kind kind)
{
    const struct resp_arg *argv = call->argv;
    struct proxy_request message = {.kind = kind, .service = argv[3].text, .id = argv[4].text, .from = argv[5].text};
    bool has_serial = command_parse_number(&argv[6], &message.serial);
    bool has_value = command_parse_number(&argv[7], &message.value);

    if (!has_serial || !has_value)
        return command_fail(call, ERR_BADARG, "the serial and the value of a health message must be numbers");
    message.status = (uint8_t)check_status_parse(argv[8].text);
    message.evidence = stored_evidence_parse(ascii_after_prefix(argv[9].text, PEER_EVIDENCE_PREFIX));
    if (!call->server->cluster->receive(call->server->cluster->arg, &message))
        return command_fail(call, ERR_UNAVAILABLE, "this node has restarted and has not joined the cluster yet");
    bool is_stale_ping = kind == PEER_PING && message.id[0] != '\0';
    bool is_relieved = is_stale_ping && call->server->cluster->has_relieved(call->server->cluster->arg, message.from);
    resp_int(&call->reply, is_relieved ? PEER_RELIEVED_MS / 1000 : 0);
    return COMMAND_REPLIED;
}

/* Removes the PEER prefix from the call's arguments, and runs the RENEW or REPORT that remains. Returns COMMAND_EVENT
 * with the event marked as the peer's request `number`, or writes an error reply. */
static enum command_outcome run_proxied(struct command_call *call, uint64_t number)
{
    const struct actor *actor = NULL;
    size_t prefix_len = 2; /* PEER <number> */

    if (command_is(&call->argv[prefix_len], "BY")) {
        call->proxied_by = actor_parse(call->argv[prefix_len + 1].text);
        actor = &call->proxied_by;
        prefix_len += 2;
    }
    call->argv += prefix_len;
    call->argc -= prefix_len;

    const struct command *cmd = proxied_command(call);
    if (cmd == NULL)
        return command_fail(call, ERR_BADARG, "only RENEW and REPORT can be proxied with PEER");
    if (cmd->run(call) != COMMAND_EVENT)
        return COMMAND_REPLIED;

    call->event.is_proxied = true;
    call->event.actor = actor;
    call->event.request = number;
    return COMMAND_EVENT;
}

/* PEER <number> [BY actor] RENEW|REPORT ...: runs a request that another node has proxied, or receives its health
 * message. The reply is [number, result]. For COMMAND_EVENT, nothing is written until the event completes. */
enum command_outcome command_peer(struct command_call *call)
{
    size_t reply_at = call->reply.out->len;
    uint64_t number;

    if (!call->client->is_node)
        return command_fail(call, ERR_NOAUTH, "PEER is reserved for cluster nodes authenticated with NODE");
    bool is_number = command_parse_number(&call->argv[1], &number);
    if (!is_number || number > PROXY_NUMBER_MAX)
        return command_bad_arg(call, 1, "a number of at most 24 bits");
    resp_array(&call->reply, 2);
    resp_int(&call->reply, number);
    enum peer_kind kind = kind_of(call);
    if (kind != PEER_LEASE)
        return receive_health(call, kind);
    enum command_outcome outcome = run_proxied(call, number);
    if (outcome == COMMAND_EVENT)
        call->reply.out->len = reply_at; /* command_proxy_reply will write the whole reply. */
    return outcome;
}

void command_proxy_reply(uint32_t number, const struct effect *reply, struct resp_writer *w)
{
    resp_array(w, 2);
    resp_int(w, number);
    command_reply(EVENT_RENEW, reply, w); /* A proxied REPORT is answered in the same format. */
}
