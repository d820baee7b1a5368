#include "config.h" /* _GNU_SOURCE */

#include "virtual/reach.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"

#define REFUSAL_MS   200
#define DISCARD_PORT 9

static int open_socket(const struct ip_endpoint *at)
{
    return socket(at->is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

/* Returns the socket, or closes it and returns -1. */
static int start_connect(int fd, const struct ip_endpoint *at)
{
    const union socket_address to = socket_address_of(at->is_v6, at->address, at->port);
    if (connect(fd, &to.any, sizeof(to)) == 0 || errno == EINPROGRESS)
        return fd;
    close(fd);
    return -1;
}

/* In repair mode, a socket connects without a handshake, and it sends an ACK when it leaves that mode. Any kernel
 * answers that with a reset, which the program behind the port never notices. It needs no raw socket. */
static int start_ack(const struct ip_endpoint *at)
{
    int fd = open_socket(at);
    sockopt_reset_on_close(fd, true); /* Closing would otherwise repeat a FIN for minutes. */
    sockopt_set(fd, IPPROTO_TCP, TCP_REPAIR, 1);
    fd = start_connect(fd, at);
    sockopt_set(fd, IPPROTO_TCP, TCP_REPAIR, 0);
    return fd;
}

int reach_probe_start(const struct ip_endpoint *at, enum reach_probe kind)
{
    if (kind == REACH_ACK)
        return start_ack(at);
    return start_connect(open_socket(at), at);
}

/* Waits for one of the poll `events`. Returns the socket's error or 0, or ETIMEDOUT if nothing has happened. */
static int wait_for_result(int fd, short events, int timeout_ms)
{
    int error = ETIMEDOUT;
    socklen_t len = sizeof(error);
    if (poll(&(struct pollfd){.fd = fd, .events = events}, 1, timeout_ms) > 0)
        (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len);
    return error;
}

bool reach_probe_is_answered(int fd)
{
    struct tcp_info info = {.tcpi_rtt = 0};
    socklen_t len = sizeof(info);
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    bool has_handshake = info.tcpi_rtt > 0; /* The socket of an ACK counts as connected from the start. */
    int error = wait_for_result(fd, 0, 0);
    return has_handshake || error == ECONNREFUSED || error == ECONNRESET;
}

void reach_source(const struct ip_endpoint *at, struct ip_endpoint *out)
{
    (void)socket_address_source(socket_address_of(at->is_v6, at->address, at->port), out);
}

/* The rules refuse every other port themselves. With a hop limit of 1, no other host can do that in their place. */
int reach_check_rules(const struct ip_endpoint *virtual)
{
    struct ip_endpoint other = *virtual;
    other.port = virtual->port == DISCARD_PORT ? DISCARD_PORT + 1 : DISCARD_PORT;
    int fd = open_socket(&other);
    if (other.is_v6)
        sockopt_set(fd, IPPROTO_IPV6, IPV6_UNICAST_HOPS, 1);
    else
        sockopt_set(fd, IPPROTO_IP, IP_TTL, 1);
    if (start_connect(fd, &other) < 0)
        return ERR_IO;
    int error = wait_for_result(fd, POLLOUT, REFUSAL_MS);
    close(fd);
    return error == ECONNREFUSED ? 0 : ERR_NOTFOUND;
}
