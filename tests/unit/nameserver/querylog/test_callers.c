/* The limits of the table of callers and of the workers' feeds, and the spelling of test lookups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "dns/proto.h"
#include "dns/test_spelling.h"
#include "nameserver/querylog/caller_feed.h"
#include "nameserver/querylog/callers.h"

static uint64_t now_us;
static unsigned n_wakes;

static int set_up(void **state)
{
    now_us = 100;
    *state = callers_new(1);
    callers_note_gap(*state, now_us);
    return 0;
}

static int tear_down(void **state)
{
    callers_free(*state);
    return 0;
}

static void ask(struct callers *all, const char *service, bool is_registered, uint32_t client)
{
    struct caller caller = {.wall_us = ++now_us};
    memcpy(&caller.address, &client, sizeof(client));
    callers_add(all, service, is_registered, &caller);
}

static void ask_for_many(struct callers *all, const char *prefix, unsigned n_names, bool is_registered,
                         unsigned n_clients)
{
    char name[32];
    for (unsigned i = 0; i < n_names; i++) {
        snprintf(name, sizeof(name), "%s%u", prefix, i);
        for (uint32_t client = 0; client < n_clients; client++)
            ask(all, name, is_registered, client);
    }
}

static void a_full_list_begins_after_the_caller_that_it_has_dropped(void **state)
{
    ask_for_many(*state, "web", 1, true, CALLERS_PER_SERVICE);
    ask(*state, "web0", true, 0);
    assert_int_equal(callers_of(*state, "web0", true).since_us, 100);

    ask(*state, "web0", true, CALLERS_PER_SERVICE);
    struct caller_list list = callers_of(*state, "web0", true);
    assert_int_equal(list.n, CALLERS_PER_SERVICE);
    assert_int_equal(list.since_us, 102);
    assert_int_equal(list.items[0].wall_us, now_us);
    assert_int_equal(list.items[list.n - 1].wall_us, 103);
}

static void random_names_displace_no_service(void **state)
{
    ask(*state, "typo", false, 1);
    ask(*state, "retired", false, 1); /* It was asked for before it was registered. */
    ask(*state, "retired", true, 2);
    ask_for_many(*state, "random", 2 * CALLERS_UNKNOWN_MAX, false, 1);

    struct caller_list retired = callers_of(*state, "retired", false);
    assert_int_equal(retired.n, 2);
    assert_int_equal(retired.since_us, 100);
    assert_int_equal(callers_of(*state, "quiet", true).since_us, 100);
    assert_int_equal(callers_of(*state, "typo", false).n, 0);
    assert_true(callers_of(*state, "typo", false).since_us > 101);
}

static void forged_addresses_displace_no_caller_of_another_service(void **state)
{
    ask_for_many(*state, "db", 1, true, 100);
    ask_for_many(*state, "flooded", CALLERS_POOL / CALLERS_PER_SERVICE + 20, true, CALLERS_PER_SERVICE / 2 + 1);
    ask_for_many(*state, "late", 1, true, 100);

    assert_int_equal(callers_of(*state, "db0", true).n, 100);
    assert_int_equal(callers_of(*state, "db0", true).since_us, 100);
    struct caller_list late = callers_of(*state, "late0", true);
    assert_in_range(late.n, CALLERS_RESERVED, 99);
    assert_int_equal(late.since_us, now_us - late.n);
}

static void a_forgotten_service_does_not_seem_idle(void **state)
{
    ask_for_many(*state, "s", CALLERS_SERVICES_MAX + 1, true, 1);
    assert_int_equal(callers_of(*state, "s0", true).n, 0);
    assert_int_equal(callers_of(*state, "s0", true).since_us, 101);
    assert_int_equal(callers_of(*state, "s1", true).since_us, 100);
    ask(*state, "s0", true, 2);
    assert_int_equal(callers_of(*state, "s0", true).since_us, 101);
}

static uint64_t read_clock(void)
{
    return now_us;
}

static void count_wake(void *arg)
{
    n_wakes++;
}

static void ignore_entry(void *arg, const struct query_entry *entry)
{
}

static void denials_leave_room_in_the_feed(void **state)
{
    const struct cookie_client client = {.address = (const uint8_t[]){10, 0, 0, 1}, .len = 4};
    const uint8_t denial[100] = {[3] = DNS_NXDOMAIN};
    const uint8_t answer[100] = {0};
    struct caller_feed *feed = caller_feed_new(&(struct caller_feed_hooks){.wall_us = read_clock, .wake = count_wake});

    caller_feed_add(feed, &client, answer, sizeof(answer), 0);
    assert_int_equal(n_wakes, 0);
    for (unsigned i = 0; i < 100000; i++)
        caller_feed_add(feed, &client, denial, sizeof(denial), 0);
    caller_feed_add(feed, &client, answer, sizeof(answer), 0);
    caller_feed_add(feed, &client, denial, sizeof(denial), CALLER_PERIOD_MS);

    assert_int_equal(query_ring_drain(feed->ring, SIZE_MAX, ignore_entry, NULL), CALLER_DENIALS_MAX + 3);
    assert_int_equal(n_wakes, 1);
    assert_true(feed->skipped_us > now_us);
    caller_feed_free(feed);
}

static void the_filter_tells_ipv6_clients_apart_by_any_byte(void **state)
{
    static const uint8_t zero[16];
    uint64_t key = caller_filter_key(HASH_C1, &(struct cookie_client){.address = zero, .len = 16}, 0);
    for (size_t i = 0; i < 16; i++) {
        uint8_t address[16] = {0};
        address[i] = 1;
        assert_true(caller_filter_key(HASH_C1, &(struct cookie_client){.address = address, .len = 16}, 0) != key);
    }
}

static bool is_test(const char *name)
{
    return test_spelling_matches((const uint8_t *)name, strlen(name));
}

static void only_one_spelling_marks_a_test(void **state)
{
    char name[] = "gRPC.Service.local.";
    test_spelling_apply((uint8_t *)name, strlen(name));
    assert_string_equal(name, "grpc.service.loCAl.");
    assert_true(is_test(name));
    assert_true(is_test("web.DC1.x"));
    assert_false(is_test("web.service.local"));
    assert_false(is_test("WEB.SERVICE.LOCAL"));
    assert_false(is_test("Web.service.loCAl"));
    assert_false(is_test("1.x"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_full_list_begins_after_the_caller_that_it_has_dropped, set_up, tear_down),
        cmocka_unit_test_setup_teardown(random_names_displace_no_service, set_up, tear_down),
        cmocka_unit_test_setup_teardown(forged_addresses_displace_no_caller_of_another_service, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_forgotten_service_does_not_seem_idle, set_up, tear_down),
        cmocka_unit_test(denials_leave_room_in_the_feed),
        cmocka_unit_test(the_filter_tells_ipv6_clients_apart_by_any_byte),
        cmocka_unit_test(only_one_spelling_marks_a_test),
    };
    return cmocka_run_group_tests_name("callers", tests, NULL, NULL);
}
