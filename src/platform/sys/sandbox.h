/* Once the sockets are open, restricts the process to the system calls it needs and prevents privilege escalation. */
#ifndef PLATFORM_SYS_SANDBOX_H
#define PLATFORM_SYS_SANDBOX_H

#include <stdbool.h>

#include "base/err.h"

struct sandbox_options {
    bool runs_programs; /* The server runs scripts, so use a denylist of system calls instead of an allowlist. */
    bool is_strict;     /* A denied system call terminates the process. */
};

/* Permanently sandboxes all threads and future child processes. Call once, before reading from the network. Returns
 * ERR_IO if the kernel or this build lacks support; restrictions that were already applied remain in force. */
int sandbox_enter(const struct sandbox_options *o, struct err *e) MUST_CHECK;

#endif
