/* Drops the server's user privileges and capabilities, and raises its limit of open files. Call these functions before
 * starting threads. */
#ifndef PLATFORM_SYS_PRIVILEGES_H
#define PLATFORM_SYS_PRIVILEGES_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

/* Returns 0 if the user exists, otherwise ERR_BADARG. Control thread only, because it calls getpwnam. */
int privileges_check_user(const char *user, struct err *e) MUST_CHECK;
/* Returns "rollcall", the user that the packages create, if it exists and the process runs as that user or as root.
 * Otherwise returns NULL. Control thread only. */
const char *privileges_default_user(void);
/* Permanently switches to `user` and its groups, unless the process already runs as that user. Returns 0, ERR_BADARG if
 * the user does not exist, or ERR_IO if the switch is not permitted. */
int privileges_drop(const char *user, struct err *e) MUST_CHECK;
/* Returns the UID of `user`, or the effective UID if `user` is NULL or unknown. */
uid_t privileges_uid(const char *user);
/* Returns whether the process is in a user namespace that an ordinary user has made, as in a rootless container. */
bool privileges_are_rootless(void);
/* Sets no_new_privs, so that neither the process nor its children can gain privileges. A non-root process also drops
 * its capabilities, such as CAP_NET_BIND_SERVICE. Returns 0 or ERR_IO. */
int privileges_seal(struct err *e) MUST_CHECK;
/* Raises the limit of open files towards `target`, as far as permitted. Returns the resulting limit, or 0 if the limit
 * cannot be read. */
uint64_t privileges_raise_files(uint64_t target);

#endif
