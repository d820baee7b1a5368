/* What this host knows of networks: its own addresses, and the name servers in a file like /etc/resolv.conf. */
#ifndef NET_NETCONF_H
#define NET_NETCONF_H

#include <stddef.h>

#include "base/err.h"
#include "config/config.h"
#include "dns/upstream.h"

/* Calls `each` for every address of an interface that is up, with the network that it is directly connected to.
 * ERR_IO. */
int host_networks(void (*each)(void *arg, const struct config_network *network, const uint8_t *address),
                  void *arg) MUST_CHECK;

/* Another number when an address of an interface that is up has come or gone. */
uint64_t host_networks_digest(void);

/* The name servers of a file in the form of resolv.conf(5), in their order, `cap` at most; returns how many. Lines that
 * name none are passed over, as the C library does. Where it names systemd-resolved, those that this one asks. ERR_IO:
 * it cannot be read. */
int host_name_servers(const char *path, struct forward_server *out, size_t cap) MUST_CHECK;

/* Another number when what the same file says may be another. */
uint64_t host_name_servers_digest(const char *path);

/* Another number when the file, or the one that a link there leads to, was written or replaced; 0 if it is not
 * there. */
uint64_t host_file_digest(const char *path);

#endif
