/* Tests upstreams that are used in order, because the later ones, the spares, may not know internal names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

/* Configures a server. Upstream a knows all names, and the spares deny them. */
static void setup(size_t n_upstreams)
{
    upstreams_init(&u, n_upstreams, 8);
    u.o.cache_bytes = 1 << 20;
    u.o.table.routes[0].is_ordered = true;
    upstreams_configure(&u);
    u.servers[0].ttl_s = 60;
    u.servers[1].rcode = u.servers[2].rcode = DNS_NXDOMAIN;
}

static void setup_local_resolver(size_t n_upstreams)
{
    setup(n_upstreams);
    u.o.cache_bytes = 0;
    u.o.timeout_ms = 7000;
    upstreams_configure(&u);
}

/* Submits a query that must be forwarded, and advances the time by `ms`. */
static void submit(const char *name, uint16_t id, bool is_tcp, uint64_t ms)
{
    uint8_t packet[DNS_UDP_MAX];
    size_t len = upstreams_query(name, DNS_A, 0, packet);
    wire_put16(packet, id);
    assert_int_equal(upstreams_submit_packet(&u, name, packet, len, is_tcp, 1), 0);
    upstreams_run(&u, ms);
}

static void resolve(const char *name, uint64_t ms)
{
    submit(name, 1, false, ms);
}

/* Clears the log, and makes its times start at 0 again. */
static void restart_log(void)
{
    buf_reset(&u.log);
    u.start_ms = u.now_ms;
}

/* Lets upstream a drop all queries for this long, and looks up a name every 8 s. */
static void silence_first(uint64_t ms)
{
    u.servers[0].is_unresponsive = true;
    for (uint64_t end_ms = u.now_ms + ms; u.now_ms < end_ms;)
        resolve("outage", 8000);
    restart_log();
}

/* ── the turn ── */

static void slow_first_upstream_is_awaited(void **state)
{
    setup_local_resolver(2);
    u.servers[0].delay_ms = 4400;
    for (int i = 0; i < 3; i++) {
        resolve("www", 4400);
        upstreams_expect(&u, "0 a\n1320 a\n2640 a\n3960 a\n4400 www NOERROR\n");
        restart_log();
    }
}

static void turn_ends_after_three_quarters_of_the_timeout(void **state)
{
    setup(2);
    u.servers[0].is_unresponsive = true;
    resolve("www", 4000);
    upstreams_expect(&u, "0 a\n752 a\n1504 a\n2256 a\n3000 b\n3020 www NXDOMAIN\n");
}

static void tries_limits_the_copies_and_the_turns(void **state)
{
    setup(2);
    u.o.tries = 1;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = true;
    resolve("www", 4000);
    upstreams_expect(&u, "0 a\n3984 www SERVFAIL\n");
}

static void lost_packet_does_not_reach_the_spare(void **state)
{
    setup(2);
    u.servers[0].is_unresponsive = true;
    resolve("www", 100);
    u.servers[0].is_unresponsive = false;
    upstreams_run(&u, 4000);
    upstreams_expect(&u, "0 a\n752 a\n772 www NOERROR\n");
}

static void errors_and_closed_ports_pass_the_turn_on(void **state)
{
    setup(3);
    u.servers[0].rcode = DNS_SERVFAIL;
    u.servers[1].is_closed = true;
    resolve("one", 1000);
    upstreams_expect(&u, "0 a\n20 b\n40 c\n60 one NXDOMAIN\n");
    u.servers[2].rcode = DNS_REFUSED;
    resolve("two", 1000);
    upstreams_expect(&u, "1000 a\n1020 b\n1040 c\n1060 two REFUSED\n");
}

static void only_a_lame_response_passes_the_turn_on(void **state)
{
    static const struct {
        const char *response;
        size_t n_upstreams, n_queries;
    } cases[] = {
        {"NOERROR", 2, 2},    {"NOERROR | | . NS ns", 2, 2}, {"NOERROR", 1, 1},  {"NOERROR aa", 2, 1},
        {"NOERROR ra", 2, 1}, {"NOERROR tc", 2, 1},          {"NXDOMAIN", 2, 1}, {"NOERROR | www A 10.0.0.1", 2, 1},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        if (i > 0)
            upstreams_fini(&u);
        setup(cases[i].n_upstreams);
        upstreams_script(&u, 'a', "www A", cases[i].response);
        resolve("www", 100);
        assert_int_equal(u.n_queries, cases[i].n_queries);
        assert_true(u.n_responses == 1 && dns_rcode(u.response) != DNS_REFUSED);
    }
}

