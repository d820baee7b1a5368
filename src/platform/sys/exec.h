/* Runs health check scripts and notification programs as child processes, without a shell. Each has its own process
 * group, which is killed when the program exits or times out. */
#ifndef PLATFORM_SYS_EXEC_H
#define PLATFORM_SYS_EXEC_H

#include <ev.h>

#include "platform/sys/exec_table.h"

struct program_runner;

#define PROGRAM_KILLED    (-1) /* killed by a signal, or for exceeding the output limit */
#define PROGRAM_LOST      (-2) /* The exit status could not be retrieved. */
#define PROGRAM_TIMED_OUT (-3)

struct program_result {
    int status;            /* exit status, or one of the values above */
    const char *summary;   /* how the program ended, such as "exit 1" or "timeout after 10s" */
    const char *output;    /* the start of the program's output, not sanitized */
    bool has_failed_setup; /* The program has not run, and `output` is rollcall's own reason for that. */
};

#define PROGRAM_LINE_SIZE 257

/* Copies the start of the first line of output, with control characters replaced by '?'. Returns `out`. */
char *program_first_line(const struct program_result *r, char out[PROGRAM_LINE_SIZE]);
/* Formats the summary and that line. Returns `out`. */
char *program_describe(const struct program_result *r, char *out, size_t cap);

/* Called from the event loop once per started program. `r` is valid only during the call. The callback may start other
 * programs. */
typedef void program_done_fn(void *arg, uint64_t number, const struct program_result *r);

struct program_job {
    void *arg; /* `arg` and `number` are passed to the completion callback. */
    uint64_t number;
    const struct program *program; /* `program`, `env` and `input` are used only during program_start(). */
    char *const *env;
    const void *input; /* data for standard input, or NULL */
    size_t input_len;
    uint32_t timeout_ms;
};

/* Creates a runner. `loop` must not be libev's default loop, which reaps every child. */
struct program_runner *program_runner_new(struct ev_loop *loop, program_done_fn *done);
/* Kills all running programs and frees the runner. Accepts NULL. */
void program_runner_free(struct program_runner *r);
/* Starts a program. Returns 0 or ERR_IO. After an error the completion callback is not called. */
int program_start(struct program_runner *r, const struct program_job *job, struct err *e) MUST_CHECK;

#endif
