/* Tests that a flood of names that time out does not harm the other programs at the same address. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/nameserver/forward/upstreams.h"

#define SLOTS 256 /* One address gets half of them. */

static struct upstreams u;
static unsigned n_flooded;
static bool is_one_socket, is_tcp;

static void setup(size_t n_upstreams, uint32_t slots)
{
    upstreams_init(&u, n_upstreams, slots);
    u.o.table.routes[0].is_ordered = true;
    u.o.cache_bytes = 1 << 16;
    upstreams_configure(&u);
    u.is_quiet = true;
    u.servers[0].ttl_s = 60;
    for (size_t i = 0; i < n_upstreams; i++)
        u.servers[i].is_unresponsive = true;
    n_flooded = 0;
    is_one_socket = is_tcp = false;
}

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static size_t submit(const char *name, uint64_t client)
{
    uint8_t packet[DNS_UDP_MAX];
    return upstreams_submit_packet(&u, "", packet, upstreams_query(name, DNS_A, 0, packet), is_tcp, client);
}

/* Submits `n` queries. In their name, a new number replaces each '#'. Returns how many were not rejected. */
static unsigned flood(const char *pattern, unsigned n, uint64_t client)
{
    unsigned n_accepted = 0;
    for (unsigned i = 0; i < n; i++) {
        char name[DNS_NAME_TEXT_MAX];
        size_t len = 0;
        n_flooded++;
        for (const char *c = pattern; *c != '\0'; c++)
            if (*c == '#')
                len += (size_t)sprintf(name + len, "%u", n_flooded);
            else
                name[len++] = *c;
        name[len] = '\0';
        u.port = is_one_socket ? 1 : (uint16_t)n_flooded;
        n_accepted += submit(name, client) == 0;
    }
    return n_accepted;
}

/* Asserts that 20 names in `domain` resolve while the flood continues. */
static void expect_bystander_is_served(const char *pattern, const char *domain)
{
    for (unsigned i = 0; i < 20; i++) {
        char name[64];
        snprintf(name, sizeof(name), "host%u.%s", i, domain);
        uint64_t answered = upstreams_counter(&u, answered);
        flood(pattern, 10, 1);
        u.port = (uint16_t)(60000 + i);
        u.servers[0].is_unresponsive = false;
        assert_int_equal(submit(name, 1), 0);
        u.servers[0].is_unresponsive = true;
        flood(pattern, 10, 1);
        upstreams_run(&u, 20);
        assert_int_equal(upstreams_counter(&u, answered), answered + 1);
    }
}

