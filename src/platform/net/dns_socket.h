/* Sends a DNS message to a name server, and receives one, over UDP or with the length prefix of TCP (RFC 1035 section
 * 4.2.2). The relay uses it, so it needs no library but libc. */
#ifndef PLATFORM_NET_DNS_SOCKET_H
#define PLATFORM_NET_DNS_SOCKET_H

#include "base/err.h"
#include "dns/proto.h"
#include "dns/upstream.h"

/* Parses an address such as "192.0.2.1" or "fe80::1%eth0" into a server with port 53. Returns false for other text. */
bool name_server_parse(const char *text, struct forward_server *out);
/* Returns a non-blocking socket of `type`, SOCK_DGRAM or SOCK_STREAM, that is connected or connecting to the server, or
 * -1 with errno set. */
int name_server_connect(const struct forward_server *server, int type);
/* Connects, and calls dns_send. Returns the socket on which the response will arrive, or -1 with errno set. */
int name_server_ask(const struct forward_server *server, bool is_tcp, const uint8_t *query, size_t len, int timeout_ms);

/* Sends a message on a socket that is connected or connecting. Only TCP blocks, and leaves the socket blocking. Returns
 * false with errno set, which is EAGAIN after a timeout. */
bool dns_send(int fd, bool is_tcp, const uint8_t *message, size_t len, int timeout_ms);
/* Waits for one message, and leaves the socket blocking. Returns its length, which may be less than a header's,
 * ERR_MORE if nothing arrives in time, ERR_BADARG if only a part does, or ERR_IO. */
int dns_receive(int fd, bool is_tcp, uint8_t out[DNS_TCP_MAX], int timeout_ms, struct err *e) MUST_CHECK;

#endif
