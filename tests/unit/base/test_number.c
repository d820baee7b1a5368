/* Tests the parsing of decimal numbers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/text/number.h"

static void only_digits_are_a_number(void **state)
{
    const char *invalid[] = {"", " 1", "1 ", "+1", "-1", "-0", "0x1", "1.0", "1e3", "1\n", "/", ":", "\xb2"};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        uint64_t n = 7;
        assert_false(number_parse(invalid[i], 0, UINT64_MAX, &n));
        assert_int_equal(n, 7);
        assert_false(number_is_digits(invalid[i]));
    }
    assert_true(number_is_digits("99999999999999999999999"));
    assert_int_equal(number_or("0000000000000000000000010", 10, 7), 10);
}

static void bounds_are_inclusive(void **state)
{
    uint64_t n;
    uint16_t port;
    assert_false(number_parse("2", 3, 5, &n));
    assert_true(number_parse("3", 3, 5, &n));
    assert_true(number_parse("5", 3, 5, &n));
    assert_false(number_parse("6", 3, 5, &n));
    assert_int_equal(n, 5);
    assert_false(number_parse_u16("0", 1, &port));
    assert_true(number_parse_u16("65535", 1, &port));
    assert_false(number_parse_u16("65536", 0, &port));
    assert_false(number_parse_u16("000001", 0, &port));
    assert_int_equal(port, 65535);
    assert_int_equal(number_or("6", 5, 7), 7);
    assert_int_equal(number_or(NULL, 5, 7), 7);
}

static void overflow_does_not_wrap(void **state)
{
    uint64_t n;
    assert_false(number_parse("18446744073709551616", 0, UINT64_MAX, &n));
    assert_int_equal(number_or("18446744073709551615", UINT64_MAX, 7), UINT64_MAX);
    assert_int_equal(number_or("18446744073709551616", UINT64_MAX, 7), 7);
    assert_int_equal(number_or("18446744073709551620", UINT64_MAX, 7), 7);
    assert_int_equal(number_at_start("18446744073709551616 s"), UINT64_MAX);
}

static void length_ends_the_number(void **state)
{
    uint64_t n;
    assert_true(number_parse_bytes("123", 2, 0, 99, &n));
    assert_int_equal(n, 12);
    assert_false(number_parse_bytes("1", 2, 0, 99, &n));
    assert_false(number_parse_bytes(NULL, 0, 0, 99, &n));
}

static void scan_advances_only_on_success(void **state)
{
    uint64_t n;
    const char *at = "80/udp";
    assert_false(number_scan(&at, 79, &n));
    assert_true(number_scan(&at, 80, &n));
    assert_false(number_scan(&at, 80, &n));
    assert_int_equal(n, 80);
    assert_string_equal(at, "/udp");
    assert_int_equal(number_at_start("80/udp"), 80);
    assert_int_equal(number_at_start("-80"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_digits_are_a_number),      cmocka_unit_test(bounds_are_inclusive),
        cmocka_unit_test(overflow_does_not_wrap),        cmocka_unit_test(length_ends_the_number),
        cmocka_unit_test(scan_advances_only_on_success),
    };
    return cmocka_run_group_tests_name("number", tests, NULL, NULL);
}
