/* What the handlers of Consul's paths share: headers, nodes, services and checks as Consul writes them. Private to
 * http/. */
#ifndef HTTP_CONSUL_CONSUL_H
#define HTTP_CONSUL_CONSUL_H

#include "base/json.h"
#include "http/consul/filter.h"
#include "http/consul/ids.h"
#include "http/http.h"
#include "http/list.h"

#define CONSUL_DATACENTER  "dc1"
#define CONSUL_NODE_ID_MAX 37

/* ── write.c: pieces of JSON ── */

/* Begins a reply of JSON; with the headers of a catalog's read where `index` is not 0. False: out of memory, return
 * HTTP_REPLIED. */
bool consul_begin(struct http_call *call, uint64_t index, struct json *j) MUST_CHECK;
/* The same for a long list. */
enum http_outcome consul_list(struct http_call *call, uint64_t index, const struct http_list_kind *kind);
/* What `write` says of each instance of the service that the path names, as a list; it may wait, and the reply is
 * shared. */
enum http_outcome consul_instances(struct http_call *call,
                                   void (*write)(struct http_call *call, struct json *j, struct instance *i));
/* X-Consul-Index of what is asked of a service; NULL: there is none. Never 0. It also grows when the guard of the
 * service ends, which no revision tells of, though there are fewer to answer then. */
uint64_t consul_index(const struct http_server *s, const struct service *service);
/* http_must_wait for such an index. */
bool consul_must_wait(struct http_call *call, const char *service, uint64_t index);
const char *consul_status(enum check_status status); /* "passing", "warning" or "critical" */
enum check_status consul_instance_status(const struct instance *i);

/* `i` NULL: this server. Else where Consul would have the instance: its agent, or a node that its catalog was told
 * of. */
const char *consul_node_name(const struct http_server *s, const struct instance *i);
char *consul_node_id(const char *name, char out[CONSUL_NODE_ID_MAX]); /* always the same for a name. Returns out */
void consul_node_members(struct json *j, const struct http_server *s, const struct instance *i);
void consul_node_meta(struct json *j, const char *key, const struct instance *i);
void consul_node(struct json *j, const char *key, const struct http_server *s, const struct instance *i);

/* the first one: Consul has one. Returns out */
char *consul_address(const struct instance *i, char out[ADDRESS_TEXT_MAX]);
void consul_tags(struct json *j, const char *key, const struct instance *i);
void consul_tagged(struct json *j, const char *key, const struct instance *i);
void consul_meta(struct json *j, const char *key, const struct instance *i, bool is_null_if_empty);
void consul_weights(struct json *j, const char *key, const struct instance *i);
void consul_locality(struct json *j, const struct instance *i); /* nothing if it did not say its region */
void consul_proxy(struct json *j, const char *proxy, const char *connect);
/* An instance, as catalog and health endpoints have it. */
void consul_service(struct json *j, const char *key, const struct instance *i);
void consul_service_named(struct json *j, const char *id, const struct instance *i); /* the key came from outside */
/* Does it have each ?tag? */
bool consul_has_tags(const struct http_call *call, const struct instance *i);

/* ── check.c ── */

struct consul_check {
    char id[HTTP_ID_MAX], name[HTTP_ID_MAX];
    enum check_status status;
    const char *notes, *output, *type;
};
/* Check k of an instance, from 0; false: there are no more. */
bool consul_check_at(const struct instance *i, uint16_t k, struct consul_check *out);
/* `key` NULL: in a list. */
void consul_check(struct json *j, const char *key, const struct http_server *s, const struct instance *i,
                  const struct consul_check *c, uint64_t revision);
void consul_node_check(struct json *j, const struct http_server *s); /* serfHealth: this server lives */

/* ── the handlers ── */

typedef enum http_outcome consul_handler(struct http_call *call);
/* health.c */
consul_handler consul_health_service, consul_health_checks, consul_health_state, consul_health_node;
consul_handler consul_catalog_services, consul_catalog_service, consul_catalog_nodes, consul_catalog_node,
    consul_catalog_datacenters; /* catalog.c */
consul_handler consul_agent_services, consul_agent_service, consul_agent_checks, consul_agent_health_name,
    consul_agent_health_id;                                                          /* agent.c */
consul_handler consul_agent_self, consul_agent_members, consul_leader, consul_peers; /* status.c */
/* register.c */
consul_handler consul_register, consul_check_register, consul_check_deregister, consul_catalog_register;
consul_handler consul_deregister, consul_maintenance, consul_check_pass, consul_check_warn, consul_check_fail,
    consul_check_update, consul_catalog_deregister; /* change.c */

#endif
