/* Starts, signals and reaps the program that `rollcall run` or `rollcall export` runs.
 *
 * The child gets its own process group. Otherwise Ctrl-C, which signals the whole foreground group, would stop it
 * before it is drained. It receives SIGTERM if the parent dies, because its lease is then no longer renewed.
 *
 * A close-on-exec pipe distinguishes a failed exec from a program that exits immediately. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/signals.h"
#include "cli/cli.h"

#define STATUS_NOT_FOUND 127 /* these exit codes follow the shell's conventions */
#define STATUS_NOT_RUN   126
#define STATUS_SIGNALLED 128

/* Runs in the forked child: enters its own process group, asks for SIGTERM when the parent dies, restores the signal
 * mask and executes the program. If exec fails, writes errno to `report_fd` and exits. */
static _Noreturn void exec_child(char **argv, int report_fd, pid_t parent)
{
    setpgid(0, 0);
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != parent)
        _exit(STATUS_NOT_RUN); /* the parent died before PR_SET_PDEATHSIG took effect */
    signal(SIGINT, SIG_DFL);   /* A script's background jobs ignore it, but the parent stops the child with it. */
    sigprocmask(SIG_SETMASK, signals_saved_mask(), NULL);
    execvp(argv[0], argv);
    int failure = errno;
    ssize_t n = write(report_fd, &failure, sizeof(failure));
    _exit(n > 0 ? STATUS_NOT_RUN : STATUS_NOT_FOUND);
}

/* Waits until the child has called exec. Returns 0, or the errno with which exec failed. */
static int read_exec_error(int report_fd)
{
    int error = 0;
    ssize_t n;
    do
        n = read(report_fd, &error, sizeof(error));
    while (n < 0 && errno == EINTR);
    return n > 0 ? error : 0;
}

/* Prints why the program could not start. Returns the shell's exit status for that: 127 if not found, and else 126. */
static int fail_start(const char *program, int error)
{
    int status = error == ENOENT ? STATUS_NOT_FOUND : STATUS_NOT_RUN;
    return cli_fail(status, "cannot start %s: %s", program, strerror(error));
}

int child_start(struct child *c, char **argv)
{
    int report[2];
    *c = (struct child){.pid = -1};
    if (pipe2(report, O_CLOEXEC) != 0)
        return fail_start(argv[0], errno);

    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid == 0)
        exec_child(argv, report[1], parent);
    int error = pid < 0 ? errno : 0;
    close(report[1]);
    if (pid > 0)
        error = read_exec_error(report[0]);
    close(report[0]);

    if (error == 0) {
        c->pid = pid;
        return CLI_OK;
    }
    if (pid > 0)
        (void)waitpid(pid, NULL, 0);
    return fail_start(argv[0], error);
}

void child_signal(const struct child *c, int signo)
{
    if (!c->has_exited)
        (void)kill(c->pid, signo);
}

void child_poll(struct child *c)
{
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) { /* PID 1 also inherits orphans. */
        if (pid != c->pid)
            continue;
        c->has_exited = true;
        if (WIFSIGNALED(status))
            c->status = STATUS_SIGNALLED + WTERMSIG(status);
        else
            c->status = WEXITSTATUS(status);
    }
}
