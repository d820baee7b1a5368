/* The addresses of the host's interfaces. */
#ifndef NET_NETCONF_H
#define NET_NETCONF_H

#include <stddef.h>

#include "base/err.h"
#include "config/config.h"

/* Calls `each` with every address of an interface that is up, and its directly connected network. May return ERR_IO. */
int netconf_networks(void (*each)(void *arg, const struct config_network *network, const uint8_t *address),
                     void *arg) MUST_CHECK;

/* Formats the address at which other hosts most likely reach this one: the first IPv4 address that is neither loopback
 * nor link-local, else the first such IPv6 address, else 127.0.0.1. Returns `out`. */
char *netconf_host_address(char out[ADDRESS_TEXT_MAX]);

#endif
