/* Service discovery endpoints for Prometheus and Envoy.
 *
 * Prometheus (http_sd_configs) receives instances in every state, because it must detect outages itself. The labels
 * match those of `rollcall export --format prometheus`.
 *
 * Envoy sends POST /v3/discovery:endpoints with cluster names, which are service names. The response lists each
 * instance with its health status, and Envoy chooses among them. An unknown service gets an empty assignment, so that
 * Envoy does not wait for one. The status is 304 if nothing has changed. */
#include <ctype.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "http/api/api.h"
#include "http/list.h"

/* ── Prometheus ── */

/* Surrounds each tag with commas, so that a relabeling rule can match ",v2,". */
static void write_tags(struct json *j, const struct instance_spec *d)
{
    struct buf tags;
    buf_init(&tags, 0);
    for (uint16_t i = 0; i < d->n_tags; i++)
        buf_printf(&tags, "%s%s,", i == 0 ? "," : "", d->more->tags[i]);
    if (d->n_tags > 0)
        json_text(j, "__meta_rollcall_tags", buf_cstr(&tags));
    j->out->failed |= tags.failed;
    buf_fini(&tags);
}

/* Replaces characters that are invalid in a Prometheus label name with '_'. */
static void write_meta(struct json *j, const struct meta *m)
{
    char name[META_PAIR_MAX + 32] = "__meta_rollcall_metadata_";
    size_t len = strlen(name);
    for (const char *at = m->key; *at != '\0' && len + 1 < sizeof(name); at++)
        name[len++] = isalnum((unsigned char)*at) ? *at : '_';
    name[len] = '\0';
    json_text_named(j, name, m->value);
}

static const struct named_port *named_port(const struct instance_spec *d, const char *name)
{
    for (uint16_t i = 0; i < d->n_ports; i++)
        if (strcmp(d->more->ports[i].name, name) == 0)
            return &d->more->ports[i];
    return NULL;
}

static bool has_tag(const struct instance_spec *d, const char *tag)
{
    for (uint16_t i = 0; i < d->n_tags; i++)
        if (strcmp(d->more->tags[i], tag) == 0)
            return true;
    return false;
}

/* Writes one target group. Skips an instance that lacks the requested port or tag. */
static void write_target(struct http_call *call, struct json *j, struct instance *i)
{
    const struct instance_spec *d = i->desc;
    const char *port_name = http_param(call, "port"), *tag = http_param(call, "tag");
    const struct named_port *named = port_name != NULL ? named_port(d, port_name) : NULL;
    char address[ADDRESS_TEXT_MAX], target[ADDRESS_TEXT_MAX + 10];
    uint16_t port = named != NULL ? named->number : d->port;
    if ((port_name != NULL && named == NULL) || (port == 0 && http_param(call, "portless") == NULL) ||
        (tag != NULL && !has_tag(d, tag)))
        return;
    spec_address(d, address);
    address[strcspn(address, ",")] = '\0';
    snprintf(target, sizeof(target), strchr(address, ':') != NULL ? "[%s]:%u" : "%s:%u", address, port);
    json_open(j, NULL, '{');
    json_open(j, "targets", '[');
    json_text(j, NULL, target);
    json_close(j, ']');
    json_open(j, "labels", '{');
    json_text(j, "service", i->service->name);
    json_text(j, "__meta_rollcall_id", d->id);
    json_text(j, "__meta_rollcall_state", instance_state_name(i->state));
    if (attribute_text(d, ATTRIBUTE_REGION) != NULL)
        json_text(j, "__meta_rollcall_region", attribute_text(d, ATTRIBUTE_REGION));
    write_tags(j, d);
    for (uint16_t k = 0; k < d->n_meta; k++)
        write_meta(j, &d->more->meta[k]);
    json_close(j, '}');
    json_close(j, '}');
}

enum http_outcome api_targets(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_target};
    struct json j;
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    struct service *s = call->args[0] != NULL ? registry_service(call->server->deps->registry, call->args[0]) : NULL;
    if (call->args[0] == NULL || s != NULL)
        return http_list(call, &kind, s);
    json_open(&j, NULL, '[');
    json_close(&j, ']');
    return HTTP_RESPONDED;
}

/* ── Envoy ── */

#define CLUSTERS_MAX  1024 /* cluster names per request */
#define ENDPOINT_TYPE "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"

static const char *envoy_health(const struct instance *i)
{
    if (instance_is_served(i))
        return i->state == STATE_WARNING ? "DEGRADED" : "HEALTHY";
    return i->is_draining || i->state == STATE_MAINTENANCE ? "DRAINING" : "UNHEALTHY";
}

static void write_endpoint(struct json *j, const struct registry *r, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    json_open(j, NULL, '{');
    json_open(j, "endpoint", '{');
    json_open(j, "address", '{');
    json_open(j, "socket_address", '{');
    /* Envoy requires an IP address here, not a host name. */
    json_text(j, "address", spec_target(i->desc, registry_addresses(r, i), address));
    json_uint(j, "port_value", i->desc->port);
    json_close(j, '}');
    json_close(j, '}');
    json_close(j, '}');
    json_text(j, "health_status", envoy_health(i));
    json_uint(j, "load_balancing_weight", instance_weight(i));
    json_close(j, '}');
}

