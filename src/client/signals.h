/* Lets CLI commands block signals and then fetch them one at a time, with a deadline. */
#ifndef CLIENT_SIGNALS_H
#define CLIENT_SIGNALS_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

/* Blocks SIGTERM, SIGINT, SIGCHLD, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2. Returns a descriptor that is readable while
 * one of them is pending, or -1 on failure. It stays open for the life of the process. */
int signals_block(void);
/* Returns the signal mask from before signals_block, to restore in a child process. */
const sigset_t *signals_saved_mask(void);
/* Returns the next signal, or 0 when clock_mono_ms reaches the deadline. UINT64_MAX waits indefinitely. */
int signals_wait(uint64_t deadline_ms);
/* Returns true for the signals that ask a command to stop: SIGTERM, SIGINT, SIGHUP and SIGQUIT. */
bool signals_is_stop(int signo);

#endif
