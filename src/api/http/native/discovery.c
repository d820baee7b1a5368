/* Service discovery endpoints for Prometheus and Envoy.
 *
 * Prometheus (http_sd_configs) receives instances in every state, because it must detect outages itself.
 *
 * Envoy sends POST /v3/discovery:endpoints with cluster names, which are service names. The response lists each
 * instance with its health status, and Envoy chooses among them. An unknown service gets an empty assignment, so that
 * Envoy does not wait for one. The status is 304 if nothing has changed. */
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "api/http/native/native.h"
#include "api/http/list.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/addresses.h"
#include "model/spec/prometheus.h"

/* ── Prometheus ── */

static void write_label(void *json, const char *name, const char *value)
{
    if (name != NULL)
        json_text_named(json, name, value);
}

static bool has_tag(const struct instance_spec *d, const char *tag)
{
    for (uint16_t i = 0; i < d->n_tags; i++)
        if (strcmp(d->more->tags[i], tag) == 0)
            return true;
    return false;
}

/* Sets *port to the port to scrape: the one that ?port names, or the main port. Returns false if the instance lacks the
 * requested port or tag, or if the port is 0 and the request has no ?portless. */
static bool select_port(const struct http_call *call, const struct instance_spec *d, uint16_t *port)
{
    const char *port_name = http_param(call, "port");
    const char *tag = http_param(call, "tag");
    if (tag != NULL && !has_tag(d, tag))
        return false;
    *port = d->port;
    if (port_name != NULL) {
        const struct named_port *named = spec_any_port(d, port_name);
        if (named == NULL)
            return false;
        *port = named->number;
    }
    return *port != 0 || http_param(call, "portless") != NULL;
}

/* Writes one target group, unless the request excludes the instance. */
static void write_target(struct http_call *call, struct json *j, struct instance *i)
{
    const struct instance_spec *d = i->spec;
    char address[ADDRESS_TEXT_MAX], target[ADDRESS_TEXT_MAX + sizeof("[]:65535")];
    char source_buffer[SOURCE_MAX + 1];
    uint16_t port;
    if (!select_port(call, d, &port))
        return;

    instance_served_target(i, address);
    snprintf(target, sizeof(target), strchr(address, ':') != NULL ? "[%s]:%u" : "%s:%u", address, port);

    json_open(j, NULL, '{');
    json_open(j, "targets", '[');
    json_text(j, NULL, target);
    json_close(j, ']');

    json_open(j, "labels", '{');
    json_text(j, "service", i->service->name);
    const char *source = registry_source(call->server->deps->registry, i, source_buffer);
    prometheus_labels(d, instance_state_name(i->verdict.state), source, write_label, j);
    json_close(j, '}');
    json_close(j, '}');
}

/* GET /v1/prometheus[/SERVICE]: lists the instances of one service, or of all readable ones, as scrape targets. */
enum http_outcome api_targets(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_target};
    struct json j;
    api_begin(call, &j);
    if (call->args[0] == NULL)
        return http_list(call, &kind);
    return http_list_service(call, &kind, registry_service(call->server->deps->registry, call->args[0]));
}

/* ── Envoy ── */

#define CLUSTERS_MAX  1024 /* cluster names per request */
#define RANK_MAX      128  /* the highest priority value that Envoy accepts */
#define NO_PRIORITY   UINT32_MAX
#define ENDPOINT_TYPE "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"

/* Each priority of a service takes one pass over its instances. Envoy requires consecutive priorities, so SRV
 * priorities 0, 10 and 500 become the ranks 0, 1 and 2. */
struct discovery {
    json_t *names;
    char version[24];
    size_t next_name;
    const char *cluster; /* name of the open assignment, or NULL */
    uint32_t priority, next_priority, rank;
    bool is_group_open;
};

