/* Moves the process to the background. The foreground process exits once the server is ready. */
#ifndef PLATFORM_SYS_DAEMONIZE_H
#define PLATFORM_SYS_DAEMONIZE_H

#include <sys/types.h>

#include "base/err.h"

/* Forks and returns 0 in the child, which has no terminal, or returns ERR_IO. The parent exits with status 0 when the
 * child calls daemonize_ready(fd), with the status passed to daemonize_fail, or with status 1 if the child exits first.
 * Call before starting threads. */
int daemonize_begin(int *fd, struct err *e) MUST_CHECK;
/* Lets the foreground process exit with success. Closes *fd and sets it to -1. Does nothing if it is -1. */
void daemonize_ready(int *fd);
/* The same with a failure `status`, for a server that stops before it is ready. */
void daemonize_fail(int *fd, int status);
/* For PID 1, which inherits all orphans and ignores unhandled signals. Forks and returns 0 in the child, or returns
 * ERR_IO. The parent reaps orphans, forwards signals, and exits with the child's status. */
int daemonize_under_init(struct err *e) MUST_CHECK;
/* For PID 1, returns its oldest child, which is the server and may run as another user. Otherwise, or if the kernel
 * does not list children, returns `pid`. */
pid_t daemonize_server_pid(pid_t pid);

#endif
