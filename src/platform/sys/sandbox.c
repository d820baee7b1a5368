/* The sandbox drops all capabilities, sets no_new_privs and installs a seccomp filter.
 *
 * An exploit for a parser bug would try to run a program, load a module, trace another process or reach rarely used
 * kernel code. The allowlist contains none of these calls. If scripts are configured, the filter is a denylist instead,
 * which blocks only the calls that no health check needs.
 *
 * An updated library may use a call that is not on the allowlist. It gets ENOSYS, which libraries already handle for
 * older kernels, and the kernel logs the call number. `is_strict` helps to find such calls: the server logs the name of
 * the call and terminates. */
#include "config.h" /* _GNU_SOURCE, HAVE_SECCOMP */

#include "platform/sys/sandbox.h"

#include <errno.h>
#include <string.h>

#include "platform/sys/privileges.h"

#if HAVE_SECCOMP
#include <sched.h>
#include <seccomp.h>
#include <signal.h>
#include <sys/socket.h>

#include "base/array.h"
#include "base/log.h"

#define CALLS_MAX 1024 /* size of the table that maps system call numbers to names */
#define NAMESPACES                                                                                                     \
    (CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNET)
#ifdef __s390__
#define CLONE_FLAGS 1 /* index of the flags argument of clone(2) */
#else
#define CLONE_FLAGS 0
#endif

/* The system calls that the server needs, grouped by purpose. Names unknown to this architecture or libseccomp version
 * are skipped. clone and socket have separate rules that check their arguments. */
static const char *const allowed_calls[] = {
    /* process basics: exit, IDs, clocks, random numbers */
    "exit", "exit_group", "getpid", "getppid", "gettid", "getpgrp", "getpgid", "getsid", "getuid", "getuid32",
    "geteuid", "geteuid32", "getgid", "getgid32", "getegid", "getegid32", "getresuid", "getresuid32", "getresgid",
    "getresgid32", "getgroups", "getgroups32", "uname", "sysinfo", "getrusage", "times", "prctl", "clock_gettime",
    "clock_gettime64", "clock_getres", "clock_getres_time64", "clock_nanosleep", "clock_nanosleep_time64", "nanosleep",
    "gettimeofday", "time", "getrandom", "getcpu", "getrlimit", "ugetrlimit", "prlimit64", "restart_syscall",
    /* memory: malloc, huge pages */
    "brk", "mmap", "mmap2", "munmap", "mremap", "mprotect", "madvise", "mincore", "msync", "mseal", "get_mempolicy",
    /* threads: workers, store, host name lookups, libcurl */
    "clone3", "set_robust_list", "get_robust_list", "rseq", "set_tid_address", "futex", "futex_time64", "futex_waitv",
    "futex_wake", "futex_wait", "futex_requeue", "membarrier", "sched_yield", "sched_getaffinity", "sched_setaffinity",
    "sched_getparam", "sched_getscheduler", "sched_getattr", "sched_get_priority_max", "sched_get_priority_min",
    /* signals: libev, abort, terminating another server process */
    "rt_sigaction", "rt_sigprocmask", "rt_sigpending", "rt_sigreturn", "sigreturn", "rt_sigtimedwait",
    "rt_sigtimedwait_time64", "sigaltstack", "tgkill", "kill", "pidfd_open",
    /* event loops: libev, workers, libcurl, the libc resolver */
    "epoll_create", "epoll_create1", "epoll_ctl", "epoll_wait", "epoll_pwait", "epoll_pwait2", "poll", "ppoll",
    "ppoll_time64", "select", "_newselect", "pselect6", "pselect6_time64", "eventfd", "eventfd2", "timerfd_create",
    "timerfd_settime", "timerfd_settime64", "timerfd_gettime", "timerfd_gettime64", "signalfd", "signalfd4", "alarm",
    "setitimer", "getitimer", "pipe", "pipe2",
    /* sockets: network I/O, the journal, NSS daemons, passing descriptors to another process */
    "socketpair", "bind", "connect", "listen", "accept", "accept4", "getsockname", "getpeername", "getsockopt",
    "setsockopt", "send", "sendto", "sendmsg", "sendmmsg", "recv", "recvfrom", "recvmsg", "recvmmsg", "recvmmsg_time64",
    "shutdown", "sendfile", "sendfile64", "memfd_create",
    /* generic descriptor operations */
    "read", "readv", "write", "writev", "close", "close_range", "dup", "dup2", "dup3", "fcntl", "fcntl64", "ioctl",
    "lseek", "_llseek", "fstat", "fstat64", "fstatfs", "fstatfs64",
    /* reading files: configuration, zones, certificates, time zones, /proc/self */
    "open", "openat", "openat2", "stat", "stat64", "lstat", "lstat64", "newfstatat", "fstatat64", "statx", "statfs",
    "statfs64", "access", "faccessat", "faccessat2", "readlink", "readlinkat", "getcwd", "chdir", "fchdir", "getdents",
    "getdents64", "fadvise64", "fadvise64_64", "readahead",
    /* watching directories */
    "inotify_init", "inotify_init1", "inotify_add_watch", "inotify_rm_watch",
    /* the store: SQLite and its lock file */
    "pread64", "pwrite64", "preadv", "preadv2", "pwritev", "pwritev2", "fsync", "fdatasync", "sync_file_range",
    "ftruncate", "ftruncate64", "fallocate", "flock", "fchmod", "fchown", "fchown32", "utimensat", "utimensat_time64",
    "link", "linkat",
    /* creating and removing directories and socket files */
    "mkdir", "mkdirat", "rmdir", "unlink", "unlinkat", "rename", "renameat", "renameat2", "chmod", "fchmodat",
    "fchmodat2", "umask", NULL};

