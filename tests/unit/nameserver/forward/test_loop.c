/* Tests the detection of forwarding loops, in which an upstream forwards our queries back to this server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/loop.h"
#include "tests/unit/nameserver/forward/upstreams.h"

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

static uint64_t n_probes(void)
{
    return upstreams_counter(&u, prefetched);
}

/* Submits `n` identical queries, which upstream a answers after one millisecond. */
static void resolve_together(const char *query, int n)
{
    for (int i = 0; i < n; i++)
        upstreams_resolve(&u, query, 0);
    upstreams_run(&u, 2);
}

static void setup_single_upstream(uint16_t rcode)
{
    setup();
    u.o.table.routes[0].servers = 1;
    upstreams_configure(&u);
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = rcode};
}

static void only_a_coalesced_failure_starts_a_probe(void **state)
{
    setup_single_upstream(DNS_REFUSED);
    resolve_together("one A", 2);
    u.servers[0].rcode = DNS_SERVFAIL;
    resolve_together("two A", 1);
    assert_int_equal(n_probes(), 0);
    resolve_together("three A", 2);
    assert_int_equal(n_probes(), 1);
    const struct upstream_query *probe = &u.queries[u.n_queries - 1];
    assert_string_equal(packet_query_text(probe->bytes, probe->len) + 16, ".1234567890abcdef.rollcall-loop AAAA");
    assert_false(forward_health(u.forward, 0).is_loop);
}

static void upstream_is_probed_at_most_every_30_seconds(void **state)
{
    setup_single_upstream(DNS_SERVFAIL);
    resolve_together("one A", 2);
    upstreams_run(&u, 30000 - 3);
    resolve_together("two A", 2);
    assert_int_equal(n_probes(), 1);
    upstreams_fini(&u);
    setup_single_upstream(DNS_SERVFAIL);
    resolve_together("one A", 2);
    upstreams_run(&u, 30000 - 2);
    resolve_together("two A", 2);
    assert_int_equal(n_probes(), 2);
}

static void recently_probed_upstream_does_not_delay_the_probe_of_another(void **state)
{
    setup();
    forward_loop_probe(u.forward, 1, 1); /* The monotonic clock may be close to 0. */
    forward_loop_probe(u.forward, 3, 2);
    assert_true(u.n_queries == 2 && u.queries[0].server == 0 && u.queries[1].server == 1);
    assert_memory_not_equal(u.queries[0].bytes + 13, u.queries[1].bytes + 13, 16);
}

static void stale_response_to_a_coalesced_query_starts_a_probe(void **state)
{
    setup_single_upstream(DNS_NOERROR);
    u.o.cache_bytes = u.o.stale_ms = 1 << 20;
    upstreams_configure(&u);
    u.servers[0].ttl_s = 1;
    upstreams_resolve(&u, "www A", 2000);
    u.servers[0].rcode = DNS_REFUSED;
    resolve_together("www A", 2);
    assert_int_equal(n_probes(), 1);
}

static void token_of_zero_disables_the_detection(void **state)
{
    setup_single_upstream(DNS_SERVFAIL);
    u.o.loop_token = 0;
    upstreams_configure(&u);
    resolve_together("www A", 2);
    assert_int_equal(n_probes(), 0);
    assert_false(upstreams_resolve(&u, "0123456789abcdef.0000000000000000.rollcall-loop AAAA", 0));
}

#define OWN_PROBE   "0123456789abcdef.1234567890abcdef.rollcall-loop"
#define OTHER_PROBE "0123456789abcdef.1234567890abcdee.rollcall-loop"

static void only_the_own_probe_is_answered(void **state)
{
    setup();
    assert_true(upstreams_resolve(&u, OWN_PROBE " AAAA opt", 0));
    assert_non_null(strstr(upstreams_response_text(&u), "NOERROR rd ra | " OWN_PROBE " 0 AAAA 726f:6c6c:6361:6c6c:"));
    assert_false(upstreams_resolve(&u, OTHER_PROBE " AAAA", 0));
    assert_false(upstreams_resolve(&u, "0123456789abcdef.1234567890abcdef.rollcall-look AAAA", 0));
}

