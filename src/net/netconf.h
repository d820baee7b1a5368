/* The host's network configuration: interface addresses, and the name servers in a resolv.conf file. */
#ifndef NET_NETCONF_H
#define NET_NETCONF_H

#include <stddef.h>

#include "base/err.h"
#include "config/config.h"
#include "dns/upstream.h"

/* Calls `each` with every address of an interface that is up, and its directly connected network. May return ERR_IO. */
int netconf_networks(void (*each)(void *arg, const struct config_network *network, const uint8_t *address),
                     void *arg) MUST_CHECK;

/* Formats the address at which other hosts most likely reach this one: the first IPv4 address that is neither loopback
 * nor link-local, else the first such IPv6 address, else 127.0.0.1. Returns `out`. */
char *netconf_host_address(char out[ADDRESS_TEXT_MAX]);

/* Reads up to `cap` name servers from a resolv.conf(5) file, in order, and skips invalid lines as libc does. If the
 * only server is systemd-resolved, reads its upstreams instead. Returns the count, or ERR_IO if the file is
 * unreadable. */
int netconf_name_servers(const char *path, struct forward_server *out, size_t cap) MUST_CHECK;
/* Replaces `path` atomically with a file in the same format. Returns 0, or ERR_IO with errno set. */
int netconf_save_name_servers(const char *path, const struct forward_server *servers, size_t n);

/* Returns a hash that changes whenever the result of netconf_name_servers may have changed. */
uint64_t netconf_name_servers_digest(const char *path);

/* Returns a hash that changes when the file is modified or replaced, or 0 if it does not exist. Follows symlinks. */
uint64_t netconf_file_digest(const char *path);

#endif