static void slow_zone_gives_way_at_any_depth(void **state)
{
    static const char *const cases[][2] = {
        {"#.slow.example", "debian.org"},      {"#.#.#.#.#.#.#.#.#.#.#.#.slow.org", "debian.org"},
        {"www.#.slow.co.uk", "bbc.co.uk"},     {"#.a.b.c.cloud.example", "d.b.c.cloud.example"},
        {"same.slow.example", "slow.example"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        if (i > 0)
            upstreams_fini(&u);
        setup(1, SLOTS);
        assert_int_equal(flood(cases[i][0], SLOTS, 1), SLOTS / 2);
        expect_bystander_is_served(cases[i][0], cases[i][1]);
    }
}

static void one_socket_gives_way_in_any_zone(void **state)
{
    setup(1, SLOTS);
    is_one_socket = true;
    flood("www.#.com", SLOTS, 1);
    expect_bystander_is_served("www.#.com", "example.com");
}

static void scattered_flood_gives_way_when_overdue(void **state)
{
    setup(1, SLOTS);
    flood("www.#.com", SLOTS, 1);
    upstreams_run(&u, 399);
    assert_int_equal(flood("#.example.com", 1, 1), 0);
    upstreams_run(&u, 1);
    assert_int_equal(flood("#.example.com", 10, 1), 10);
    upstreams_run(&u, 1);
    assert_int_equal(u.n_responses, 10);
    assert_int_equal(dns_rcode(u.response), DNS_SERVFAIL);
    flood("www.#.com", 1000, 1);
    assert_in_range(upstreams_counter(&u, displaced), SLOTS / 8, SLOTS / 4); /* The other half is exempt. */
}

static void flood_from_many_addresses_gives_way(void **state)
{
    setup(1, SLOTS);
    for (uint64_t client = 2; client < 40; client++) {
        flood("#.slow.example", SLOTS / 2, client);
        upstreams_run(&u, 1);
    }
    assert_int_equal(submit("deb.debian.org", 1), 0);
}

/* The waiters are not overdue, and share nothing but their address. */
static void scattered_flood_gives_way_to_another_address(void **state)
{
    setup(1, SLOTS);
    for (uint64_t client = 2; client < 12; client++) {
        flood("www.#.com", SLOTS, client);
        upstreams_run(&u, 1);
    }
    assert_int_equal(submit("www.example.com", 1), 0);
}

static void flood_does_not_displace_a_slow_query(void **state)
{
    setup(1, SLOTS);
    u.servers[0].is_unresponsive = false;
    u.servers[0].delay_ms = 3000;
    assert_int_equal(flood("#.far.example", 10, 1), 10);
    u.servers[0].is_unresponsive = true;
    for (int i = 0; i < 31; i++) {
        flood("#.slow.example", SLOTS, 1);
        upstreams_run(&u, 100);
    }
    assert_int_equal(upstreams_counter(&u, answered), 10);
}

static void burst_to_one_zone_gets_all_slots_of_its_address(void **state)
{
    setup(1, SLOTS);
    u.servers[0].is_unresponsive = false;
    assert_int_equal(flood("#.healthy.example", SLOTS, 1), SLOTS / 2);
    upstreams_run(&u, 20);
    assert_int_equal(upstreams_counter(&u, answered), SLOTS / 2);
    assert_true(forward_is_idle(u.forward));
}

static void slow_zone_gives_up_a_tcp_socket(void **state)
{
    setup(1, 1024);
    is_tcp = true;
    flood("#.slow.example", 400, 1);
    u.servers[0].is_unresponsive = false;
    upstreams_script(&u, 'a', "1000.debian.org A", "NOERROR | 1000.debian.org A 10.0.0.1");
    n_flooded = 999;
    flood("#.debian.org", 1, 1);
    upstreams_run(&u, 100);
    assert_true(upstreams_resolve(&u, "1000.debian.org A", 0));
}

/* The spare does not know internal names. */
static void slow_zone_does_not_demote_the_first_upstream(void **state)
{
    setup(2, SLOTS);
    u.servers[1].rcode = DNS_NXDOMAIN;
    for (int i = 0; i < 60; i++) {
        flood("#.slow.example", 1, 1);
        upstreams_run(&u, 100);
    }
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = false;
    u.servers[1].delay_ms = 1;
    size_t n_queries = u.n_queries;
    assert_int_equal(submit("wiki.corp", 1), 0);
    assert_int_equal(u.queries[n_queries].server, 0);
}

static void unique_names_do_not_evict_a_name_in_use(void **state)
{
    setup(1, SLOTS);
    u.servers[0].is_unresponsive = false;
    assert_false(upstreams_resolve(&u, "www.example A", 20));
    assert_true(upstreams_resolve(&u, "www.example A", 0));
    for (int i = 0; i < 20; i++) {
        flood("#.unique.example", 100, 1);
        upstreams_run(&u, 20);
    }
    assert_true(upstreams_resolve(&u, "www.example A", 0));
    assert_true(upstreams_resolve(&u, "2000.unique.example A", 0));
    assert_false(upstreams_resolve(&u, "1.unique.example A", 0));
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(slow_zone_gives_way_at_any_depth),        TEST(one_socket_gives_way_in_any_zone),
        TEST(scattered_flood_gives_way_when_overdue),  TEST(flood_from_many_addresses_gives_way),
        TEST(flood_does_not_displace_a_slow_query),    TEST(burst_to_one_zone_gets_all_slots_of_its_address),
        TEST(slow_zone_gives_up_a_tcp_socket),         TEST(slow_zone_does_not_demote_the_first_upstream),
        TEST(unique_names_do_not_evict_a_name_in_use), TEST(scattered_flood_gives_way_to_another_address),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