static const int allowed_families[] = {AF_UNIX, AF_INET, AF_INET6, AF_NETLINK};

/* System calls that help an attacker to escape the sandbox, and that no health check needs, even as root. */
static const char *const denied_calls[] = {
    /* kernel and system administration */
    "init_module", "finit_module", "delete_module", "kexec_load", "kexec_file_load", "bpf", "perf_event_open",
    "userfaultfd", "io_uring_setup", "io_uring_enter", "io_uring_register", "reboot", "acct", "iopl", "ioperm",
    "modify_ldt", "vm86", "vm86old", "settimeofday", "clock_settime", "clock_settime64", "stime", "sethostname",
    "setdomainname", "swapon", "swapoff",
    /* access to other processes */
    "ptrace", "process_vm_readv", "process_vm_writev", "kcmp", "pidfd_getfd", "process_madvise",
    /* mounts and namespaces */
    "mount", "umount", "umount2", "pivot_root", "chroot", "mount_setattr", "move_mount", "open_tree", "fsopen",
    "fsconfig", "fsmount", "fspick", "unshare", "setns", "open_by_handle_at", NULL};

/* ── strict mode: log the denied call and terminate ── */

static char *call_names[CALLS_MAX]; /* resolved in advance, because the lookup is not async-signal-safe */

static void resolve_call_names(void)
{
    for (int i = 0; i < CALLS_MAX; i++)
        call_names[i] = seccomp_syscall_resolve_num_arch(seccomp_arch_native(), i);
}

/* Handles SIGSYS: logs the denied system call and terminates the process. Logging is safe here, because the call raises
 * the signal synchronously, so it does not interrupt the logger. */
static void on_sigsys(int number, siginfo_t *info, void *context)
{
    unsigned call = (unsigned)info->si_syscall;
    char text[24];
    const char *name = log_num(text, call);
    if (call < CALLS_MAX && call_names[call] != NULL)
        name = call_names[call];
    log_event(LOG_LEVEL_ERROR, "system_call_refused", "call", name, "reason",
              "the system call is not allowed and [server] sandbox is strict, so the server exits", NULL);
    signal(SIGSYS, SIG_DFL);
    raise(SIGSYS); /* delivered when this handler returns */
}

static int install_sigsys_handler(void)
{
    struct sigaction action = {.sa_sigaction = on_sigsys, .sa_flags = SA_SIGINFO};
    resolve_call_names();
    if (sigaction(SIGSYS, &action, NULL) != 0)
        return -errno;
    return 0;
}

/* ── the filter ── */

/* Applies `action` to each system call in a NULL-terminated list, skipping unknown ones. Returns 0 or -errno. */
static int add_rules(scmp_filter_ctx filter, uint32_t action, const char *const *calls)
{
    for (; *calls != NULL; calls++) {
        int number = seccomp_syscall_resolve_name(*calls);
        if (number == __NR_SCMP_ERROR)
            continue; /* This libseccomp does not know the call. */
        int rc = seccomp_rule_add(filter, action, number, 0);
        if (rc != 0 && rc != -EDOM) /* EDOM: the call exists only on other architectures. */
            return rc;
    }
    return 0;
}