static const char *envoy_health(const struct instance *i)
{
    enum served_reason reason = instance_reason(i, served_name_of(i->service));
    if (served_rules[reason].is_served)
        return reason == REASON_WARNING ? "DEGRADED" : "HEALTHY";
    if (reason == REASON_DRAINING || reason == REASON_MAINTENANCE)
        return "DRAINING";
    return "UNHEALTHY";
}

static void write_endpoint(struct json *j, const struct instance *i, const char *address)
{
    json_open(j, NULL, '{');
    json_open(j, "endpoint", '{');
    json_open(j, "address", '{');
    json_open(j, "socket_address", '{');
    json_text(j, "address", address);
    json_uint(j, "port_value", i->spec->port);
    json_close(j, '}');
    json_close(j, '}');
    json_close(j, '}');
    json_text(j, "health_status", envoy_health(i));
    json_uint(j, "load_balancing_weight", instance_weight(i));
    json_close(j, '}');
}

/* Writes the instance's endpoint, or one for each address of its host name, because Envoy requires IP addresses. */
static void write_endpoints(struct json *j, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    struct served_addresses room;
    const struct address_set *resolved = instance_served_addresses(i, &room);
    if (resolved == NULL) {
        write_endpoint(j, i, spec_target(i->spec, NULL, address));
        return;
    }
    for (unsigned k = 0; k < address_set_count_preferred(resolved); k++)
        write_endpoint(j, i, address_set_text(resolved, k, address));
}

/* Returns NULL both for an unknown service and for one that the token may not read, to hide its existence. */
static struct service *find_readable(const struct http_call *call, const char *name)
{
    if (name == NULL)
        return NULL;
    struct service *s = registry_service(call->server->deps->registry, name);
    if (s == NULL || !http_is_allowed(call, RIGHT_READ, s->name))
        return NULL;
    return s;
}

/* Envoy needs endpoints grouped by priority, so each priority takes one pass over the service. Writes the instance if
 * it belongs to this pass, and first opens the group if necessary. A higher value is only noted for the next pass,
 * except in the last group that Envoy allows (RANK_MAX). Instances without a port or an IP address are omitted. */
static void list_endpoint(struct http_call *call, struct json *j, struct instance *i)
{
    struct discovery *d = call->state;
    uint32_t priority = instance_priority(i);
    if (i->spec->port == 0 || i->is_unresolved || priority < d->priority)
        return;
    if (priority > d->priority && d->rank < RANK_MAX) {
        d->next_priority = MIN(d->next_priority, priority);
        return;
    }
    if (!d->is_group_open) {
        json_open(j, NULL, '{');
        json_uint(j, "priority", d->rank);
        json_open(j, "lb_endpoints", '[');
    }
    d->is_group_open = true;
    write_endpoints(j, i);
}

/* Closes an array and the object whose last member it is. */
static void close_list(struct json *j)
{
    json_close(j, ']');
    json_close(j, '}');
}

/* Closes the open assignment and opens those of the following clusters, up to one that is a readable service. Returns
 * that service, or NULL at the end. */
static struct service *next_assignment(struct http_call *call, struct json *j)
{
    struct discovery *d = call->state;
    struct service *s = NULL;
    while (s == NULL) {
        if (d->cluster != NULL)
            close_list(j);
        if (d->next_name == json_array_size(d->names))
            return NULL;
        d->cluster = json_string_value(json_array_get(d->names, d->next_name));
        d->next_name++;
        json_open(j, NULL, '{');
        json_text(j, "@type", ENDPOINT_TYPE);
        json_text(j, "cluster_name", d->cluster);
        json_open(j, "endpoints", '[');
        d->priority = 0;
        d->rank = 0;
        s = find_readable(call, d->cluster);
    }
    return s;
}

/* Ends a pass over a service's instances. Returns the same service if it has another priority to list, and otherwise
 * the service of the next Envoy cluster, whose assignment it opens. Returns NULL after the last cluster. */
