/* Tests the forwarder's cache: which responses are cached, for how long, and what is served when upstreams fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/forward/upstreams.h"

static struct upstreams u;
static uint8_t packet[DNS_UDP_MAX]; /* The client's query, overwritten by an immediate response. */

static int finish(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void begin(size_t cache_bytes, uint64_t stale_ms)
{
    upstreams_init(&u, 1, 64);
    u.o.cache_bytes = cache_bytes;
    u.o.stale_ms = stale_ms;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].ttl_s = 60;
}

/* Sends an A query. Returns the length of an immediate response, or 0 if the query was forwarded. */
static size_t ask(const char *name, uint16_t udp_size)
{
    return upstreams_ask_packet(&u, name, packet, upstreams_query(name, DNS_A, udp_size, packet), false, 1);
}

static int rcode(void)
{
    return packet[3] & DNS_RCODE_MASK;
}

/* Returns the TTL of the first record, whose owner name must be a compression pointer. */
static uint32_t ttl(const uint8_t *answer)
{
    return wire_get32(answer + DNS_HEADER_LEN + dns_name_len(answer + DNS_HEADER_LEN, 255) + 4 + 2 + 4);
}

static void an_answer_is_asked_for_once_and_its_ttl_counts_down(void **state)
{
    begin(1 << 20, 0);
    assert_int_equal(ask("www.example", 0), 0);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 www.example NOERROR\n");
    upstreams_run(&u, 10000);
    assert_true(ask("WWW.example", 0) > 0);
    assert_int_equal(ttl(packet), 50);
    assert_memory_equal(packet + 13, "WWW", 3);
    assert_int_equal(wire_get16(packet), 0x1234);
    upstreams_run(&u, 49919);
    assert_true(ask("www.example", 0) > 0);
    assert_int_equal(ttl(packet), 1);
    upstreams_run(&u, 1);
    assert_int_equal(ask("www.example", 0), 0);
}

static void other_questions_have_answers_of_their_own(void **state)
{
    begin(1 << 20, 0);
    assert_int_equal(ask("www.example", 0), 0);
    upstreams_run(&u, 100);
    assert_int_equal(ask("www.example", 1232), 0); /* An EDNS query has a different cache key. */
    assert_int_equal(ask("ftp.example", 0), 0);
    size_t len = upstreams_query("www.example", DNS_AAAA, 0, packet);
    assert_int_equal(upstreams_ask_packet(&u, "", packet, len, false, 1), 0);
    len = upstreams_query("www.example", DNS_A, 0, packet);
    packet[3] |= DNS_CD;
    assert_int_equal(upstreams_ask_packet(&u, "", packet, len, false, 1), 0);
}

static void what_does_not_exist_is_kept_as_long_as_its_soa_says(void **state)
{
    begin(1 << 20, 0);
    u.servers[0].rcode = DNS_NXDOMAIN;
    u.servers[0].soa_minimum_s = 7;
    ask("nobody.example", 0);
    upstreams_run(&u, 1020);
    assert_true(ask("nobody.example", 0) > 0);
    assert_int_equal(rcode(), DNS_NXDOMAIN);
    assert_int_equal(ttl(packet), 6);
    upstreams_run(&u, 6000);
    assert_int_equal(ask("nobody.example", 0), 0);
}

static void some_answers_are_not_kept(void **state)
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
    begin(1 << 20, 0);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        u.servers[0] = cases[i];
        assert_int_equal(ask("www.example", 0), 0);
        upstreams_run(&u, 1010); /* Failures are cached for one second. */
        assert_int_equal(u.n_replies, i + 1);
    }
    upstreams_fini(&u);
    begin(0, 0);
    ask("www.example", 0);
    upstreams_run(&u, 100);
    assert_int_equal(ask("www.example", 0), 0);
}

/* Negative caching of resolution failures (RFC 9520). */
static void a_failure_is_remembered_for_a_second(void **state)
{
    static const struct upstream cases[] = {
        {.is_silent = true}, {.is_closed = true}, {.rcode = DNS_SERVFAIL}, {.rcode = DNS_REFUSED}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        begin(i % 2 == 0 ? 1 << 20 : 0, 0);
        u.servers[0] = cases[i];
        assert_int_equal(ask("www.example", 1232), 0);
        for (int ms = 0; u.n_replies == 0 && ms < 4000; ms++)
            upstreams_run(&u, 1);
        int expect = cases[i].rcode != 0 ? cases[i].rcode : DNS_SERVFAIL;
        assert_int_equal(u.reply[3] & DNS_RCODE_MASK, expect);
        size_t sent = u.n_queries, len = ask("WWW.example", 1232);
        assert_int_equal(rcode(), expect);
        assert_memory_equal(packet + len - 6, "\0\17\0\2\0\15", 6); /* EDE 13, Cached Error. */
        upstreams_run(&u, 999);
        assert_true(ask("www.example", 1232) > 0);
        assert_int_equal(u.n_queries, sent);
        assert_int_equal(ask("ftp.example", 1232), 0);
        upstreams_run(&u, 1);
        u.servers[0] = (struct upstream){.delay_ms = 1};
        assert_int_equal(ask("www.example", 1232), 0);
        if (i + 1 < sizeof(cases) / sizeof(cases[0]))
            upstreams_fini(&u);
    }
}

