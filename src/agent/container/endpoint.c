/* Chooses the address and the ports under which a container is registered.
 *
 * An instance has one address, so the main port decides between the host's and the container's, and the named ports
 * must follow. Docker's HostConfig.PortBindings lacks random ports and its top-level IPAddress is gone in API 1.52, so
 * everything comes from NetworkSettings.Ports and NetworkSettings.Networks.
 *
 * The choice of a network has no memory. Podman does not report which one came first, so an agent that remembered it
 * would change the address at its next restart instead. */
#include "agent/container/endpoint.h"

#include <arpa/inet.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "agent/container/api.h"
#include "agent/container/objects.h"
#include "agent/source.h"
#include "base/minmax.h"
#include "base/text/cstr.h"

#define PORT_KEY_SIZE sizeof("65535/tcp")
#define PROXY_ADVICE  "behind this host's proxy, set rollcall.address=host and rollcall.port=0"
#define MESH_ADVICE   "publish its port with mode=host, as in --publish mode=host,published=8080,target=80"

struct port_binding {
    char address[IP_ADDRESS_TEXT_MAX]; /* may be SOURCE_HOST_ADDRESS */
    uint16_t port;                     /* 0 if there is no binding */
};

static bool is_ip_address(int family, const char *text)
{
    struct in6_addr bytes;
    return inet_pton(family, text, &bytes) == 1;
}

static bool label_is(const char *value, const char *keyword)
{
    return value != NULL && strcmp(value, keyword) == 0;
}

/* ── published ports ── */

static const char *port_key(struct container_port port, char out[PORT_KEY_SIZE])
{
    snprintf(out, PORT_KEY_SIZE, "%u/%s", port.number, port.is_udp ? "udp" : "tcp");
    return out;
}

static const json_t *bindings_of(const json_t *provider, struct container_port port)
{
    char key[PORT_KEY_SIZE];
    return json_object_get(object_child(provider, "NetworkSettings", "Ports"), port_key(port, key));
}

/* Returns the address under which other hosts reach a binding to `host_ip`, or NULL if they cannot. */
static const char *reachable_address(const char *host_ip, const struct agent_location *agent)
{
    const char *comma = strchr(agent->host_address, ',');
    const char *host_v6 = comma != NULL ? comma + 1 : agent->host_address;
    bool is_wildcard = *host_ip == '\0' || strcmp(host_ip, "0.0.0.0") == 0;
    bool is_v6_wildcard = strcmp(host_ip, "::") == 0;
    if ((is_wildcard || is_v6_wildcard) && agent->is_host_unknown)
        return NULL;
    if (is_v6_wildcard)
        return is_ip_address(AF_INET6, host_v6) ? host_v6 : NULL;
    if (is_wildcard) {
        bool lacks_family = *host_ip != '\0' && is_ip_address(AF_INET6, agent->host_address);
        return lacks_family ? NULL : SOURCE_HOST_ADDRESS;
    }
    if (!is_ip_address(AF_INET, host_ip) && !is_ip_address(AF_INET6, host_ip))
        return NULL;
    return host_is_loopback(host_ip) ? NULL : host_ip;
}

/* Finds a binding of `port` that other hosts can reach, at `address` unless that is NULL. Prefers the host's usual
 * address, and IPv4, which Docker lists first and may give another port than IPv6. */
static struct port_binding find_binding(const json_t *provider, struct container_port port, const char *address,
                                        const struct agent_location *agent)
{
    struct port_binding best = {0};
    size_t i;
    const json_t *item;
    json_array_foreach (bindings_of(provider, port), i, item) {
        const char *reachable = reachable_address(object_text(item, "HostIp"), agent);
        struct container_port published;
        if (reachable == NULL || !container_port_parse(object_text(item, "HostPort"), &published))
            continue;
        bool is_wildcard = strcmp(reachable, SOURCE_HOST_ADDRESS) == 0;
        if (address != NULL && !is_wildcard && strcmp(reachable, address) != 0)
            continue;
        if (best.port == 0 || is_wildcard) {
            CSTR_COPY(best.address, reachable);
            best.port = published.number;
        }
        if (is_wildcard)
            break;
    }
    return best;
}

