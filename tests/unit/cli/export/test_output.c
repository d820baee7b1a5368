/* Tests that an output file is replaced atomically, and only when its contents change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/export/output.h"

static char directory[64], path[96], other[96];

static int setup(void **state)
{
    strcpy(directory, "/tmp/rollcall-output-XXXXXX");
    assert_non_null(mkdtemp(directory));
    snprintf(path, sizeof(path), "%s/file.conf", directory);
    snprintf(other, sizeof(other), "%s/other", directory);
    return 0;
}

static int teardown(void **state)
{
    (void)unlink(path);
    (void)unlink(other);
    assert_int_equal(rmdir(directory), 0); /* Fails if a temporary file was left behind. */
    return 0;
}

static bool put(const char *name, const char *text, const struct output_serial *stamp)
{
    struct output o;
    struct err e = {.code = 0};
    bool is_changed;
    if (output_begin(&o, name, false, &e) != 0)
        fail_msg("%s", e.text);
    output_write(&o, text, strlen(text));
    if (output_commit(&o, stamp, &is_changed, &e) != 0)
        fail_msg("%s", e.text);
    return is_changed;
}

static void assert_file(const char *name, const char *expected)
{
    char text[256] = "";
    FILE *f = fopen(name, "r");
    assert_non_null(f);
    text[fread(text, 1, sizeof(text) - 1, f)] = '\0';
    fclose(f);
    assert_string_equal(text, expected);
}

static void new_contents_replace_file(void **state)
{
    assert_true(put(path, "one\n", NULL));
    assert_file(path, "one\n");
    assert_true(put(path, "one\ntwo\n", NULL));
    assert_file(path, "one\ntwo\n");
    assert_true(put(path, "", NULL));
    assert_file(path, "");
}

static void unchanged_file_is_not_touched(void **state)
{
    struct stat before, after;
    assert_true(put(path, "one\n", NULL));
    assert_int_equal(stat(path, &before), 0);
    assert_false(put(path, "one\n", NULL));
    assert_int_equal(stat(path, &after), 0);
    assert_true(before.st_ino == after.st_ino && before.st_mtim.tv_nsec == after.st_mtim.tv_nsec &&
                before.st_ctim.tv_nsec == after.st_ctim.tv_nsec);
}

static void mode_is_preserved(void **state)
{
    struct stat st;
    assert_true(put(path, "one\n", NULL));
    assert_int_equal(chmod(path, 0604), 0);
    assert_true(put(path, "two\n", NULL));
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 07777, 0604);
}

static void owner_is_preserved(void **state)
{
    struct stat st;
    if (geteuid() != 0)
        skip(); /* Only root can change a file's owner. */
    assert_true(put(path, "one\n", NULL));
    assert_int_equal(chown(path, 12, 34), 0);
    assert_true(put(path, "two\n", NULL));
    assert_int_equal(stat(path, &st), 0);
    assert_true(st.st_uid == 12 && st.st_gid == 34);
}

static void symlink_is_preserved(void **state)
{
    struct stat st;
    assert_true(put(other, "one\n", NULL));
    assert_int_equal(symlink("other", path), 0);
    assert_true(put(path, "two\n", NULL));
    assert_file(other, "two\n");
    assert_int_equal(lstat(path, &st), 0);
    assert_true(S_ISLNK(st.st_mode));
}

static void aborted_write_leaves_no_trace(void **state)
{
    struct output o;
    assert_true(put(path, "one\n", NULL));
    assert_int_equal(output_begin(&o, path, false, NULL), 0);
    output_write(&o, "two\n", 4);
    output_abort(&o);
    assert_file(path, "one\n");
}

static void unwritable_path_is_reported(void **state)
{
    struct output o;
    struct err e = {.code = 0};
    assert_int_equal(output_begin(&o, directory, false, &e), ERR_BADARG);
    assert_non_null(strstr(e.text, "not a regular file"));
    assert_int_equal(output_begin(&o, "/tmp/rollcall-no-such-directory/x", false, &e), ERR_UNAVAILABLE);
    assert_non_null(strstr(e.text, "cannot write /tmp/rollcall-no-such-directory/x: "));
    assert_int_equal(output_begin(&o, "/dev/null", false, &e), ERR_BADARG);
}

static void full_disk_preserves_old_contents(void **state)
{
    struct output o;
    struct err e = {.code = 0};
    bool is_changed;
    assert_true(put(path, "one\n", NULL));
    assert_int_equal(output_begin(&o, path, false, &e), 0);
    assert_non_null(freopen("/dev/full", "w+", o.file));
    output_write(&o, "two\n", 4);
    assert_int_equal(output_commit(&o, NULL, &is_changed, &e), ERR_UNAVAILABLE);
    assert_non_null(strstr(e.text, "No space left"));
    assert_file(path, "one\n");
}

static void serial_increases_only_when_contents_change(void **state)
{
    struct output_serial stamp = {.offset = 2, .width = 10, .value = 1000};
    assert_true(put(path, "a            b 1\n", &stamp));
    assert_file(path, "a       1000 b 1\n");
    stamp.value = 2000;
    assert_false(put(path, "a            b 1\n", &stamp));
    assert_file(path, "a       1000 b 1\n");
    assert_true(put(path, "a            b 2\n", &stamp));
    assert_file(path, "a       2000 b 2\n");
    /* Same timestamp as the last write, so the serial number is incremented. */
    assert_true(put(path, "a            b 3\n", &stamp));
    assert_file(path, "a       2001 b 3\n");
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(new_contents_replace_file),
        TEST(unchanged_file_is_not_touched),
        TEST(mode_is_preserved),
        TEST(owner_is_preserved),
        TEST(symlink_is_preserved),
        TEST(aborted_write_leaves_no_trace),
        TEST(unwritable_path_is_reported),
        TEST(full_disk_preserves_old_contents),
        TEST(serial_increases_only_when_contents_change),
    };
    return cmocka_run_group_tests_name("cli output", tests, NULL, NULL);
}
