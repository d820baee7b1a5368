/* Tests the detection of forwarding loops, in which an upstream forwards our queries back to this server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/forward/upstreams.h"

static struct upstreams u;
static size_t n_turned;

static int finish(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void begin(void)
{
    upstreams_init(&u, 2, 256);
    u.o.mark = 0x1234567890abcdef;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].is_silent = u.servers[1].is_silent = u.is_quiet = true;
    n_turned = 0;
}

/* Advances time by `ms` while upstream a forwards every query back to this server. */
static void run_in_circles(uint64_t ms)
{
    uint8_t packet[DNS_UDP_MAX];
    for (; ms > 0; ms--) {
        upstreams_run(&u, 1);
        for (; n_turned < u.n_queries; n_turned++) {
            const struct upstream_query *q = &u.queries[n_turned];
            memcpy(packet, q->bytes, q->len);
            size_t len = q->server == 0 ? upstreams_ask_packet(&u, "", packet, q->len, false, 9) : 0;
            if (len > 0)
                upstreams_forge(&u, q, packet, len);
        }
    }
}

static void who_asks_us_in_turn_is_not_asked_any_more(void **state)
{
    uint8_t packet[DNS_UDP_MAX];
    begin();
    upstreams_ask(&u, "one", 1);
    run_in_circles(4100);
    assert_int_equal(u.reply[3] & DNS_RCODE_MASK, DNS_SERVFAIL);
    assert_true(forward_health(u.forward, 0).is_loop);
    assert_false(forward_health(u.forward, 1).is_loop);
    u.is_quiet = u.servers[1].is_silent = false;
    upstreams_ask(&u, "two", 1);
    run_in_circles(100);
    upstreams_expect(&u, "4100 b\n4120 two NOERROR\n");
    u.o.table.routes[0].servers = 1; /* Leave only upstream a. Reconfiguring also clears its loop state. */
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_ask(&u, "three", 1);
    run_in_circles(4100);
    buf_reset(&u.log);
    assert_true(upstreams_ask_packet(&u, "", packet, upstreams_query("four", DNS_A, 0, packet), false, 1) > 0);
    assert_int_equal(packet[3] & DNS_RCODE_MASK, DNS_REFUSED);
    run_in_circles(30000);
    upstreams_expect(&u, "");
}

/* A looping upstream may also forward to working servers, as dnsmasq does when it has several. */
static void who_was_of_help_is_asked_if_nobody_else_is_left(void **state)
{
    begin();
    u.o.table.routes[0].servers = 1;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    upstreams_ask(&u, "one", 1);
    upstreams_run(&u, 10);
    u.servers[0].is_silent = true;
    upstreams_ask(&u, "two", 1);
    run_in_circles(4100);
    assert_int_equal(u.reply[3] & DNS_RCODE_MASK, DNS_SERVFAIL);
    u.servers[0].is_silent = false;
    upstreams_ask(&u, "three", 1);
    upstreams_run(&u, 10);
    assert_int_equal(u.reply[3] & DNS_RCODE_MASK, DNS_NOERROR);
}

static void who_does_not_any_more_is_asked_again(void **state)
{
    begin();
    u.o.table.routes[0].servers = 1;
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_ask(&u, "one", 1);
    run_in_circles(35000);
    assert_true(forward_health(u.forward, 0).is_loop);
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    assert_true(upstreams_ask(&u, "two", 1) > 0);
    upstreams_run(&u, 10);
    assert_false(forward_health(u.forward, 0).is_loop);
    assert_int_equal(upstreams_ask(&u, "three", 1), 0);
}

/* A per-domain upstream may legitimately forward names outside its domain to this server. */
static void who_has_a_domain_is_not_suspected(void **state)
{
    begin();
    u.o.table.routes[0].servers = 1;
    assert_int_equal(dns_name_parse("example", &u.o.table.routes[0].domain, NULL), 0);
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_ask(&u, "www.example", 1);
    run_in_circles(4100);
    assert_int_equal(u.n_queries, 4);
    assert_false(forward_health(u.forward, 0).is_loop);
}

#define TEST(f) cmocka_unit_test_teardown(f, finish)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(who_asks_us_in_turn_is_not_asked_any_more),
        TEST(who_was_of_help_is_asked_if_nobody_else_is_left),
        TEST(who_does_not_any_more_is_asked_again),
        TEST(who_has_a_domain_is_not_suspected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