static bool is_only_on_loopback(const json_t *provider, struct container_port port)
{
    const json_t *bindings = bindings_of(provider, port);
    for (size_t i = 0; i < json_array_size(bindings); i++) {
        const char *host_ip = object_text(json_array_get(bindings, i), "HostIp");
        bool is_wildcard = strcmp(host_ip, "0.0.0.0") == 0 || strcmp(host_ip, "::") == 0;
        if (is_wildcard || !host_is_loopback(host_ip))
            return false;
    }
    return json_array_size(bindings) > 0;
}

static void warn_of_named_port(struct container_port port, struct buf *warnings)
{
    buf_printf(warnings,
               "the named port %u is left out, because it is not published like the main port; publish it, or set "
               "rollcall.address=container\n",
               port.number);
}

/* ── the main port ── */

static bool is_named(const struct labels *l, struct container_port port)
{
    for (size_t i = 0; i < l->n_ports; i++)
        if (l->ports[i].port.number == port.number && l->ports[i].port.is_udp == port.is_udp)
            return true;
    return false;
}

#define PORT_NUMBER 0xffffU /* the bits of a rank that are no penalty */

/* Each penalty outweighs all smaller ones together, and any port number. A port that is published only on loopback is
 * not rejected, because that is common for debugging, and the other containers still need the service. */
enum port_penalty {
    PORT_UDP = 1 << 16,
    PORT_ON_LOOPBACK = 1 << 17,
    PORT_UNPUBLISHED = 1 << 18,
    PORT_NAMED = 1 << 19,
};

/* The candidate with the lowest rank becomes the main port. */
static uint32_t port_rank(const json_t *provider, const struct labels *l, struct container_port port)
{
    uint32_t rank = port.number;
    if (is_named(l, port))
        rank += PORT_NAMED;
    if (json_array_size(bindings_of(provider, port)) == 0)
        rank += PORT_UNPUBLISHED;
    if (is_only_on_loopback(provider, port))
        rank += PORT_ON_LOOPBACK;
    if (port.is_udp)
        rank += PORT_UDP;
    return rank;
}

/* Returns the lowest rank above `after` among the keys of `ports`, or UINT32_MAX. */
static uint32_t next_rank(json_t *ports, const json_t *provider, const struct labels *l, uint32_t after)
{
    uint32_t best = UINT32_MAX;
    const char *key;
    const json_t *value;
    json_object_foreach (ports, key, value) {
        struct container_port port;
        if (!container_port_parse(key, &port) || port.number == 0)
            continue;
        uint32_t rank = port_rank(provider, l, port);
        if (rank > after && rank < best)
            best = rank;
    }
    return best;
}

static uint32_t next_own_rank(const struct translation_input *in, const struct labels *l, uint32_t after)
{
    uint32_t exposed = next_rank(object_child(in->container, "Config", "ExposedPorts"), in->provider, l, after);
    if (in->container != in->provider) /* The ports of a shared namespace may belong to any of its containers. */
        return exposed;
    uint32_t listed = next_rank(object_child(in->provider, "NetworkSettings", "Ports"), in->provider, l, after);
    return MIN(exposed, listed);
}

/* Sets ep->inner and the inner ports of ep->choices. The choices have equal penalties, so that an internal port cannot
 * stand in for a published one that has failed. */
static void choose_port(const struct translation_input *in, const struct labels *l, struct endpoint *ep)
{
    struct port_choices *c = &ep->choices;
    if (l->has_port) {
        ep->inner = l->port;
        c->ports[c->n++].inner = l->port.number;
        return;
    }

    uint32_t best = next_own_rank(in, l, 0);
    c->is_borrowed = best == UINT32_MAX;
    if (c->is_borrowed)
        best = next_rank(object_child(in->provider, "NetworkSettings", "Ports"), in->provider, l, 0);
    if (best == UINT32_MAX)
        return;

    uint32_t rank = best;
    while (c->n < PORT_CHOICES_MAX && (rank & ~PORT_NUMBER) == (best & ~PORT_NUMBER)) {
        uint16_t number = rank & PORT_NUMBER;
        if (number == in->open_port)
            c->main = c->n;
        c->ports[c->n++].inner = number;
        rank = next_own_rank(in, l, rank);
    }

    ep->inner = (struct container_port){.number = c->ports[c->main].inner, .is_udp = (best & PORT_UDP) != 0};
    c->is_optional = (best & PORT_UNPUBLISHED) != 0 && l->n_ports == 0 && l->n_checks == 0;
}

