/* Consul's ids, and how they are kept. An instance of ours has an id that is a label and unique in its service; a
 * ServiceID of Consul is any text, unique on its agent, and a CheckID likewise.
 *
 *     ServiceID that registered it     instance        metadata that keeps the rest
 *     demo-1                           demo-1          consul-id=demo-1
 *     host:web:8080                    host-web-8080-5f0c1a2b3c4d   consul-id=host:web:8080
 *     (none, or the service's name)    by address and port          consul-id=web
 *     web:10-0-0-5-8080 of web         10-0-0-5-8080   none: that is how an instance is called that came another way
 *
 * A check is called service:SERVICEID, with :1, :2, ... if there are several, unless consul-check-1=... says otherwise.
 * The metadata travels with the instance, to the store and to other nodes; what it names is found here in O(1). */
#ifndef HTTP_CONSUL_IDS_H
#define HTTP_CONSUL_IDS_H

#include "core/core.h"
#include "registry/registry.h"

#define HTTP_ID_MAX    255 /* bytes of a ServiceID or CheckID, NUL included */
#define META_ID        "consul-id"
#define META_NODE      "consul-node"   /* a node that Consul's catalog would know beside its agents */
#define META_CHECK     "consul-check-" /* and the number of the check, from 1: its CheckID */
#define META_CHECKNAME "consul-name-"  /* likewise: its Name */

struct http_ids;

/* Walks all that is registered. ERR_NOMEM. */
int http_ids_new(struct registry *registry, uint64_t key, struct http_ids **out) MUST_CHECK;
void http_ids_free(struct http_ids *ids);                                /* NULL is allowed */
void http_ids_change(struct http_ids *ids, const struct effect *change); /* each one, when it takes effect */

/* What a registration under this id replaces: `node` NULL: on this agent. NULL: nothing. */
struct instance *http_ids_same(struct http_ids *ids, const char *node, const char *service_id);
/* NULL: no such id. If several nodes have one each of that id, that of this node. */
struct instance *http_ids_service(struct http_ids *ids, const char *service_id);
/* `check`: its index in the instance's checks. */
struct instance *http_ids_check(struct http_ids *ids, const char *check_id, uint16_t *check);
/* The newest instance with that META_NODE; NULL: none. */
struct instance *http_ids_of_node(struct http_ids *ids, const char *node);

/* Its own, or those of its service; also of an instance whose checks another node runs. */
uint16_t http_n_checks(const struct instance *i);
/* As Consul calls them. Return out. */
char *http_service_id(const struct instance *i, char out[HTTP_ID_MAX]);
char *http_check_id(const struct instance *i, uint16_t check, char out[HTTP_ID_MAX]);
/* The id of the instance that is registered as `service_id` (NULL: none was given) on `node` (its META_NODE, or NULL).
 * NULL in *keep: the metadata needs no META_ID. */
const char *http_instance_id(const char *service, const char *service_id, const char *node,
                             char out[INSTANCE_ID_MAX + 1], const char **keep);

bool http_meta_is_ours(const char *key);

#endif
