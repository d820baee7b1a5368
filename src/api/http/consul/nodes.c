/* Emulates Consul's agents and nodes: derives which agent an HTTP request addresses, and on which node an instance
 * appears.
 *
 * There are no objects for nodes. An instance records where it came from, and the names are derived for each request,
 * so a change of [http] agent_per_host or of the cluster's nodes rewrites nothing.
 *
 * Any client can forge X-Forwarded-For. It selects among instances, and grants no permission.
 *
 * Each host needs an agent of its own, because Spring Cloud uses the same ID on every host, and Nomad removes each task
 * that its agent lists and it does not run. Each agent is a node, because Traefik and Fabio merge instances with the
 * same node and ServiceID. The guests of a standalone server share its agent, because a container returns with another
 * address and must still replace its instance. */
#include "api/http/consul/nodes.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "api/http/consul/ids.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "model/registry/host_name.h"
#include "model/registry/override/override.h"

#define V4_MAPPED_PREFIX "::ffff:" /* RFC 4291, section 2.5.5.2 */

/* ── servers ── */

/* Writes the lowest n digits and a hyphen, and returns their end. snprintf would take a fifth of a listing's time. */
static char *put_hex_group(char *out, uint64_t value, size_t n)
{
    for (size_t k = n; k-- > 0; value >>= 4)
        out[k] = "0123456789abcdef"[value & 0xf];
    out[n] = '-';
    return out + n + 1;
}

char *consul_node_id(const char *name, char out[CONSUL_NODE_ID_MAX])
{
    uint64_t a = hash_text(name, 1);
    uint64_t b = hash_text(name, 2);
    /* The constants are the version and the variant of a random UUID (RFC 9562, section 5.4). */
    char *at = put_hex_group(out, a >> 32, 8);
    at = put_hex_group(at, a >> 16, 4);
    at = put_hex_group(at, 0x4000 | (a & 0xfff), 4);
    at = put_hex_group(at, 0x8000 | (b >> 50), 4);
    at = put_hex_group(at, b, 12);
    at[-1] = '\0';
    return out;
}

uint64_t consul_node_hash(const char *name, uint64_t key)
{
    char lower[CONSUL_ID_MAX];
    size_t len = strnlen(name, sizeof(lower));
    for (size_t k = 0; k < len; k++)
        lower[k] = ascii_to_lower(name[k]);
    return hash_bytes(lower, len, key);
}

bool consul_names_node(const char *wanted, const char *node_name)
{
    if (strcasecmp(node_name, wanted) == 0)
        return true;
    char id[CONSUL_NODE_ID_MAX];
    return strlen(wanted) == sizeof(id) - 1 && strcmp(consul_node_id(node_name, id), wanted) == 0;
}

const struct node_info *consul_cluster_node(const struct http_server *s, const char *name)
{
    if (s->nodes == NULL)
        return NULL;
    for (const struct node_info *node = s->nodes->self; node != NULL; node = node->next)
        if (node->is_listed && consul_names_node(name, node->name))
            return node;
    return NULL;
}

bool consul_is_server(const struct http_server *s, const char *name)
{
    return consul_names_node(name, s->node) || consul_cluster_node(s, name) != NULL;
}

/* Returns the name of the server that has this IP address, or else the address. */
static const char *host_at(const struct http_server *s, const char *address)
{
    if (strcmp(address, s->node_address) == 0)
        return s->node;
    if (s->nodes == NULL)
        return address;
    for (const struct node_info *node = s->nodes->self; node != NULL; node = node->next)
        if (node->is_listed && strcmp(node->host, address) == 0)
            return node->name;
    return address;
}

/* Returns true if a client at this address belongs to the agent of the server that it calls. */
static bool is_local_client(const struct http_server *s, const char *address)
{
    return host_is_loopback(address) || (s->are_guests_local && s->is_guest_address(s, address));
}

/* ── the caller ── */

/* Copies the first address of an X-Forwarded-For header in its canonical spelling. Returns false if the header does not
 * start with one. */
static bool parse_forwarded_for(const char *header, char out[IP_ADDRESS_TEXT_MAX])
{
    char text[IP_ADDRESS_TEXT_MAX];
    if (header[0] == '[')
        header++;
    if (ascii_has_prefix(header, V4_MAPPED_PREFIX))
        header += strlen(V4_MAPPED_PREFIX);
    if (sscanf(header, "%45[0-9a-fA-F.:]", text) != 1)
        return false;
    char *dot = strchr(text, '.');
    if (dot != NULL) /* Some load balancers append the port to an IPv4 address. */
        dot[strcspn(dot, ":")] = '\0';
    struct override_host host;
    if (!address_is_ip(text) || override_host_parse(text, &host, NULL) != 0)
        return false;
    strcpy(out, host.text);
    return true;
}