/* ── the container's address ── */

/* Compose prefixes the names of networks with the project. */
static bool network_has_name(const char *network, const char *name, const json_t *provider)
{
    if (strcmp(network, name) == 0)
        return true;
    const char *project = object_text(object_child(provider, "Config", "Labels"), "com.docker.compose.project");
    size_t len = strlen(project);
    return strncmp(network, project, len) == 0 && network[len] == '_' && strcmp(network + len + 1, name) == 0;
}

/* Podman states the mode "bridge" whatever the network is, so its default network is the best guess. */
static bool is_first_network(const json_t *provider, const char *name)
{
    const char *mode = object_text(json_object_get(provider, "HostConfig"), "NetworkMode");
    if (strcmp(mode, "default") == 0 || strcmp(mode, "bridge") == 0)
        return strcmp(name, "bridge") == 0 || strcmp(name, "podman") == 0;
    return strcmp(name, mode) == 0;
}

/* `network` is a member of NetworkSettings.Networks. */
static enum api_reach reach_of(const json_t *network, bool is_ipv6, const struct agent_location *agent)
{
    const json_t *families = json_object_get(agent->reach, object_text(network, "NetworkID"));
    return families != NULL ? (enum api_reach)json_integer_value(json_array_get(families, is_ipv6)) : API_REACH_ALL;
}

static bool is_ingress(const json_t *provider, const char *name, const struct agent_location *agent)
{
    const json_t *network = json_object_get(object_child(provider, "NetworkSettings", "Networks"), name);
    return reach_of(network, false, agent) == API_REACH_MESH;
}

/* Each penalty outweighs all smaller ones together. */
enum network_penalty {
    NETWORK_NOT_FIRST = 1,
    NETWORK_WITHOUT_AGENT = 2,
    NETWORK_INGRESS = 4,
};

static unsigned network_rank(const json_t *provider, const char *name, const struct agent_location *agent)
{
    unsigned rank = 0;
    if (json_object_get(agent->networks, name) == NULL)
        rank += NETWORK_WITHOUT_AGENT;
    if (is_ingress(provider, name, agent))
        rank += NETWORK_INGRESS;
    if (!is_first_network(provider, name))
        rank += NETWORK_NOT_FIRST;
    return rank;
}

/* Returns the name of the best network on which the container has an address, or NULL. `wanted` may be NULL. */
static const char *choose_network(const json_t *provider, const char *wanted, const struct agent_location *agent)
{
    const char *best = NULL;
    unsigned best_rank = UINT_MAX;
    const char *name;
    const json_t *network;
    json_object_foreach (object_child(provider, "NetworkSettings", "Networks"), name, network) {
        if (!api_has_address(network) || (wanted != NULL && !network_has_name(name, wanted, provider)))
            continue;
        unsigned rank = network_rank(provider, name, agent);
        bool wins_tie = best != NULL && rank == best_rank && strcmp(name, best) < 0;
        if (rank < best_rank || wins_tie) {
            best = name;
            best_rank = rank;
        }
    }
    return best;
}

/* Writes the container's addresses on a network to ep->address, and the first of them to ep->probe_address. */
static void use_network(const json_t *provider, const char *name, struct endpoint *ep)
{
    const json_t *network = json_object_get(object_child(provider, "NetworkSettings", "Networks"), name);
    const char *v4 = object_text(network, "IPAddress");
    const char *v6 = object_text(network, "GlobalIPv6Address");
    bool has_v4 = is_ip_address(AF_INET, v4);
    CSTR_COPY(ep->probe_address, has_v4 ? v4 : v6);
    if (has_v4 && is_ip_address(AF_INET6, v6))
        snprintf(ep->address, sizeof(ep->address), "%s,%s", v4, v6);
    else
        CSTR_COPY(ep->address, ep->probe_address);
}

/* On a routed bridge, publishing opens the container's own port, so the binding has none of the host. */
static bool is_routed(const json_t *provider, struct container_port port, bool is_ipv6)
{
    size_t i;
    const json_t *item;
    json_array_foreach (bindings_of(provider, port), i, item)
        if (*object_text(item, "HostPort") == '\0' && is_ip_address(AF_INET6, object_text(item, "HostIp")) == is_ipv6)
            return true;
    return false;
}

