/* Tests the file in which the default upstreams survive a restart. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "nameserver/forward/io/defaults_file.h"
#include "platform/net/name_servers.h"

static char path[64];
static struct defaults_memory memory;

static int setup(void **state)
{
    strcpy(path, "/tmp/rollcall-upstreams-XXXXXX");
    return close(mkstemp(path));
}

static int teardown(void **state)
{
    unlink(path);
    return 0;
}

static int read_text(const char *text)
{
    FILE *f = fopen(path, "w");
    fputs(text, f);
    fclose(f);
    return defaults_file_read(path, &memory);
}

static void memory_survives(void **state)
{
    for (int flag = 0; flag < 3; flag++) {
        struct defaults_memory written = {
            .was_tunneled = flag == 0, .was_connected = flag == 1, .is_switched = flag == 2};
        name_servers_add(&written.saved, "192.0.2.1");
        name_servers_add(&written.saved, "fe80::1%lo");
        name_servers_add(&written.recorded, "192.0.2.3");
        name_servers_add(&written.older, "192.0.2.2");
        name_servers_add(&written.peers, "2001:db8::1");
        assert_int_equal(defaults_file_write(path, &written), 0);
        assert_int_equal(defaults_file_read(path, &memory), 0);
        assert_true(server_list_equal(&memory.saved, &written.saved) && memory.saved.servers[1].scope == 1);
        assert_true(server_list_equal(&memory.peers, &written.peers));
        assert_true(server_list_equal(&memory.recorded, &written.recorded));
        assert_true(server_list_equal(&memory.older, &written.older));
        assert_int_equal(memory.was_tunneled, written.was_tunneled);
        assert_int_equal(memory.was_connected, written.was_connected);
        assert_int_equal(memory.is_switched, written.is_switched);
    }
}

static void damaged_lines_are_skipped(void **state)
{
    assert_int_equal(read_text("version 1\n\nnameserver\npeer\nnameserver x\nother 192.0.2.2\nnameserver 192.0.2.1"),
                     0);
    assert_true(memory.saved.n == 1 && memory.peers.n == 0);
}

static void other_version_is_rejected(void **state)
{
    assert_int_equal(read_text("version 12\nnameserver 192.0.2.1\n"), ERR_BADARG);
    assert_int_equal(memory.saved.n, 0);
}

static void missing_or_empty_file_is_no_error(void **state)
{
    assert_int_equal(read_text(""), 0);
    unlink(path);
    assert_int_equal(defaults_file_read(path, &memory), 0);
    assert_int_equal(defaults_file_read("/", &memory), ERR_IO);
    assert_int_equal(defaults_file_write("/nonexistent/upstreams", &memory), ERR_IO);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(memory_survives),
        TEST(damaged_lines_are_skipped),
        TEST(other_version_is_rejected),
        TEST(missing_or_empty_file_is_no_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