/* Returns true if call->client stands for a different host at the other cluster nodes. */
static bool is_from_guest(const struct http_call *call)
{
    struct http_server *s = call->server;
    if (s->nodes == NULL || s->nodes->is_one_host || s->is_guest_address == NULL)
        return false;
    if (!s->is_guest_address(s, call->client) || consul_is_server(s, host_at(s, call->client)))
        return false;
    const char *peer = call->request->peer;
    return peer == NULL || s->is_guest_address(s, peer); /* A proxy on another host forwards for its own guests. */
}

/* Sets call->guest. A hash stands in for a node name that does not fit into ATTRIBUTE_CLIENT. */
static void name_guest(struct http_call *call)
{
    const char *node = call->server->node;
    char hash[sizeof("0123456789abcdef")];
    size_t len = strlen(call->client) + strlen(GUEST_SEPARATOR);
    if (len + strlen(node) >= sizeof(call->guest)) {
        snprintf(hash, sizeof(hash), "%016" PRIx64, hash_text(node, 0));
        node = hash;
    }
    strcpy(call->guest, call->client); /* A canonical address has at most 39 characters, which leaves room. */
    strcat(call->guest, GUEST_SEPARATOR);
    snprintf(call->guest + len, sizeof(call->guest) - len, "%s", node);
}

void consul_identify_client(struct http_call *call)
{
    const struct http_request *request = call->request;
    if (request->forwarded_for == NULL || !parse_forwarded_for(request->forwarded_for, call->client))
        CSTR_COPY(call->client, cstr_or_empty(request->peer));
    if (is_local_client(call->server, call->client))
        call->client[0] = '\0';
    call->guest[0] = '\0';
    if (is_from_guest(call))
        name_guest(call);
}

const char *consul_client_id(const struct http_call *call)
{
    return call->guest[0] != '\0' ? call->guest : call->client;
}

const char *consul_client_host(const struct http_call *call)
{
    if (call->client[0] == '\0')
        return call->server->node;
    return host_at(call->server, consul_client_id(call));
}

const char *consul_agent_name(const struct http_call *call)
{
    return call->server->has_agent_per_host ? consul_client_host(call) : call->server->node;
}

const char *consul_agent_address(const struct http_call *call)
{
    if (call->server->has_agent_per_host && call->client[0] != '\0')
        return call->client;
    return call->server->node_address;
}

const char *consul_node_host(const struct http_server *s, const char *node)
{
    if (consul_is_server(s, node) || (s->nodes != NULL && s->nodes->find(s->nodes, node) != NULL))
        return NULL;
    /* An unknown name may be the ID of a node, or that of a server which has left the cluster. */
    bool is_name = s->nodes == NULL && strlen(node) != CONSUL_NODE_ID_MAX - 1;
    return is_name || http_ids_node_instance(s, node) != NULL ? node : NULL;
}

const char *consul_agent_host(const struct http_call *call)
{
    return consul_is_server(call->server, consul_agent_name(call)) ? NULL : call->client;
}

void consul_limit_to_node(const struct http_call *call, struct registry_cursor *walk)
{
    registry_walk_host(walk, consul_node_host(call->server, call->args[0]));
}

void consul_limit_to_agent(const struct http_call *call, struct registry_cursor *walk)
{
    registry_walk_host(walk, consul_agent_host(call));
}

/* ── instances ── */

bool consul_is_external(const struct instance *i)
{
    return i != NULL && spec_meta(i->spec, META_NODE) != NULL;
}

/* Returns the server at which the instance was registered or, if that is not recorded, its owner. */
static const char *server_of(const struct http_server *s, const struct instance *i)
{
    const char *registered_at = attribute_text(i->spec, ATTRIBUTE_NODE);
    if (s->nodes != NULL && registered_at != NULL)
        return registered_at;
    return i->remote_owner != NULL ? i->remote_owner->name : s->node;
}

const char *consul_keeper_address(const struct instance_spec *spec)
{
    bool is_from_agent = attribute_count(spec, ATTRIBUTE_HOST_NAME) > 0 && spec_has_keeper(spec);
    if (!is_from_agent || !keeper_host_is_remote(spec_keeper_host(spec)))
        return NULL;
    return spec_keeper_host(spec);
}

const char *consul_registrant_host(const struct http_server *s, const struct instance *i)
{
    const char *address = consul_keeper_address(i->spec);
    if (address == NULL)
        address = attribute_text(i->spec, ATTRIBUTE_CLIENT);
    if (address == NULL || is_local_client(s, address))
        return server_of(s, i);
    return host_at(s, address);
}

const char *consul_former_host(const struct http_server *s, struct instance_spec *spec)
{
    return consul_registrant_host(s, &(struct instance){.spec = spec});
}

