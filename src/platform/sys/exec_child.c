/* Forks the process for a health check script or notification program, and sets it up between fork and exec.
 *
 * Another thread may have held any lock at the time of the fork, so this code makes only system calls. It must not
 * allocate memory or use stdio.
 *
 * Descriptors are set up first, so that later failures can be reported. Supplementary groups, group and user are
 * changed in that order, because the first two steps need the privilege that the last one drops. If a call fails, the
 * child prints the failed step and exits with status 127, as a shell does.
 *
 * vfork would be cheaper, but shares the server's memory with a child that changes its user. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/sys/exec_child.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/text/number.h"

#define EXIT_CANNOT_RUN 127
#define FILES_SOFT      1024 /* the usual descriptor limit; the server's own is far higher than programs expect */

/* Writes `text` to stderr without stdio. Exits the child process if that fails. */
static void write_stderr(const char *text)
{
    if (write(STDERR_FILENO, text, strlen(text)) < 0)
        _exit(EXIT_CANNOT_RUN); /* The error message cannot be delivered. */
}

/* Prints "cannot WHAT OBJECT" with the reason in errno, and exits the child process. */
static _Noreturn void fail(const char *what, const char *object)
{
#ifdef HAVE_STRERRORDESC_NP
    const char *reason = strerrordesc_np(errno);
#else
    const char *reason = strerror(errno); /* only a table lookup, because the server stays in the C locale */
#endif
    write_stderr(CHILD_FAILURE_MARK "cannot ");
    write_stderr(what);
    write_stderr(object);
    write_stderr(": ");
    write_stderr(reason != NULL ? reason : "unknown error");
    write_stderr("\n");
    _exit(EXIT_CANNOT_RUN);
}

struct kernel_dirent { /* see getdents64(2) */
    uint64_t inode, offset;
    uint16_t size;
    char type, name[];
};

/* Closes the descriptors that `len` bytes of directory entries name, except the standard ones and `directory`. */
static void close_entries(const char *entries, long len, int directory)
{
    for (long at = 0; at < len;) {
        const struct kernel_dirent *entry = (const void *)(entries + at);
        int fd = (int)number_at_start(entry->name);
        if (fd > STDERR_FILENO && fd != directory)
            close(fd);
        at += entry->size;
    }
}

/* Closes all descriptors above stderr, or exits on failure. Replaces close_range where the C library, the kernel
 * (before 5.9) or a container's seccomp filter lacks it. Trying every number could take a billion calls, and opendir
 * allocates memory. */
static void close_listed_descriptors(void)
{
    _Alignas(struct kernel_dirent) char entries[4096];
    close(STDERR_FILENO + 1); /* The descriptor table may be full. */
    int directory = open("/proc/self/fd", O_RDONLY | O_CLOEXEC);
    if (directory < 0)
        fail("close the descriptors in /proc/self/fd", "");
    for (;;) {
        long len = syscall(SYS_getdents64, directory, entries, sizeof(entries));
        if (len < 0)
            fail("close the descriptors in /proc/self/fd", "");
        if (len == 0)
            return;
        close_entries(entries, len, directory);
    }
}

/* Makes `input` the child's stdin and `output` its stdout and stderr, and closes all other descriptors. Exits on
 * failure. */
static void set_descriptors(int input, int output)
{
    if (dup2(output, STDOUT_FILENO) < 0 || dup2(output, STDERR_FILENO) < 0)
        _exit(EXIT_CANNOT_RUN);
    /* Clear O_NONBLOCK, which dup2 preserves, because programs expect blocking output. */
    if (fcntl(STDOUT_FILENO, F_SETFL, 0) < 0 || dup2(input, STDIN_FILENO) < 0)
        fail("redirect standard input and output", "");
#ifdef HAVE_CLOSE_RANGE
    if (close_range(STDERR_FILENO + 1, UINT_MAX, 0) == 0)
        return;
#endif
    close_listed_descriptors();
}

/* Switches the child to the program's user and groups, if it has its own. Exits on failure. */
static void set_user(const struct program *p)
{
    if (!p->switches_user)
        return;
    if (setgroups((size_t)p->n_groups, p->groups) != 0 || setgid(p->gid) != 0 || setuid(p->uid) != 0)
        fail("switch to the configured user", "");
}

/* Returns whether the child's user owns a file or a directory on its path, and can therefore change its mode. */
static bool owns_part_of(const char *path)
{
    char part[PATH_MAX];
    struct stat st;
    size_t len = strnlen(path, sizeof(part) - 1);
    memcpy(part, path, len);
    for (size_t end = len; end > 0; end--) {
        if (end < len && part[end] != '/')
            continue;
        part[end] = '\0';
        if (stat(part, &st) == 0 && st.st_uid == getuid())
            return true;
    }
    return false;
}

/* Exits if the child, which has its final user, has access to one of the program's private paths. */
static void verify_private_paths(const struct program *p)
{
    for (const char *const *path = p->private_paths; path != NULL && *path != NULL; path++) {
        if (access(*path, R_OK) != 0 && access(*path, W_OK) != 0 && !owns_part_of(*path))
            continue;
        errno = EPERM;
        fail("run a script as a user who has access to ", *path);
    }
}

/* Restores the default action of every signal, and unblocks them all. */
static void set_signals(void)
{
    struct sigaction default_action = {.sa_handler = SIG_DFL};
    for (int sig = 1; sig < NSIG; sig++)
        (void)sigaction(sig, &default_action, NULL); /* fails harmlessly for signals such as SIGKILL */
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
}

/* Lowers the child's soft limit of open files to FILES_SOFT if it is higher. Exits on failure. */
static void set_limits(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur <= FILES_SOFT)
        return;
    files.rlim_cur = FILES_SOFT;
    if (setrlimit(RLIMIT_NOFILE, &files) != 0)
        fail("lower the file descriptor limit", "");
}

/* Executes the program, or exits. Like Consul, it looks for a name without a slash in the program's PATH.
 *
 * A whole command line or a variable in argv[0] is a common mistake. The error reaches the server and its readers, so
 * it omits the part that may be a secret. */
static _Noreturn void execute(const struct program *p, char *const *env)
{
    char *name = p->argv[0];
    environ = (char **)(uintptr_t)env;
    if (strchr(name, '/') != NULL)
        execv(name, p->argv);
    else
        execvp(name, p->argv);
    size_t len = strcspn(name, " \t\n=");
    if (name[len] == '\0')
        fail("run ", name);
    name[len] = '\0';
    fail("run a program whose name has a space or = after ", name);
}

/* Runs in the forked child: isolates it from the server and executes the program. Exits with status 127 if a step fails
 * or if `parent` has already died. */
static _Noreturn void child_main(const struct program *p, char *const *env, int input, int output, pid_t parent)
{
    set_descriptors(input, output);
    if (setsid() < 0)
        fail("create a session (setsid)", "");
    set_limits();
    set_user(p);
    verify_private_paths(p);
    if (p->has_no_new_privs && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        fail("set no_new_privs", "");
    if (chdir("/") != 0)
        fail("change directory to /", "");
    umask(022);
    /* Set the parent-death signal after changing the user, because setuid clears it. */
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)
        fail("set the parent-death signal", "");
    set_signals();
    execute(p, env);
}

pid_t program_child_fork(const struct program *p, char *const *env, int input, int output)
{
    /* Block all signals across the fork, so that the server's handlers cannot run in the child. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid == 0)
        child_main(p, env, input, output, parent);
    int saved_errno = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    errno = saved_errno;
    return pid;
}
