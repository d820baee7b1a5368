/* Asks the kernel which user of this host is at the other end of a connection. */
#ifndef PLATFORM_NET_PEER_USER_H
#define PLATFORM_NET_PEER_USER_H

#include <stdbool.h>
#include <sys/socket.h>
#include <sys/types.h>

#include "model/access/access.h"

#define PEER_NO_GROUP ((gid_t)-1)

struct peer_operators {
    gid_t group;       /* or PEER_NO_GROUP */
    pid_t old_process; /* the server that this process has replaced, or 0 */
    void (*each_client)(void *arg, access_client_fn *visit, void *visit_arg); /* visits the open connections */
    void *arg;
};

/* Says yes if the peer of a connected socket is root or the server's own user or, on a Unix socket, a member of the
 * group. Says no for another host or network namespace, and for the server's own connections. */
enum operator_verdict peer_judge(int fd, const struct peer_operators *o);
/* Gets the user whose socket listens on a TCP address of this host. Returns false if there is none, or on an error. */
bool peer_listener_user(const struct sockaddr *address, socklen_t len, uid_t *out);

#endif