static uint32_t servers_for(const char *query)
{
    const struct forward_query q = packet_upstream_query(query);
    return forward_eligible_servers(u.forward, &q, &u.o.table.routes[0]);
}

static void looping_upstream_gets_only_probes_unless_it_is_the_last_resort(void **state)
{
    const struct forward_query probe = packet_upstream_query(OTHER_PROBE " AAAA"), www = packet_upstream_query("www A");
    setup();
    u.forward->loops = 1;
    assert_int_equal(servers_for(OTHER_PROBE " AAAA"), 3);
    assert_int_equal(servers_for("0123456789abcdef.1234567890abcdee.rollcall-look AAAA"), 2);
    forward_loop_mark_usable(u.forward, &probe, 0);
    assert_true(forward_health(u.forward, 0).is_loop);
    u.forward->upstreams[1].timeouts = 2;
    assert_int_equal(servers_for("www A"), 2);
    forward_loop_mark_usable(u.forward, &www, 0);
    forward_loop_mark_usable(u.forward, &www, 1);
    assert_false(forward_health(u.forward, 0).is_loop);
    assert_int_equal(servers_for("www A"), 3);
    u.forward->upstreams[1].timeouts = 0;
    assert_int_equal(servers_for("www A"), 2);
    u.o.tries++;
    upstreams_configure(&u);
    assert_true(forward_looping_servers(u.forward) == 0 && forward_usable_servers(u.forward) == 0);
}

static void result_of_a_probe_concerns_only_its_upstream(void **state)
{
    const struct forward_query probe = packet_upstream_query(OWN_PROBE " AAAA");
    setup();
    upstreams_resolve(&u, OWN_PROBE " AAAA", 0);
    forward_loop_result(u.forward, 1, &probe, u.response, u.response_len);
    forward_loop_result(u.forward, 2, &probe, u.response, u.response_len);
    assert_int_equal(forward_looping_servers(u.forward), 3);
    u.response[u.response_len - 1] ^= 1; /* The address must contain the token. */
    forward_loop_result(u.forward, 1, &probe, u.response, u.response_len);
    assert_int_equal(forward_looping_servers(u.forward), 2);
}

/* ── the fallback ── */

/* Upstream a is the default upstream, and b is its fallback. */
static void setup_fallback(void)
{
    setup();
    u.servers[1] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    u.o.cache_bytes = 1 << 20;
    u.o.table.routes[0].servers = 1;
    u.o.table.routes[0].fallback = 2;
    upstreams_configure(&u);
}

static size_t n_sent_to_fallback(void)
{
    size_t n = 0;
    for (size_t i = 0; i < u.n_queries; i++)
        if (u.queries[i].server == 1)
            n++;
    return n;
}

static void loop_is_found_before_any_query(void **state)
{
    setup_fallback();
    run_with_loop(1);
    assert_true(forward_health(u.forward, 0).is_loop);
    assert_int_equal(servers_for("www A"), 2);
    assert_int_equal(servers_for(OTHER_PROBE " AAAA"), 1);
}

static void query_in_flight_moves_to_the_fallback(void **state)
{
    setup_fallback();
    upstreams_resolve(&u, "www A", 0);
    run_with_loop(5);
    assert_non_null(strstr(upstreams_response_text(&u), "NOERROR"));
    assert_int_equal(n_sent_to_fallback(), 1);
}

static void timeouts_and_errors_do_not_start_the_fallback(void **state)
{
    setup_fallback();
    for (int i = 0; i < 20; i++)
        upstreams_resolve(&u, "www A", 6000);
    assert_non_null(strstr(upstreams_response_text(&u), "SERVFAIL"));
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = DNS_REFUSED};
    upstreams_resolve(&u, "www A", 6000);
    u.servers[0].is_closed = true;
    upstreams_resolve(&u, "www A", 6000);
    assert_int_equal(n_sent_to_fallback(), 0);
}

