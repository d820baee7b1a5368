/* Rights of the process. They change before threads start. */
#ifndef SYS_PRIVILEGES_H
#define SYS_PRIVILEGES_H

#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

/* Whether there is such a user, for -t and before a start. ERR_BADARG: no. Control thread only (getpwnam). */
int privileges_check_user(const char *user, struct err *e) MUST_CHECK;
/* The user of the packages, if there is one and this process is it or can become it; otherwise NULL. Control thread
 * only. */
const char *privileges_default_user(void);
/* Becomes `user` for good: groups, group, user. Nothing if the process is that user already. ERR_BADARG: no such user;
 * ERR_IO: it may not. */
int privileges_drop(const char *user, struct err *e) MUST_CHECK;
/* Whom privileges_drop would make of this process; NULL: who it is. */
uid_t privileges_user(const char *user);
/* Gives up the capabilities of a process that is not root (that to listen on port 53), and makes sure that neither it
 * nor a program that it starts gains any. ERR_IO. */
int privileges_seal(struct err *e) MUST_CHECK;
/* Raises the limit of open files to what is allowed, at most `wanted`. Returns what it is now. */
uint64_t privileges_raise_files(uint64_t wanted);

#endif
