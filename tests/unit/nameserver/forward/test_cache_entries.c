/* Tests the cache on its own, without a forwarder: keys, lifetimes, rotation, stale responses and limits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/cache.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/forward/packets.h"

#define START_MS 1000
#define STALE_MS 100000

static struct forward_cache *cache;
static struct forward_cached cached;

static void setup(size_t bytes)
{
    cache = forward_cache_new(1);
    forward_cache_reset(cache, bytes, STALE_MS);
}

static int teardown(void **state)
{
    forward_cache_free(cache);
    return 0;
}

static void put_packet(const char *query, const struct packet *p)
{
    const struct forward_query q = packet_upstream_query(query);
    uint8_t *bytes = packet_guarded(p->bytes, p->len);
    forward_cap_ttls(bytes, p->len, q.end);
    forward_cache_put(cache, &q, bytes, p->len, false, START_MS);
}

static void put(const char *query, const char *response)
{
    put_packet(query, packet_response(query, response));
}

/* Returns the response `age_ms` after it was stored, as text. */
static const char *get_within(const char *query, uint64_t age_ms, size_t cap)
{
    static uint8_t out[DNS_TCP_MAX];
    const struct forward_query q = packet_upstream_query(query);
    memset(out, 0xff, DNS_UDP_MIN);
    size_t len = forward_cache_get(cache, &q, START_MS + age_ms, out, cap, &cached);
    if (len == 0)
        return "miss";
    if (len > cap)
        return out[0] == 0xff ? "too large" : "overflow";
    assert_int_equal(wire_get16(out), 0);
    return packet_text(out, len);
}

static const char *get(const char *query, uint64_t age_ms)
{
    return get_within(query, age_ms, DNS_TCP_MAX);
}

static bool is_hit(const char *query, uint64_t age_ms)
{
    return strcmp(get(query, age_ms), "miss") != 0;
}

static void fail_query(const char *query, uint64_t age_ms)
{
    const struct forward_query q = packet_upstream_query(query);
    forward_cache_failed(cache, &q, DNS_REFUSED, START_MS + age_ms);
}

static void every_part_of_the_query_is_in_the_key(void **state)
{
    static const char *const queries[] = {"a A", "b A", "a MX", "a A nord", "a A cd", "a A ad", "a A opt", "a A do"};
    setup(1 << 20);
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        assert_false(is_hit(queries[i], 0));
        put(queries[i], "NXDOMAIN | | . SOA");
        assert_true(is_hit(queries[i], 0));
    }
}

static void lifetime_is_the_lowest_ttl(void **state)
{
    static const struct {
        const char *query, *response;
        uint64_t lifetime_s;
    } cases[] = {
        {"a A", "NOERROR do | a 9 A 10.0.0.1 | a 7 NS b | b 8 A 10.0.0.2", 7},
        {"b A", "NOERROR | b 2147483647 A 10.0.0.1", 86400},
        {"c A", "NOERROR | | . 30 SOA", 30},
        {"d A", "NXDOMAIN | | . 90 SOA", 60},
        {"e A", "NXDOMAIN | | . 9999 SOA a b 1 1 1 1 9999", 3600},
        {"f SOA", "NOERROR | f 90 SOA", 90},
        {"g ANY", "NOERROR | g TXT x", 60},
        {"h A", "NOERROR | h 90 A 10.0.0.1 | | . 90 SOA", 90},
        {"i A", "NOERROR | | . NS a | . SOA", 0},
        {"j A", "NOERROR | | j A 10.0.0.1", 0},
        {"k A", "NXDOMAIN | k A 10.0.0.1", 0},
        {"l A", "NOERROR | l 0 A 10.0.0.1", 0},
        {"m A", "REFUSED | m A 10.0.0.1", 0},
    };
    setup(1 << 20);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct forward_query q = packet_upstream_query(cases[i].query);
        put(cases[i].query, cases[i].response);
        assert_int_equal(forward_cache_has_stale(cache, &q, START_MS), cases[i].lifetime_s > 0);
        assert_true(cases[i].lifetime_s == 0 || is_hit(cases[i].query, cases[i].lifetime_s * 1000 - 1));
        assert_false(is_hit(cases[i].query, cases[i].lifetime_s * 1000));
    }
    assert_string_equal(get("a A", 2000), "NOERROR do | a 7 A 10.0.0.1 | a 5 NS b | b 6 A 10.0.0.2");
}

