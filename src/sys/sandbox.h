/* What the process may do once its sockets are open: the system calls that it needs, with the rights that it has. */
#ifndef SYS_SANDBOX_H
#define SYS_SANDBOX_H

#include <stdbool.h>

#include "base/err.h"

struct sandbox_options {
    bool runs_programs; /* check scripts: all calls but those that no check needs */
    bool is_strict;     /* a refused call ends the process */
};

/* For good, for all threads and for the programs that it starts. Called once, before the first byte from the network is
 * read. ERR_IO: the kernel, or this build, cannot; what could be given up is given up. */
int sandbox_enter(const struct sandbox_options *o, struct err *e) MUST_CHECK;

#endif
