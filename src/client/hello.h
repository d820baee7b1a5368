/* Decides from the reply to HELLO whether a client can use a server. */
#ifndef CLIENT_HELLO_H
#define CLIENT_HELLO_H

#include "base/err.h"
#include "client/reply.h"

/* Returns 0 if the server is usable or only a password is missing, ERR_UNAVAILABLE if it refuses the connection, and
 * ERR_FORMAT for another program or another protocol version. `server` is its address, for the message in `e`. */
int hello_check(const struct reply *hello, const char *server, struct err *e) MUST_CHECK;

#endif
