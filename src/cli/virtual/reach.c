#include "config.h" /* _GNU_SOURCE */

#include "cli/virtual/reach.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define REFUSAL_MS   200
#define DISCARD_PORT 9

union reach_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static int open_socket(const struct ip_endpoint *at, int type)
{
    return socket(at->is_v6 ? AF_INET6 : AF_INET, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static void set_option(int fd, int level, int name, int value)
{
    (void)setsockopt(fd, level, name, &value, sizeof(value));
}

/* Returns the socket, or closes it and returns -1. */
static int start_connect(int fd, const struct ip_endpoint *at)
{
    union reach_address to = {.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(at->port)}};
    if (at->is_v6) {
        memcpy(&to.v6.sin6_addr, at->address, sizeof(to.v6.sin6_addr));
    } else {
        to.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(at->port)};
        memcpy(&to.v4.sin_addr, at->address, sizeof(to.v4.sin_addr));
    }
    if (connect(fd, &to.any, sizeof(to)) == 0 || errno == EINPROGRESS)
        return fd;
    close(fd);
    return -1;
}

/* In repair mode, a socket connects without a handshake, and it sends an ACK when it leaves that mode. Any kernel
 * answers that with a reset, which the program behind the port never notices. It needs no raw socket. */
static int start_ack(const struct ip_endpoint *at)
{
    const struct linger no_linger = {.l_onoff = 1}; /* Closing would otherwise repeat a FIN for minutes. */
    int fd = open_socket(at, SOCK_STREAM);
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &no_linger, sizeof(no_linger));
    set_option(fd, IPPROTO_TCP, TCP_REPAIR, 1);
    fd = start_connect(fd, at);
    set_option(fd, IPPROTO_TCP, TCP_REPAIR, 0);
    return fd;
}

int reach_probe_start(const struct ip_endpoint *at, enum reach_probe kind)
{
    if (kind == REACH_ACK)
        return start_ack(at);
    return start_connect(open_socket(at, SOCK_STREAM), at);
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
    union reach_address from;
    socklen_t len = sizeof(from);
    int fd = start_connect(open_socket(at, SOCK_DGRAM), at); /* This only looks up the route. */
    if (fd < 0)
        return;
    if (getsockname(fd, &from.any, &len) == 0)
        *out = ip_endpoint_of(at->is_v6, at->is_v6 ? (void *)&from.v6.sin6_addr : &from.v4.sin_addr, at->port);
    close(fd);
}

/* The rules refuse every other port themselves. With a hop limit of 1, no other host can do that in their place. */
int reach_check_rules(const struct ip_endpoint *virtual)
{
    struct ip_endpoint other = *virtual;
    other.port = virtual->port == DISCARD_PORT ? DISCARD_PORT + 1 : DISCARD_PORT;
    int fd = open_socket(&other, SOCK_STREAM);
    if (other.is_v6)
        set_option(fd, IPPROTO_IPV6, IPV6_UNICAST_HOPS, 1);
    else
        set_option(fd, IPPROTO_IP, IP_TTL, 1);
    if (start_connect(fd, &other) < 0)
        return ERR_IO;
    int error = wait_for_result(fd, POLLOUT, REFUSAL_MS);
    close(fd);
    return error == ECONNREFUSED ? 0 : ERR_NOTFOUND;
}
