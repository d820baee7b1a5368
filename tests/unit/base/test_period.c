/* Tests the forms of a period's start and end, in a time zone with daylight saving time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/io/period.h"

#define NOW "2026-03-29T08:00:00Z" /* 10:00 local time; the clocks went forward at 02:00 */

static int parse(const char *since, const char *until, struct period *out, struct err *e)
{
    return period_parse(since, until, (uint64_t)clock_parse_iso(NOW) * 1000000, out, e);
}

static void accepts_what_people_type(void **state)
{
    static const struct {
        const char *since, *until, *start, *end;
    } cases[] = {
        {"yesterday 18:00", "now", "2026-03-28T17:00:00Z", NOW},
        {"90m", "30s", "2026-03-29T06:30:00Z", "2026-03-29T07:59:30Z"},
        {"1d", "18:00", "2026-03-28T08:00:00Z", "2026-03-28T17:00:00Z"},
        {"yesterday", "today", "2026-03-27T23:00:00Z", "2026-03-28T23:00:00Z"},
        {"9:00", "18:00", "2026-03-29T07:00:00Z", "2026-03-29T16:00:00Z"},
        {"23:30:05", "09:00", "2026-03-28T22:30:05Z", "2026-03-29T07:00:00Z"},
        {"2026-01-31", "2026-02-28 18:00", "2026-01-30T23:00:00Z", "2026-02-28T17:00:00Z"},
        {"2026-03-01T12:00", "2026-03-01T12:00:30-05:00", "2026-03-01T11:00:00Z", "2026-03-01T17:00:30Z"},
        {"1774000000", "1774000060000000", "2026-03-20T09:46:40Z", "2026-03-20T09:47:40Z"},
        {"99999d", "0s", "1970-01-01T00:00:00Z", NOW},
    };
    char text[CLOCK_TEXT_MAX];
    struct period period;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(parse(cases[i].since, cases[i].until, &period, NULL), 0);
        assert_string_equal(clock_format(period.since_us, CLOCK_ISO, text), cases[i].start);
        assert_string_equal(clock_format(period.until_us, CLOCK_ISO, text), cases[i].end);
    }
    assert_int_equal(parse(NULL, NULL, &period, NULL), 0);
    assert_true(period.since_us == 0 && period.until_us == UINT64_MAX);
}

static void names_what_it_refuses(void **state)
{
    static const char *const invalid[] = {"",           "soon",     "25:00",   "2026-02-30",    "26-03-01",
                                          "03/01/2026", "18:00 pm", "1d-left", "1774000060000", "1800",
                                          "20260301",   "todayish"};
    struct period period;
    struct err e;
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        assert_int_equal(parse(invalid[i], NULL, &period, &e), ERR_BADARG);
        assert_non_null(strstr(e.text, "invalid start"));
    }
    assert_int_equal(parse("1h", "2h", &period, &e), ERR_BADARG);
    assert_string_equal(e.text, "the period ends at \"2h\", before it starts at \"1h\"");
}

int main(void)
{
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    tzset();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_what_people_type),
        cmocka_unit_test(names_what_it_refuses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
