/* Tests resistance to spoofed responses (RFC 5452): which fields an attacker must guess, and how many guesses are
 * allowed. */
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

/* Sets up an upstream with a delay of 100 ms and queries `name`. Returns the query that the forwarder sent. */
static const struct upstream_query *start_query(const char *name, bool has_random_case)
{
    upstreams_init(&u, 1, 64);
    u.o.has_random_case = has_random_case;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].delay_ms = 100;
    upstreams_submit(&u, name, 1);
    u.is_quiet = true;
    return &u.queries[0];
}

static size_t make_response(const struct upstream_query *q, uint8_t out[512])
{
    memcpy(out, q->bytes, q->len);
    out[2] |= DNS_QR >> 8;
    return q->len;
}

static void only_matching_response_is_accepted(void **state)
{
    const struct upstream_query *q = start_query("www.example", false);
    uint8_t good[512], bad[512];
    size_t len = make_response(q, good);
    struct {
        size_t at;
        uint8_t flip;
    } changes[] = {{0, 1}, {1, 1}, {2, 0x80}, {2, 0x08}, {5, 1}, {13, 1}, {17, 2}, {len - 3, 1}, {len - 1, 2}};
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        memcpy(bad, good, len);
        bad[changes[i].at] ^= changes[i].flip;
        upstreams_inject(&u, q, bad, len);
        assert_int_equal(u.n_responses, 0);
    }
    for (size_t n = 0; n < 6; n++)
        upstreams_inject(&u, q, good, n == 5 ? len - 1 : n * 4);
    assert_int_equal(u.n_responses, 0);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->unmatched_responses), 15);
    upstreams_inject(&u, q, good, len);
    assert_int_equal(u.n_responses, 1);
    upstreams_inject(&u, q, good, len); /* A duplicate is ignored. */
    assert_int_equal(u.n_responses, 1);
}

static void case_must_match_with_random_case(void **state)
{
    const struct upstream_query *q = start_query("www.a-long-name.example", true);
    uint8_t original[512], good[512], bad[512];
    size_t len = make_response(q, good);
    upstreams_query("www.a-long-name.example", DNS_A, 0, original);
    /* The randomized case equals the original with a probability of only 1 in 500,000. */
    assert_memory_not_equal(good + 12, original + 12, len - 12);
    memcpy(bad, good, len);
    memcpy(bad + 12, original + 12, len - 12);
    upstreams_inject(&u, q, bad, len);
    assert_int_equal(u.n_responses, 0);
    upstreams_inject(&u, q, good, len);
    assert_int_equal(u.n_responses, 1);
    assert_memory_equal(u.response + 12, original + 12, len - 12);
}

static void case_may_differ_without_random_case(void **state)
{
    start_query("WWW.Example", false);
    u.servers[0].is_upper = true;
    upstreams_run(&u, 200);
    uint8_t original[512];
    size_t len = upstreams_query("WWW.Example", DNS_A, 0, original);
    assert_int_equal(u.n_responses, 1);
    assert_memory_equal(u.response + 12, original + 12, len - 12);
}

/* The attacker knows the address and port and tries every ID. The forwarder switches to TCP before the correct ID
 * arrives. */
static void id_guessing_forces_tcp(void **state)
{
    unsigned hits = 0;
    for (unsigned round = 0; round < 50; round++) {
        const struct upstream_query *q = start_query("www.example", false);
        uint8_t forged[512];
        size_t len = make_response(q, forged);
        for (unsigned id = 0; id < 65536; id++) {
            wire_put16(forged, (uint16_t)(id + round * 7919));
            upstreams_inject(&u, q, forged, len);
        }
        hits += u.n_responses > 0;
        if (u.n_responses == 0) {
            assert_int_equal(upstreams_count(&forward_counters(u.forward)->spoofing_suspected), 1);
            assert_true(u.sockets[u.queries[1].sock].is_tcp);
            upstreams_run(&u, 200);
            assert_int_equal(u.n_responses, 1);
        }
        upstreams_fini(&u);
    }
    assert_in_range(hits, 0, 1); /* Each of the 50 attacks succeeds with probability 16/65536. */
    start_query("www.example", false);
}

static void late_responses_are_not_spoofing(void **state)
{
    upstreams_init(&u, 2, 64);
    u.is_quiet = true;
    u.servers[1].delay_ms = 300; /* Upstream b always responds after a. */
    for (int i = 0; i < 300; i++) {
        upstreams_submit(&u, "www", 1);
        upstreams_run(&u, 10001); /* After this pause, b is again queried in parallel with a. */
    }
    assert_int_equal(u.n_responses, 300);
    assert_true(upstreams_count(&forward_counters(u.forward)->sent) > 500);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->spoofing_suspected), 0);
}

static void duplicate_responses_are_not_spoofing(void **state)
{
    upstreams_init(&u, 1, 64);
    u.is_quiet = u.servers[0].sends_twice = true;
    for (int i = 0; i < 300; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        upstreams_submit(&u, name, 1);
        upstreams_run(&u, 1);
    }
    upstreams_run(&u, 100);
    assert_int_equal(u.n_responses, 300);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->spoofing_suspected), 0);
}

static void refused_tcp_falls_back_to_new_port(void **state)
{
    const struct upstream_query *q = start_query("www.example", false);
    uint8_t forged[512];
    size_t len = make_response(q, forged);
    u.servers[0].has_no_tcp = true;
    for (uint16_t id = 1; upstreams_count(&forward_counters(u.forward)->spoofing_suspected) == 0; id++) {
        wire_put16(forged, (uint16_t)(wire_get16(q->bytes) + id));
        upstreams_inject(&u, q, forged, len);
    }
    upstreams_run(&u, 250);
    assert_int_equal(u.n_responses, 1);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NOERROR);
    assert_int_equal(u.n_queries, 3);
}

static void ids_are_uniform_and_ports_rotate(void **state)
{
    upstreams_init(&u, 1, 64);
    u.is_quiet = true;
    uint32_t id_buckets[16] = {0};
    for (int i = 0; i < 8000; i++) {
        upstreams_submit(&u, "www", 1);
        upstreams_run(&u, 21);
        id_buckets[u.queries[i].bytes[0] >> 4]++;
    }
    for (int i = 0; i < 16; i++)
        assert_in_range(id_buckets[i], 400, 600);
    assert_int_equal(u.n_opened, 8000);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_matching_response_is_accepted),  TEST(case_must_match_with_random_case),
        TEST(case_may_differ_without_random_case), TEST(id_guessing_forces_tcp),
        TEST(late_responses_are_not_spoofing),     TEST(duplicate_responses_are_not_spoofing),
        TEST(refused_tcp_falls_back_to_new_port),  TEST(ids_are_uniform_and_ports_rotate),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
