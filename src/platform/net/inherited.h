/* Listening sockets inherited from systemd (socket activation) or from the old process in a graceful upgrade. They are
 * matched by address, so only the configuration determines their purpose. Use before starting threads. */
#ifndef PLATFORM_NET_INHERITED_H
#define PLATFORM_NET_INHERITED_H

#include <stddef.h>

#include "platform/config/config.h"

/* Determines which process removes the file of a Unix socket at shutdown. */
enum socket_origin {
    SOCKET_IS_OURS,
    SOCKET_IS_INHERITED, /* owned by the other process of an upgrade; becomes ours when we take over */
    SOCKET_IS_SYSTEMD,   /* owned by the service manager */
};

struct inherited_socket {
    int fd; /* -1 after inherited_take has returned it */
    enum socket_origin origin;
};

struct inherited { /* A zeroed struct is an empty set. */
    struct inherited_socket *sockets;
    size_t n;
};

/* Adds a socket, and keeps other users from binding its address. Takes ownership of `fd`. */
void inherited_add(struct inherited *set, int fd, enum socket_origin origin);
/* Adds the sockets announced in $LISTEN_FDS, if $LISTEN_PID is this process. Always removes these variables from the
 * environment. */
void inherited_from_systemd(struct inherited *set);
/* Removes and returns a socket bound to `at`, or -1 if there is none. The caller owns it. `origin` may be NULL. */
int inherited_take(struct inherited *set, const struct config_listen *at, int socktype, enum socket_origin *origin);
/* Closes the unclaimed sockets, logs a warning for each, and frees the set. */
void inherited_close(struct inherited *set);

#endif
