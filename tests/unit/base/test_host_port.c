/* Tests the splitting of HOST:PORT. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "base/text/host_port.h"

static void parts_are_split(void **state)
{
    const char *rows[][3] = {
        {"db:80", "db", "80"},
        {"db", "db", "53"},
        {"db:", "db", ""},
        {":80", "", "80"},
        {"", "", "53"},
        {"[::1]:80", "::1", "80"},
        {"[::1]", "::1", "53"},
        {"::1", "::1", "53"},
        {"::1:80", "::1:80", "53"},
        {"[fe80::1%eth0]:http", "fe80::1%eth0", "http"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct host_port parts;
        assert_true(host_port_split(rows[i][0], "53", &parts));
        assert_string_equal(parts.host, rows[i][1]);
        assert_string_equal(parts.port, rows[i][2]);
        assert_int_equal(parts.has_brackets, rows[i][0][0] == '[');
    }
}

static void misplaced_brackets_are_rejected(void **state)
{
    const char *invalid[] = {"[", "[::1", "[::1:80", "::1]", "::1]:80", "[::1]80", "[[::1]]", "a[b]:80", "db]:80"};
    struct host_port parts;
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_false(host_port_split(invalid[i], NULL, &parts));
}

static void host_is_limited(void **state)
{
    char text[HOST_PORT_HOST_MAX + 2] = "";
    struct host_port parts;
    memset(text, 'a', HOST_PORT_HOST_MAX + 1);
    assert_false(host_port_split(text, NULL, &parts));
    assert_true(host_port_split(text + 1, NULL, &parts));
    assert_string_equal(parts.host, text + 1);
    assert_null(parts.port);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parts_are_split),
        cmocka_unit_test(misplaced_brackets_are_rejected),
        cmocka_unit_test(host_is_limited),
    };
    return cmocka_run_group_tests_name("host_port", tests, NULL, NULL);
}