static int by_priority(const void *a, const void *b)
{
    const struct instance *x = *(const struct instance *const *)a, *y = *(const struct instance *const *)b;
    if (instance_priority(x) != instance_priority(y))
        return instance_priority(x) < instance_priority(y) ? -1 : 1;
    return x->order < y->order ? -1 : 1;
}

/* Returns the instances that have a port and an IP address, sorted by priority, or NULL if out of memory. The caller
 * frees the array. */
static const struct instance **endpoints_of(const struct service *s, size_t *n)
{
    const struct instance **all = malloc(s->n_registered * sizeof(struct instance *));
    *n = 0;
    for (struct list *at = s->ordered.next; all != NULL && at != &s->ordered; at = at->next) {
        const struct instance *i = CONTAINER_OF(at, struct instance, link);
        if (i->desc->port != 0 && !i->is_unresolved)
            all[(*n)++] = i;
    }
    if (*n > 0)
        qsort(all, *n, sizeof(struct instance *), by_priority);
    return all;
}

/* Returns NULL both for an unknown service and for one that the token may not read, to hide its existence. */
static const struct service *find_readable(const struct http_call *call, const char *name)
{
    const struct service *s = name != NULL ? registry_service(call->server->deps->registry, name) : NULL;
    return s != NULL && http_is_allowed(call, RIGHT_READ, s->name) ? s : NULL;
}

/* Envoy requires consecutive priorities, so SRV priorities 0, 10 and 500 become 0, 1 and 2. */
static void write_assignment(struct http_call *call, struct json *j, const char *cluster)
{
    const struct service *s = find_readable(call, cluster);
    size_t n = 0;
    const struct instance **all = s != NULL ? endpoints_of(s, &n) : NULL;
    j->out->failed |= s != NULL && all == NULL;
    json_open(j, NULL, '{');
    json_text(j, "@type", ENDPOINT_TYPE);
    json_text(j, "cluster_name", cluster);
    json_open(j, "endpoints", '[');
    for (size_t i = 0, rank = 0; i < n; rank++) {
        uint16_t priority = instance_priority(all[i]);
        json_open(j, NULL, '{');
        json_uint(j, "priority", rank);
        json_open(j, "lb_endpoints", '[');
        for (; i < n && instance_priority(all[i]) == priority; i++)
            write_endpoint(j, call->server->deps->registry, all[i]);
        json_close(j, ']');
        json_close(j, '}');
    }
    json_close(j, ']');
    json_close(j, '}');
    free(all);
}

/* Duplicates are rejected because repeating a large service a thousand times in a response would exhaust memory. */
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

/* Computes version_info: a hash of the requested names and of each service's revision and protection mode. */
static uint64_t version_of(const struct http_call *call, const json_t *names)
{
    uint64_t version = HASH_C1;
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        const struct service *s = find_readable(call, name);
        if (name != NULL)
            version = hash_bytes(name, strlen(name), version);
        if (s != NULL)
            version = hash_mix(version ^ s->revision, HASH_C2 ^ s->is_protected);
    }
    return version;
}

static enum http_outcome discover(struct http_call *call, const json_t *request)
{
    const json_t *names = json_object_get(request, "resource_names");
    const char *client_version = json_string_value(json_object_get(request, "version_info"));
    char version[24];
    struct json j;
    if (!json_is_array(names) || json_array_size(names) == 0 || json_array_size(names) > CLUSTERS_MAX)
        return http_fail(call, 400, "resource_names must list 1 to %d clusters", CLUSTERS_MAX);
    if (has_duplicates(call, names))
        return http_fail(call, 400, "resource_names lists a service twice");
    snprintf(version, sizeof(version), "%016" PRIx64, version_of(call, names));
    if (client_version != NULL && strcmp(client_version, version) == 0) {
        (void)!http_response_begin(call, 304, NULL);
        return HTTP_RESPONDED;
    }
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    json_open(&j, NULL, '{');
    json_text(&j, "version_info", version);
    json_text(&j, "type_url", ENDPOINT_TYPE);
    json_open(&j, "resources", '[');
    for (size_t i = 0; i < json_array_size(names); i++)
        if (json_is_string(json_array_get(names, i)))
            write_assignment(call, &j, json_string_value(json_array_get(names, i)));
    json_close(&j, ']');
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

enum http_outcome api_endpoints(struct http_call *call)
{
    json_error_t e;
    json_t *request = json_loadb(call->request->body, call->request->body_len, 0, &e);
    if (request == NULL)
        return http_fail(call, 400, "line %d: %s", e.line, e.text);
    enum http_outcome outcome = discover(call, request);
    json_decref(request);
    return outcome;
}
