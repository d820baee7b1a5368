/* Tests the map from addresses to regions. tests/unit/nameserver/publish/test_regions.c compares it with a linear
 * search. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "platform/config/regions.h"
#include "tests/lib/c/heap.h"

static struct config_region configured[2];
static struct config_network resolvers[4];
static struct regions_options options;
static struct retire_batch batch;
static long live_before;

static struct config_network network(const char *address, uint8_t prefix_len)
{
    struct config_network n = {.is_v6 = strchr(address, ':') != NULL, .prefix_len = prefix_len};
    assert_int_equal(inet_pton(n.is_v6 ? AF_INET6 : AF_INET, address, n.address), 1);
    return n;
}

/* Regions are numbered in name order, so "west" is 2 and "east" is 1. */
enum { NONE, EAST, WEST };

static int setup(void **state)
{
    configured[0] = (struct config_region){
        .name = "west",
        .subnets = {network("10.0.0.0", 9), network("10.128.0.0", 9), network("2001:db8::", 32), network("ff00::", 8)},
        .n_subnets = 4,
        .fallback = {"east"},
        .n_fallback = 1};
    configured[1] = (struct config_region){.name = "east",
                                           .subnets = {network("10.1.255.255", 32), network("10.3.0.0", 16),
                                                       network("2001:db8::100", 120), network("2001:db8:0:5::", 64),
                                                       network("0.0.0.0", 8)},
                                           .n_subnets = 5};
    resolvers[0] = network("192.0.2.0", 24);
    resolvers[1] = network("192.0.2.0", 24);
    resolvers[2] = network("2001:db8::53", 128);
    options = (struct regions_options){
        .regions = configured, .n = 2, .local = "west", .threshold = 70, .resolvers = resolvers, .n_resolvers = 3};
    live_before = heap_live();
    return 0;
}

static int teardown(void **state)
{
    retire_free_all(&batch);
    return heap_live() == live_before ? 0 : -1;
}

static struct regions *build(void)
{
    return regions_new(&options);
}

static void scope_is_the_widest_prefix_of_one_region(void **state)
{
    static const struct {
        const char *address;
        uint8_t region, scope;
    } cases[] = {
        {"0.1.2.3", EAST, 8},         {"8.0.0.0", NONE, 7},
        {"10.0.0.1", WEST, 16},       {"10.1.255.254", WEST, 32},
        {"10.1.255.255", EAST, 32},   {"10.3.7.7", EAST, 16},
        {"10.4.0.0", WEST, 14},       {"10.200.0.0", WEST, 9},
        {"200.0.0.0", NONE, 1},       {"::1", NONE, 3},
        {"2001:db8::1", WEST, 120},   {"2001:db8::1ff", EAST, 120},
        {"2001:db8::200", WEST, 119}, {"2001:db8:0:5::9", EAST, 64},
        {"2001:db8:0:6::", WEST, 63}, {"ffff::", WEST, 8},
    };
    struct regions *r = build();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct config_network a = network(cases[i].address, 0);
        size_t len = a.is_v6 ? 16 : 4;
        uint8_t scope;
        uint8_t region = regions_at_scope(r, a.address, len, &scope);
        if (region != cases[i].region || scope != cases[i].scope)
            fail_msg("%s is in region %u with scope %u", cases[i].address, region, scope);
        assert_int_equal(regions_at(r, a.address, len), region);
    }
    assert_int_equal(regions_at(r, NULL, 0), NONE);
    regions_unref(r, &batch);
}

static void map_has_no_redundant_ranges(void **state)
{
    struct regions *r = build();
    assert_int_equal(r->clients[0].n, 8);
    assert_int_equal(r->clients[1].n, 8);
    assert_int_equal(r->resolvers[0].n, 3);
    assert_int_equal(r->v4[10 << 8 | 0], WEST);
    assert_int_equal(r->v4[10 << 8 | 1], REGION_MIXED);
    assert_int_equal(r->v4[10 << 8 | 2], WEST);
    assert_int_equal(r->v4[10 << 8 | 3], EAST);
    assert_int_equal(r->v4[0xffff], NONE);
    regions_unref(r, &batch);
}

static bool is_trusted(const struct regions *r, const char *address)
{
    struct config_network a = network(address, 0);
    return regions_is_trusted(r, a.address, a.is_v6 ? 16 : 4);
}

static void only_listed_resolvers_are_trusted(void **state)
{
    struct regions *r = build();
    assert_true(is_trusted(r, "192.0.2.255"));
    assert_true(is_trusted(r, "2001:db8::53"));
    assert_false(is_trusted(r, "192.0.3.0"));
    assert_false(is_trusted(r, "2001:db8::54"));
    assert_false(is_trusted(r, "c000:200::"));
    assert_false(is_trusted(r, "32.1.13.184"));
    assert_false(regions_is_trusted(r, resolvers[0].address, 0));
    regions_unref(r, &batch);
}

/* The stack of nested subnets has room for only one of each prefix length. */
static void duplicate_resolvers_do_not_nest(void **state)
{
    static struct config_network many[1000];
    for (size_t i = 0; i < 1000; i++)
        many[i] = resolvers[0];
    options.resolvers = many;
    options.n_resolvers = 1000;
    struct regions *r = build();
    assert_int_equal(r->resolvers[0].n, 3);
    regions_unref(r, &batch);
}

static void expect_comparison(const struct regions *original, bool is_same, bool is_equal)
{
    struct regions *changed = build();
    assert_int_equal(regions_have_same_numbers(original, changed), is_same);
    assert_int_equal(regions_are_equal(original, changed), is_equal);
    assert_int_equal(regions_have_same_numbers(changed, original), is_same);
    assert_int_equal(regions_are_equal(changed, original), is_equal);
    regions_unref(changed, &batch);
}

static void maps_are_compared_by_numbering_or_entirely(void **state)
{
    assert_true(regions_have_same_numbers(NULL, NULL) && regions_are_equal(NULL, NULL));
    expect_comparison(NULL, false, false);
    struct regions *r = build();
    assert_int_equal(r->local, WEST);
    assert_int_equal(r->list[WEST - 1].fallback[0], EAST - 1);
    assert_int_equal(regions_find(r, "north"), NONE);
    expect_comparison(r, true, true);
    resolvers[2].address[15]++;
    expect_comparison(r, true, false);
    options.n_resolvers = 0;
    expect_comparison(r, true, false);
    options.local = NULL;
    strcpy(configured[0].name, "south");
    expect_comparison(r, false, false);
    options.regions = &configured[1];
    options.n = 1;
    expect_comparison(r, false, false);
    regions_unref(r, &batch);
}

static void last_reference_retires_the_map(void **state)
{
    struct regions *r = build();
    r->refs++;
    regions_unref(r, &batch);
    assert_int_equal(batch.bytes, 0);
    regions_unref(r, &batch);
    assert_int_not_equal(batch.bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(scope_is_the_widest_prefix_of_one_region, setup, teardown),
        cmocka_unit_test_setup_teardown(map_has_no_redundant_ranges, setup, teardown),
        cmocka_unit_test_setup_teardown(only_listed_resolvers_are_trusted, setup, teardown),
        cmocka_unit_test_setup_teardown(duplicate_resolvers_do_not_nest, setup, teardown),
        cmocka_unit_test_setup_teardown(maps_are_compared_by_numbering_or_entirely, setup, teardown),
        cmocka_unit_test_setup_teardown(last_reference_retires_the_map, setup, teardown),
    };
    return cmocka_run_group_tests_name("regions", tests, NULL, NULL);
}
