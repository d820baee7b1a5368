/* Forks the process for a health check script or notification program, and prepares it for exec. */
#ifndef PLATFORM_SYS_EXEC_CHILD_H
#define PLATFORM_SYS_EXEC_CHILD_H

#include <sys/types.h>

#include "platform/sys/exec_table.h"

#define CHILD_FAILURE_MARK "\x01" /* Sets the reason for a failed setup apart from what a program prints. */

/* Starts `p` as its configured user in a new session, with environment `env` and working directory /. `input` becomes
 * stdin, `output` becomes stdout and stderr, other descriptors are closed, and signal handling is reset. The child is
 * killed when the calling thread dies. If its setup fails, it writes CHILD_FAILURE_MARK and the reason to
 * `output`, and exits with status 127. Returns the PID, or -1 with errno set. */
pid_t program_child_fork(const struct program *p, char *const *env, int input, int output);

#endif
