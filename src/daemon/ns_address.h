/* Chooses the addresses of ns.DOMAIN, which resolvers prefer to those in a delegation or a stub zone. Each server makes
 * an offer of its own addresses, and all nodes of a cluster apply the same rule to the offers.
 *
 * A node that named only itself would make resolvers depend on it. A name for each node would work too, but would
 * change the NS set with every replaced host. */
#ifndef DAEMON_NS_ADDRESS_H
#define DAEMON_NS_ADDRESS_H

#include "model/registry/registry.h"
#include "platform/net/hostnet/hostnet.h"
#include "platform/net/sockets.h"

struct ns_addresses {
    uint8_t v4[CONFIG_LIST_MAX][4], v6[CONFIG_LIST_MAX][16];
    size_t n_v4, n_v6;
};

struct ns_host {
    const struct sockets *sockets;
    const struct hostnet *network;
    const char *node_address;    /* The IP address that other nodes connect to, or "". */
    const char *default_address; /* As in struct default_address. */
};

/* Writes this server's offer: a rank, of which 0 is best, and its addresses, as in "0,10.0.0.5,fd00::5". */
void ns_address_offer(const struct ns_host *host, char out[NS_OFFER_MAX]);
/* Adds the addresses of the best offers to `out`, which must be empty. `nodes` is NULL on a standalone server. */
void ns_address_choose(const char *own_offer, const struct node_list *nodes, struct ns_addresses *out);

#endif