static void a_failure_over_tcp_is_none_over_udp(void **state)
{
    static const char *const names[] = {"old.example", "new.example"};
    begin(1 << 20, 3600000);
    ask("old.example", 0);
    upstreams_run(&u, 70000);
    u.servers[0].has_no_tcp = true;
    for (size_t i = 0; i < 2; i++) {
        size_t len = upstreams_query(names[i], DNS_A, 0, packet);
        assert_int_equal(upstreams_ask_packet(&u, names[i], packet, len, true, 1), 0);
        upstreams_run(&u, 100);
        assert_int_equal(u.n_replies, 2 * i + 2); /* The TCP client gets stale data (old) or SERVFAIL (new). */
        assert_int_equal(ask(names[i], 0), 0);
        upstreams_run(&u, 100);
        assert_int_equal(u.n_replies, 2 * i + 3);
        assert_int_equal(ttl(u.reply), 60);
    }
}

static void memory_is_bounded_and_who_is_asked_for_stays(void **state)
{
    char name[32];
    begin(100000, 0);
    u.is_quiet = true;
    u.servers[0].delay_ms = 1;
    long before = heap_bytes();
    ask("popular.example", 0);
    upstreams_run(&u, 2);
    for (int i = 0; i < 5000; i++) {
        snprintf(name, sizeof(name), "n%d.example", i);
        assert_int_equal(ask(name, 0), 0);
        upstreams_run(&u, 2);
        assert_true(ask("popular.example", 0) > 0);
    }
    assert_true(heap_bytes() - before < 130000); /* The margin covers the hash table's buckets. */
    assert_true(ask("n4999.example", 0) > 0);
    assert_int_equal(ask("n1.example", 0), 0);
}

static void popular_names_are_fetched_before_their_time_is_over(void **state)
{
    begin(1 << 20, 0);
    ask("www.example", 0);
    upstreams_run(&u, 100);
    for (int i = 0; i < 600; i++) {
        upstreams_run(&u, 1000);
        assert_true(ask("www.example", 0) > 0); /* Always a cache hit. */
    }
    assert_in_range(u.n_queries, 10, 13);
    ask("rare.example", 0);
    upstreams_run(&u, 59000);
    buf_reset(&u.log);
    assert_true(ask("rare.example", 0) > 0);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "");
}

static void old_answers_are_given_when_nobody_answers(void **state)
{
    begin(1 << 20, 3600000);
    ask("www.example", 1232);
    upstreams_run(&u, 70000);
    u.servers[0].is_silent = true;
    buf_reset(&u.log);
    assert_int_equal(ask("www.example", 1232), 0);
    upstreams_run(&u, 2000);
    assert_int_equal(u.n_replies, 2);
    assert_int_equal(u.reply[3] & DNS_RCODE_MASK, DNS_NOERROR);
    assert_int_equal(ttl(u.reply), 30);
    assert_memory_equal(u.reply + u.reply_len - 8, "\0\6\0\17\0\2\0\3", 8);
    assert_true(ask("www.example", 1232) > 0); /* For a while, stale data is served immediately. */
    upstreams_run(&u, 30000);
    assert_int_equal(ask("www.example", 1232), 0); /* After 30 s, the upstream is queried again. */
    u.servers[0].is_silent = false;
    upstreams_run(&u, 1800);
    assert_true(ask("www.example", 1232) > 0);
    assert_true(ttl(packet) > 50);
    u.servers[0].is_silent = true;
    upstreams_run(&u, 3700000);
    ask("www.example", 1232);
    upstreams_run(&u, 5000);
    assert_int_equal(u.reply[3] & DNS_RCODE_MASK, DNS_SERVFAIL); /* The entry is too old to be served stale. */
}

static void what_is_too_large_for_the_client_is_truncated(void **state)
{
    begin(1 << 20, 0);
    u.servers[0].n_records = 60;
    size_t len = upstreams_query("www.example", DNS_A, 0, packet);
    upstreams_ask_packet(&u, "www.example", packet, len, true, 1);
    upstreams_run(&u, 100);
    len = ask("www.example", 0);
    assert_true(len > 0 && len <= 512 && (packet[2] & (DNS_TC >> 8)) != 0);
    assert_int_equal(wire_get16(packet), 0x1234);
}

static void other_options_forget_everything(void **state)
{
    begin(1 << 20, 0);
    ask("www.example", 0);
    upstreams_run(&u, 100);
    forward_configure(u.forward, &u.o, u.now_ms);
    assert_true(ask("www.example", 0) > 0);
    u.o.timeout_ms++;
    forward_configure(u.forward, &u.o, u.now_ms);
    assert_int_equal(ask("www.example", 0), 0);
}

#define TEST(f) cmocka_unit_test_teardown(f, finish)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_answer_is_asked_for_once_and_its_ttl_counts_down),
        TEST(other_questions_have_answers_of_their_own),
        TEST(what_does_not_exist_is_kept_as_long_as_its_soa_says),
        TEST(some_answers_are_not_kept),
        TEST(a_failure_is_remembered_for_a_second),
        TEST(a_failure_over_tcp_is_none_over_udp),
        TEST(memory_is_bounded_and_who_is_asked_for_stays),
        TEST(popular_names_are_fetched_before_their_time_is_over),
        TEST(old_answers_are_given_when_nobody_answers),
        TEST(what_is_too_large_for_the_client_is_truncated),
        TEST(other_options_forget_everything),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
