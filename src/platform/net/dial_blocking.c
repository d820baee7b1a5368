#include "platform/net/dial_blocking.h"

#include <netdb.h>
#include <poll.h>

#include "base/io/clock.h"
#include "platform/net/socket_address.h"

static int await_result(int fd, uint64_t end_ms)
{
    for (;;) {
        int n_ready = poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, clock_left_ms(end_ms));
        if (n_ready >= 0)
            return n_ready > 0 ? dial_result(fd) : ETIMEDOUT;
        if (errno != EINTR)
            return errno;
    }
}

static int try_address(const struct sockaddr *to, socklen_t len, enum dial_style style, uint64_t end_ms)
{
    int fd = socket(to->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno;
    if (style == DIAL_HIDDEN)
        hide_connection(fd);
    else if (style == DIAL_ONE_HOP && to->sa_family == AF_INET6)
        sockopt_set(fd, IPPROTO_IPV6, IPV6_UNICAST_HOPS, 1);
    else if (style == DIAL_ONE_HOP)
        sockopt_set(fd, IPPROTO_IP, IP_TTL, 1);

    int result = connect(fd, to, len) == 0 ? 0 : errno;
    if (result == EINPROGRESS)
        result = await_result(fd, end_ms);
    close(fd);
    return result;
}

int dial_try(const struct ip_endpoint *at, enum dial_style style, uint32_t timeout_ms)
{
    const union socket_address to = socket_address_of(at->is_v6, at->address, at->port);
    return try_address(&to.any, sizeof(to), style, clock_mono_ms() + timeout_ms);
}

bool dial_is_open(const char *host, const char *port, uint32_t timeout_ms)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    uint64_t end_ms = clock_mono_ms() + timeout_ms;
    struct addrinfo *all;
    if (getaddrinfo(host, port, &hints, &all) != 0)
        return false;

    bool is_open = false;
    for (const struct addrinfo *a = all; a != NULL && !is_open; a = a->ai_next)
        is_open = try_address(a->ai_addr, a->ai_addrlen, DIAL_PLAIN, end_ms) == 0;
    freeaddrinfo(all);
    return is_open;
}
