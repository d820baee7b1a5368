/* Opens a listening socket for an address from the configuration. Each socket is non-blocking and close-on-exec. An IP
 * address need not exist when its socket is opened; the socket receives traffic whenever the host has the address. */
#ifndef PLATFORM_NET_LISTEN_H
#define PLATFORM_NET_LISTEN_H

#include <sys/socket.h>

#include "base/err.h"
#include "platform/config/config.h"

struct listen_address {
    struct sockaddr_storage addr;
    socklen_t len;
};

/* Converts a configured listening address to a socket address. */
void listen_address(const struct config_listen *at, struct listen_address *out);
#define LISTEN_TEXT_MAX 128
/* Formats an address as "127.0.0.1:53", "[::1]:53" or "unix:/path". Returns `out`. */
char *listen_text(const struct config_listen *at, char out[LISTEN_TEXT_MAX]);

/* Opens a stream socket, and listens on it. Port 0 in `at` is replaced by the assigned port. A stale
 * Unix socket file is replaced, but one in use is an error. Like loopback, a Unix socket is open to all local users;
 * restrict access through its directory. Returns 0 or ERR_IO. */
int listen_open(struct config_listen *at, int *fd, struct err *e) MUST_CHECK;

/* Like listen_open, for a TCP port that may be reserved. If another program has the port, sets *is_taken, and returns 0
 * with a socket that does not listen until listen_retry succeeds. The caller closes *fd, also on error. */
int listen_open_reserved(struct config_listen *at, int *fd, bool *is_taken, struct err *e) MUST_CHECK;
bool listen_is_free(struct config_listen *at);
bool listen_retry(const struct config_listen *at, int fd);
/* Returns a reservation for the port of `listener`, or -1. That is a bound socket that never listens. Once the listener
 * is closed, the kernel refuses connections, but lets only this user's listen_open_reserved have the port. */
int listen_reserve(struct config_listen *at, int listener);

/* Applies the options of listen_open to an inherited socket. Returns 0 or ERR_IO, and never closes `fd`. */
int listen_adopt(const struct config_listen *at, int socktype, int fd, struct err *e) MUST_CHECK;

/* The UDP and TCP socket of one worker. All workers share a port through SO_REUSEPORT. */
struct listen_pair {
    int udp, tcp;
};
/* Opens `n` pairs of UDP and TCP sockets on one port. The first bind is exclusive, so a second server of the same user
 * cannot join the group. Returns 0 or ERR_IO.
 *
 * If the first pair holds an inherited socket, only prepares the inherited sockets and completes that pair. The other
 * missing sockets stay at -1 for listen_fill_pairs, because the kernel sends clients to a socket as soon as it is
 * open. */
int listen_open_pairs(struct config_listen *at, struct listen_pair *pairs, unsigned n, struct err *e) MUST_CHECK;
/* Opens the missing sockets of all pairs after the first, on the same port. Call it just before the workers start
 * reading. If a socket cannot join the SO_REUSEPORT group, which may belong to another user, the first pair's socket is
 * duplicated instead. Returns 0 or ERR_IO. */
int listen_fill_pairs(struct config_listen *at, struct listen_pair *pairs, unsigned n, struct err *e) MUST_CHECK;
/* Closes all open sockets of the pairs and sets them to -1. */
void listen_close_pairs(struct listen_pair *pairs, unsigned n);

/* True for 0.0.0.0 and [::]. */
bool listen_is_wildcard(const struct config_listen *at);
/* Returns true if the host does not have the IP address at present, or if it is a tentative IPv6 address (RFC 4862
 * section 5.4). Returns false for a Unix socket, and if the kernel cannot be asked. */
bool listen_is_missing(const struct config_listen *at);
/* Closes `fd` and, for a Unix socket, removes its file. Does nothing if `fd` is negative. */
void listen_close(const struct config_listen *at, int fd);

#endif
