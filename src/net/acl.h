/* Who may ask: the networks of [dns] allow, and of [forward] allow for questions outside the domains. */
#ifndef NET_ACL_H
#define NET_ACL_H

#include <stdbool.h>
#include <sys/socket.h>

#include "config/config.h"
#include "dns/cookie.h"

#define ACL_MAX 128 /* a host with containers has many networks */

struct acl_network {
    uint64_t address[2], mask[2]; /* as in memory; of v4 the first four bytes */
};

struct acl {
    bool is_for_all;
    size_t n_v4, n_v6;
    struct acl_network v4[ACL_MAX], v6[ACL_MAX];
};

/* Nobody at first. */
void acl_init(struct acl *a);
/* What is there already is not added again. False: it is full. */
bool acl_add(struct acl *a, const struct config_network *network);
bool acl_permits(const struct acl *a, const struct sockaddr_storage *peer);
/* The address as the lists mean it, inside of `peer`, and what its cookies are made with. */
struct cookie_client acl_client(const struct sockaddr_storage *peer, const struct cookies *cookies);

#endif
