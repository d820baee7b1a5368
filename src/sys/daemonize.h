/* A process that goes on in the background once it has said that all is well. */
#ifndef SYS_DAEMONIZE_H
#define SYS_DAEMONIZE_H

#include "base/err.h"

/* Returns in a new process, without a terminal. The one that called waits there for background_ready and ends with
 * status 0, or, if the new one ends before, with the status of that. `*fd` is for background_ready. Before threads
 * start. */
int background_begin(int *fd, struct err *e) MUST_CHECK;
void background_ready(int fd);

#endif