const char *consul_node_name(const struct http_server *s, const struct instance *i)
{
    if (i == NULL)
        return s->node;
    const char *external = spec_meta(i->spec, META_NODE);
    if (external != NULL)
        return external;
    if (attribute_count(i->spec, ATTRIBUTE_HOST_NAME) == 0 && !s->has_agent_per_host)
        return server_of(s, i);
    const char *name = registry_host_name(s->deps->registry, i->spec);
    /* Here a server also goes by its ID, and a host without a name by its address. Only the connection shows those. */
    if (name == NULL || consul_is_server(s, name) || address_is_ip(name))
        return consul_registrant_host(s, i);
    return name;
}

bool consul_is_on_reserved_node(const struct http_server *s, const struct instance *i)
{
    const char *node = spec_meta(i->spec, META_NODE);
    return node != NULL && !i->spec->is_by_admin && registry_name_is_reserved(s->deps->registry, node, i->spec);
}

const char *consul_node_address(const struct instance *i, char buffer[ADDRESS_TEXT_MAX])
{
    const char *address = spec_meta(i->spec, META_NODE_ADDRESS);
    if (address == NULL)
        address = attribute_text(i->spec, ATTRIBUTE_HOST_ADDRESS);
    if (address != NULL)
        return address;
    const char *client = attribute_text(i->spec, ATTRIBUTE_CLIENT);
    if (client == NULL)
        return spec_target(i->spec, NULL, buffer);
    cstr_copy_until(buffer, ADDRESS_TEXT_MAX, client, GUEST_SEPARATOR);
    return buffer;
}

/* The author matters only where tokens compete for a name. */
uint64_t consul_node_description(const struct instance *i, uint64_t key)
{
    const struct instance_spec *spec = i->spec;
    char address[ADDRESS_TEXT_MAX];
    uint64_t hash = hash_text(consul_node_address(i, address), key);
    hash = hash_text(cstr_or_empty(attribute_text(spec, ATTRIBUTE_CLIENT)), hash);
    hash = hash_text(cstr_or_empty(attribute_text(spec, ATTRIBUTE_HOST_NAME)), hash);
    if (consul_is_external(i) || attribute_count(spec, ATTRIBUTE_HOST_NAME) > 0) {
        hash = hash_text(spec_has_keeper(spec) ? spec_keeper_host(spec) : "", hash);
        hash += attribute_number(spec, ATTRIBUTE_HOST_RANK);
        hash = hash_text(cstr_or_empty(spec_author(spec)), hash);
    }
    for (uint16_t k = 0; k < spec->n_meta; k++) {
        const struct meta *m = &spec->more->meta[k];
        if (ascii_has_prefix(m->key, META_NODE))
            hash = hash_text(m->value, hash_text(m->key, hash));
    }
    return hash;
}

bool consul_is_on_server(const struct http_server *s, const struct instance *i)
{
    return !consul_is_external(i) && strcmp(server_of(s, i), s->node) == 0;
}

bool consul_is_on_agent(const struct http_call *call, const struct instance *i)
{
    const struct http_server *s = call->server;
    if (!s->has_agent_per_host)
        return consul_is_on_server(s, i);
    if (consul_is_external(i))
        return false;
    const char *host = consul_registrant_host(s, i);
    /* Some instances, such as those of a guest's rollcall agent, record only its address. */
    if (call->guest[0] != '\0' && strcmp(host, call->client) == 0)
        return consul_is_on_server(s, i);
    return strcmp(host, consul_client_host(call)) == 0;
}

/* Returns the server that runs on `host`, or `called` if the host is a guest, or NULL for a remote host. */
static const char *home_of(const struct http_server *s, const char *host, const char *called)
{
    if (strstr(host, GUEST_SEPARATOR) != NULL)
        return called;
    return consul_is_server(s, host) ? host : NULL;
}

bool consul_may_be_same_host(const struct http_call *call, const struct instance *i)
{
    const struct http_server *s = call->server;
    if (consul_is_external(i))
        return false;
    if (attribute_count(i->spec, ATTRIBUTE_NODE) == 0)
        return true;
    const char *of_caller = home_of(s, consul_client_host(call), s->node);
    const char *of_instance = home_of(s, consul_registrant_host(s, i), server_of(s, i));
    return of_caller == NULL || of_instance == NULL || strcmp(of_caller, of_instance) == 0;
}

bool consul_has_agent_address(const struct http_call *call, const struct instance *i)
{
    const char *address = consul_agent_address(call);
    struct override_host host;
    if (host_is_loopback(address)) /* Every host has that address. */
        return false;
    if (call->guest[0] != '\0' && !consul_may_be_same_host(call, i))
        return false;
    return override_host_parse(address, &host, NULL) == 0 && override_host_has(&host, i);
}