static struct service *next_pass(struct http_call *call, struct json *j)
{
    struct discovery *d = call->state;
    if (d->is_group_open) {
        close_list(j);
        d->is_group_open = false;
        d->rank++;
    }
    d->priority = d->next_priority;
    d->next_priority = NO_PRIORITY;
    struct service *same = d->priority != NO_PRIORITY ? find_readable(call, d->cluster) : NULL;
    if (same != NULL)
        return same;
    return next_assignment(call, j);
}

static bool has_only_strings(const json_t *array)
{
    for (size_t i = 0; i < json_array_size(array); i++)
        if (!json_is_string(json_array_get(array, i)))
            return false;
    return true;
}

/* Returns true if two of the names, at most CLUSTERS_MAX, refer to the same readable service. Such a request is
 * rejected, because repeating a large service a thousand times would waste time. */
static bool has_duplicates(const struct http_call *call, const json_t *names)
{
    const struct service *seen[CLUSTERS_MAX];
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(names); i++) {
        const struct service *s = find_readable(call, json_string_value(json_array_get(names, i)));
        for (size_t k = 0; s != NULL && k < n; k++)
            if (seen[k] == s)
                return true;
        if (s != NULL)
            seen[n++] = s;
    }
    return false;
}

/* Computes version_info: a hash of the requested names and of each service's revision. */
static uint64_t version_of(const struct http_call *call, const json_t *names)
{
    uint64_t version = HASH_C1;
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        const struct service *s = find_readable(call, name);
        version = hash_text(name, version);
        if (s != NULL)
            version = hash_mix(version ^ s->revision, HASH_C2);
    }
    return version;
}

static void open_resources(struct http_call *call, struct json *j)
{
    json_text(j, "version_info", ((struct discovery *)call->state)->version);
    json_text(j, "type_url", ENDPOINT_TYPE);
    json_open(j, "resources", '[');
}

static void close_resources(struct http_call *call, struct json *j)
{
    json_close(j, ']');
}

static void free_discovery(void *discovery)
{
    json_decref(((struct discovery *)discovery)->names);
    free(discovery);
}

/* Keeps only the names of the request. A parsed document can be 75 times as large as its text, and a client that does
 * not read the response could make each of its connections hold one. */
static enum http_outcome list_assignments(struct http_call *call, const json_t *request)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_resources, .next = next_pass, .instance = list_endpoint, .last = close_resources};
    json_t *names = json_object_get(request, "resource_names");
    if (json_array_size(names) == 0 || json_array_size(names) > CLUSTERS_MAX)
        return http_fail(call, 400, "resource_names must list 1 to %d clusters", CLUSTERS_MAX);
    if (!has_only_strings(names))
        return http_fail(call, 400, "resource_names must list strings");
    if (has_duplicates(call, names))
        return http_fail(call, 400, "resource_names lists a service twice");
    const json_t *version_info = json_object_get(request, "version_info");
    const char *client_version = json_string_value(version_info);
    if (client_version == NULL && version_info != NULL && !json_is_null(version_info))
        return http_fail(call, 400, "version_info must be a string");

    struct discovery *d = xmalloc(sizeof(*d));
    *d = (struct discovery){.names = json_incref(names), .next_priority = NO_PRIORITY};
    call->state = d;
    call->free_state = free_discovery;
    snprintf(d->version, sizeof(d->version), "%016" PRIx64, version_of(call, names));
    if (cstr_equal(client_version, d->version)) {
        http_response_begin(call, 304, NULL);
        return HTTP_RESPONDED;
    }

    struct json j;
    api_begin(call, &j);
    return http_list_service(call, &kind, NULL);
}

/* POST /v3/discovery:endpoints: responds with the endpoints of the services that Envoy names, or with 304 if Envoy
 * already has their current version. */
enum http_outcome api_endpoints(struct http_call *call)
{
    json_error_t e;
    json_t *request = json_loadb(call->request->body, call->request->body_len, 0, &e);
    if (request == NULL)
        return http_fail(call, 400, "line %d: %s", e.line, e.text);
    enum http_outcome outcome = list_assignments(call, request);
    json_decref(request);
    return outcome;
}
