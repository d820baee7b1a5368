#include "config.h" /* _GNU_SOURCE */

#include "virtual/reach.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "platform/net/dial_blocking.h"
#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"

#define REFUSAL_MS   200
#define DISCARD_PORT 9

/* In repair mode, a socket connects without a handshake, and it sends an ACK when it leaves that mode. Any kernel
 * answers that with a reset, which the program behind the port never notices. It needs no raw socket. */
int reach_probe_start(const struct ip_endpoint *at, enum reach_probe kind)
{
    const union socket_address to = socket_address_of(at->is_v6, at->address, at->port);
    int fd = socket(to.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (kind == REACH_ACK) {
        sockopt_reset_on_close(fd, true); /* Closing would otherwise repeat a FIN for minutes. */
        sockopt_set(fd, IPPROTO_TCP, TCP_REPAIR, 1);
    }
    if (connect(fd, &to.any, sizeof(to)) != 0 && errno != EINPROGRESS) {
        close(fd);
        return -1;
    }
    if (kind == REACH_ACK)
        sockopt_set(fd, IPPROTO_TCP, TCP_REPAIR, 0);
    return fd;
}

/* A firewall that rejects new connections may let the open ones work, so its ICMP error counts too. */
bool reach_probe_is_answered(int fd)
{
    struct tcp_info info = {.tcpi_rtt = 0};
    socklen_t len = sizeof(info);
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    bool has_handshake = info.tcpi_rtt > 0; /* The socket of an ACK counts as connected from the start. */
    int error = poll(&(struct pollfd){.fd = fd}, 1, 0) > 0 ? dial_result(fd) : 0;
    return has_handshake || error == ECONNREFUSED || error == ECONNRESET || error == DIAL_REJECTED;
}

void reach_source(const struct ip_endpoint *at, struct ip_endpoint *out)
{
    (void)socket_address_source(socket_address_of(at->is_v6, at->address, at->port), out);
}

/* The rules reset every other port themselves. With a hop limit of 1, no other host can do that in their place. */
int reach_check_rules(const struct ip_endpoint *virtual)
{
    struct ip_endpoint other = *virtual, source;
    other.port = virtual->port == DISCARD_PORT ? DISCARD_PORT + 1 : DISCARD_PORT;
    if (!socket_address_source(socket_address_of(other.is_v6, other.address, other.port), &source))
        return ERR_IO;
    return dial_try(&other, DIAL_ONE_HOP, REFUSAL_MS) == ECONNREFUSED ? 0 : ERR_NOTFOUND;
}