/* The upstream has answered the first probe and a query itself. */
static void query_that_discovers_a_later_loop_succeeds(void **state)
{
    setup_fallback();
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    upstreams_resolve(&u, "one A", 5000);
    u.servers[0].is_unresponsive = true;
    n_handled = u.n_queries;
    upstreams_resolve(&u, "two A", 0);
    run_with_loop(500);
    assert_non_null(strstr(upstreams_response_text(&u), "NOERROR rd ra | two"));
    assert_true(forward_health(u.forward, 0).is_loop);
}

static void probes_to_a_closed_port_do_not_fail_the_first_query(void **state)
{
    setup();
    u.servers[0] = (struct upstream){.is_closed = true};
    u.o.table.routes[0].servers = 1;
    u.o.table.routes[0].fallback = 2;
    upstreams_configure(&u);
    upstreams_run(&u, 20);
    assert_int_equal(upstreams_counter(&u, unreachable), 4);
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60};
    upstreams_resolve(&u, "one A", 10);
    assert_non_null(strstr(upstreams_response_text(&u), "NOERROR rd ra | one"));
}

static void errors_start_at_most_one_probe_per_second(void **state)
{
    setup_fallback();
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = DNS_REFUSED};
    upstreams_run(&u, 5000);
    uint64_t n_before = n_probes();
    upstreams_resolve(&u, "one A", 999);
    upstreams_resolve(&u, "two A", 1);
    assert_int_equal(n_probes() - n_before, 1);
    upstreams_resolve(&u, "three A", 2);
    assert_int_equal(n_probes() - n_before, 2);
}

static void fallback_ends_when_a_probe_is_answered_and_leaves_nothing_cached(void **state)
{
    setup_fallback();
    run_with_loop(1);
    upstreams_run(&u, 30000);
    upstreams_resolve(&u, "one A", 30000); /* The probe times out. */
    assert_true(forward_health(u.forward, 0).is_loop);
    assert_true(upstreams_resolve(&u, "one A", 0));
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = DNS_NXDOMAIN};
    upstreams_resolve(&u, "two A", 10);
    upstreams_resolve(&u, "one A", 10);
    assert_non_null(strstr(upstreams_response_text(&u), "NXDOMAIN"));
}

static void returning_probe_proves_a_loop_whatever_the_response(void **state)
{
    static struct forward_returned_probes returned;
    const struct forward_query probe = packet_upstream_query(OWN_PROBE " AAAA");
    uint8_t failure[DNS_UDP_MIN];
    size_t len = forward_write_error(&probe, DNS_SERVFAIL, FORWARD_NO_EDE, failure);
    setup_fallback();
    u.o.returned_probes = &returned;
    upstreams_configure(&u);
    upstreams_resolve(&u, "1123456789abcdef.1234567890abcdef.rollcall-loop AAAA", 0);
    assert_false(forward_loop_result(u.forward, 1, &probe, failure, len));
    upstreams_resolve(&u, OWN_PROBE " AAAA", 0);
    assert_true(forward_loop_result(u.forward, 1, &probe, failure, len));
    assert_int_equal(forward_looping_servers(u.forward), 1);
}

static void add_search_domain(const char *text)
{
    assert_int_equal(dns_name_parse(text, &u.o.search.domains[u.o.search.n++], NULL), 0);
}

/* Passes the upstream query with this index back to this server, and its response to the forwarder. */
static void loop_back(size_t index)
{
    uint8_t packet[DNS_UDP_MAX];
    const struct upstream_query *q = &u.queries[index];
    memcpy(packet, q->bytes, q->len);
    upstreams_inject(&u, q, packet, upstreams_submit_packet(&u, "", packet, q->len, false, 9));
}

#define LABEL_60 "123456789012345678901234567890123456789012345678901234567890"

