/* Moves the process to the background. The child gives the waiting parent its exit status by writing one byte to a
 * pipe.
 *
 * As PID 1, the server leaves reaping to a parent, because doing it itself would race with the code that waits for
 * scripts. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/sys/daemonize.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* Runs in the foreground process. Exits with the status that arrives on `fd`, or with failure if it is closed. */
static _Noreturn void exit_when_ready(pid_t child, int fd)
{
    unsigned char status;
    ssize_t n;
    do {
        n = read(fd, &status, 1);
    } while (n < 0 && errno == EINTR);
    (void)waitpid(child, NULL, 0);
    _exit(n > 0 ? status : EXIT_FAILURE);
}

int daemonize_begin(int *fd, struct err *e)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return err_set(e, ERR_IO, "cannot daemonize: %s", strerror(errno));

    pid_t child = fork();
    if (child < 0)
        return err_set(e, ERR_IO, "cannot daemonize: %s", strerror(errno));
    if (child > 0) {
        close(ends[1]);
        exit_when_ready(child, ends[0]);
    }
    close(ends[0]);
    (void)setsid();

    /* Become a child of init now. Otherwise systemd does not wait for the server to stop, and sends SIGKILL. */
    pid_t parent = getpid();
    child = fork();
    if (child > 0)
        _exit(EXIT_SUCCESS);
    while (child == 0 && getppid() == parent)
        usleep(1000);

    *fd = ends[1];
    return 0;
}

static void send_status(int *fd, unsigned char status)
{
    if (*fd < 0)
        return;
    (void)!write(*fd, &status, 1);
    close(*fd);
    *fd = -1;
}

void daemonize_ready(int *fd)
{
    send_status(fd, EXIT_SUCCESS);
}

void daemonize_fail(int *fd, int status)
{
    send_status(fd, (unsigned char)status);
}

/* Reaps all children that have exited. If `server` is among them, exits with its status, as a shell reports it. */
static void reap_children(pid_t server)
{
    for (;;) {
        int status;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        if (pid <= 0)
            return;
        if (pid != server)
            continue;
        if (WIFEXITED(status))
            _exit(WEXITSTATUS(status));
        _exit(128 + WTERMSIG(status));
    }
}

/* Forwards the signals in `blocked` to the server and reaps orphans, until the server exits. */
static _Noreturn void act_as_init(pid_t server, const sigset_t *blocked)
{
    for (;;) {
        int signo = sigwaitinfo(blocked, NULL);
        if (signo > 0 && signo != SIGCHLD)
            (void)kill(server, signo);
        reap_children(server);
    }
}

int daemonize_under_init(struct err *e)
{
    sigset_t all, before;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    pid_t child = fork();
    if (child > 0)
        act_as_init(child, &all);
    signal(SIGTSTP, SIG_IGN); /* No shell could resume the server after Ctrl-Z. */
    sigprocmask(SIG_SETMASK, &before, NULL);
    if (child < 0)
        return err_set(e, ERR_IO, "cannot fork the server from PID 1: %s", strerror(errno));
    return 0;
}

pid_t daemonize_server_pid(pid_t pid)
{
    if (pid != 1)
        return pid;
    FILE *children = fopen("/proc/1/task/1/children", "re");
    if (children == NULL)
        return pid;
    int child;
    bool has_child = fscanf(children, "%d", &child) == 1;
    fclose(children);
    return has_child ? child : pid;
}
