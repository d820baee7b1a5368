/* Listening sockets that somebody else has opened for this process: the service manager (systemd's socket activation),
 * or the server that this one replaces. They are found by their addresses, so that the configuration alone says what
 * each is for. Before threads start. */
#ifndef NET_INHERITED_H
#define NET_INHERITED_H

#include <stddef.h>

#include "base/err.h"
#include "config/config.h"

/* Who removes the file of a Unix socket in the end. */
enum socket_owner {
    SOCKET_IS_OURS,
    SOCKET_IS_INHERITED, /* ours as soon as the server that it is of has gone */
    SOCKET_IS_LENT,      /* by the service manager */
};

struct given_socket {
    int fd; /* -1: taken */
    enum socket_owner owner;
};

struct given { /* zeroed: none */
    struct given_socket *sockets;
    size_t n;
};

/* Owns `fd` in any case. ERR_NOMEM. */
int given_add(struct given *g, int fd, enum socket_owner owner) MUST_CHECK;
/* Those that $LISTEN_FDS counts, if $LISTEN_PID is this process. ERR_NOMEM. */
int given_by_manager(struct given *g) MUST_CHECK;
/* One that is bound there, and the caller's from now on; -1: none. `owner` may be NULL. */
int given_take(struct given *g, const struct config_listen *at, int socktype, enum socket_owner *owner);
/* Closes what nobody has taken, and says so in the log. */
void given_close(struct given *g);

#endif
