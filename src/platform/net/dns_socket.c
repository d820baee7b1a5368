#include "platform/net/dns_socket.h"

#include <fcntl.h>
#include <net/if.h>
#include <sys/time.h>

#include "base/text/number.h"
#include "dns/resolv_conf.h"
#include "dns/wire.h"
#include "platform/net/socket_address.h"

#define PREFIX_LEN 2

/* Returns the interface index in an address such as "fe80::1%eth0", or 0. */
static uint32_t scope_of(const char *text)
{
    const char *percent = strchr(text, '%');
    if (percent == NULL)
        return 0;
    uint32_t index = if_nametoindex(percent + 1);
    if (index == 0) /* systemd-resolved writes the index instead of the name. */
        index = (uint32_t)number_at_start(percent + 1);
    return index;
}

bool name_server_parse(const char *text, struct forward_server *out)
{
    if (!resolv_conf_parse_server(text, out))
        return false;
    out->scope = scope_of(text);
    return true;
}

/* Closes the socket without changing errno, and returns -1. */
static int abandon(int fd)
{
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

int name_server_connect(const struct forward_server *server, int type)
{
    union socket_address address = socket_address_of(server->is_v6, server->address, server->port);
    if (server->is_v6)
        address.v6.sin6_scope_id = server->scope;
    int fd = socket(address.any.sa_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    return connect(fd, &address.any, sizeof(address)) == 0 || errno == EINPROGRESS ? fd : abandon(fd);
}

int name_server_ask(const struct forward_server *server, bool is_tcp, const uint8_t *query, size_t len, int timeout_ms)
{
    int fd = name_server_connect(server, is_tcp ? SOCK_STREAM : SOCK_DGRAM);
    return fd < 0 || dns_send(fd, is_tcp, query, len, timeout_ms) ? fd : abandon(fd);
}

/* Makes the socket block for a limited time. `option` is SO_SNDTIMEO or SO_RCVTIMEO, for which 0 means no limit. */
static void limit_waits(int fd, int option, int timeout_ms)
{
    const struct timeval limit = {.tv_sec = timeout_ms / 1000, .tv_usec = timeout_ms % 1000 * 1000L + 1};
    (void)fcntl(fd, F_SETFL, 0);
    (void)setsockopt(fd, SOL_SOCKET, option, &limit, sizeof(limit));
}

bool dns_send(int fd, bool is_tcp, const uint8_t *message, size_t len, int timeout_ms)
{
    errno = EAGAIN; /* A short write does not set it. */
    if (is_tcp) {
        uint8_t prefix[PREFIX_LEN];
        wire_put16(prefix, (uint16_t)len);
        limit_waits(fd, SO_SNDTIMEO, timeout_ms); /* This includes the handshake. */
        if (send(fd, prefix, PREFIX_LEN, MSG_MORE | MSG_NOSIGNAL) != PREFIX_LEN)
            return false;
    }
    return send(fd, message, len, MSG_NOSIGNAL) == (ssize_t)len;
}

/* Receives one datagram, or `len` bytes of a stream. Returns as dns_receive does. */
static int receive(int fd, bool is_tcp, uint8_t *out, size_t len, struct err *e)
{
    ssize_t n = recv(fd, out, len, MSG_WAITALL);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return err_set(e, ERR_MORE, "no response");
    if (n < 0)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    if (!is_tcp || (size_t)n == len)
        return (int)n;
    if (n == 0)
        return err_set(e, ERR_IO, "the connection was closed");
    return err_set(e, ERR_BADARG, "the response is not a valid DNS message");
}

int dns_receive(int fd, bool is_tcp, uint8_t out[DNS_TCP_MAX], int timeout_ms, struct err *e)
{
    limit_waits(fd, SO_RCVTIMEO, timeout_ms);
    if (!is_tcp)
        return receive(fd, false, out, DNS_TCP_MAX, e);
    int n = receive(fd, true, out, PREFIX_LEN, e);
    return n < 0 ? n : receive(fd, true, out, wire_get16(out), e);
}
