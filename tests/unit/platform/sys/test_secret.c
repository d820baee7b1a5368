/* Tests the reading of a file with a secret, in a temporary working directory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/file.h"
#include "platform/sys/secret.h"
#include "tests/lib/c/heap.h"

static char directory[] = "/tmp/rollcall-test-XXXXXX";

static int set_up(void **state)
{
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chdir(directory), 0);
    return file_replace("key", "12345678", 8, 0600, FILE_SYNC);
}

static int tear_down(void **state)
{
    unlink("key");
    return rmdir(directory);
}

static void expect_error(const char *path, size_t max, int code, const char *message)
{
    char *text;
    size_t len;
    struct err e = {.code = 0};
    long n_blocks = heap_live();
    assert_int_equal(secret_load(path, "key_file", max, &text, &len, &e), code);
    assert_string_equal(e.text, message);
    assert_int_equal(heap_live(), n_blocks);
}

static void file_may_have_the_maximum_size(void **state)
{
    char *text = NULL;
    size_t len = 0;
    assert_int_equal(secret_load("key", "key_file", 8, &text, &len, NULL), 0);
    assert_string_equal(text, "12345678");
    assert_int_equal(len, 8);
    secret_free(text);
}

static void longer_file_is_rejected(void **state)
{
    expect_error("key", 7, ERR_BADARG, "key_file key: the file exceeds 7 bytes");
}

static void read_error_names_the_option(void **state)
{
    expect_error(".", 8, ERR_IO, "key_file .: Is a directory");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(file_may_have_the_maximum_size),
        cmocka_unit_test(longer_file_is_rejected),
        cmocka_unit_test(read_error_names_the_option),
    };
    return cmocka_run_group_tests_name("secret files", tests, set_up, tear_down);
}
