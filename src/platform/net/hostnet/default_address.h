/* The host's default address as the server uses and reports it: the configured one, or the result of choice.h. */
#ifndef PLATFORM_NET_HOSTNET_DEFAULT_ADDRESS_H
#define PLATFORM_NET_HOSTNET_DEFAULT_ADDRESS_H

#include "base/metrics.h"
#include "platform/net/hostnet/choice.h"

#define DEFAULT_ADDRESS_REASON_MAX 256

/* The first that other hosts can reach decides. DNS comes first, because its clients get the address. */
enum listener_protocol { PROTOCOL_DNS, PROTOCOL_REGISTRY, PROTOCOL_HTTP, PROTOCOL_HTTPS, N_PROTOCOLS };

struct default_address { /* initially zero */
    /* For service files. Only a configured one can be a host name or an "IPv4,IPv6" pair. */
    char text[ADDRESS_TEXT_MAX];
    /* For clients on this host: the first address of `text`. If that is not configured and the server listens only on
     * loopback, this is 127.0.0.1, because programs that are used only locally often listen only there. */
    char for_local_clients[ADDRESS_TEXT_MAX];
    char reason[DEFAULT_ADDRESS_REASON_MAX];
    bool is_configured, is_ambiguous;
    struct hostnet_ip last_chosen; /* The last result of the rule, other than 127.0.0.1. */
    struct hostnet_ip by_listener; /* The last result of the rule if the listeners gave it, otherwise absent. */
    char better[ADDRESS_TEXT_MAX]; /* The address that the listeners would give if none were kept, or "". */
};

struct default_address_options {
    const char *services_address; /* [registry] services_address, or NULL */
    struct hostnet_ip node;       /* the address at which cluster nodes on other hosts reach this one; may be absent */
    struct hostnet_ip kept;       /* The listeners do not move the default away from this one; may be absent. */
    struct hostnet_listeners listeners[N_PROTOCOLS];
};

/* Brings `a` up to date. Returns true if the address has changed, or has become or stopped being ambiguous. */
bool default_address_update(struct default_address *a, const struct hostnet *h,
                            const struct default_address_options *o);

extern const struct metric_table default_address_metrics;
void default_address_collect(const struct default_address *a, struct metric_sink *sink);

#endif