static void lame_response_with_edns_passes_the_turn_on(void **state)
{
    uint8_t packet[DNS_UDP_MAX];
    setup(2);
    u.servers[0].ttl_s = 0;
    upstreams_submit_packet(&u, "www", packet, upstreams_query("www", DNS_A, 1232, packet), false, 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 b\n40 www NXDOMAIN\n");
}

static void error_to_a_later_copy_does_not_cancel_an_earlier_one(void **state)
{
    setup(2);
    u.servers[0].is_unresponsive = true;
    resolve("www", 100);
    u.servers[0] = (struct upstream){.delay_ms = 20, .rcode = DNS_REFUSED};
    upstreams_run(&u, 900);
    u.servers[0] = (struct upstream){.ttl_s = 60};
    u.queries[0].at_ms = u.now_ms + 200;
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "0 a\n752 a\n1200 www NOERROR\n");
}

static void error_to_the_first_copy_ends_the_turn(void **state)
{
    setup(2);
    u.servers[0] = (struct upstream){.delay_ms = 1000, .rcode = DNS_SERVFAIL};
    resolve("www", 4000);
    upstreams_expect(&u, "0 a\n752 a\n1000 b\n1020 www NXDOMAIN\n");
}

static void error_of_a_spare_waits_for_the_first_upstream(void **state)
{
    setup(2);
    u.servers[0].delay_ms = 3500;
    u.servers[1].rcode = DNS_REFUSED;
    resolve("www", 4000);
    upstreams_expect(&u, "0 a\n752 a\n1504 a\n2256 a\n3000 b\n3020 a\n3224 b\n3500 www NOERROR\n");
}

static void upstreams_are_asked_again_after_the_turns_are_used_up(void **state)
{
    for (int recovers = 0; recovers < 2; recovers++) {
        setup_local_resolver(2);
        silence_first(8000);
        u.servers[1].rcode = DNS_SERVFAIL;
        resolve("www", 1000);
        u.servers[recovers] = (struct upstream){.delay_ms = 20, .ttl_s = 60};
        upstreams_run(&u, 1100);
        assert_non_null(strstr(buf_cstr(&u.log), "www NOERROR"));
        if (recovers == 0)
            upstreams_fini(&u);
    }
}

static void faulty_upstreams_get_a_bounded_number_of_queries(void **state)
{
    setup_local_resolver(2);
    silence_first(8000);
    u.servers[1].rcode = DNS_SERVFAIL;
    size_t before = u.n_queries;
    resolve("www", 8000);
    assert_in_range(u.n_queries - before, 5, 20);
}

static void third_upstream_is_reached_within_the_timeout(void **state)
{
    setup(3);
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    resolve("www", 4000);
    upstreams_expect(&u, "0 a\n752 a\n1504 a\n2256 a\n3000 b\n3496 c\n3516 www NXDOMAIN\n");
}

static void slow_second_upstream_is_awaited_like_in_glibc(void **state)
{
    setup_local_resolver(3);
    silence_first(8000);
    u.servers[1] = (struct upstream){.delay_ms = 3000, .ttl_s = 60};
    resolve("www", 7000);
    upstreams_expect(&u, "0 a\n200 b\n1520 b\n2840 b\n3200 www NOERROR\n");
}

/* ── silence ── */

static void silent_upstream_gets_a_short_turn_and_returns_at_once(void **state)
{
    setup_local_resolver(2);
    silence_first(64000);
    resolve("www", 400);
    u.servers[0].is_unresponsive = false;
    resolve("www", 400);
    upstreams_expect(&u, "0 a\n200 b\n220 www NXDOMAIN\n400 a\n420 www NOERROR\n");
}

static void late_response_ends_the_silence_even_under_load(void **state)
{
    setup_local_resolver(2);
    silence_first(8000);
    u.servers[0].is_unresponsive = false;
    u.servers[0].delay_ms = 4400;
    u.is_quiet = true;
    for (int i = 0; i < 75; i++) {
        char name[8];
        snprintf(name, sizeof(name), "n%d", i);
        resolve(name, 60);
    }
    upstreams_run(&u, 5000);
    resolve("www", 4400);
    assert_int_equal(dns_rcode(u.response), DNS_NOERROR);
}

static void any_response_ends_the_silence(void **state)
{
    setup_local_resolver(2);
    silence_first(8000);
    u.servers[0].is_unresponsive = false;
    resolve("other", 100);
    u.servers[0].delay_ms = 1000;
    resolve("www", 1000);
    upstreams_expect(&u, "0 a\n20 other NOERROR\n100 a\n1100 www NOERROR\n");
}

