/* Handles Consul's status/leader, status/peers, agent/members and agent/self endpoints. Each server reports itself as
 * the leader. */
#include "api/http/consul/consul.h"
#include "api/http/consul/handlers.h"

#include <stdio.h>

#include "base/text/cstr.h"

/* Consul's default Raft and gossip ports. They are placeholders: clients only check that a leader exists. */
#define RAFT_PORT      8300
#define SERF_PORT      8301
#define CONSUL_VERSION "1.10.12" /* the release whose API is emulated */

#define RAFT_ADDRESS_MAX (ADDRESS_TEXT_MAX + sizeof("[]:65535"))

enum serf_status { SERF_ALIVE = 1, SERF_FAILED = 4 };

/* Formats this node's address with Consul's Raft port, which is only a placeholder. */
static void format_raft_address(const struct http_call *call, char out[RAFT_ADDRESS_MAX])
{
    const char *address = call->server->node_address;
    if (strchr(address, ':') != NULL)
        snprintf(out, RAFT_ADDRESS_MAX, "[%s]:%u", address, RAFT_PORT);
    else
        snprintf(out, RAFT_ADDRESS_MAX, "%s:%u", address, RAFT_PORT);
}

/* GET /v1/status/leader: every server reports itself as the leader. */
enum http_outcome consul_leader(struct http_call *call)
{
    char text[RAFT_ADDRESS_MAX];
    struct json j;
    format_raft_address(call, text);
    consul_begin(call, 0, &j);
    json_text(&j, NULL, text);
    return HTTP_RESPONDED;
}

/* GET /v1/status/peers: every server reports itself as the only peer. */
enum http_outcome consul_peers(struct http_call *call)
{
    char text[RAFT_ADDRESS_MAX];
    struct json j;
    format_raft_address(call, text);
    consul_begin(call, 0, &j);
    json_open(&j, NULL, '[');
    json_text(&j, NULL, text);
    json_close(&j, ']');
    return HTTP_RESPONDED;
}

/* Writes a node as a member of Consul's gossip pool. The port and the protocol versions are placeholders. */
static void write_member(struct http_call *call, struct json *j, const struct node_info *node)
{
    const struct http_server *s = call->server;
    json_open(j, NULL, '{');
    json_text(j, "Name", node->name);
    json_text(j, "Addr", node->host);
    json_uint(j, "Port", SERF_PORT);
    json_open(j, "Tags", '{');
    json_text(j, "build", CONSUL_VERSION ":rollcall");
    json_text(j, "dc", s->datacenter);
    json_text(j, "role", consul_is_server(s, node->name) ? "consul" : "node");
    json_close(j, '}');
    json_uint(j, "Status", node->is_down ? SERF_FAILED : SERF_ALIVE);
    json_uint(j, "ProtocolMin", 1);
    json_uint(j, "ProtocolMax", 5);
    json_uint(j, "ProtocolCur", 2);
    json_uint(j, "DelegateMin", 2);
    json_uint(j, "DelegateMax", 5);
    json_uint(j, "DelegateCur", 4);
    json_close(j, '}');
}

enum http_outcome consul_agent_members(struct http_call *call)
{
    struct json j;
    consul_begin(call, 0, &j);
    json_open(&j, NULL, '[');
    consul_each_node(call, &j, write_member);
    json_close(&j, ']');
    return HTTP_RESPONDED;
}

/* GET /v1/agent/self: describes the agent that the request addresses. Clients read their own node and address here. */
enum http_outcome consul_agent_self(struct http_call *call)
{
    const struct http_server *s = call->server;
    struct node_info agent = {.name = consul_agent_name(call)};
    CSTR_COPY(agent.host, consul_agent_address(call));
    const struct node_info *member = consul_cluster_node(s, agent.name);
    char id[CONSUL_NODE_ID_MAX];

    struct json j;
    consul_begin(call, 0, &j);
    json_open(&j, NULL, '{');
    json_open(&j, "Config", '{');
    json_text(&j, "Datacenter", s->datacenter);
    json_text(&j, "PrimaryDatacenter", s->datacenter);
    json_text(&j, "NodeName", agent.name);
    json_text(&j, "NodeID", consul_node_id(agent.name, id));
    json_text(&j, "Revision", s->version);
    json_bool(&j, "Server", consul_is_server(s, agent.name));
    json_text(&j, "Version", CONSUL_VERSION);
    json_close(&j, '}');
    json_open(&j, "DebugConfig", '{');
    json_close(&j, '}');
    json_name(&j, "Member");
    write_member(call, &j, member != NULL ? member : &agent);
    json_open(&j, "Stats", '{');
    json_close(&j, '}');
    json_open(&j, "Meta", '{');
    json_text(&j, "consul-network-segment", "");
    json_close(&j, '}');
    json_close(&j, '}');
    return HTTP_RESPONDED;
}
