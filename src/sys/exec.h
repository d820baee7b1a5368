/* Programs as child processes: without a shell, in a process group of their own that is killed as a whole when their
 * time is over and when they have ended. For checks and for those who are notified. */
#ifndef SYS_EXEC_H
#define SYS_EXEC_H

#include <ev.h>

#include "sys/exec_table.h"

struct program_runner;

#define PROGRAM_KILLED (-1) /* by a signal, or because it took too long or wrote too much */
#define PROGRAM_LOST   (-2) /* nobody knows how it ended */

struct program_result {
    int status;         /* its exit status, or one of the above */
    const char *how;    /* "exit 1", "timeout after 10s" */
    const char *output; /* the beginning of it, any bytes */
};

/* `how`, then the first line of the output, if any, without what a terminal could stumble over. Returns out. */
char *program_describe(const struct program_result *r, char *out, size_t cap);

/* Once for each program that was started, from the loop. `r` is valid during the call; programs may be started from
 * within. */
typedef void program_done_fn(void *arg, uint64_t number, const struct program_result *r);

struct program_job {
    void *arg; /* this and the number are given back */
    uint64_t number;
    const struct program *program; /* this and the others are needed during the start only */
    char *const *env;
    const void *input; /* what it reads; NULL: nothing */
    size_t input_len;
    uint32_t timeout_ms;
};

/* ERR_NOMEM. The loop must not be libev's default loop, which reaps every child. */
int program_runner_new(struct ev_loop *loop, program_done_fn *done, struct program_runner **out) MUST_CHECK;
/* Kills what runs. NULL is allowed. */
void program_runner_free(struct program_runner *r);
/* ERR_NOMEM, ERR_IO: not started, no result will come. */
int program_start(struct program_runner *r, const struct program_job *job, struct err *e) MUST_CHECK;

#endif
