/* Tests the forwarder's cache: which responses are cached, for how long, and what is served when upstreams fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;
static uint8_t packet[DNS_UDP_MAX]; /* The client's query, overwritten by an immediate response. */

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void setup(size_t cache_bytes, uint64_t stale_ms)
{
    upstreams_init(&u, 1, 64);
    u.o.cache_bytes = cache_bytes;
    u.o.stale_ms = stale_ms;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].ttl_s = 60;
}

/* Sends an A query. Returns the length of an immediate response, or 0 if the query was forwarded. */
static size_t send_query(const char *name, uint16_t udp_size)
{
    return upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, udp_size, packet), false, 1);
}

static int rcode(void)
{
    return packet[3] & DNS_RCODE_MASK;
}

/* Returns the TTL of the first record, whose owner name must be a compression pointer. */
static uint32_t ttl(const uint8_t *response)
{
    return wire_get32(response + DNS_HEADER_LEN + dns_name_len(response + DNS_HEADER_LEN, 255) + 4 + 2 + 4);
}

static void response_is_cached_and_ttl_counts_down(void **state)
{
    setup(1 << 20, 0);
    assert_int_equal(send_query("www.example", 0), 0);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 www.example NOERROR\n");
    upstreams_run(&u, 10000);
    assert_true(send_query("WWW.example", 0) > 0);
    assert_int_equal(ttl(packet), 50);
    assert_memory_equal(packet + 13, "WWW", 3);
    assert_int_equal(wire_get16(packet), 0x1234);
    upstreams_run(&u, 49919);
    assert_true(send_query("www.example", 0) > 0);
    assert_int_equal(ttl(packet), 1);
    upstreams_run(&u, 1);
    assert_int_equal(send_query("www.example", 0), 0);
}

static void an_agents_lookup_is_not_cached(void **state)
{
    const char *name = "_rollcall-probe-0123456789ab.x";
    setup(1 << 20, 0);
    assert_int_equal(send_query(name, 0), 0);
    upstreams_run(&u, 100);
    assert_int_equal(send_query(name, 0), 0);
}

static void different_queries_are_cached_separately(void **state)
{
    setup(1 << 20, 0);
    assert_int_equal(send_query("www.example", 0), 0);
    upstreams_run(&u, 100);
    assert_int_equal(send_query("www.example", 1232), 0); /* An EDNS query has a different cache key. */
    assert_int_equal(send_query("ftp.example", 0), 0);
    size_t len = upstreams_query("www.example", DNS_AAAA, 0, packet);
    assert_int_equal(upstreams_submit_packet(&u, "", packet, len, false, 1), 0);
    len = upstreams_query("www.example", DNS_A, 0, packet);
    packet[3] |= DNS_CD;
    assert_int_equal(upstreams_submit_packet(&u, "", packet, len, false, 1), 0);
}

static void negative_ttl_comes_from_soa(void **state)
{
    setup(1 << 20, 0);
    u.servers[0].rcode = DNS_NXDOMAIN;
    u.servers[0].soa_minimum_s = 7;
    send_query("nobody.example", 0);
    upstreams_run(&u, 1020);
    assert_true(send_query("nobody.example", 0) > 0);
    assert_int_equal(rcode(), DNS_NXDOMAIN);
    assert_int_equal(ttl(packet), 6);
    upstreams_run(&u, 6000);
    assert_int_equal(send_query("nobody.example", 0), 0);
}

static void uncacheable_responses_are_not_cached(void **state)
{
    const struct upstream cases[] = {
        {.delay_ms = 1, .rcode = DNS_SERVFAIL, .ttl_s = 60},
        {.delay_ms = 1, .rcode = DNS_NXDOMAIN}, /* Negative response without an SOA, so no TTL. */
        {.delay_ms = 1},
        {.delay_ms = 1, .ttl_s = 60, .is_alias = true}, /* CNAME without an address or an SOA. */
        {.delay_ms = 1, .ttl_s = 60, .is_truncated = true},
        {.delay_ms = 1, .ttl_s = 60, .padding = 3}, /* Trailing garbage. */
        {.delay_ms = 1, .ttl_s = 0x80000000},
    };
    setup(1 << 20, 0);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        u.servers[0] = cases[i];
        assert_int_equal(send_query("www.example", 0), 0);
        upstreams_run(&u, 1010); /* Failures are cached for one second. */
        assert_int_equal(u.n_responses, i + 1);
    }
    upstreams_fini(&u);
    setup(0, 0);
    send_query("www.example", 0);
    upstreams_run(&u, 100);
    assert_int_equal(send_query("www.example", 0), 0);
}