static void last_upstream_keeps_its_full_turn(void **state)
{
    setup_local_resolver(2);
    u.servers[1].is_unresponsive = true;
    silence_first(16000);
    u.servers[1] = (struct upstream){.delay_ms = 1000, .ttl_s = 60};
    resolve("www", 2000);
    upstreams_expect(&u, "0 a\n200 b\n1200 www NOERROR\n");
}

/* A name server on the same host has a closed port while that boots, and then an empty cache. */
static void closed_port_begins_no_silence(void **state)
{
    setup_local_resolver(2);
    u.servers[0].is_closed = true;
    for (int i = 0; i < 10; i++)
        resolve("www", 1000);
    u.servers[0] = (struct upstream){.delay_ms = 1000, .ttl_s = 60};
    restart_log();
    resolve("www", 1000);
    upstreams_expect(&u, "0 a\n1000 www NOERROR\n");
}

static void first_server_is_asked_as_soon_as_its_port_is_open(void **state)
{
    setup_local_resolver(2);
    u.servers[0].delay_ms = 20;
    for (int n_refused = 1; n_refused <= 12; n_refused++) {
        u.servers[0].is_closed = true;
        for (int i = 0; i < n_refused; i++)
            resolve("www", 50);
        u.servers[0].is_closed = false;
        restart_log();
        resolve("www", 50);
        upstreams_expect(&u, "0 a\n20 www NOERROR\n");
    }
}

/* A busy server gets an ICMP error for only some of its queries. */
static void closed_port_ends_no_silence(void **state)
{
    setup(2);
    silence_first(8000);
    u.servers[0] = (struct upstream){.delay_ms = 20, .is_closed = true};
    resolve("refused", 400);
    u.servers[0].is_unresponsive = true;
    resolve("www", 400);
    upstreams_expect(&u, "0 a\n20 b\n40 refused NXDOMAIN\n400 a\n600 b\n620 www NXDOMAIN\n");
}

/* ── clients that repeat their query ── */

/* musl sends each query to both addresses of the local resolver at once, and again after 2.5 s. It gives up at 5 s. */
static void submit_as_musl(uint16_t id, uint64_t ms)
{
    submit("www", id, false, 0);
    submit("www", id, false, ms);
}

static void musl_passes_the_turn_on_once(void **state)
{
    setup_local_resolver(3);
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    submit_as_musl(1, 2500);
    submit_as_musl(1, 2245);
    upstreams_expect(&u, "0 a\n1320 a\n2500 b\n3816 b\n4744 c\n");
    upstreams_run(&u, 20);
    assert_int_equal(u.n_responses, 4);
}

static void other_clients_do_not_pass_the_turn_on_until_they_repeat(void **state)
{
    setup_local_resolver(2);
    u.servers[0].is_unresponsive = true;
    submit("www", 1, false, 1000);
    submit_as_musl(2, 1000);
    submit("www", 3, false, 1500);
    submit_as_musl(2, 0);
    upstreams_expect(&u, "0 a\n1320 a\n2640 a\n3500 b\n");
}

/* Docker's embedded DNS passes its client's ID on, and asks its next name server from a new port after 4 s. */
static void docker_passes_the_turn_on(void **state)
{
    setup_local_resolver(2);
    u.servers[0].is_unresponsive = true;
    resolve("www", 4000);
    uint8_t packet[DNS_UDP_MAX];
    size_t len = upstreams_query("www", DNS_A, 0, packet);
    wire_put16(packet, 1);
    u.port++;
    assert_int_equal(upstreams_submit_packet(&u, "www", packet, len, false, 2), 0);
    upstreams_expect(&u, "0 a\n1320 a\n2640 a\n3960 a\n4000 b\n");
}

/* Go closes its socket after its timeout, and asks again with another ID. */
static void go_gets_the_response_to_its_second_query(void **state)
{
    for (int is_tcp = 0; is_tcp <= 1; is_tcp++) {
        if (is_tcp)
            upstreams_fini(&u);
        setup_local_resolver(2);
        u.o.turn_max_ms = 1250;
        upstreams_configure(&u);
        u.servers[0].is_unresponsive = true;
        submit("www", 1, is_tcp, 1000);
        if (is_tcp)
            forward_cancel(u.forward, 0);
        submit("www", 2, is_tcp, 275);
        upstreams_expect(&u, is_tcp ? "0 a+tcp\n1256 b+tcp\n" : "0 a\n1256 b\n");
        upstreams_run(&u, 1);
        assert_int_equal(wire_get16(u.response), 2);
    }
}