static void malformed_response_is_not_stored(void **state)
{
    setup(1 << 20);
    struct packet *p = packet_response("a A", "NOERROR | a A 10.0.0.1");
    wire_put16(p->bytes + DNS_ARCOUNT_AT, 1);
    put_packet("a A", p);
    assert_false(is_hit("a A", 0));
    p = packet_response("a A", "NXDOMAIN | | a TYPE7777 \\# 21 ffffffffffffffffffffffffffffffffff000000ff");
    wire_put16(p->bytes + p->question_end + 2, DNS_SOA); /* One byte is missing. */
    put_packet("a A", p);
    assert_false(is_hit("a A", 0));
}

static void at_most_4096_records_are_stored(void **state)
{
    setup(1 << 20);
    put("a NS", packet_repeat("NOERROR |", "a NS .", 4097));
    assert_false(is_hit("a NS", 0));
    put("a NS", packet_repeat("NOERROR |", "a NS .", 4096));
    assert_true(is_hit("a NS", 0));
}

static void new_response_replaces_the_old_one(void **state)
{
    setup(1 << 20);
    put("a A", "NOERROR | a A 10.0.0.1");
    const struct packet *p = packet_response("a A", "NOERROR aa | a A 10.0.0.2");
    long n_blocks = heap_live();
    put_packet("a A", p);
    assert_int_equal(heap_live(), n_blocks);
    assert_string_equal(get("a A", 0), "NOERROR | a A 10.0.0.2");
    assert_string_equal(get_within("a A", 0, 35), "NOERROR | a A 10.0.0.2");
    assert_string_equal(get_within("a A", 0, 34), "too large");
}

static void expiry_can_only_be_brought_forward(void **state)
{
    const struct forward_query q = packet_upstream_query("a A");
    setup(1 << 20);
    forward_cache_expire(cache, &q, START_MS);
    put("a A", "NOERROR | a A 10.0.0.1");
    forward_cache_expire(cache, &q, START_MS + 5000);
    forward_cache_expire(cache, &q, START_MS + 6000);
    assert_true(is_hit("a A", 4999));
    assert_false(is_hit("a A", 5000));
}

static void only_the_addresses_that_answer_the_query_rotate(void **state)
{
    setup(1 << 20);
    put("a A", "NOERROR | a CNAME b, b A 0.0.0.1, b A 0.0.0.2, b A 0.0.0.3, c A 0.0.0.4, b A 0.0.0.5");
    assert_string_equal(get("a A", 0),
                        "NOERROR | a CNAME b, b A 0.0.0.2, b A 0.0.0.3, b A 0.0.0.1, c A 0.0.0.4, b A 0.0.0.5");
    assert_string_equal(get("a A", 0),
                        "NOERROR | a CNAME b, b A 0.0.0.3, b A 0.0.0.1, b A 0.0.0.2, c A 0.0.0.4, b A 0.0.0.5");
    put("b AAAA", "NOERROR | b A 0.0.0.1, b AAAA ::1, b AAAA ::2, b TXT x | b AAAA ::3");
    assert_string_equal(get("b AAAA", 0), "NOERROR | b A 0.0.0.1, b AAAA ::2, b AAAA ::1, b TXT \"x\" | b AAAA ::3");
    put("c A", "NOERROR | c A 0.0.0.1 | c A 0.0.0.2");
    assert_string_equal(get("c A", 0), "NOERROR | c A 0.0.0.1 | c A 0.0.0.2");
    put("d NS", "NOERROR | d NS x, d NS y");
    assert_string_equal(get("d NS", 0), "NOERROR | d NS x, d NS y");
}

static void prefetch_needs_three_hits_and_the_last_tenth_of_the_ttl(void **state)
{
    setup(1 << 20);
    put("a A", "NOERROR | a A 10.0.0.1");
    for (int i = 0; i < 3; i++)
        assert_true(is_hit("a A", 54000) && !cached.needs_prefetch);
    for (int i = 0; i < 6; i++)
        assert_true(is_hit("a A", 54001) && cached.needs_prefetch == (i % 3 == 0));
    fail_query("a A", 60000);
    assert_true(is_hit("a A", 60000) && !cached.needs_prefetch);
}