/* Returns the container's address of one family on `network` if other hosts can reach `port` there, or else "". */
static const char *routable_address(const struct translation_input *in, const json_t *network,
                                    struct container_port port, bool is_ipv6)
{
    enum api_reach reach = in->agent.is_routable_only ? reach_of(network, is_ipv6, &in->agent) : API_REACH_ALL;
    bool is_open = reach == API_REACH_ALL || (reach == API_REACH_PUBLISHED && is_routed(in->provider, port, is_ipv6));
    const char *address = object_text(network, is_ipv6 ? "GlobalIPv6Address" : "IPAddress");
    return is_open && is_ip_address(is_ipv6 ? AF_INET6 : AF_INET, address) ? address : "";
}

/* Sets ep->address to what other hosts can reach on a network, and leaves out the named ports that are closed there.
 * Returns false if that is nothing. */
static bool use_routable_addresses(const struct translation_input *in, const struct labels *l, const json_t *network,
                                   struct endpoint *ep, struct buf *warnings)
{
    struct container_port port = ep->inner.number == 0 && l->n_ports > 0 ? l->ports[0].port : ep->inner;
    const char *v4 = routable_address(in, network, port, false);
    const char *v6 = routable_address(in, network, port, true);
    snprintf(ep->address, sizeof(ep->address), "%s%s%s", v4, *v4 != '\0' && *v6 != '\0' ? "," : "", v6);
    if (ep->address[0] == '\0')
        return false;
    for (size_t i = 0; i < l->n_ports; i++) {
        if (*routable_address(in, network, l->ports[i].port, *v4 == '\0') != '\0')
            continue;
        ep->ports[i] = 0;
        warn_of_named_port(l->ports[i].port, warnings);
    }
    return true;
}

/* Keeps those addresses on the network `chosen` that other hosts can use, or else takes another network's, or "". */
static void use_routable_network(const struct translation_input *in, const struct labels *l, const char *chosen,
                                 struct endpoint *ep, struct buf *warnings)
{
    json_t *networks = object_child(in->provider, "NetworkSettings", "Networks");
    if (use_routable_addresses(in, l, json_object_get(networks, chosen), ep, warnings)) {
        CSTR_COPY_UNTIL(ep->probe_address, ep->address, ",");
        return;
    }
    const char *name;
    const json_t *network;
    json_object_foreach (networks, name, network) /* Probes stay on the bridge: a host cannot reach its own macvlan. */
        if (use_routable_addresses(in, l, network, ep, warnings))
            return;
    buf_printf(warnings,
               "other hosts cannot reach it at its bridge address %s, so it is skipped; "
               "publish its port beyond loopback, or set rollcall.address=container; " PROXY_ADVICE "\n",
               ep->probe_address);
}

static int reject_network(const json_t *provider, const char *wanted, struct err *e)
{
    char names[ERR_TEXT_MAX / 2] = "";
    const char *name;
    const json_t *network;
    json_object_foreach (object_child(provider, "NetworkSettings", "Networks"), name, network) {
        size_t len = strlen(names);
        if (api_has_address(network))
            snprintf(names + len, sizeof(names) - len, "%s%s", len > 0 ? ", " : "", name);
    }
    return err_set(e, ERR_BADARG, "invalid label rollcall.network=\"%.48s\": the container's networks are: %s", wanted,
                   names[0] != '\0' ? names : "none");
}

/* ── the endpoint ── */

static bool has_explicit_address(const struct labels *l)
{
    return l->address != NULL && !label_is(l->address, "container") && !label_is(l->address, "host");
}

static void use_inner_ports(const struct labels *l, struct endpoint *ep)
{
    ep->port = ep->inner.number;
    for (size_t i = 0; i < l->n_ports; i++)
        ep->ports[i] = l->ports[i].port.number;
}

static void use_published_ports(const json_t *provider, const struct labels *l, const struct agent_location *agent,
                                const struct port_binding *binding, struct endpoint *ep, struct buf *warnings)
{
    CSTR_COPY(ep->address, binding->address);
    ep->port = binding->port;
    for (size_t i = 0; i < l->n_ports; i++) {
        ep->ports[i] = find_binding(provider, l->ports[i].port, binding->address, agent).port;
        if (ep->ports[i] == 0)
            warn_of_named_port(l->ports[i].port, warnings);
    }
}

