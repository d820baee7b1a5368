/* Warns if a health check of localhost would test the server's host instead of its instance. The server runs the checks
 * that clients register, so localhost is the server's host. */
#ifndef CLI_REGISTER_LOOPBACK_CHECK_H
#define CLI_REGISTER_LOOPBACK_CHECK_H

#include "client/client.h"
#include "model/spec/check_spec.h"

/* Returns true if the check's own host is a loopback address. In Consul's mode, that stands for the instance. */
bool loopback_check_is_literal(const struct check_spec *check);
/* Prints a warning about such a check, unless the instance's `address` is on the host of the server to which `c` is
 * connected. Returns true if it has printed one. */
bool loopback_check_warn(const struct client *c, const char *service, const char *address,
                         const struct check_spec *check);

#endif
