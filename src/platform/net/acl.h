/* Access control by client address, for [dns] allow and, for out-of-zone queries, [forward] allow. */
#ifndef PLATFORM_NET_ACL_H
#define PLATFORM_NET_ACL_H

#include <stdbool.h>
#include <sys/socket.h>

#include "model/access/access.h"
#include "platform/config/config.h"
#include "dns/cookie.h"

#define ACL_MAX 256 /* networks per address family; a host with containers has many */

struct acl_network {
    uint64_t address[2], mask[2]; /* in network byte order; IPv4 uses the first four bytes */
};

struct acl {
    bool allows_all;
    size_t n_v4, n_v6;
    struct acl_network v4[ACL_MAX], v6[ACL_MAX];
};

/* Initializes an empty list, which denies all clients. */
void acl_init(struct acl *a);
/* Adds a network unless it is already present. Returns false if the list is full. */
bool acl_add(struct acl *a, const struct config_network *network);
/* Returns true if the list allows all clients or contains a network that matches `peer`. */
bool acl_permits(const struct acl *a, const struct sockaddr_storage *peer);
/* Returns the client's address, which points into `peer`, paired with `cookies`. IPv4-mapped addresses become IPv4. */
struct cookie_client acl_client(const struct sockaddr_storage *peer, const struct cookies *cookies);

/* Sets the address of the client at the other end of a connected socket, and whether it is local. A client is local on
 * a Unix socket, from 127.0.0.0/8, or from the address to which it connects. If the socket cannot be queried, only the
 * address is set, to "unknown". The client borrows `operators`, and `verdict`, which must be zero. */
void acl_identify(int fd, const struct operator_test *operators, enum operator_verdict *verdict,
                  struct access_client *out);

#endif
