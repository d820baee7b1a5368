/* Runs health check scripts and notification programs as child processes, and collects their results.
 *
 * The parent watches the child's output pipe, of which it saves only the start, and a pidfd. When the program exits,
 * the parent kills the rest of its process group, reaps it and reports the result. Unlike SIGCHLD, a pidfd refers to
 * one child and needs no signal handler. Standard input is a memfd, so the parent never waits for the child to read.
 *
 * Failure handling:
 * - On timeout the group is killed and the result is reported without waiting to reap the child, which may be stuck in
 *   the kernel. While STUCK_MAX children have outlived their kill by STUCK_S, no program is started.
 * - A program that writes more than OUTPUT_MAX bytes is killed.
 * - A job completes when the program exits, not at end of file, because its descendants may hold the pipe open.
 * - If exec fails, the child writes the reason to the pipe and exits with status 127.
 * - If the server runs out of processes or descriptors, program_start returns ERR_IO. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/sys/exec.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "platform/sys/exec_child.h"

/* musl and glibc before 2.36 have no wrapper for pidfds (Linux 5.4), and older headers also lack the numbers. */
#define WAIT_PIDFD ((idtype_t)3) /* P_PIDFD */
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif

#define STUCK_MAX   64
#define STUCK_S     5.0 /* Even under load, a killed program exits sooner unless it is blocked in the kernel. */
#define OUTPUT_MAX  (1024 * 1024)
#define CAPTURE_MAX 2048 /* bytes of output that are saved */
#define READ_SIZE   4096
#define REAP_MS     200 /* time to wait at shutdown for a killed program to exit */

struct child_process {
    struct list link; /* in runner->running or runner->dying */
    struct program_runner *runner;
    void *arg;
    uint64_t number;
    pid_t pid; /* also the process group ID */
    int pipe, pidfd;
    ev_io on_output, on_exit;
    ev_timer on_timeout;
    uint32_t timeout_ms;
    size_t read_len;
    bool is_dying; /* killed and reported, but not reaped yet */
    bool is_stuck; /* dying for longer than STUCK_S */
    size_t captured_len;
    char captured[CAPTURE_MAX];
};

struct program_runner {
    struct ev_loop *loop;
    struct list running, dying;
    unsigned n_stuck;
    program_done_fn *done;
};

char *program_first_line(const struct program_result *r, char out[PROGRAM_LINE_SIZE])
{
    const char *first = r->output + strspn(r->output, " \t\r\n");
    snprintf(out, PROGRAM_LINE_SIZE, "%.*s", (int)strcspn(first, "\r\n"), first);
    for (char *c = out; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || *c == 0x7f)
            *c = '?';
    return out;
}

char *program_describe(const struct program_result *r, char *out, size_t cap)
{
    char line[PROGRAM_LINE_SIZE];
    program_first_line(r, line);
    snprintf(out, cap, "%s%s%s", r->summary, line[0] != '\0' ? ": " : "", line);
    return out;
}

/* ── job completion ── */

/* Sends SIGKILL to the child and its process group. */
static void kill_group(const struct child_process *j)
{
    if (kill(-j->pid, SIGKILL) != 0)
        kill(j->pid, SIGKILL); /* The child has not called setsid yet, so the group does not exist. */
}

static void close_pipe(struct child_process *j)
{
    if (j->pipe < 0)
        return;
    ev_io_stop(j->runner->loop, &j->on_output);
    close(j->pipe);
    j->pipe = -1;
}

/* Closes the job's descriptors, unlinks it and frees it. Neither kills nor reaps the child. */
static void job_free(struct child_process *j)
{
    close_pipe(j);
    ev_timer_stop(j->runner->loop, &j->on_timeout);
    ev_io_stop(j->runner->loop, &j->on_exit);
    if (j->pidfd >= 0)
        close(j->pidfd);
    list_remove(&j->link);
    free(j);
}

/* Calls the runner's callback with the result and the captured output. Frees `j` first, or moves it to the `dying` list
 * if it was killed and still has to be reaped. */