static void repetition_changes_nothing_on_an_unordered_route(void **state)
{
    setup(2);
    u.o.table.routes[0].is_ordered = false;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    resolve("www", 300);
    resolve("www", 0);
    upstreams_expect(&u, "0 a\n0 b\n");
}

/* ── TCP ── */

static void tcp_query_is_sent_once_in_a_turn(void **state)
{
    setup(2);
    u.servers[0].is_unresponsive = true;
    submit("www", 1, true, 4000);
    upstreams_expect(&u, "0 a+tcp\n3000 b+tcp\n3020 www NXDOMAIN\n");
    u.servers[0].is_unresponsive = false;
    u.servers[0].delay_ms = 1000;
    submit("slow", 1, true, 4000);
    upstreams_expect(&u, "4000 a+tcp\n5000 slow NOERROR\n");
}

static void tcp_after_a_truncated_response_does_not_wait_again(void **state)
{
    setup(2);
    silence_first(8000);
    submit("www", 1, true, 1000);
    upstreams_expect(&u, "0 a+tcp\n200 b+tcp\n220 www NXDOMAIN\n");
}

/* ── the cache and loops ── */

static void only_responses_of_spares_expire_after_five_seconds(void **state)
{
    setup(2);
    upstreams_script(&u, 'a', "one A", "NOERROR | one A 10.0.0.1");
    upstreams_script(&u, 'a', "two A", "REFUSED");
    upstreams_script(&u, 'b', "two A", "NOERROR | two A 10.0.0.2");
    resolve("one", 0);
    resolve("two", 40 + 4999);
    assert_true(upstreams_resolve(&u, "two A", 1));
    assert_false(upstreams_resolve(&u, "two A", 100));
    assert_true(upstreams_resolve(&u, "one A", 0));
}

static void fastest_upstream_of_an_unordered_route_is_no_spare(void **state)
{
    setup(2);
    u.o.table.routes[0].is_ordered = false;
    upstreams_configure(&u);
    u.servers[0].delay_ms = 100;
    upstreams_script(&u, 'b', "www A", "NXDOMAIN | | . SOA");
    resolve("www", 10000);
    upstreams_expect(&u, "0 a\n0 b\n20 www NXDOMAIN\n");
    assert_true(upstreams_resolve(&u, "www A", 0));
}

static void disabled_cache_keeps_no_failure(void **state)
{
    setup_local_resolver(1);
    u.servers[0].rcode = DNS_SERVFAIL;
    resolve("www", 20);
    u.servers[0].rcode = DNS_NOERROR;
    resolve("www", 20);
    resolve("www", 20);
    upstreams_expect(&u, "0 a\n20 www SERVFAIL\n20 a\n40 www NOERROR\n40 a\n60 www NOERROR\n");
}

static void backup_stands_in_for_the_first_upstream_within_its_ttl(void **state)
{
    setup_local_resolver(2);
    u.o.is_behind_cache = true;
    upstreams_configure(&u);
    resolve("www", 100);
    resolve("www", 100);
    upstreams_expect(&u, "0 a\n20 www NOERROR\n100 a\n120 www NOERROR\n");
    silence_first(16000);
    resolve("www", 1000);
    upstreams_expect(&u, "0 a\n200 b\n220 www NOERROR\n");
    silence_first(48000);
    resolve("www", 1000);
    upstreams_expect(&u, "0 a\n200 b\n220 www NXDOMAIN\n");
}

static void slow_first_upstream_replaces_the_backup(void **state)
{
    setup_local_resolver(1);
    u.o.is_behind_cache = true;
    upstreams_configure(&u);
    resolve("www", 100);
    u.servers[0] = (struct upstream){.delay_ms = 1000, .ttl_s = 60, .n_records = 1};
    resolve("www", 10000);
    assert_int_equal(dns_answer_count(u.response), 1);
    resolve("www", 10000);
    assert_int_equal(dns_answer_count(u.response), 2);
}

static void denials_and_responses_of_spares_leave_no_backup(void **state)
{
    setup_local_resolver(2);
    u.o.is_behind_cache = true;
    upstreams_configure(&u);
    resolve("www", 100);
    u.servers[0] = (struct upstream){.delay_ms = 20, .rcode = DNS_NXDOMAIN, .soa_minimum_s = 60};
    resolve("www", 100);
    u.servers[0].rcode = DNS_SERVFAIL;
    u.servers[1] = (struct upstream){.delay_ms = 20, .ttl_s = 60};
    resolve("www", 100);
    assert_int_equal(dns_rcode(u.response), DNS_NOERROR);
    u.servers[1].rcode = DNS_SERVFAIL;
    resolve("www", 100);
    assert_int_equal(dns_rcode(u.response), DNS_SERVFAIL);
}

