/* Tests the detection of forwarding loops, in which an upstream forwards our queries back to this server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/unit/forward/upstreams.h"

static struct upstreams u;
static size_t n_handled;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void setup(void)
{
    upstreams_init(&u, 2, 256);
    u.o.loop_token = 0x1234567890abcdef;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = u.is_quiet = true;
    n_handled = 0;
}

/* Advances time by `ms` while upstream a forwards every query back to this server. */
static void run_with_loop(uint64_t ms)
{
    uint8_t packet[DNS_UDP_MAX];
    for (; ms > 0; ms--) {
        upstreams_run(&u, 1);
        for (; n_handled < u.n_queries; n_handled++) {
            const struct upstream_query *q = &u.queries[n_handled];
            memcpy(packet, q->bytes, q->len);
            size_t len = q->server == 0 ? upstreams_submit_packet(&u, "", packet, q->len, false, 9) : 0;
            if (len > 0)
                upstreams_inject(&u, q, packet, len);
        }
    }
}

static void looping_upstream_is_disabled(void **state)
{
    uint8_t packet[DNS_UDP_MAX];
    setup();
    upstreams_submit(&u, "one", 1);
    run_with_loop(4100);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_SERVFAIL);
    assert_true(forward_health(u.forward, 0).is_loop);
    assert_false(forward_health(u.forward, 1).is_loop);
    u.is_quiet = u.servers[1].is_unresponsive = false;
    upstreams_submit(&u, "two", 1);
    run_with_loop(100);
    upstreams_expect(&u, "4100 b\n4120 two NOERROR\n");
    u.o.table.routes[0].servers = 1; /* Leave only upstream a. Reconfiguring also clears its loop state. */
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_submit(&u, "three", 1);
    run_with_loop(4100);
    buf_reset(&u.log);
    assert_true(upstreams_submit_packet(&u, "", packet, upstreams_query("four", DNS_A, 0, packet), false, 1) > 0);
    assert_int_equal(packet[3] & DNS_RCODE_MASK, DNS_REFUSED);
    run_with_loop(30000);
    upstreams_expect(&u, "");
}

/* A looping upstream may also forward to working servers, as dnsmasq does when it has several. */
static void partly_looping_upstream_is_last_resort(void **state)
{
    setup();
    u.o.table.routes[0].servers = 1;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    upstreams_submit(&u, "one", 1);
    upstreams_run(&u, 10);
    u.servers[0].is_unresponsive = true;
    upstreams_submit(&u, "two", 1);
    run_with_loop(4100);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_SERVFAIL);
    u.servers[0].is_unresponsive = false;
    upstreams_submit(&u, "three", 1);
    upstreams_run(&u, 10);
    assert_int_equal(u.response[3] & DNS_RCODE_MASK, DNS_NOERROR);
}

static void upstream_is_enabled_when_loop_ends(void **state)
{
    setup();
    u.o.table.routes[0].servers = 1;
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_submit(&u, "one", 1);
    run_with_loop(35000);
    assert_true(forward_health(u.forward, 0).is_loop);
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    assert_true(upstreams_submit(&u, "two", 1) > 0);
    upstreams_run(&u, 10);
    assert_false(forward_health(u.forward, 0).is_loop);
    assert_int_equal(upstreams_submit(&u, "three", 1), 0);
}

/* A per-domain upstream may legitimately forward names outside its domain to this server. */
static void per_domain_upstream_is_not_checked(void **state)
{
    setup();
    u.o.table.routes[0].servers = 1;
    assert_int_equal(dns_name_parse("example", &u.o.table.routes[0].domain, NULL), 0);
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_submit(&u, "www.example", 1);
    run_with_loop(4100);
    assert_int_equal(u.n_queries, 4);
    assert_false(forward_health(u.forward, 0).is_loop);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(looping_upstream_is_disabled),
        TEST(partly_looping_upstream_is_last_resort),
        TEST(upstream_is_enabled_when_loop_ends),
        TEST(per_domain_upstream_is_not_checked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
