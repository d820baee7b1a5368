/* Tests the seccomp sandbox. Each test runs in a child process, because a process cannot leave the sandbox. */
#include "config.h" /* _GNU_SOURCE, HAVE_SECCOMP */

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "platform/sys/sandbox.h"

enum { CHILD_PASSED, CHILD_NO_SANDBOX, CHILD_FAILED };

static bool is_blocked(long result)
{
    return result == -1 && errno == ENOSYS;
}

static bool are_dangerous_calls_blocked(void)
{
    return is_blocked(ptrace(PTRACE_TRACEME, 0, NULL, NULL)) && is_blocked(unshare(CLONE_NEWUSER)) &&
           is_blocked(syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, NULL, NULL, NULL, NULL)) &&
           is_blocked(syscall(SYS_clone, CLONE_NEWNS | CLONE_NEWNET | SIGCHLD, NULL, NULL, NULL, NULL)) &&
           prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1;
}

static void *run_true(void *arg)
{
    char *argv[] = {(char[]){"/bin/true"}, NULL};
    execv(argv[0], argv);
    *(bool *)arg = errno == ENOSYS;
    return NULL;
}

static int without_programs(void)
{
    pthread_t thread;
    bool is_thread_confined = false;
    bool is_confined = are_dangerous_calls_blocked() && is_blocked(socket(AF_ALG, SOCK_SEQPACKET, 0)) &&
                       pthread_create(&thread, NULL, run_true, &is_thread_confined) == 0 &&
                       pthread_join(thread, NULL) == 0;
    return is_confined && is_thread_confined ? CHILD_PASSED : CHILD_FAILED;
}

static int with_programs(void)
{
    bool is_exec_blocked = false;
    if (are_dangerous_calls_blocked())
        run_true(&is_exec_blocked); /* On success, /bin/true exits with 0, which equals CHILD_PASSED. */
    return CHILD_FAILED;
}

static int call_ptrace(void)
{
    ptrace(PTRACE_TRACEME, 0, NULL, NULL);
    return CHILD_FAILED;
}

/* Runs `act` in a sandboxed child and returns its wait status. `log` receives the child's standard error. */
static int run_sandboxed(struct sandbox_options o, int (*act)(void), char *log, size_t cap)
{
    int fds[2], status;
    assert_int_equal(pipe(fds), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct err e;
        dup2(fds[1], STDERR_FILENO);
        _exit(sandbox_enter(&o, &e) == 0 ? act() : CHILD_NO_SANDBOX);
    }
    close(fds[1]);
    ssize_t n = read(fds[0], log, cap - 1);
    log[n > 0 ? n : 0] = '\0';
    close(fds[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    return status;
}

static void exec_is_blocked_by_default(void **state)
{
    char log[512];
    assert_int_equal(
        run_sandboxed((struct sandbox_options){.runs_programs = false}, without_programs, log, sizeof(log)), 0);
}

static void exec_is_allowed_for_scripts(void **state)
{
    char log[512];
    assert_int_equal(run_sandboxed((struct sandbox_options){.runs_programs = true}, with_programs, log, sizeof(log)),
                     0);
}

static void strict_mode_logs_blocked_call(void **state)
{
    char log[512];
    int status = run_sandboxed((struct sandbox_options){.is_strict = true}, call_ptrace, log, sizeof(log));
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGSYS);
    assert_non_null(strstr(log, "event=system_call_refused call=ptrace"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exec_is_blocked_by_default),
        cmocka_unit_test(exec_is_allowed_for_scripts),
        cmocka_unit_test(strict_mode_logs_blocked_call),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
