/* Between fork and exec. */
#ifndef SYS_EXEC_CHILD_H
#define SYS_EXEC_CHILD_H

#include <sys/types.h>

#include "sys/exec_table.h"

/* Starts `p` in a session and process group of its own, as its user, in /, with `env`, reading `input`, `output` as its
 * output and error, no other descriptor, no signal ignored or blocked, and killed when the calling thread dies. If that
 * cannot be, the child writes why to `output` and exits 127. Returns the pid, or -1 with errno. */
pid_t program_child_fork(const struct program *p, char *const *env, int input, int output);

#endif
