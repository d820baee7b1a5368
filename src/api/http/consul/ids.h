/* Translates between Consul's ServiceIDs and CheckIDs and rollcall's instances. A rollcall instance ID is a DNS label
 * that is unique per service. A Consul ServiceID or CheckID is an arbitrary string that is unique per agent, so the
 * original is stored in the instance's metadata.
 *
 *     ServiceID                      instance ID                  metadata
 *     demo-1                         demo-1                       consul-id=demo-1
 *     host:web:8080                  host-web-8080-5f0c1a2b3c4d   consul-id=host:web:8080
 *     (none, or the service name)    from address and port        consul-id=web
 *     web:10-0-0-5-8080 in web       10-0-0-5-8080                none; natively registered instances use this form
 *
 * The default CheckID is service:SERVICEID, followed by :1, :2, ... if there are several checks; consul-check-N
 * overrides it. The metadata is stored and replicated with the instance. This index finds an ID in O(1). */
#ifndef API_HTTP_CONSUL_IDS_H
#define API_HTTP_CONSUL_IDS_H

#include "control/core/core.h"
#include "api/http/http.h"
#include "model/registry/registry.h"

#define HTTP_ID_MAX     CHECK_ID_SIZE       /* buffer size for a ServiceID or CheckID */
#define META_NODE_GUEST "consul-node-guest" /* That node is another token's; this instance does not describe it. */

struct http_ids;

/* Indexes all registered instances. `key` is a random hash seed. */
struct http_ids *http_ids_new(struct registry *registry, uint64_t key);
void http_ids_free(struct http_ids *ids); /* accepts NULL */
/* Call for every applied registry change. Updates the entries of an instance that has a new spec or was removed.
 * Returns true if that may add, alter or remove a node other than a server, for a client that reads all services. */
bool http_ids_change(const struct http_server *s, const struct registry_change *change);

/* Returns the instance with this ServiceID on `node`, or NULL. A NULL node means the agent that the request addresses.
 * Services that the client may write take precedence, but the caller must still check its rights. */
struct instance *http_ids_service(const struct http_call *call, const char *node, const char *service_id);
/* Like http_ids_service, for a CheckID. Sets *check to the check's index. */
struct instance *http_ids_check(const struct http_call *call, const char *node, const char *check_id, uint16_t *check);
/* Like those two with a NULL node, for a client whose address may have changed. If its agent lacks the ID, they return
 * another host's instance, provided that it is the only one with the ID that the client may write. They do not if the
 * calling host has had a different instance with the ID, or to report a critical `status` for a healthy instance. */
struct instance *http_ids_service_or_sole(const struct http_call *call, const char *service_id);
struct instance *http_ids_check_or_sole(const struct http_call *call, const char *check_id, enum check_status status,
                                        uint16_t *check);
/* Returns the instance that a registration with this ServiceID, address and port replaces, or NULL. `node` is as for
 * http_ids_service. */
struct instance *http_ids_replaced(const struct http_call *call, const char *node, const char *service_id,
                                   const char *address, const char *port);
/* Returns an instance that is bound to a cluster node or that a local Consul client registered there, or NULL. */
struct instance *http_ids_agent_instance(struct http_ids *ids, const char *node);
/* Returns the newest instance of an external node, or of a host that is not a server, or NULL. As in Consul, the name
 * ignores case. */
struct instance *http_ids_node_instance(const struct http_server *s, const char *node);
/* Returns the next older instance of the same node, or NULL. */
struct instance *http_ids_node_next(const struct http_server *s, const struct instance *i);
/* Returns the instance whose author owns the node's name, or NULL if there are only guests from catalog/register. */
const struct instance *http_ids_node_founder(const struct http_server *s, const char *node);
/* Returns true if the instance neither describes its node nor keeps others from using it. */
bool http_is_node_guest(const struct instance *i, const struct instance *founder);

/* Returns the instance that describes an external node or a host to this client, or NULL if the node does not exist
 * for it. */
const struct instance *http_ids_find_node(const struct http_call *call, const char *name);

/* A name that instances have recorded for their node, and the one of them that would describe it. */
struct listed_node {
    const struct instance *instance;
    const char *name;
};
/* Sets *out to the next such name, or its instance to NULL, and advances *cursor, which starts at 0 and survives
 * changes. A name that leaves and returns may be visited twice. Returns false at the end. */
bool http_ids_next_node(const struct http_call *call, uint64_t *cursor, struct listed_node *out);
#define HTTP_IDS_NODES_MAX 2
/* Stores the cursors at which http_ids_next_node visits the names that the instance has recorded. Returns their
 * number. */
size_t http_ids_node_cursors(const struct http_ids *ids, const struct instance *i, uint64_t out[HTTP_IDS_NODES_MAX]);
/* Returns true if the instance's node really has that name. This takes longer than a filter. */
bool http_ids_confirm_node(const struct http_server *s, struct listed_node node);

/* Formats the instance's Consul ServiceID: the one in its metadata, or else SERVICE:ID. Returns `out`. */
char *http_service_id(const struct instance *i, char out[HTTP_ID_MAX]);
/* Formats the Consul CheckID of the check with this index: the one in the metadata, or else the default. Returns
 * `out`. */
char *http_check_id(const struct instance *i, uint16_t check, char out[HTTP_ID_MAX]);
/* Derives an instance ID from the ServiceID and the external node; both may be NULL. Returns `out`, or NULL to select
 * the default ID. Sets *meta_id to the value for META_ID, or to NULL if none is needed. */
const char *http_instance_id(const char *service, const char *service_id, const char *node,
                             char out[INSTANCE_ID_MAX + 1], const char **meta_id);

/* Returns true for keys that start with META_CONSUL, which Consul clients cannot set or see. */
bool http_meta_is_reserved(const char *key);
/* Returns the rest of a metadata key that starts with META_NODE_META, or NULL for any other key. */
const char *consul_node_meta_name(const char *key);

#endif
