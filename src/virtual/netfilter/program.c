#include "config.h" /* _GNU_SOURCE */

#include "virtual/netfilter/program.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/file.h"
#include "client/signals.h"

#define PROGRAM_MAX_S 30

/* Runs in the child, with the files as its standard streams. The alarm ends a program that hangs. */
static _Noreturn void exec_program(const char *const *argv, int input, int output, int errors)
{
    if (dup2(input, STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 && dup2(errors, STDERR_FILENO) >= 0) {
        sigprocmask(SIG_SETMASK, signals_saved_mask(), NULL);
        alarm(PROGRAM_MAX_S);
        execvp(argv[0], (char *const *)(uintptr_t)argv);
        dprintf(errors, "%s\n", errno == ENOENT ? "the program is not installed" : strerror(errno));
    }
    _exit(EXIT_FAILURE);
}

/* A pending signal would shorten the timeout of the next request; see client_options.interrupt_fd. */
static void discard_sigchld(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    (void)sigtimedwait(&set, NULL, &(struct timespec){.tv_sec = 0});
}

static bool read_back(int fd, struct buf *text)
{
    return lseek(fd, 0, SEEK_SET) == 0 && file_read_fd(fd, text) == 0;
}

/* In a shared file, the summary of conntrack would land in the middle of an entry. */
int netfilter_run(const char *const *argv, const struct buf *input, struct buf *output, struct err *e)
{
    int in = memfd_create("input", MFD_CLOEXEC), out = memfd_create("output", MFD_CLOEXEC);
    int errors = memfd_create("errors", MFD_CLOEXEC);
    struct buf reason = {0};
    int status = -1, rc = 0;
    pid_t pid = -1;
    bool has_files = in >= 0 && out >= 0 && errors >= 0;
    if (has_files && pwrite(in, input->data, input->len, 0) == (ssize_t)input->len)
        pid = fork();
    if (pid == 0)
        exec_program(argv, in, out, errors);

    bool has_exited = pid > 0 && waitpid(pid, &status, 0) == pid;
    bool has_run = has_exited && read_back(out, output) && read_back(errors, &reason);
    const char *text = has_run ? buf_cstr(&reason) : strerror(errno);
    if (!has_run || status != 0)
        rc = err_set(e, ERR_UNAVAILABLE, "%s failed: %.*s", argv[0], (int)strcspn(text, "\n"), text);

    discard_sigchld();
    close(in);
    close(out);
    close(errors);
    buf_fini(&reason);
    return rc;
}