/* Negative caching of resolution failures (RFC 9520). */
static void failure_is_cached_for_one_second(void **state)
{
    static const struct upstream cases[] = {{.is_unresponsive = true}, {.rcode = DNS_SERVFAIL}, {.rcode = DNS_REFUSED}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        setup(1 << 20, 0);
        u.servers[0] = cases[i];
        assert_int_equal(send_query("www.example", 1232), 0);
        for (int ms = 0; u.n_responses == 0 && ms < 4000; ms++)
            upstreams_run(&u, 1);
        int expected = cases[i].rcode != 0 ? cases[i].rcode : DNS_SERVFAIL;
        assert_int_equal(u.response[3] & DNS_RCODE_MASK, expected);
        size_t sent = u.n_queries, len = send_query("WWW.example", 1232);
        assert_int_equal(rcode(), expected);
        assert_memory_equal(packet + len - 6, "\0\17\0\2\0\15", 6); /* EDE 13, Cached Error. */
        upstreams_run(&u, 999);
        assert_true(send_query("www.example", 1232) > 0);
        assert_int_equal(u.n_queries, sent);
        assert_int_equal(send_query("ftp.example", 1232), 0);
        upstreams_run(&u, 1);
        u.servers[0] = (struct upstream){.delay_ms = 1};
        assert_int_equal(send_query("www.example", 1232), 0);
        if (i + 1 < sizeof(cases) / sizeof(cases[0]))
            upstreams_fini(&u);
    }
}

static void tcp_failure_does_not_affect_udp(void **state)
{
    static const char *const names[] = {"old.example", "new.example"};
    setup(1 << 20, 3600000);
    send_query("old.example", 0);
    upstreams_run(&u, 70000);
    u.servers[0].has_no_tcp = true;
    for (size_t i = 0; i < 2; i++) {
        size_t len = upstreams_query(names[i], DNS_A, 0, packet);
        assert_int_equal(upstreams_submit_packet(&u, names[i], packet, len, true, 1), 0);
        upstreams_run(&u, 100);
        assert_int_equal(u.n_responses, 2 * i + 2); /* The TCP client gets stale data (old) or SERVFAIL (new). */
        assert_int_equal(send_query(names[i], 0), 0);
        upstreams_run(&u, 100);
        assert_int_equal(u.n_responses, 2 * i + 3);
        assert_int_equal(ttl(u.response), 60);
    }
}

static void eviction_bounds_memory_and_keeps_popular_names(void **state)
{
    char name[32];
    setup(100000, 0);
    u.is_quiet = true;
    u.servers[0].delay_ms = 1;
    long before = heap_bytes();
    send_query("popular.example", 0);
    upstreams_run(&u, 2);
    for (int i = 0; i < 5000; i++) {
        snprintf(name, sizeof(name), "n%d.example", i);
        assert_int_equal(send_query(name, 0), 0);
        upstreams_run(&u, 2);
        assert_true(send_query("popular.example", 0) > 0);
    }
    assert_true(heap_bytes() - before < 130000); /* The margin covers the hash table's buckets. */
    assert_true(send_query("n4999.example", 0) > 0);
    assert_int_equal(send_query("n1.example", 0), 0);
}

static void popular_names_are_prefetched(void **state)
{
    setup(1 << 20, 0);
    send_query("www.example", 0);
    upstreams_run(&u, 100);
    for (int i = 0; i < 600; i++) {
        upstreams_run(&u, 1000);
        assert_true(send_query("www.example", 0) > 0); /* Always a cache hit. */
    }
    assert_in_range(u.n_queries, 10, 13);
    send_query("rare.example", 0);
    upstreams_run(&u, 59000);
    buf_reset(&u.log);
    assert_true(send_query("rare.example", 0) > 0);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "");
}

