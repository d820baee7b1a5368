/* Helpers of the Consul-compatible API that read its parameters and write its headers and JSON objects. A `key`
 * parameter is the JSON member name, or NULL inside an array. Private to http/. */
#ifndef API_HTTP_CONSUL_CONSUL_H
#define API_HTTP_CONSUL_CONSUL_H

#include "base/json.h"
#include "api/http/consul/filter.h"
#include "api/http/consul/ids.h"
#include "api/http/consul/nodes.h"
#include "api/http/http.h"
#include "api/http/list.h"

/* ── write.c: JSON fragments ── */

/* Starts a JSON response. A nonzero `index` adds X-Consul-Index and the related headers. */
void consul_begin(struct http_call *call, uint64_t index, struct json *j);
/* Starts a response like consul_begin and streams a list as its body. */
enum http_outcome consul_list(struct http_call *call, uint64_t index, const struct http_list_kind *kind);
/* Like consul_list, for a blocking query that waits for `topic` until `index` is newer than the client's. The queries
 * that a change wakes share the response. */
enum http_outcome consul_list_when_changed(struct http_call *call, enum http_topic topic, uint64_t index,
                                           const struct http_list_kind *kind);
/* Responds with an array, calling kind->instance for each instance of the service named in the path. Supports blocking
 * queries and caches the response. */
enum http_outcome consul_list_instances(struct http_call *call, const struct http_list_kind *kind);
/* The `next` callback for a list of a service's instances. With ?near, the list takes two passes: the named node's
 * instances, then the rest. Returns the service again after the first of each such pair, and otherwise NULL. */
struct service *consul_next_pass(struct http_call *call, struct json *j);
/* Returns true if the current pass must list the instance. Without ?near, that is every instance. */
bool consul_is_in_pass(const struct http_call *call, const struct instance *i);
const char *consul_status(enum check_status status); /* "passing", "warning" or "critical" */
/* Returns CHECK_CRITICAL exactly if the name lacks the instance. That is the name of ?tag, or of a tag of the
 * instance that ?filter asks for, or else the service's. */
enum check_status consul_served_status(const struct http_call *call, const struct instance *i);
/* Returns whether that name has the instance only in its SRV records, for a client without a region. */
bool consul_is_standby(const struct http_call *call, const struct instance *i);
/* Returns the status that the instance's state implies. The agent's endpoints, which are about no name, show this. */
enum check_status consul_own_status(const struct instance *i);

/* Calls `each` for all listed cluster nodes, or for a standalone server itself. */
typedef void consul_node_fn(struct http_call *call, struct json *j, const struct node_info *node);
void consul_each_node(struct http_call *call, struct json *j, consul_node_fn *each);
/* Adds a node's ID, name, addresses and datacenter to an open object. The node is that of `i` or, if `i` is NULL, the
 * server called `name`. With an instance, `name` is NULL or the result of consul_node_name. */
void consul_write_node_members(struct json *j, const struct http_server *s, const struct instance *i, const char *name);
/* Writes the metadata of the instance's node, or of a server if `i` is NULL. It is null for an external node (from
 * catalog/register) that has none. */
void consul_write_node_meta(struct json *j, const char *key, const struct instance *i);
/* Writes a complete node object: that of `i` or, if `i` is NULL, that of the server called `name`. */
void consul_write_node(struct json *j, const char *key, const struct http_server *s, const struct instance *i,
                       const char *name);

/* Writes the instance's first address, because Consul supports only one. */
void consul_write_address(struct json *j, const char *key, const struct instance *i);
/* Writes an instance's tags as an array. */
void consul_write_tags(struct json *j, const char *key, const struct instance *i);
/* Writes an instance's TaggedAddresses: those that the client registered, and its IP addresses as the default LAN and
 * WAN entries. */
void consul_write_tagged_addresses(struct json *j, const char *key, const struct instance *i);
/* Writes an instance's metadata as an object, without the keys that rollcall reserves for itself. */
void consul_write_meta(struct json *j, const char *key, const struct instance *i, bool is_null_if_empty);
/* Writes an instance's weights for the passing and the warning state, with any override applied. The warning weight
 * defaults to 1. */
void consul_write_weights(struct json *j, const char *key, const struct instance *i);
void consul_write_locality(struct json *j, const struct instance *i); /* writes nothing without a region or zone */
/* Writes placeholder service mesh objects under the two given keys. */
void consul_write_proxy(struct json *j, const char *proxy, const char *connect);
/* Writes an instance as the service object of the catalog and health endpoints. */
void consul_write_service(struct json *j, const char *key, const struct http_server *s, const struct instance *i);

/* ── params.c: request parameters ── */

/* Validates the parameters and headers that all routes share. Returns true after setting an error response. */
bool consul_reject(struct http_call *call);
/* Returns true if the instance has every tag that the request names with ?tag. */
bool consul_has_tags(const struct http_call *call, const struct instance *i);
/* Returns true if the instance's node has every pair that the request names with ?node-meta. A NULL instance stands for
 * this server's node. */
bool consul_has_node_meta(const struct http_call *call, const struct instance *i);
/* Returns true if `node` is the name or the ID of the instance's node. A NULL instance stands for this server's
 * node. */
bool consul_is_on_node(const struct http_server *s, const struct instance *i, const char *node);
/* Returns true if there is no ?filter, or if the element written since http_filter_begin passes it. Adds the effort to
 * call->filter_cost, which shortens the current slice of the list. */
bool consul_filter_matches(struct http_call *call);

typedef void consul_element_fn(struct http_call *call, struct json *j, const struct instance *i);
/* Returns whether the element that `write` would add passes ?filter. */
bool consul_passes_filter(struct http_call *call, const struct instance *i, consul_element_fn *write);
struct consul_check;
/* Returns whether a check of the instance passes ?filter. */
bool consul_check_passes_filter(struct http_call *call, const struct instance *i, const struct consul_check *c);

/* ── unsupported.c ── */

/* Returns a route that explains why the Consul feature at `path` is unavailable, or NULL for any other path. */
const struct http_route *consul_unsupported_route(const char *path);

/* ── check.c ── */

struct consul_check {
    uint16_t index; /* among the instance's checks; one past them for the synthetic check */
    enum check_status status;
};
/* Gets check `k` (zero-based), including a synthetic one for states such as draining. Its status is no worse than
 * `overall`, and some check has that status. Returns false past the end. */
bool consul_check_at(const struct instance *i, enum check_status overall, uint16_t k, struct consul_check *out);
/* Formats the check's CheckID. Returns `out`. */
char *consul_check_id(const struct instance *i, const struct consul_check *c, char out[HTTP_ID_MAX]);
/* Writes a check object. A client that may not write the service sees only the public part of the output. */
void consul_write_check(struct json *j, const struct http_call *call, const struct instance *i,
                        const struct consul_check *c, uint64_t index);
/* Writes serfHealth, the check with which Consul reports whether a node is alive. The node is called `name` or, if
 * that is NULL, is the one of `i`. */
void consul_write_node_check(struct json *j, const struct http_server *s, const struct instance *i, const char *name,
                             bool is_down);

#endif
