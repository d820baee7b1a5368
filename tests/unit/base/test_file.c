/* Tests the reading and replacing of small files, in a temporary working directory. */
#include "config.h" /* _GNU_SOURCE */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io/file.h"

static char directory[] = "/tmp/rollcall-test-XXXXXX";
static bool is_disk_broken;
static bool had_hidden_file; /* in the directory "sub", at the latest fsync */

int __wrap_fsync(int fd);
int __wrap_fsync(int fd)
{
    glob_t found = {0};
    had_hidden_file = glob("sub/.[!.]*", 0, NULL, &found) == 0;
    globfree(&found);
    if (!is_disk_broken)
        return 0;
    errno = EIO;
    return -1;
}

static int set_up(void **state)
{
    assert_non_null(mkdtemp(directory));
    return chdir(directory);
}

static int tear_down(void **state)
{
    unlink("file");
    return rmdir(directory);
}

static void put(const char *text)
{
    assert_int_equal(file_replace("file", text, strlen(text), 0600, FILE_SYNC), 0);
}

static void assert_contents(const char *path, const char *expected)
{
    char text[16];
    assert_int_equal(file_read_start(path, 0, text, sizeof(text)), strlen(expected));
    assert_string_equal(text, expected);
}

static void file_may_fill_the_limit(void **state)
{
    static char data[40000] = {1, 0, 2};
    assert_int_equal(file_replace("file", data, sizeof(data), 0600, FILE_NO_SYNC), 0);
    const size_t limits[] = {0, sizeof(data) + 1, sizeof(data)};
    struct buf text;
    for (size_t i = 0; i < 3; i++) {
        buf_init(&text, limits[i]);
        assert_int_equal(file_read("file", &text), 0);
        assert_int_equal(text.len, sizeof(data));
        assert_memory_equal(text.data, data, sizeof(data));
        buf_fini(&text);
    }
    buf_init(&text, sizeof(data) - 1);
    assert_int_equal(file_read("file", &text), ERR_LIMIT);
    assert_int_equal(errno, EFBIG);
    buf_fini(&text);
}

static void failed_read_sets_errno(void **state)
{
    struct buf text = {0};
    char line[8] = "old";
    assert_int_equal(file_read("missing", &text), ERR_IO);
    assert_int_equal(errno, ENOENT);
    assert_int_equal(file_read(".", &text), ERR_IO);
    assert_int_equal(errno, EISDIR);
    buf_fini(&text);
    assert_int_equal(file_read_line(".", line, sizeof(line)), ERR_IO);
    assert_int_equal(errno, EISDIR);
    assert_string_equal(line, "");
}

static void start_and_line_are_truncated(void **state)
{
    char text[8];
    put("one\r\ntwo\n");
    assert_int_equal(file_read_start("file", 0, text, sizeof(text)), 7);
    assert_string_equal(text, "one\r\ntw");
    assert_int_equal(file_read_line("file", text, sizeof(text)), 3);
    assert_string_equal(text, "one");
    assert_int_equal(file_read_line("file", text, 3), 2);
    put("");
    assert_int_equal(file_read_line("file", text, sizeof(text)), 0);
}

static void line_does_not_wait_for_the_end_of_a_pipe(void **state)
{
    char text[16];
    assert_int_equal(mkfifo("pipe", 0600), 0);
    int fd = open("pipe", O_RDWR);
    assert_int_equal(write(fd, "secret\n", 7), 7);
    alarm(60);
    assert_int_equal(file_read_line("pipe", text, sizeof(text)), 6);
    close(fd);
    unlink("pipe");
}

static void link_is_replaced_and_umask_applies(void **state)
{
    char text[8];
    struct stat st;
    put("target");
    assert_int_equal(symlink("file", "link"), 0);
    assert_int_equal(file_read_start("link", O_NOFOLLOW, text, sizeof(text)), ERR_IO);
    umask(027);
    assert_int_equal(file_replace("./link", "new", 3, 0666, FILE_NO_SYNC), 0);
    assert_int_equal(lstat("link", &st), 0);
    assert_int_equal(st.st_mode, S_IFREG | 0640);
    assert_contents("link", "new");
    assert_contents("file", "target");
    unlink("link");
}

static void failed_replacement_changes_nothing(void **state)
{
    put("old");
    is_disk_broken = true;
    assert_int_equal(file_replace("file", "new", 3, 0600, FILE_SYNC), ERR_IO);
    assert_int_equal(errno, EIO);
    assert_contents("file", "old");
    assert_int_equal(file_replace("file", "new", 3, 0600, FILE_NO_SYNC), 0);

    assert_int_equal(mkdir("empty", 0700), 0);
    assert_int_equal(file_replace("empty/file", "new", 3, 0600, FILE_SYNC), ERR_IO);
    assert_int_equal(rmdir("empty"), 0); /* No temporary file is left. */
    is_disk_broken = false;
}

static void missing_file_or_directory_is_the_reason(void **state)
{
    char text[8] = "old";
    assert_int_equal(file_read_start("missing", 0, text, sizeof(text)), ERR_IO);
    assert_int_equal(errno, ENOENT);
    assert_string_equal(text, "");
    assert_int_equal(file_replace("missing/file", "new", 3, 0600, FILE_NO_SYNC), ERR_IO);
    assert_int_equal(errno, ENOENT);
}

static void short_write_is_reported_as_a_full_disk(void **state)
{
    struct rlimit usual;
    put("old");
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){.rlim_cur = 2, .rlim_max = usual.rlim_max}), 0);
    errno = 0;
    int rc = file_replace("file", "new", 3, 0600, FILE_NO_SYNC);
    int error = errno;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_int_equal(rc, ERR_IO);
    assert_int_equal(error, ENOSPC);
    assert_contents("file", "old");
}

/* Another directory could be on another file system, or forbidden. */
static void temporary_file_is_hidden_beside_the_file(void **state)
{
    assert_int_equal(mkdir("sub", 0700), 0);
    assert_int_equal(file_replace("sub/file", "new", 3, 0600, FILE_SYNC), 0);
    assert_true(had_hidden_file);
    assert_int_equal(unlink("sub/file"), 0);
    assert_int_equal(rmdir("sub"), 0);
}

static int lowest_free_descriptor(void)
{
    int fd = open(".", O_RDONLY);
    close(fd);
    return fd;
}

static void no_descriptor_stays_open(void **state)
{
    struct buf text = {0};
    int fd = lowest_free_descriptor();
    put("text");
    assert_contents("file", "text");
    assert_int_equal(file_read("file", &text), 0);
    assert_int_equal(lowest_free_descriptor(), fd);
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(file_may_fill_the_limit),
        cmocka_unit_test(failed_read_sets_errno),
        cmocka_unit_test(start_and_line_are_truncated),
        cmocka_unit_test(line_does_not_wait_for_the_end_of_a_pipe),
        cmocka_unit_test(link_is_replaced_and_umask_applies),
        cmocka_unit_test(failed_replacement_changes_nothing),
        cmocka_unit_test(missing_file_or_directory_is_the_reason),
        cmocka_unit_test(short_write_is_reported_as_a_full_disk),
        cmocka_unit_test(temporary_file_is_hidden_beside_the_file),
        cmocka_unit_test(no_descriptor_stays_open),
    };
    return cmocka_run_group_tests_name("file", tests, set_up, tear_down);
}