static void services_fail_over_and_go_stale_without_a_cache(void **state)
{
    setup_local_resolver(1);
    upstreams_route(&u, "service", "bc")->is_live = true;
    upstreams_configure(&u);
    upstreams_script(&u, 'b', "web.service A", "NOERROR | web.service A 10.0.0.1");
    upstreams_script(&u, 'c', "web.service A", "NOERROR | web.service A 10.0.0.2");
    upstreams_resolve(&u, "web.service A", 100);
    u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, "web.service A", 450);
    upstreams_expect_response(&u, "NOERROR rd ra | web.service A 10.0.0.2");
    u.servers[2].is_unresponsive = true;
    upstreams_resolve(&u, "web.service A", 700);
    upstreams_expect_response(&u, "NOERROR rd ra | web.service 1 A 10.0.0.2");
}

/* The first upstream may be waiting for this server, while the spare hides the failure. */
static void slow_coalesced_query_starts_a_loop_probe(void **state)
{
    setup(2);
    u.o.loop_token = 1;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = true;
    resolve("single", 4000);
    assert_int_equal(upstreams_counter(&u, prefetched), 0);
    submit("twice", 1, false, 0);
    submit("twice", 2, false, 4000);
    assert_int_equal(upstreams_counter(&u, prefetched), 1);
}

static void unanswered_loop_probe_begins_no_silence(void **state)
{
    setup(2);
    u.o.loop_token = 1;
    upstreams_configure(&u);
    u.servers[0].delay_ms = 800;
    submit("twice", 1, false, 0);
    submit("twice", 2, false, 1);
    u.servers[0].is_unresponsive = true;
    upstreams_run(&u, 10000);
    assert_int_equal(upstreams_counter(&u, prefetched), 1);
    u.servers[0].is_unresponsive = false;
    resolve("www", 800);
    assert_int_equal(dns_rcode(u.response), DNS_NOERROR);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(slow_first_upstream_is_awaited),
        TEST(turn_ends_after_three_quarters_of_the_timeout),
        TEST(tries_limits_the_copies_and_the_turns),
        TEST(lost_packet_does_not_reach_the_spare),
        TEST(errors_and_closed_ports_pass_the_turn_on),
        TEST(only_a_lame_response_passes_the_turn_on),
        TEST(lame_response_with_edns_passes_the_turn_on),
        TEST(error_to_a_later_copy_does_not_cancel_an_earlier_one),
        TEST(error_to_the_first_copy_ends_the_turn),
        TEST(error_of_a_spare_waits_for_the_first_upstream),
        TEST(upstreams_are_asked_again_after_the_turns_are_used_up),
        TEST(faulty_upstreams_get_a_bounded_number_of_queries),
        TEST(third_upstream_is_reached_within_the_timeout),
        TEST(slow_second_upstream_is_awaited_like_in_glibc),
        TEST(silent_upstream_gets_a_short_turn_and_returns_at_once),
        TEST(late_response_ends_the_silence_even_under_load),
        TEST(any_response_ends_the_silence),
        TEST(last_upstream_keeps_its_full_turn),
        TEST(closed_port_begins_no_silence),
        TEST(first_server_is_asked_as_soon_as_its_port_is_open),
        TEST(closed_port_ends_no_silence),
        TEST(musl_passes_the_turn_on_once),
        TEST(other_clients_do_not_pass_the_turn_on_until_they_repeat),
        TEST(docker_passes_the_turn_on),
        TEST(go_gets_the_response_to_its_second_query),
        TEST(repetition_changes_nothing_on_an_unordered_route),
        TEST(tcp_query_is_sent_once_in_a_turn),
        TEST(tcp_after_a_truncated_response_does_not_wait_again),
        TEST(only_responses_of_spares_expire_after_five_seconds),
        TEST(fastest_upstream_of_an_unordered_route_is_no_spare),
        TEST(disabled_cache_keeps_no_failure),
        TEST(backup_stands_in_for_the_first_upstream_within_its_ttl),
        TEST(slow_first_upstream_replaces_the_backup),
        TEST(denials_and_responses_of_spares_leave_no_backup),
        TEST(services_fail_over_and_go_stale_without_a_cache),
        TEST(slow_coalesced_query_starts_a_loop_probe),
        TEST(unanswered_loop_probe_begins_no_silence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