static int choose_on_host_network(const struct labels *l, const struct agent_location *agent, struct endpoint *ep,
                                  struct err *e)
{
    if (agent->is_host_unknown && !has_explicit_address(l))
        return err_set(e, ERR_BADARG,
                       "the container uses the host's network, but the agent runs in a container and "
                       "does not know the host's address; give the agent --address");
    ep->access = ENDPOINT_SHARED;
    strcpy(ep->address, SOURCE_HOST_ADDRESS);
    if (!agent->is_host_unknown)
        strcpy(ep->probe_address, SOURCE_HOST_ADDRESS);
    use_inner_ports(l, ep);
    return 0;
}

/* Returns the binding of the main port that is to be advertised, if any. ep->address is still the container's. */
static struct port_binding choose_binding(const json_t *provider, const struct labels *l,
                                          const struct agent_location *agent, const struct endpoint *ep)
{
    bool is_own_address = has_explicit_address(l) && strcmp(l->address, ep->probe_address) == 0;
    bool is_network_chosen = l->network != NULL && l->address == NULL;
    if (label_is(l->address, "container") || is_own_address || is_network_chosen)
        return (struct port_binding){0};
    if (has_explicit_address(l)) {
        struct port_binding binding = find_binding(provider, ep->inner, l->address, agent);
        if (binding.port != 0)
            return binding;
    }
    return find_binding(provider, ep->inner, NULL, agent);
}

/* Other containers cannot reach the host's loopback address. If that is the address of `binding`, this changes both
 * the binding and `view` to the address of the default route, provided that the port is published there. */
static void prefer_route_address(const json_t *provider, struct container_port port, struct agent_location *view,
                                 struct port_binding *binding)
{
    if (view->route_address == NULL || strcmp(binding->address, SOURCE_HOST_ADDRESS) != 0)
        return;
    struct agent_location routed = *view;
    routed.host_address = view->route_address;
    struct port_binding found = find_binding(provider, port, routed.host_address, &routed);
    /* Podman lists no family for a port on all addresses, and forwards IPv6 only to containers that have it. */
    bool is_published = is_ip_address(AF_INET, routed.host_address) || strcmp(found.address, routed.host_address) == 0;
    if (!is_published)
        return;
    *view = routed;
    *binding = found;
    CSTR_COPY(binding->address, routed.host_address);
}

static int reject_unpublished(const struct endpoint *ep, const struct agent_location *agent, struct err *e)
{
    if (agent->is_host_unknown)
        return err_set(e, ERR_BADARG,
                       "the agent runs in a container and does not know the host's address; give the "
                       "agent --address");
    return err_set(e, ERR_BADARG,
                   "label rollcall.address=host: port %u is not published on an address that other hosts can reach; "
                   "publish it, or remove the label; behind this host's proxy, add rollcall.port=0",
                   ep->inner.number);
}

static int choose_on_own_network(const struct translation_input *in, const struct labels *l, struct endpoint *ep,
                                 struct buf *warnings, struct err *e)
{
    const json_t *provider = in->provider;
    const struct agent_location *agent = &in->agent;
    const char *network = choose_network(provider, l->network, agent);
    if (network != NULL)
        use_network(provider, network, ep);
    else if (l->network != NULL)
        return reject_network(provider, l->network, e);

    struct agent_location view = *agent;
    if (has_explicit_address(l))
        view.is_host_unknown = false; /* The label supplies the address. */
    struct port_binding binding = choose_binding(provider, l, &view, ep);
    if (binding.port != 0) {
        if (network == NULL && !agent->is_host_unknown) {
            ep->access = ENDPOINT_PROXIED;
            strcpy(ep->probe_address, binding.address);
        }
        if (!has_explicit_address(l))
            prefer_route_address(provider, ep->inner, &view, &binding);
        use_published_ports(provider, l, &view, &binding, ep, warnings);
        return 0;
    }

    bool has_only_ingress = network != NULL && l->network == NULL && is_ingress(provider, network, agent);
    use_inner_ports(l, ep);
    if (label_is(l->address, "host")) {
        if (ep->inner.number != 0 && has_only_ingress)
            return err_set(e, ERR_BADARG,
                           "label rollcall.address=host: Swarm's routing mesh hides the port; " MESH_ADVICE);
        if (ep->inner.number != 0 || agent->is_host_unknown)
            return reject_unpublished(ep, agent, e);
        use_published_ports(provider, l, agent, &(struct port_binding){.address = SOURCE_HOST_ADDRESS}, ep, warnings);
        return 0;
    }
    if (network == NULL && !has_explicit_address(l))
        return err_set(e, ERR_BADARG,
                       "the container has neither an address nor a port that other hosts can reach; "
                       "connect it to a network, or publish its port on more than loopback; " PROXY_ADVICE);

