/* Tests how nameserver/publish/spillover.c reports the start and end of regional spillover. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/dns_fixture.h"

#define EU 0
#define US 1

static struct dns_fixture f;
static char reported[256];

static void on_spillover(void *arg, const struct service *s, size_t region, const struct publish_shares *now)
{
    size_t len = strlen(reported);
    snprintf(reported + len, sizeof(reported) - len, "%s of %s %s, %u of %u are served, %u%% local\n",
             publish_region_name(f.publisher, region), s->name,
             publish_has_spillover(s, region) ? "spills" : "is healthy", (unsigned)now->served[region],
             (unsigned)now->expected[region], spillover_percent(now->shares[region * now->n + region]));
}

static void report(unsigned from, unsigned to, enum check_status status)
{
    for (unsigned i = from; i <= to; i++) {
        char id[8];
        snprintf(id, sizeof(id), "eu%u", i);
        dns_fixture_report(&f, "web", id, status);
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
}

/* Registers ten instances in each of two regions. */
static void setup(void)
{
    static struct config_region regions[2];
    memset(regions, 0, sizeof(regions));
    for (int r = 0; r < 2; r++) {
        strcpy(regions[r].name, r == EU ? "eu" : "us");
        regions[r].subnets[regions[r].n_subnets++] =
            (struct config_network){.address = {10, (uint8_t)(r + 1)}, .prefix_len = 16};
    }
    dns_fixture_init(&f, &(struct dns_fixture_options){.regions = {.regions = regions, .n = 2, .threshold = 70}});
    for (unsigned i = 0; i < 20; i++) {
        char id[8], address[16];
        snprintf(id, sizeof(id), "%s%u", i < 10 ? "eu" : "us", i % 10);
        snprintf(address, sizeof(address), "10.%u.0.%u", i < 10 ? 1 : 2, i);
        dns_fixture_add(&f, "web", &(struct test_instance){.id = id, .address = address, .check = "ttl 1d"});
        dns_fixture_report(&f, "web", id, CHECK_PASSING);
    }
    reported[0] = '\0';
    publish_on_spillover(f.publisher, on_spillover, NULL);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void advance(uint64_t ms)
{
    dns_fixture_advance(&f, ms);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void burst_of_failures_is_reported_once(void **state)
{
    setup();
    report(0, 6, CHECK_CRITICAL);
    assert_int_equal(publish_spillover_count(f.publisher, EU), 1);
    assert_int_equal(publish_spillover_count(f.publisher, US), 0);
    advance(SPILLOVER_REPORT_MS - 1);
    assert_string_equal(reported, "");
    assert_true(publish_next_ms(f.publisher) <= f.now_ms + 1);
    advance(1);
    assert_string_equal(reported, "eu of web spills, 3 of 10 are served, 45% local\n");
    report(0, 6, CHECK_PASSING);
    advance(SPILLOVER_REPORT_MS);
    assert_string_equal(strchr(reported, '\n'), "\neu of web is healthy, 10 of 10 are served, 100% local\n");
    assert_int_equal(publish_spillover_count(f.publisher, EU), 0);
    dns_fixture_fini(&f);
}

static void brief_spillover_is_not_reported(void **state)
{
    setup();
    for (int i = 0; i < 5; i++) {
        report(0, 3, CHECK_CRITICAL);
        advance(SPILLOVER_REPORT_MS / 4);
        report(0, 3, CHECK_PASSING);
        advance(SPILLOVER_REPORT_MS / 4);
    }
    assert_string_equal(reported, "");
    dns_fixture_fini(&f);
}

/* The end of spillover is reported, after which the service needs no more reviews. */
static void end_of_spillover_is_reported(void **state)
{
    setup();
    report(0, 6, CHECK_CRITICAL);
    for (int i = 0; i < 10; i++)
        advance(60000);
    report(0, 6, CHECK_PASSING);
    advance(SPILLOVER_REPORT_MS);
    assert_non_null(strstr(reported, "is healthy"));
    for (int i = 0; i < 3; i++)
        advance(60000);
    assert_true(publish_next_ms(f.publisher) == UINT64_MAX);
    dns_fixture_fini(&f);
}

static void removed_service_is_not_counted(void **state)
{
    setup();
    report(0, 6, CHECK_CRITICAL);
    for (unsigned i = 0; i < 20; i++) {
        char id[8];
        snprintf(id, sizeof(id), "%s%u", i < 10 ? "us" : "eu", i % 10);
        dns_fixture_remove(&f, "web", id);
    }
    advance(0);
    assert_int_equal(publish_spillover_count(f.publisher, EU), 0);
    advance(SPILLOVER_REPORT_MS);
    assert_string_equal(reported, "");
    dns_fixture_fini(&f);
}

static void changed_regions_reset_spillover(void **state)
{
    static struct config_region only = {.name = "all", .subnets = {{.address = {10}, .prefix_len = 8}}, .n_subnets = 1};
    setup();
    report(0, 6, CHECK_CRITICAL);
    advance(SPILLOVER_REPORT_MS);
    reported[0] = '\0';
    dns_fixture_configure(&f, &(struct dns_fixture_options){.regions = {.regions = &only, .n = 1, .threshold = 70}});
    assert_int_equal(publish_spillover_count(f.publisher, EU), 0);
    advance(SPILLOVER_REPORT_MS);
    assert_string_equal(reported, "");
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(burst_of_failures_is_reported_once), cmocka_unit_test(brief_spillover_is_not_reported),
        cmocka_unit_test(end_of_spillover_is_reported),       cmocka_unit_test(removed_service_is_not_counted),
        cmocka_unit_test(changed_regions_reset_spillover),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
