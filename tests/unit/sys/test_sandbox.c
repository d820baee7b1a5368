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

#include "sys/sandbox.h"

enum { AS_WANTED, NOT_ENTERED, NOT_AS_WANTED };

static bool is_refused(long result)
{
    return result == -1 && errno == ENOSYS;
}

static bool are_hostile_calls_refused(void)
{
    return is_refused(ptrace(PTRACE_TRACEME, 0, NULL, NULL)) && is_refused(unshare(CLONE_NEWUSER)) &&
           is_refused(syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, NULL, NULL, NULL, NULL)) &&
           is_refused(syscall(SYS_clone, CLONE_NEWNS | CLONE_NEWNET | SIGCHLD, NULL, NULL, NULL, NULL)) &&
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
    bool is_thread_bound = false;
    bool is_bound = are_hostile_calls_refused() && is_refused(socket(AF_ALG, SOCK_SEQPACKET, 0)) &&
                    pthread_create(&thread, NULL, run_true, &is_thread_bound) == 0 && pthread_join(thread, NULL) == 0;
    return is_bound && is_thread_bound ? AS_WANTED : NOT_AS_WANTED;
}

static int with_programs(void)
{
    bool is_run = false;
    if (are_hostile_calls_refused())
        run_true(&is_run); /* On success, /bin/true exits with 0, which equals CHILD_PASSED. */
    return NOT_AS_WANTED;
}

static int call_ptrace(void)
{
    ptrace(PTRACE_TRACEME, 0, NULL, NULL);
    return NOT_AS_WANTED;
}

/* Runs `act` in a sandboxed child and returns its wait status. `log` receives the child's standard error. */
static int status_of(struct sandbox_options o, int (*act)(void), char *log, size_t cap)
{
    int ends[2], status;
    if (!HAVE_SECCOMP)
        skip();
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct err e;
        dup2(ends[1], STDERR_FILENO);
        _exit(sandbox_enter(&o, &e) == 0 ? act() : NOT_ENTERED);
    }
    close(ends[1]);
    ssize_t n = read(ends[0], log, cap - 1);
    log[n > 0 ? n : 0] = '\0';
    close(ends[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    return status;
}

static void a_server_starts_no_program(void **state)
{
    char log[512];
    assert_int_equal(status_of((struct sandbox_options){.runs_programs = false}, without_programs, log, sizeof(log)),
                     0);
}

static void a_server_with_scripts_does(void **state)
{
    char log[512];
    assert_int_equal(status_of((struct sandbox_options){.runs_programs = true}, with_programs, log, sizeof(log)), 0);
}

static void strict_names_the_call(void **state)
{
    char log[512];
    int status = status_of((struct sandbox_options){.is_strict = true}, call_ptrace, log, sizeof(log));
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGSYS);
    assert_non_null(strstr(log, "event=system_call_refused call=ptrace"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_server_starts_no_program),
        cmocka_unit_test(a_server_with_scripts_does),
        cmocka_unit_test(strict_names_the_call),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
