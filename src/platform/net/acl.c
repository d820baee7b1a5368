/* Matches client addresses against access control lists.
 *
 * An ACL is a short list of networks that is searched linearly. It is checked for every datagram, so matching a network
 * takes two masked comparisons and no function call. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/acl.h"

#include <netinet/in.h>
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

void acl_init(struct acl *a)
{
    memset(a, 0, sizeof(*a));
}

bool acl_add(struct acl *a, const struct config_network *network)
{
    struct acl_network *list = a->v4;
    size_t *n = &a->n_v4;
    if (network->is_v6) {
        list = a->v6;
        n = &a->n_v6;
    }

    struct acl_network new = {.mask = {0}};
    uint8_t mask[16] = {0};
    for (unsigned bit = 0; bit < network->prefix_len; bit++)
        mask[bit / 8] |= (uint8_t)(0x80 >> bit % 8);
    memcpy(new.mask, mask, sizeof(mask));
    memcpy(new.address, network->address, network->is_v6 ? 16 : 4);

    for (size_t i = 0; i < *n; i++)
        if (memcmp(&list[i], &new, sizeof(new)) == 0)
            return true;
    if (*n == ACL_MAX)
        return false;
    list[(*n)++] = new;
    return true;
}

static bool matches_any(const struct acl_network *list, size_t n, const uint64_t address[2])
{
    for (size_t i = 0; i < n; i++)
        if ((((address[0] & list[i].mask[0]) ^ list[i].address[0]) |
             ((address[1] & list[i].mask[1]) ^ list[i].address[1])) == 0)
            return true;
    return false;
}

struct cookie_client acl_client(const struct sockaddr_storage *peer, const struct cookies *cookies)
{
    if (peer->ss_family != AF_INET6)
        return (struct cookie_client){cookies, (const uint8_t *)&((const struct sockaddr_in *)peer)->sin_addr, 4};
    const struct in6_addr *v6 = &((const struct sockaddr_in6 *)peer)->sin6_addr;
    if (IN6_IS_ADDR_V4MAPPED(v6)) /* an IPv4 client on a dual-stack socket, RFC 4291 section 2.5.5.2 */
        return (struct cookie_client){cookies, &v6->s6_addr[12], 4};
    return (struct cookie_client){cookies, v6->s6_addr, 16};
}

bool acl_permits(const struct acl *a, const struct sockaddr_storage *peer)
{
    uint64_t address[2] = {0};
    if (a->allows_all)
        return true;
    struct cookie_client client = acl_client(peer, NULL);
    if (client.len == 4) {
        memcpy(address, client.address, 4);
        return matches_any(a->v4, a->n_v4, address);
    }
    memcpy(address, client.address, 16);
    return matches_any(a->v6, a->n_v6, address);
}

void acl_identify(int fd, const struct operator_test *operators, enum operator_verdict *verdict,
                  struct access_client *out)
{
    struct sockaddr_storage peer = {0}, local = {0};
    socklen_t peer_len = sizeof(peer), local_len = sizeof(local);
    out->fd = fd;
    out->operators = operators;
    out->verdict = verdict;
    if (getpeername(fd, (struct sockaddr *)&peer, &peer_len) != 0 ||
        getsockname(fd, (struct sockaddr *)&local, &local_len) != 0) {
        strcpy(out->address, "unknown");
        return;
    }

    if (peer.ss_family == AF_UNIX) {
        struct ucred user = {.uid = (uid_t)-1};
        (void)getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &user, &(socklen_t){sizeof(user)});
        snprintf(out->address, sizeof(out->address), "unix:%u", (unsigned)user.uid);
        out->is_local = true;
        /* A health check of this process could be aimed at its own socket. */
        out->is_privileged = (user.uid == 0 || user.uid == geteuid()) && user.pid != getpid();
        return;
    }

    struct cookie_client from = acl_client(&peer, NULL);
    struct cookie_client to = acl_client(&local, NULL);
    bool is_v4 = from.len == 4;
    inet_ntop(is_v4 ? AF_INET : AF_INET6, from.address, out->address, sizeof(out->address));
    bool is_same_address = memcmp(from.address, to.address, from.len) == 0;
    bool is_v4_loopback = is_v4 && from.address[0] == IN_LOOPBACKNET;
    out->is_local = is_same_address || is_v4_loopback;
}
