/* Tests how publish/spillover.c reports the start and end of regional spillover. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/scene.h"

#define EU 0
#define US 1

static struct scene scene;
static char told[256];

static void on_spill(void *arg, const struct service *s, size_t region, const struct publish_shares *now)
{
    size_t len = strlen(told);
    snprintf(told + len, sizeof(told) - len, "%s of %s %s, %u of %u are served, %u%% at home\n",
             publish_region_name(scene.publisher, region), s->name,
             publish_is_spilling(s, region) ? "spills" : "is well", (unsigned)now->served[region],
             (unsigned)now->expected[region], spill_percent(now->shares[region * now->n + region]));
}

static void report(unsigned from, unsigned to, enum check_status status)
{
    for (unsigned i = from; i <= to; i++) {
        char id[8];
        snprintf(id, sizeof(id), "eu%u", i);
        scene_report(&scene, "web", id, status);
        assert_int_equal(scene_flush(&scene), 0);
    }
}

static void ask(void)
{
    scene_query_ask(&scene, &(struct scene_query){.name = "web.service.local", .type = DNS_A, .from = "10.1.9.9"});
}

/* Registers ten instances in each of two regions and sends one query from the EU region. */
static void begin(void)
{
    static struct config_region regions[2];
    memset(regions, 0, sizeof(regions));
    for (int r = 0; r < 2; r++) {
        strcpy(regions[r].name, r == EU ? "eu" : "us");
        regions[r].subnets[regions[r].n_subnets++] =
            (struct config_network){.address = {10, (uint8_t)(r + 1)}, .prefix_len = 16};
    }
    scene_init(&scene, &(struct scene_options){.regions = {.regions = regions, .n = 2, .threshold = 70}});
    for (unsigned i = 0; i < 20; i++) {
        char id[8], address[16];
        snprintf(id, sizeof(id), "%s%u", i < 10 ? "eu" : "us", i % 10);
        snprintf(address, sizeof(address), "10.%u.0.%u", i < 10 ? 1 : 2, i);
        scene_add(&scene, "web", &(struct scene_instance){.id = id, .address = address, .check = "ttl 1d"});
        scene_report(&scene, "web", id, CHECK_PASSING);
    }
    told[0] = '\0';
    publish_on_spill(scene.publisher, on_spill, NULL);
    assert_int_equal(scene_flush(&scene), 0);
    ask();
}

static void wait(uint64_t ms)
{
    scene_advance(&scene, ms);
    assert_int_equal(scene_flush(&scene), 0);
}

static void a_rack_that_fails_is_told_once_and_as_a_whole(void **state)
{
    begin();
    report(0, 6, CHECK_CRITICAL);
    assert_int_equal(publish_spilling(scene.publisher, EU), 1);
    assert_int_equal(publish_spilling(scene.publisher, US), 0);
    wait(SPILL_TELL_MS - 1);
    assert_string_equal(told, "");
    assert_true(publish_next_ms(scene.publisher) <= scene.now_ms + 1);
    wait(1);
    assert_string_equal(told, "eu of web spills, 3 of 10 are served, 45% at home\n");
    report(0, 6, CHECK_PASSING);
    wait(SPILL_TELL_MS);
    assert_string_equal(strchr(told, '\n'), "\neu of web is well, 10 of 10 are served, 100% at home\n");
    assert_int_equal(publish_spilling(scene.publisher, EU), 0);
    scene_fini(&scene);
}

static void what_is_over_soon_is_not_told(void **state)
{
    begin();
    for (int i = 0; i < 5; i++) {
        report(0, 3, CHECK_CRITICAL);
        wait(SPILL_TELL_MS / 4);
        report(0, 3, CHECK_PASSING);
        wait(SPILL_TELL_MS / 4);
    }
    assert_string_equal(told, "");
    scene_fini(&scene);
}

/* The end of spillover is reported even if the service no longer receives queries. */
static void the_end_is_told(void **state)
{
    begin();
    report(0, 6, CHECK_CRITICAL);
    for (int i = 0; i < 10; i++)
        wait(60000);
    report(0, 6, CHECK_PASSING);
    wait(SPILL_TELL_MS);
    assert_non_null(strstr(told, "is well"));
    for (int i = 0; i < 3; i++)
        wait(60000);
    struct publish_counts names;
    publish_counts(scene.publisher, &names);
    assert_int_equal(names.hot, 0);
    scene_fini(&scene);
}

static void a_service_that_goes_counts_no_more(void **state)
{
    begin();
    report(0, 6, CHECK_CRITICAL);
    for (unsigned i = 0; i < 20; i++) {
        char id[8];
        snprintf(id, sizeof(id), "%s%u", i < 10 ? "us" : "eu", i % 10);
        scene_remove(&scene, "web", id);
    }
    wait(0);
    assert_int_equal(publish_spilling(scene.publisher, EU), 0);
    wait(SPILL_TELL_MS);
    assert_string_equal(told, "");
    scene_fini(&scene);
}

static void a_reload_with_other_regions_begins_anew(void **state)
{
    static struct config_region only = {.name = "all", .subnets = {{.address = {10}, .prefix_len = 8}}, .n_subnets = 1};
    begin();
    report(0, 6, CHECK_CRITICAL);
    wait(SPILL_TELL_MS);
    told[0] = '\0';
    assert_int_equal(
        scene_configure(&scene, &(struct scene_options){.regions = {.regions = &only, .n = 1, .threshold = 70}}), 0);
    assert_int_equal(publish_spilling(scene.publisher, EU), 0);
    wait(SPILL_TELL_MS);
    assert_string_equal(told, "");
    scene_fini(&scene);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rack_that_fails_is_told_once_and_as_a_whole),
        cmocka_unit_test(what_is_over_soon_is_not_told),
        cmocka_unit_test(the_end_is_told),
        cmocka_unit_test(a_service_that_goes_counts_no_more),
        cmocka_unit_test(a_reload_with_other_regions_begins_anew),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
