/* The child signals readiness to the waiting parent by writing one byte to a pipe. */
#include "config.h" /* _GNU_SOURCE */

#include "sys/daemonize.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static _Noreturn void wait_for(pid_t child, int fd)
{
    char byte;
    ssize_t n;
    while ((n = read(fd, &byte, 1)) < 0 && errno == EINTR) {
        /* Retry after a signal. */
    }
    (void)waitpid(child, NULL, 0);
    _exit(n > 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

int daemonize_begin(int *fd, struct err *e)
{
    int ends[2];
    pid_t child = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (child < 0)
        return err_set(e, ERR_IO, "cannot daemonize: %s", strerror(errno));
    if (child > 0) {
        close(ends[1]);
        wait_for(child, ends[0]);
    }
    close(ends[0]);
    (void)setsid();
    /* Become a child of init now. Otherwise systemd does not wait for the server to stop, and sends SIGKILL. */
    pid_t parent = getpid();
    if ((child = fork()) > 0)
        _exit(EXIT_SUCCESS);
    while (child == 0 && getppid() == parent)
        usleep(1000);
    *fd = ends[1];
    return 0;
}

void daemonize_ready(int fd)
{
    (void)!write(fd, "", 1);
    close(fd);
}

int daemonize_under_init(struct err *e)
{
    sigset_t all, before;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    pid_t child = fork();
    while (child > 0) {
        int status, signo = sigwaitinfo(&all, NULL);
        if (signo > 0 && signo != SIGCHLD)
            (void)kill(child, signo);
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
            if (pid == child)
                _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
    }
    signal(SIGTSTP, SIG_IGN); /* No shell could resume the server after Ctrl-Z. */
    sigprocmask(SIG_SETMASK, &before, NULL);
    return child == 0 ? 0 : err_set(e, ERR_IO, "cannot fork the server from PID 1: %s", strerror(errno));
}

pid_t daemonize_server_pid(pid_t pid)
{
    FILE *children = pid == 1 ? fopen("/proc/1/task/1/children", "re") : NULL;
    if (children == NULL)
        return pid;
    int child;
    bool has_child = fscanf(children, "%d", &child) == 1;
    fclose(children);
    return has_child ? child : pid;
}