static void stale_data_is_served_on_timeout(void **state)
{
    setup(1 << 20, 3600000);
    send_query("www.example", 1232);
    upstreams_run(&u, 70000);
    u.servers[0].is_unresponsive = true;
    buf_reset(&u.log);
    assert_int_equal(send_query("www.example", 1232), 0);
    upstreams_run(&u, 2000);
    assert_int_equal(u.n_responses, 2);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NOERROR);
    assert_int_equal(ttl(u.response), 30);
    assert_memory_equal(u.response + u.response_len - 8, "\0\6\0\17\0\2\0\3", 8);
    assert_true(send_query("www.example", 1232) > 0); /* For a while, stale data is served immediately. */
    upstreams_run(&u, 30000);
    assert_int_equal(send_query("www.example", 1232), 0); /* After 30 s, the upstream is queried again. */
    u.servers[0].is_unresponsive = false;
    upstreams_run(&u, 1800);
    assert_true(send_query("www.example", 1232) > 0);
    assert_true(ttl(packet) > 50);
    u.servers[0].is_unresponsive = true;
    upstreams_run(&u, 3700000);
    send_query("www.example", 1232);
    upstreams_run(&u, 5000);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_SERVFAIL); /* The entry is too old to be served stale. */
}

static void oversized_cached_response_is_truncated(void **state)
{
    setup(1 << 20, 0);
    u.servers[0].n_records = 60;
    size_t len = upstreams_query("www.example", DNS_A, 0, packet);
    upstreams_submit_packet(&u, "www.example", packet, len, true, 1);
    upstreams_run(&u, 100);
    len = send_query("www.example", 0);
    assert_true(len > 0 && len <= 512 && (packet[2] & (DNS_TC >> 8)) != 0);
    assert_int_equal(wire_get16(packet), 0x1234);
}

static void changed_options_flush_the_cache(void **state)
{
    setup(1 << 20, 0);
    send_query("www.example", 0);
    upstreams_run(&u, 100);
    forward_configure(u.forward, &u.o, u.now_ms);
    assert_true(send_query("www.example", 0) > 0);
    u.o.timeout_ms++;
    forward_configure(u.forward, &u.o, u.now_ms);
    assert_int_equal(send_query("www.example", 0), 0);
}

/* Sets up the upstream a for all names but those of a live domain, which has b, c and d. */
static void setup_live(const char *domain)
{
    setup(1 << 20, 0);
    upstreams_route(&u, domain, "bcd")->is_live = true;
    upstreams_configure(&u);
    for (size_t i = 1; i <= 3; i++)
        u.servers[i].ttl_s = 60;
}

static void set_live_upstreams_dead(bool is_dead)
{
    for (size_t i = 1; i <= 3; i++)
        u.servers[i].is_unresponsive = is_dead;
}

static void live_route_uses_the_cache_only_in_an_outage(void **state)
{
    setup_live("sd");
    for (int i = 0; i < 3; i++) {
        assert_int_equal(send_query("web.sd", 0), 0);
        upstreams_run(&u, 100);
    }
    set_live_upstreams_dead(true);
    assert_int_equal(send_query("web.sd", 0), 0);
    upstreams_run(&u, 700);
    assert_int_equal(u.n_responses, 4);
    assert_int_equal(ttl(u.response), 1);
    for (int i = 0; i < 20; i++) {
        assert_true(send_query("web.sd", 0) > 0);
        upstreams_run(&u, 1000);
    }
    set_live_upstreams_dead(false);
    assert_true(send_query("web.sd", 0) > 0);
    upstreams_run(&u, 100);
    assert_int_equal(send_query("web.sd", 0), 0);
}

static void unknown_name_fails_quickly_only_in_a_long_outage(void **state)
{
    setup_live("sd");
    set_live_upstreams_dead(true);
    send_query("first.sd", 0);
    upstreams_run(&u, 2000);
    send_query("second.sd", 0); /* The upstreams may still be merely slow. */
    upstreams_run(&u, 1900);
    assert_int_equal(u.n_responses, 0);
    upstreams_run(&u, 3000);
    send_query("third.sd", 0);
    upstreams_run(&u, 700);
    assert_int_equal(u.n_responses, 3);
    assert_int_equal(dns_rcode(u.response), DNS_SERVFAIL);
    set_live_upstreams_dead(false);
    upstreams_resolve(&u, "third.sd A", 100);
    assert_int_equal(dns_answer_count(u.response), 1);
}