static void stale_response_is_served_for_30_seconds_after_a_failure(void **state)
{
    const struct forward_query q = packet_upstream_query("a A opt");
    const uint64_t end_ms = 1000 + STALE_MS;
    setup(1 << 20);
    put("a A opt", "NOERROR opt | a 1 A 10.0.0.1");
    assert_false(is_hit("a A opt", 1000));
    fail_query("a A opt", 1000);
    assert_string_equal(get("a A opt", 1000), "NOERROR opt ede=3 | a 30 A 10.0.0.1");
    assert_true(cached.is_stale && cached.failed_rcode == DNS_REFUSED);
    assert_string_equal(get_within("a A opt", 30999, 52), "NOERROR opt ede=3 | a 30 A 10.0.0.1");
    assert_string_equal(get_within("a A opt", 30999, 51), "NOERROR opt | a 30 A 10.0.0.1");
    assert_false(is_hit("a A opt", 31000));
    fail_query("a A opt", end_ms - 1);
    assert_true(is_hit("a A opt", end_ms - 1) && forward_cache_has_stale(cache, &q, START_MS + end_ms - 1));
    assert_false(is_hit("a A opt", end_ms) || forward_cache_has_stale(cache, &q, START_MS + end_ms));
    forward_cache_reset(cache, 1 << 20, 0);
    put("a A opt", "NOERROR opt | a 1 A 10.0.0.1");
    assert_false(forward_cache_has_stale(cache, &q, START_MS));
}

static void stale_ede_needs_a_final_opt_record(void **state)
{
    setup(1 << 20);
    struct packet *p = packet_response("a A opt", "NOERROR opt | a 1 A 10.0.0.1");
    memcpy(p->bytes + p->len, p->bytes + p->question_end, 16); /* The record is repeated after OPT. */
    p->len += 16;
    wire_put16(p->bytes + DNS_ARCOUNT_AT, 2);
    put_packet("a A opt", p);
    fail_query("a A opt", 1000);
    assert_string_equal(get("a A opt", 1000), "NOERROR opt | a 30 A 10.0.0.1 | | a 30 A 10.0.0.1");
}

static void failure_applies_to_one_query_until_a_reset(void **state)
{
    char query[32];
    setup(1 << 20);
    fail_query("a A", 0);
    for (int i = 0; i < 4000; i++) { /* Some of these share the slot of the failure. */
        snprintf(query, sizeof(query), "n%d A", i);
        assert_true(!is_hit(query, 0) && cached.failed_rcode == 0);
    }
    assert_true(!is_hit("a A", 0) && cached.failed_rcode == DNS_REFUSED);
    put("a A", "NOERROR | a A 10.0.0.1");
    assert_true(is_hit("a A", 0) && cached.failed_rcode == 0);
    forward_cache_reset(cache, 1 << 20, 0);
    assert_true(!is_hit("a A", 0) && cached.failed_rcode == 0);
}

/* Stores twenty responses of equal size, and returns how many of them remain. */
static int count_remaining(size_t bytes)
{
    char query[32];
    int n = 0;
    forward_cache_reset(cache, bytes, 0);
    for (int i = 10; i < 30; i++) {
        snprintf(query, sizeof(query), "n%d A", i);
        put(query, "NXDOMAIN | | . SOA");
    }
    for (int i = 10; i < 30; i++) {
        snprintf(query, sizeof(query), "n%d A", i);
        n += is_hit(query, 0);
    }
    return n;
}

static void entry_takes_at_most_an_eighth_of_the_cache(void **state)
{
    setup(0);
    size_t entry_bytes = 100;
    while (count_remaining(8 * entry_bytes) == 0 && entry_bytes < 300)
        entry_bytes++;
    assert_int_equal(count_remaining(8 * entry_bytes), 8);
    assert_int_equal(count_remaining(9 * entry_bytes - 1), 8);
    assert_int_equal(count_remaining(9 * entry_bytes), 9);

    forward_cache_reset(cache, 1 << 20, 0);
    const struct packet *p = packet_response("n10 A", "NXDOMAIN | | . SOA");
    long before = heap_bytes();
    put_packet("n10 A", p);
    assert_in_range(heap_bytes() - before, entry_bytes - 16, entry_bytes + 16); /* The estimate is realistic. */
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_part_of_the_query_is_in_the_key),
        TEST(lifetime_is_the_lowest_ttl),
        TEST(malformed_response_is_not_stored),
        TEST(at_most_4096_records_are_stored),
        TEST(new_response_replaces_the_old_one),
        TEST(expiry_can_only_be_brought_forward),
        TEST(only_the_addresses_that_answer_the_query_rotate),
        TEST(prefetch_needs_three_hits_and_the_last_tenth_of_the_ttl),
        TEST(stale_response_is_served_for_30_seconds_after_a_failure),
        TEST(stale_ede_needs_a_final_opt_record),
        TEST(failure_applies_to_one_query_until_a_reset),
        TEST(entry_takes_at_most_an_eighth_of_the_cache),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