static void looping_upstream_keeps_the_search_domains_that_it_resolves(void **state)
{
    setup_fallback();
    add_search_domain("example");
    add_search_domain("corp.example");
    add_search_domain(LABEL_60 "." LABEL_60 "." LABEL_60 "." LABEL_60); /* It leaves no room for a probe. */
    upstreams_configure(&u);
    size_t root_probe = u.n_queries - 3;
    loop_back(root_probe);
    assert_int_equal(u.n_queries, root_probe + 3);
    const struct upstream_query *last = &u.queries[root_probe + 2];
    assert_non_null(strstr(packet_query_text(last->bytes, last->len), ".rollcall-loop.corp.example AAAA"));
    assert_int_equal(servers_for("www.example A"), 1);
    upstreams_resolve(&u, "www.example A", 0);
    loop_back(root_probe + 1);
    upstreams_run(&u, 2);
    assert_non_null(strstr(upstreams_response_text(&u), "NOERROR"));
    assert_int_equal(u.n_queries, root_probe + 5);
    assert_int_equal(servers_for("www.other A"), 2);
    assert_int_equal(servers_for("xcorp.example A"), 2);
    assert_int_equal(servers_for("corp.example A"), 1);
    upstreams_resolve(&u, "wiki.corp.example A", 6000);
    assert_int_equal(servers_for("wiki.corp.example A"), 1);
    assert_int_equal(n_sent_to_fallback(), 1);
}

static void search_domain_may_loop_alone(void **state)
{
    setup_fallback();
    upstreams_run(&u, 5000);
    add_search_domain("example");
    upstreams_configure(&u);
    loop_back(u.n_queries - 1);
    assert_true(forward_health(u.forward, 0).has_search_loop);
    assert_false(forward_health(u.forward, 0).is_loop);
    assert_int_equal(servers_for("www.example A"), 2);
    assert_int_equal(servers_for("www.other A"), 1);
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = DNS_NXDOMAIN};
    upstreams_run(&u, 1010);
    assert_false(forward_health(u.forward, 0).has_search_loop);
    assert_int_equal(servers_for("www.example A"), 1);
}

static void loop_is_probed_every_second_until_it_ends(void **state)
{
    setup_fallback();
    run_with_loop(5500);
    assert_int_equal(n_probes(), 6);
    u.servers[0] = (struct upstream){.delay_ms = 1, .rcode = DNS_NXDOMAIN};
    upstreams_run(&u, 1000);
    assert_int_equal(servers_for("www A"), 1);
    upstreams_run(&u, 60000);
    assert_int_equal(n_probes(), 7);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(looping_upstream_is_disabled),
        TEST(partly_looping_upstream_is_last_resort),
        TEST(upstream_is_enabled_when_loop_ends),
        TEST(per_domain_upstream_is_not_checked),
        TEST(only_a_coalesced_failure_starts_a_probe),
        TEST(upstream_is_probed_at_most_every_30_seconds),
        TEST(recently_probed_upstream_does_not_delay_the_probe_of_another),
        TEST(stale_response_to_a_coalesced_query_starts_a_probe),
        TEST(token_of_zero_disables_the_detection),
        TEST(only_the_own_probe_is_answered),
        TEST(looping_upstream_gets_only_probes_unless_it_is_the_last_resort),
        TEST(result_of_a_probe_concerns_only_its_upstream),
        TEST(loop_is_found_before_any_query),
        TEST(query_in_flight_moves_to_the_fallback),
        TEST(timeouts_and_errors_do_not_start_the_fallback),
        TEST(query_that_discovers_a_later_loop_succeeds),
        TEST(probes_to_a_closed_port_do_not_fail_the_first_query),
        TEST(errors_start_at_most_one_probe_per_second),
        TEST(fallback_ends_when_a_probe_is_answered_and_leaves_nothing_cached),
        TEST(returning_probe_proves_a_loop_whatever_the_response),
        TEST(looping_upstream_keeps_the_search_domains_that_it_resolves),
        TEST(search_domain_may_loop_alone),
        TEST(loop_is_probed_every_second_until_it_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