static void live_entry_serves_clients_with_and_without_edns(void **state)
{
    setup_live("sd");
    send_query("plain.sd", 0);
    send_query("edns.sd", 1232);
    upstreams_run(&u, 100);
    set_live_upstreams_dead(true);
    send_query("plain.sd", 1232);
    upstreams_run(&u, 700);
    assert_int_equal(wire_get16(u.response + DNS_ARCOUNT_AT), 1);
    assert_memory_equal(u.response + u.response_len - 8, "\0\6\0\17\0\2\0\3", 8);
    send_query("edns.sd", 0);
    upstreams_run(&u, 700);
    assert_int_equal(dns_answer_count(u.response), 1);
    assert_int_equal(wire_get16(u.response + DNS_ARCOUNT_AT), 0);
}

static void only_a_live_route_is_stale_by_default(void **state)
{
    setup_live("sd");
    u.servers[0].ttl_s = 1;
    upstreams_resolve(&u, "web.sd A", 100);
    upstreams_resolve(&u, "www.example A", 2000);
    u.servers[0].is_unresponsive = true;
    set_live_upstreams_dead(true);
    upstreams_resolve(&u, "www.example A", 5000);
    assert_int_equal(dns_rcode(u.response), DNS_SERVFAIL);
    upstreams_resolve(&u, "web.sd A", 700);
    assert_int_equal(dns_answer_count(u.response), 1);
}

static void live_entry_serves_clients_with_and_without_ad(void **state)
{
    setup_live("sd");
    upstreams_script(&u, 'b', "web.sd A", "NOERROR opt | web.sd A 10.0.0.1");
    upstreams_route(&u, "web.sd", "b")->is_live = true;
    upstreams_configure(&u);
    upstreams_resolve(&u, "web.sd A ad opt", 100);
    assert_int_equal(upstreams_counter(&u, stale), 0);
    set_live_upstreams_dead(true);
    upstreams_resolve(&u, "web.sd A", 700);
    upstreams_expect_response(&u, "NOERROR rd ra | web.sd 1 A 10.0.0.1");
    uint64_t n_stale = upstreams_counter(&u, stale);
    assert_true(upstreams_resolve(&u, "web.sd A", 0));
    assert_int_equal(upstreams_counter(&u, stale), n_stale + 1);
}

static void large_live_entry_is_truncated_in_an_outage(void **state)
{
    setup_live("sd");
    for (size_t i = 1; i <= 3; i++)
        u.servers[i].n_records = 40;
    upstreams_resolve(&u, "web.sd A opt", 100);
    set_live_upstreams_dead(true);
    upstreams_resolve(&u, "web.sd A opt", 700);
    assert_true(upstreams_resolve(&u, "web.sd A", 0));
    upstreams_expect_response(&u, "NOERROR tc rd ra");
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(response_is_cached_and_ttl_counts_down),
        TEST(an_agents_lookup_is_not_cached),
        TEST(different_queries_are_cached_separately),
        TEST(negative_ttl_comes_from_soa),
        TEST(uncacheable_responses_are_not_cached),
        TEST(failure_is_cached_for_one_second),
        TEST(tcp_failure_does_not_affect_udp),
        TEST(eviction_bounds_memory_and_keeps_popular_names),
        TEST(popular_names_are_prefetched),
        TEST(stale_data_is_served_on_timeout),
        TEST(live_route_uses_the_cache_only_in_an_outage),
        TEST(unknown_name_fails_quickly_only_in_a_long_outage),
        TEST(live_entry_serves_clients_with_and_without_edns),
        TEST(only_a_live_route_is_stale_by_default),
        TEST(oversized_cached_response_is_truncated),
        TEST(changed_options_flush_the_cache),
        TEST(live_entry_serves_clients_with_and_without_ad),
        TEST(large_live_entry_is_truncated_in_an_outage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
