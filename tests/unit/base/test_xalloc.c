/* Tests that a failed allocation ends the process with status 1 and one line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/xalloc.h"

static volatile size_t too_much = SIZE_MAX / 16; /* Volatile, so that the compiler does not warn of the size. */

/* These make a sanitizer's allocator fail as that of libc does. */
const char *__asan_default_options(void);
const char *__tsan_default_options(void);

const char *__asan_default_options(void)
{
    return "allocator_may_return_null=1";
}

const char *__tsan_default_options(void)
{
    return __asan_default_options();
}

static void call_xmalloc(void)
{
    free(xmalloc(too_much));
}

static void call_xcalloc(void)
{
    free(xcalloc(1, too_much));
}

static void overflow_xreallocarray(void)
{
    free(xreallocarray(NULL, too_much + 1, 16));
}

static void call_xaligned_alloc(void)
{
    free(xaligned_alloc(64, too_much));
}

static void call_as_libev(void)
{
    free(xrealloc_or_free(NULL, (long)too_much));
}

static void overflow_buf(void)
{
    struct buf b = {0};
    buf_puts(&b, "x");
    buf_reserve(&b, SIZE_MAX);
}

static void overflow_arena(void)
{
    struct arena a = {0};
    assert_non_null(arena_alloc(&a, SIZE_MAX));
}

/* Runs `call` in a child process. */
static void assert_exits(void (*call)(void))
{
    int errors[2];
    assert_int_equal(pipe(errors), 0);
    pid_t child = fork();
    if (child == 0) {
        dup2(errors[1], STDERR_FILENO);
        call();
        _exit(0);
    }
    close(errors[1]);
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 1);

    char text[1000] = ""; /* A sanitizer adds a warning. */
    assert_true(read(errors[0], text, sizeof(text) - 1) > 0);
    assert_non_null(strstr(text, "test_xalloc: out of memory\n"));
    close(errors[0]);
}

static void a_failed_allocation_ends_the_process(void **state)
{
    (void)state;
    assert_exits(call_xmalloc);
    assert_exits(call_xcalloc);
    assert_exits(overflow_xreallocarray);
    assert_exits(call_xaligned_alloc);
    assert_exits(call_as_libev);
    assert_exits(overflow_buf);
    assert_exits(overflow_arena);
}

static void a_size_of_zero_is_no_failure(void **state)
{
    (void)state;
    void *p = xrealloc(xcalloc(0, 8), 0);
    assert_non_null(p);
    assert_null(xrealloc_or_free(p, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failed_allocation_ends_the_process),
        cmocka_unit_test(a_size_of_zero_is_no_failure),
    };
    return cmocka_run_group_tests_name("xalloc", tests, NULL, NULL);
}
