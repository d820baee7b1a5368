/* Expands a configured list of clients, in which the keyword `local` means loopback and the host's networks. The result
 * is out of date after MODULE_ADDRESSES_CHANGED. */
#ifndef PLATFORM_NET_HOSTNET_CLIENTS_H
#define PLATFORM_NET_HOSTNET_CLIENTS_H

#include "platform/net/acl.h"
#include "platform/net/hostnet/hostnet.h"

/* Adds a network to `list`. Returns false if that is full. */
typedef bool hostnet_add_fn(void *list, const struct config_network *network);

/* Passes each network of `c` to `add`. Logs a warning if they do not all fit. */
void hostnet_expand_clients(const struct hostnet *h, const struct config_clients *c, hostnet_add_fn *add, void *list);
/* Initializes the access list `out` with the networks of `c`. Logs a warning if they do not all fit. */
void hostnet_build_acl(const struct hostnet *h, const struct config_clients *c, struct acl *out);

#endif
