/* Chooses the address and the ports under which clients reach a container. rollcall-agent(8) states the rules. */
#ifndef AGENT_CONTAINER_ENDPOINT_H
#define AGENT_CONTAINER_ENDPOINT_H

#include "agent/container/labels.h"

/* Where the agent runs. */
struct agent_location {
    const char *host_address;  /* what SOURCE_HOST_ADDRESS stands for */
    const char *route_address; /* that of the default route if `host_address` is on loopback by default, or else NULL */
    bool is_host_unknown;      /* `host_address` is that of the agent's container, and not the host's. */
    bool is_address_chosen;    /* `host_address` is the agent's choice, and not the operator's. */
    json_t *networks;          /* NetworkSettings.Networks of the agent's container, or NULL */
    json_t *reach; /* api_network_reach as [IPv4, IPv6] by network ID. A network that it lacks is open to all. */
    bool is_routable_only;
};

#define PORT_CHOICES_MAX 16

/* The TCP ports that may become the main port, with the best first. There are none if the agent cannot probe them. */
struct port_choices {
    struct {
        uint16_t inner;  /* inside the container */
        uint16_t probed; /* at the probe address */
    } ports[PORT_CHOICES_MAX];
    size_t n, main;
    bool is_borrowed; /* The container has no ports of its own, and this is one of its network's provider. */
    bool is_optional; /* Only the image or EXPOSE has mentioned them, so the container may not be a server at all. */
};

struct endpoint {
    char address[ADDRESS_TEXT_MAX];  /* may be SOURCE_HOST_ADDRESS, or "" if nothing is to be registered */
    struct container_port inner;     /* the main port inside the container */
    uint16_t port;                   /* the main port at `address` */
    uint16_t ports[LABELS_LIST_MAX]; /* each of labels.ports at `address`, or 0 if it cannot be reached there */

    /* The IP address at which the agent reaches the container, SOURCE_HOST_ADDRESS, or "" if there is none. */
    char probe_address[IP_ADDRESS_TEXT_MAX];
    /* If `address` is `probe_address` and the container's IPv6 address beside it, the latter; otherwise "". */
    char probe_ipv6[IP_ADDRESS_TEXT_MAX];
    enum {
        ENDPOINT_DIRECT,  /* All ports of `probe_address` are the container's. */
        ENDPOINT_SHARED,  /* The container uses the host's network. */
        ENDPOINT_PROXIED, /* The container has no address, as with rootless Podman, but has published ports. */
    } access;
    struct port_choices choices;
};

struct translation_input {
    const json_t *container; /* GET /containers/ID/json */
    const json_t *provider;  /* the same for api_network_provider(container), or else `container` */
    const json_t *inherited; /* labels_of_image, or NULL to accept the image's labels */
    bool uses_compose;
    uint16_t open_port; /* the port inside the container that has last accepted a connection, or 0 */
    struct agent_location agent;
};

/* Appends warnings to `warnings`, one per line. Returns 0 or ERR_BADARG. */
int endpoint_choose(const struct translation_input *in, const struct labels *l, struct endpoint *out,
                    struct buf *warnings, struct err *e) MUST_CHECK;
/* Returns the port of ep->probe_address that leads to the container's port `inner`, or 0 if there is none that is
 * known to belong to this container. */
uint16_t endpoint_probe_port(const struct endpoint *ep, const struct translation_input *in, const struct labels *l,
                             struct container_port inner);

#endif
