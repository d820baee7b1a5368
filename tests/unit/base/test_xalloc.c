/* Tests that a failed allocation ends the process with status 1 and one line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/xalloc.h"
#include "tests/lib/c/heap.h"

static void call_xmalloc(void)
{
    free(xmalloc(1));
}

static void call_xcalloc(void)
{
    free(xcalloc(1, 1));
}

static void call_xrealloc(void)
{
    free(xrealloc(NULL, 1));
}

static void call_xstrdup(void)
{
    free(xstrdup("x"));
}

static void call_xbuf_cstr(void)
{
    struct buf b = {0};
    buf_puts(&b, "x");
    xbuf_cstr(&b);
}

/* Runs `call` in a child process whose next allocation fails. */
static void assert_exits(void (*call)(void))
{
    int errors[2];
    assert_int_equal(pipe(errors), 0);
    pid_t child = fork();
    if (child == 0) {
        dup2(errors[1], STDERR_FILENO);
        heap_fail_at(0);
        call();
        _exit(0);
    }
    close(errors[1]);
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 1);

    char line[100] = "";
    assert_true(read(errors[0], line, sizeof(line) - 1) > 0);
    assert_string_equal(line, "test_xalloc: out of memory\n");
    close(errors[0]);
}

static void a_failed_allocation_ends_the_process(void **state)
{
    (void)state;
    assert_exits(call_xmalloc);
    assert_exits(call_xcalloc);
    assert_exits(call_xrealloc);
    assert_exits(call_xstrdup);
    assert_exits(call_xbuf_cstr);
}

static void a_size_of_zero_is_no_failure(void **state)
{
    (void)state;
    void *p = xrealloc(xcalloc(0, 8), 0);
    assert_non_null(p);
    free(p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failed_allocation_ends_the_process),
        cmocka_unit_test(a_size_of_zero_is_no_failure),
    };
    return cmocka_run_group_tests_name("xalloc", tests, NULL, NULL);
}