static void report_result(struct child_process *j, int status, const char *summary)
{
    char output[CAPTURE_MAX + 1];
    struct program_runner *r = j->runner;
    void *arg = j->arg;
    uint64_t number = j->number;
    cstr_from_bytes(output, j->captured, j->captured_len); /* A NUL byte in the output truncates the string earlier. */
    if (j->is_dying)
        list_push(&r->dying, &j->link);
    else
        job_free(j);
    const char *reason = ascii_after_prefix(output, CHILD_FAILURE_MARK);
    const struct program_result result = {.status = status,
                                          .summary = summary,
                                          .output = reason != NULL ? reason : output,
                                          .has_failed_setup = reason != NULL};
    r->done(arg, number, &result);
}

/* Kills the program and reports the result immediately. on_child_exit reaps it later. */
static void kill_and_report(struct child_process *j, int status, const char *summary)
{
    kill_group(j);
    close_pipe(j);
    timer_restart(j->runner->loop, &j->on_timeout, STUCK_S);
    list_remove(&j->link);
    j->is_dying = true;
    report_result(j, status, summary);
}

/* ── event handlers ── */

/* Reads the available output, of which it keeps the first CAPTURE_MAX bytes, and closes the pipe at end of file or on
 * an error. Returns false if the program has exceeded its output limit. */
static bool read_output(struct child_process *j)
{
    char scratch[READ_SIZE];
    for (;;) {
        ssize_t n = read(j->pipe, scratch, sizeof(scratch));
        if (n < 0 && (errno == EAGAIN || errno == EINTR))
            return true;
        if (n <= 0) {
            close_pipe(j);
            return true;
        }
        size_t room = CAPTURE_MAX - j->captured_len;
        size_t take = MIN((size_t)n, room);
        memcpy(j->captured + j->captured_len, scratch, take);
        j->captured_len += take;
        j->read_len += (size_t)n;
        if (j->read_len > OUTPUT_MAX)
            return false;
    }
}

static void on_output(struct ev_loop *loop, ev_io *io, int revents)
{
    struct child_process *j = io->data;
    if (!read_output(j)) {
        char summary[64];
        snprintf(summary, sizeof(summary), "killed after %d bytes of output", OUTPUT_MAX);
        kill_and_report(j, PROGRAM_KILLED, summary);
    }
}

static void on_timeout(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct child_process *j = timer->data;
    if (j->is_dying) {
        j->is_stuck = true;
        j->runner->n_stuck++;
        return;
    }
    char duration[DURATION_TEXT_MAX], summary[64];
    snprintf(summary, sizeof(summary), "timeout after %s", duration_format(j->timeout_ms, duration));
    kill_and_report(j, PROGRAM_TIMED_OUT, summary);
}

/* Returns the exit status or PROGRAM_KILLED, and describes it in `summary`. */
static int decode_status(const siginfo_t *end, char *summary, size_t cap)
{
    if (end->si_code != CLD_EXITED) {
        snprintf(summary, cap, "killed by signal %d (%s)", end->si_status, strsignal(end->si_status));
        return PROGRAM_KILLED;
    }
    snprintf(summary, cap, "exit %d", end->si_status);
    return end->si_status;
}

/* Called when the child has exited. Kills what remains of its process group, reaps it and frees the job. Reports the
 * result, unless that was done when the child was killed. */
static void on_child_exit(struct ev_loop *loop, ev_io *io, int revents)
{
    struct child_process *j = io->data;
    kill_group(j); /* Kill leftover descendants before reaping, while the group ID cannot be reused. */
    siginfo_t end = {.si_signo = 0};
    int rc = waitid(WAIT_PIDFD, (id_t)j->pidfd, &end, WEXITED);
    if (j->is_dying) {
        if (j->is_stuck)
            j->runner->n_stuck--;
        job_free(j);
        return;
    }
    if (j->pipe >= 0)
        read_output(j);
    char summary[64] = "exit status unknown: the child process was already reaped";
    int status = PROGRAM_LOST;
    if (rc == 0)
        status = decode_status(&end, summary, sizeof(summary));
    report_result(j, status, summary);
}

/* ── job startup ── */