/* Allows the calls in allowed_calls, clone without new namespaces, and sockets of allowed_families. Returns 0 or
 * -errno. */
static int add_allowlist(scmp_filter_ctx filter)
{
    int rc = add_rules(filter, SCMP_ACT_ALLOW, allowed_calls);
    if (rc == 0) {
        rc = seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(clone), 1,
                              SCMP_CMP(CLONE_FLAGS, SCMP_CMP_MASKED_EQ, NAMESPACES, 0));
    }
    for (size_t i = 0; rc == 0 && i < ARRAY_LEN(allowed_families); i++) {
        rc = seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(socket), 1,
                              SCMP_CMP(0, SCMP_CMP_EQ, (scmp_datum_t)allowed_families[i], 0));
    }
    return rc;
}

/* Applies `action` to the calls in denied_calls, and to clone with any flag that creates a namespace. Returns 0 or
 * -errno. */
static int add_denylist(scmp_filter_ctx filter, uint32_t action)
{
    int rc = add_rules(filter, action, denied_calls);
    for (scmp_datum_t flag = 1; rc == 0 && flag <= NAMESPACES; flag <<= 1) {
        if ((flag & NAMESPACES) != 0) {
            rc = seccomp_rule_add(filter, action, SCMP_SYS(clone), 1,
                                  SCMP_CMP(CLONE_FLAGS, SCMP_CMP_MASKED_EQ, flag, flag));
        }
    }
    return rc;
}

/* Installs the filter permanently for all threads. Returns 0 or -errno. */
static int load(scmp_filter_ctx filter, bool is_logged)
{
    int rc = seccomp_attr_set(filter, SCMP_FLTATR_CTL_TSYNC, 1);
    if (rc == 0)
        rc = seccomp_attr_set(filter, SCMP_FLTATR_CTL_LOG, is_logged); /* report denied calls in the kernel log */
    if (rc == 0) {
        /* Opt out of the slow speculative store bypass mitigation that Linux before 5.16 applies under seccomp. It
         * protects only the process's own memory, which the process can read anyway. */
        rc = seccomp_attr_set(filter, SCMP_FLTATR_CTL_SSB, 1);
    }
    if (rc == 0)
        rc = seccomp_attr_set(filter, SCMP_FLTATR_CTL_OPTIMIZE, 2); /* use a binary tree for the long rule list */
    if (rc != 0)
        return rc;
    return seccomp_load(filter);
}

/* Makes clone3 fail with ENOSYS, because seccomp cannot inspect its flags, which are passed in memory. libc then falls
 * back to clone. This happens for every new thread, so it is not logged. */
static int disable_clone3(void)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    if (filter == NULL)
        return -ENOMEM;
    int rc = seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(clone3), 0);
    if (rc == 0)
        rc = load(filter, false);
    seccomp_release(filter);
    return rc;
}

/* Installs the main seccomp filter: a denylist if the server runs programs, and otherwise an allowlist. A denied call
 * fails with ENOSYS, or in strict mode terminates the process. Returns 0 or -errno. */
static int filter_calls(const struct sandbox_options *o)
{
    const uint32_t deny = o->is_strict ? SCMP_ACT_TRAP : SCMP_ACT_ERRNO(ENOSYS);
    scmp_filter_ctx filter = seccomp_init(o->runs_programs ? SCMP_ACT_ALLOW : deny);
    if (filter == NULL)
        return -ENOMEM;
    int rc;
    if (o->runs_programs)
        rc = add_denylist(filter, deny);
    else
        rc = add_allowlist(filter);
    if (rc == 0 && o->is_strict)
        rc = install_sigsys_handler();
    if (rc == 0)
        rc = load(filter, true);
    seccomp_release(filter);
    return rc;
}

static int load_filter(const struct sandbox_options *o, struct err *e)
{
    int rc = disable_clone3();
    if (rc == 0)
        rc = filter_calls(o);
    if (rc != 0)
        return err_set(e, ERR_IO, "cannot filter system calls: %s", strerror(-rc));
    return 0;
}
#else
static int load_filter(const struct sandbox_options *o, struct err *e)
{
    return err_set(e, ERR_IO, "this rollcalld was built without system call filtering (seccomp)");
}
#endif

int sandbox_enter(const struct sandbox_options *o, struct err *e)
{
    int rc = privileges_seal(e);
    if (rc != 0)
        return rc;
    return load_filter(o, e);
}