    if (has_only_ingress && !has_explicit_address(l)) {
        buf_printf(warnings,
                   "no host can reach it at %s on Swarm's ingress network, so it is not registered; " MESH_ADVICE "\n",
                   ep->probe_address);
        ep->address[0] = '\0';
        return 0;
    }

    bool is_requested = l->address != NULL || l->network != NULL;
    if (!is_requested)
        use_routable_network(in, l, network, ep, warnings);

    if (ep->address[0] == '\0' || !is_only_on_loopback(provider, ep->inner))
        return 0;
    bool is_intended = is_requested || agent->is_host_unknown;
    if (has_explicit_address(l) && strcmp(l->address, ep->probe_address) != 0)
        buf_printf(warnings,
                   "port %u is published only on loopback, so rollcall.address is registered with the container's own "
                   "port; publish it on that address, or remove the label\n",
                   ep->inner.number);
    else if (!is_intended)
        buf_printf(warnings,
                   "port %u is published only on loopback, so the container's address is registered; publish it on "
                   "another address, or set rollcall.address=container; " PROXY_ADVICE "\n",
                   ep->inner.number);
    return 0;
}

static uint16_t reach_port(const struct endpoint *ep, const struct translation_input *in, struct container_port inner)
{
    if (ep->probe_address[0] == '\0')
        return 0;
    if (ep->access == ENDPOINT_PROXIED)
        return find_binding(in->provider, inner, ep->probe_address, &in->agent).port;
    return inner.number;
}

int endpoint_choose(const struct translation_input *in, const struct labels *l, struct endpoint *out,
                    struct buf *warnings, struct err *e)
{
    const json_t *provider = in->provider;
    const struct agent_location *agent = &in->agent;
    *out = (struct endpoint){0};
    choose_port(in, l, out);

    bool has_lost_provider = api_network_provider(in->container) != NULL && !api_read_state(provider).is_running;
    if (has_lost_provider)
        return err_set(e, ERR_BADARG, "the container whose network it has joined does not run; restart both");

    int rc;
    if (api_uses_host_network(provider))
        rc = choose_on_host_network(l, agent, out, e);
    else
        rc = choose_on_own_network(in, l, out, warnings, e);
    if (has_explicit_address(l))
        CSTR_COPY(out->address, l->address);

    size_t len = strlen(out->probe_address);
    bool is_own_pair = strncmp(out->address, out->probe_address, len) == 0 && out->address[len] == ',';
    if (is_own_pair && !has_explicit_address(l))
        CSTR_COPY(out->probe_ipv6, out->address + len + 1);

    bool has_host_address = rc == 0 && strcmp(out->address, SOURCE_HOST_ADDRESS) == 0;
    bool has_only_loopback = host_is_loopback(agent->host_address) && agent->route_address == NULL;
    if (has_host_address && agent->is_address_chosen && has_only_loopback)
        buf_printf(warnings,
                   "the host's address is %s, which other hosts and containers cannot reach; give the agent "
                   "--address, or address under [agent] in client.conf\n",
                   agent->host_address);
    /* A published port may have no listener for the address to follow. See prefer_route_address. */
    if (has_host_address && host_is_loopback(agent->host_address) && !api_uses_host_network(provider))
        CSTR_COPY(out->address, agent->host_address);

    struct port_choices *c = &out->choices;
    if (out->inner.is_udp || reach_port(out, in, out->inner) == 0)
        *c = (struct port_choices){0};
    for (size_t i = 0; i < c->n; i++)
        c->ports[i].probed = reach_port(out, in, (struct container_port){.number = c->ports[i].inner});
    return rc;
}

uint16_t endpoint_probe_port(const struct endpoint *ep, const struct translation_input *in, const struct labels *l,
                             struct container_port inner)
{
    bool is_registered = inner.number == ep->inner.number || is_named(l, inner);
    if (ep->access == ENDPOINT_SHARED && !is_registered)
        return 0;
    return reach_port(ep, in, inner);
}
