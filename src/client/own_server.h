/* Keeps root from mistaking another user's program for this host's packaged server. Any user can listen on a TCP port
 * while the server is stopped, but not on its Unix socket. See "Operators" in docs/design/access.md. */
#ifndef CLIENT_OWN_SERVER_H
#define CLIENT_OWN_SERVER_H

#include <netdb.h>
#include <stdbool.h>

#include "base/err.h"

/* The tokens that `rollcall token create` makes together with a server's first one, for the clients on that host. Each
 * is in the file NAME.token, which only root can read. */
#define LOCAL_ADMIN            "local-admin"
#define LOCAL_AGENT            "local-agent"
#define LOCAL_TOKEN_FILE(name) ROLLCALL_CONFIG_DIR "/" name ".token"

/* Returns true if this host has the server's systemd unit, which creates the state directory. */
bool own_server_is_installed(void);
/* Returns ERR_IO for a loopback address, unless root, the server's user or the caller of sudo listens on it. */
int own_server_check_listener(const struct addrinfo *address, struct err *e) MUST_CHECK;
/* Returns false if `path` is the file of a local token, unless `fd` is a Unix socket. */
bool own_server_may_send_token(int fd, const char *path);

#endif
