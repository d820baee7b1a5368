/* Emulates Consul's agents and nodes: decides which agent an HTTP request addresses, and on which node an instance
 * appears.
 *
 * Consul's clients assume one agent per host. With [http] agent_per_host, each calling host is therefore an agent, and
 * otherwise each server is. A host goes by the name of the server that runs on it, or else by its IP address.
 * A guest, which is a container or virtual machine behind a bridge of a cluster node, goes by ADDRESS@NODE, because the
 * guests of other nodes have the same addresses. By default, those of a standalone server belong to its host.
 *
 *     instance                         node                            agent with agent_per_host
 *     from catalog/register            the one that the request names  none
 *     from `rollcall agent`            registry_host_name              the host from which it connects
 *     from another Consul client       its agent                       the host of that client
 *     any other                        its server                      its server
 *
 * All returned strings are borrowed from the arguments. */
#ifndef API_HTTP_CONSUL_NODES_H
#define API_HTTP_CONSUL_NODES_H

#include "api/http/http.h"

#define CONSUL_NODE_ID_MAX 37
#define CONSUL_LOCAL_HOST  "localhost" /* the HOST_NAME of an instance that a server's own host has registered */

/* ── servers ── */

char *consul_node_id(const char *name, char out[CONSUL_NODE_ID_MAX]); /* derives a stable UUID; returns `out` */
uint64_t consul_node_hash(const char *name, uint64_t key);            /* ignores case */
/* Returns true if `wanted` is the node's name, in any letter case, or its ID. */
bool consul_names_node(const char *wanted, const char *node_name);
/* Returns the listed cluster node with this name or ID, or NULL. */
const struct node_info *consul_cluster_node(const struct http_server *s, const char *name);
bool consul_is_server(const struct http_server *s, const char *name); /* this server or a listed cluster node */

/* ── the caller ── */

/* Sets call->client and call->guest from X-Forwarded-For or else the source address. */
void consul_identify_client(struct http_call *call);
const char *consul_client_id(const struct http_call *call);   /* the value for ATTRIBUTE_CLIENT, or "" */
const char *consul_client_host(const struct http_call *call); /* the name of the calling host */
const char *consul_agent_name(const struct http_call *call);  /* the name of the agent that the request addresses */
const char *consul_agent_address(const struct http_call *call);

/* These return the name under which registry_walk_host finds all instances of a node, or of the agent. They return NULL
 * for a server, whose instances need not record it. */
const char *consul_node_host(const struct http_server *s, const char *node);
const char *consul_agent_host(const struct http_call *call);
/* For http_list_kind.limit: the node that the path names, and the agent. */
void consul_limit_to_node(const struct http_call *call, struct registry_cursor *walk);
void consul_limit_to_agent(const struct http_call *call, struct registry_cursor *walk);

/* ── instances ── */

bool consul_is_external(const struct instance *i); /* true if it is on a node without an agent; accepts NULL */
/* Returns the address from which `rollcall agent` on a remote host has registered the instance, or NULL. */
const char *consul_keeper_address(const struct instance_spec *spec);
/* Returns the name of the host that has registered the instance. If that is not recorded, its server stands in. */
const char *consul_registrant_host(const struct http_server *s, const struct instance *i);
/* Like consul_registrant_host, for an instance that has been removed. */
const char *consul_former_host(const struct http_server *s, struct instance_spec *spec);
/* Returns the name of the instance's node. A NULL instance selects this server. */
const char *consul_node_name(const struct http_server *s, const struct instance *i);
/* Returns true if catalog/register has put the instance on a host that another token was invited as. */
bool consul_is_on_reserved_node(const struct http_server *s, const struct instance *i);
/* Returns the address that the instance records for its node. It may be written to `buffer`. */
const char *consul_node_address(const struct instance *i, char buffer[ADDRESS_TEXT_MAX]);
/* Hashes all that decides on which node, other than a server, the instance is, and what it says about that node. */
uint64_t consul_node_description(const struct instance *i, uint64_t key);
/* Returns true if the instance was registered at this server, and is not external. */
bool consul_is_on_server(const struct http_server *s, const struct instance *i);
/* Returns true if the instance belongs to the agent that the request addresses. */
bool consul_is_on_agent(const struct http_call *call, const struct instance *i);
/* Returns true if the caller may have registered the instance from another address. A cluster node's host and its
 * guests are never taken for those of another node. */
bool consul_may_be_same_host(const struct http_call *call, const struct instance *i);
/* Returns true if the instance has the address of that agent, or a host name that resolves to it. */
bool consul_has_agent_address(const struct http_call *call, const struct instance *i);

#endif
