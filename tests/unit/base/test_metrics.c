/* Renders a table that contains every kind of metric as INFO output, Prometheus text and man page source. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/counter.h"
#include "base/metrics.h"

struct sample {
    uint64_t hits, age_ms, unknown;
    bool is_up;
    const char *path, *error;
    struct metric_histogram waits;
};

static const uint32_t bounds_ms[] = {5, 1000};
static const uint64_t counts[] = {1, 2, 4};
static const struct sample sample = {7, 2005, METRIC_ABSENT, true, "/a", NULL, {bounds_ms, counts, 3, 9050}};

static void emit_peers(const void *values, struct metric_sink *sink)
{
    assert_ptr_equal(values, &sample);
    metric_field(sink, "0", "load=%d", 3);
    metric_sample(sink, 3, "peer", "a\"b\\c\n", "zone", "eu\t\xff", NULL);
}

#define AT(member) METRIC_MEMBER(struct sample, member)
static const struct metric rows[] = {
    {NULL, "lookups_total", "Lookups.", METRIC_FAMILY},
    {"hits", "result=hit", "Hits.", AT(hits)},
    {"age_ms", "age_seconds", "Age.", AT(age_ms)},
    {"unknown", "unknown", "Absent.", AT(unknown)},
    {"up", "up", "Up.", AT(is_up)},
    {"path", NULL, "Path.", AT(path)},
    {"error", NULL, "Error.", AT(error)},
    {"peer<n>_load", "load", "Load.", .emit = emit_peers},
    {NULL, "wait_seconds", "Waits.", AT(waits)},
};
static const struct metric_table table = METRIC_TABLE(INFO_DNS, rows);
static const struct metric_table family = {INFO_DNS, rows, 2}, age = {INFO_DNS, rows + 2, 1},
                                 up = {INFO_HTTP, rows + 4, 1};

static void expect_and_free(struct buf *text, const char *expected)
{
    assert_string_equal(buf_cstr(text), expected);
    buf_fini(text);
}

static void info_has_one_line_per_field(void **state)
{
    struct buf sections[INFO_SECTIONS] = {{0}};
    metrics_emit(&(struct metric_sink){.sections = sections}, &table, &sample);
    expect_and_free(&sections[INFO_DNS],
                    "# Dns\r\nhits:7\r\nage_ms:2005\r\nup:1\r\npath:/a\r\nerror:\r\npeer0_load:load=3\r\n");
}

static void a_section_has_one_title_even_without_values(void **state)
{
    struct buf sections[INFO_SECTIONS] = {{0}};
    struct metric_sink sink = {.sections = sections};
    metrics_emit(&sink, &age, &sample);
    metrics_emit(&sink, &up, NULL);
    metrics_emit(&sink, &family, &sample);
    expect_and_free(&sections[INFO_DNS], "# Dns\r\nage_ms:2005\r\nhits:7\r\n");
    expect_and_free(&sections[INFO_HTTP], "# Http\r\n");
    expect_and_free(&sections[INFO_STORE], "");
}

static void prometheus_has_types_units_and_labels(void **state)
{
    struct buf text = {0};
    metrics_emit(&(struct metric_sink){.prometheus = &text}, &table, &sample);
    metrics_emit(&(struct metric_sink){.prometheus = &text}, &table, NULL);
    expect_and_free(&text,
                    "# HELP lookups_total Lookups.\n# TYPE lookups_total counter\n"
                    "lookups_total{result=\"hit\"} 7\n"
                    "# HELP age_seconds Age.\n# TYPE age_seconds gauge\nage_seconds 2.005\n"
                    "# HELP up Up.\n# TYPE up gauge\nup 1\n"
                    "# HELP load Load.\n# TYPE load gauge\nload{peer=\"a\\\"b\\\\c\\n\",zone=\"eu\ufffd\ufffd\"} 3\n"
                    "# HELP wait_seconds Waits.\n# TYPE wait_seconds histogram\n"
                    "wait_seconds_bucket{le=\"0.005\"} 1\nwait_seconds_bucket{le=\"1\"} 3\n"
                    "wait_seconds_bucket{le=\"+Inf\"} 7\nwait_seconds_count 7\nwait_seconds_sum 9.050\n");
}

#define LIST ".Bl -tag -width Ds -compact\n"

static void man_pages_list_fields_and_metrics(void **state)
{
    const struct metric_table up_and_path = {INFO_HTTP, rows + 4, 2}, waits = {INFO_HTTP, rows + 8, 1};
    const struct metric_table *const tables[] = {&family, &age, &up_and_path, &waits, NULL};
    struct buf page = {0};
    metrics_write_man(tables, &page);
    expect_and_free(&page, ".Ss Section dns\n" LIST ".It Ic lookups_total\nLookups.\n"
                           ".It Ic lookups_total{result=hit} Pq Sy hits\nHits.\n"
                           ".It Ic age_seconds Pq Sy age_ms\nAge.\n.El\n"
                           ".Ss Section http\n" LIST ".It Ic up Pq Sy up\nUp.\n.It Pq Sy path\nPath.\n"
                           ".It Ic wait_seconds Bq histogram\nWaits.\n.El\n");
}

static void counters_are_summed_by_member(void **state)
{
    _Atomic uint64_t total[] = {1, 2}, part[] = {10, 20};
    counters_accumulate(total, part, sizeof(total));
    assert_int_equal(counter_get(&total[0]), 11);
    assert_int_equal(counter_get(&total[1]), 22);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(info_has_one_line_per_field),
        cmocka_unit_test(a_section_has_one_title_even_without_values),
        cmocka_unit_test(prometheus_has_types_units_and_labels),
        cmocka_unit_test(man_pages_list_fields_and_metrics),
        cmocka_unit_test(counters_are_summed_by_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