static void start_watchers(struct child_process *j)
{
    struct ev_loop *loop = j->runner->loop;
    ev_io_init(&j->on_output, on_output, j->pipe, EV_READ);
    ev_io_init(&j->on_exit, on_child_exit, j->pidfd, EV_READ);
    ev_timer_init(&j->on_timeout, on_timeout, (double)j->timeout_ms / 1000.0, 0.0);
    j->on_output.data = j->on_exit.data = j->on_timeout.data = j;
    ev_now_update(loop);
    ev_io_start(loop, &j->on_output);
    ev_io_start(loop, &j->on_exit);
    ev_timer_start(loop, &j->on_timeout);
}

/* Opens the program's standard input: a memfd with job->input, or /dev/null. Returns the descriptor or -errno. */
static int open_input(const struct program_job *job)
{
    if (job->input == NULL) {
        int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
        return null >= 0 ? null : -errno;
    }
    int fd = memfd_create("input", MFD_CLOEXEC);
    if (fd < 0)
        return -errno;
    ssize_t n = pwrite(fd, job->input, job->input_len, 0); /* pwrite leaves the file offset at 0 */
    if (n == (ssize_t)job->input_len)
        return fd;
    int rc = n < 0 ? -errno : -ENOSPC;
    close(fd);
    return rc;
}

/* Sets j->pidfd. On failure, kills and reaps the child and returns -errno. */
static int open_pidfd(struct child_process *j)
{
    j->pidfd = (int)syscall(SYS_pidfd_open, j->pid, 0);
    if (j->pidfd >= 0)
        return 0;
    int rc = -errno;
    kill_group(j);
    waitpid(j->pid, NULL, 0);
    return rc;
}

/* Forks the child and sets j->pid, j->pipe and j->pidfd. On failure, releases them all and returns -errno. */
static int spawn(struct child_process *j, const struct program_job *job)
{
    int ends[2];
    int input = open_input(job);
    if (input < 0)
        return input;
    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) {
        int rc = -errno;
        close(input);
        return rc;
    }

    j->pid = program_child_fork(job->program, job->env, input, ends[1]);
    int rc = j->pid < 0 ? -errno : 0;
    close(input);
    close(ends[1]);
    if (rc == 0)
        rc = open_pidfd(j);
    if (rc != 0) {
        close(ends[0]);
        return rc;
    }

    j->pipe = ends[0];
    return 0;
}

int program_start(struct program_runner *r, const struct program_job *job, struct err *e)
{
    if (r->n_stuck >= STUCK_MAX)
        return err_set(e, ERR_IO, "%u killed child processes have not exited yet", r->n_stuck);

    struct child_process *j = xmalloc(sizeof(*j));
    *j = (struct child_process){
        .runner = r,
        .arg = job->arg,
        .number = job->number,
        .pipe = -1,
        .pidfd = -1,
        .timeout_ms = job->timeout_ms,
    };
    list_init(&j->link);

    int rc = spawn(j, job);
    if (rc != 0) {
        free(j);
        return err_set(e, ERR_IO, "cannot start a process: %s", strerror(-rc));
    }

    list_push(&r->running, &j->link);
    start_watchers(j);
    return 0;
}

/* ── runner lifecycle ── */

struct program_runner *program_runner_new(struct ev_loop *loop, program_done_fn *done)
{
    struct program_runner *r = xcalloc(1, sizeof(*r));
    *r = (struct program_runner){.loop = loop, .done = done};
    list_init(&r->running);
    list_init(&r->dying);
    return r;
}

/* Kills and frees all jobs of a list without reporting them. Waits up to REAP_MS for each to exit. */
static void kill_all(struct list *jobs)
{
    LIST_FOR_EACH (struct child_process, j, jobs, link)
        kill_group(j);
    LIST_WHILE_FIRST (struct child_process, j, jobs, link) {
        siginfo_t end;
        struct pollfd fd = {.fd = j->pidfd, .events = POLLIN};
        if (poll(&fd, 1, REAP_MS) == 1)
            (void)waitid(WAIT_PIDFD, (id_t)j->pidfd, &end, WEXITED | WNOHANG);
        job_free(j);
    }
}

void program_runner_free(struct program_runner *r)
{
    if (r == NULL)
        return;
    kill_all(&r->running);
    kill_all(&r->dying);
    free(r);
}
