/* Starts, signals and reaps the program that `rollcall run` or `rollcall export` runs. */
#ifndef CLI_CHILD_H
#define CLI_CHILD_H

#include <stdbool.h>
#include <sys/types.h>

struct child {
    pid_t pid;
    bool has_exited;
    int status; /* the child's exit code, or 128 + the number of the signal that terminated it */
};

/* Starts argv[0] from PATH in its own process group, with the signal mask saved by signals_block. Returns CLI_OK, or
 * prints an error and returns 127 (not found) or 126 (cannot be executed). */
int child_start(struct child *c, char **argv);
void child_signal(const struct child *c, int signo); /* sends a signal unless the child has exited */
/* Reaps the child if it has exited, and sets has_exited and status. Also reaps any other exited child process. Does not
 * block. */
void child_poll(struct child *c);

#endif
