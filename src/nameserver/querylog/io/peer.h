/* Asks the kernel which user of this host is at the other end of a connection. */
#ifndef NAMESERVER_QUERYLOG_IO_PEER_H
#define NAMESERVER_QUERYLOG_IO_PEER_H

#include <stdbool.h>
#include <sys/types.h>

#define PEER_NO_GROUP ((gid_t)-1)

/* Returns true if the peer of a connected socket is root or the server's own user or, on a Unix socket, a member of
 * `group`. Returns false for another host or network namespace, for this process itself, and after any error. */
bool peer_is_operator(int fd, gid_t group);

#endif
