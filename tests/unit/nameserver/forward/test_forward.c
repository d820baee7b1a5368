/* Tests forwarding on virtual time: upstream selection, retries, query coalescing, client quotas and routes. */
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

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static int rcode(const uint8_t *packet)
{
    return packet[3] & DNS_RCODE_MASK;
}

/* Returns the Extended DNS Error code at the end of a response, or -1 if there is none. */
static int ede(const uint8_t *packet, size_t len)
{
    return len > 6 && wire_get16(packet + len - 6) == DNS_OPTION_EDE ? wire_get16(packet + len - 2) : -1;
}

/* ── upstream selection and failover ── */

static void first_query_measures_two_upstreams(void **state)
{
    upstreams_init(&u, 3, 64);
    u.servers[1].delay_ms = 5;
    assert_int_equal(upstreams_submit(&u, "www", 1), 0);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "0 a\n0 b\n5 www NOERROR\n");
    upstreams_submit(&u, "ftp", 1); /* Upstream b is the fastest so far; c has not been measured yet. */
    upstreams_run(&u, 50);
    upstreams_expect(&u, "50 b\n50 c\n55 ftp NOERROR\n");
    upstreams_submit(&u, "ftp", 1);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "100 b\n105 ftp NOERROR\n");
}

static void unresponsive_upstream_delays_only_one_query(void **state)
{
    upstreams_init(&u, 2, 64);
    upstreams_submit(&u, "one", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n0 b\n20 one NOERROR\n");
    u.servers[0].is_unresponsive = true;
    upstreams_submit(&u, "two", 1);
    upstreams_run(&u, 400);
    upstreams_expect(&u, "100 a\n304 b\n324 two NOERROR\n");
    upstreams_submit(&u, "three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "500 b\n520 three NOERROR\n");
}

static void unresolvable_names_do_not_penalize_upstream(void **state)
{
    upstreams_init(&u, 2, 1000);
    upstreams_submit(&u, "one", 1);
    upstreams_run(&u, 100);
    u.is_quiet = true;
    for (int i = 0; i < 100; i++) { /* Every second query gets no response. */
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = i % 2 == 0;
        upstreams_submit(&u, name, 1);
        upstreams_run(&u, 50);
    }
    assert_int_equal(forward_health(u.forward, 0).timeouts, 0);
}

/* A backup upstream is only queried in parallel with the best one, which responds long before the timeout. The backup's
 * timeouts must be counted anyway. */
static void dead_backup_is_detected_early(void **state)
{
    upstreams_init(&u, 3, 64);
    u.is_quiet = u.servers[1].is_unresponsive = true;
    u.servers[2].delay_ms = 150; /* Slow but healthy. */
    for (int i = 0; i < 1200; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        upstreams_submit(&u, name, 1);
        upstreams_run(&u, 50);
    }
    assert_in_range(forward_health(u.forward, 1).timeouts, 4, 10); /* Backoff limits the number of attempts. */
    assert_int_equal(forward_health(u.forward, 1).rtt_us, 0);
    assert_int_equal(forward_health(u.forward, 2).timeouts, 0);
    assert_in_range(forward_health(u.forward, 2).rtt_us, 149000, 200000);
}

static void recovery_is_detected_by_parallel_query(void **state)
{
    upstreams_init(&u, 2, 64);
    u.servers[0].is_unresponsive = true;
    u.servers[1].delay_ms = 50;
    upstreams_submit(&u, "one", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "0 a\n0 b\n50 one NOERROR\n");
    upstreams_submit(&u, "two", 1);
    upstreams_run(&u, 20000);
    u.servers[0] = (struct upstream){.delay_ms = 5};
    buf_reset(&u.log);
    upstreams_submit(&u, "three", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "21000 b\n21000 a\n21005 three NOERROR\n");
    upstreams_submit(&u, "four", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "22000 a\n22005 four NOERROR\n");
}

static void single_upstream_is_retried_until_timeout(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].is_unresponsive = true;
    uint8_t packet[DNS_UDP_MAX];
    assert_int_equal(upstreams_submit_packet(&u, "www", packet, upstreams_query("www", DNS_A, 1232, packet), false, 1),
                     0);
    upstreams_run(&u, 5000);
    upstreams_expect(&u, "0 a\n400 a\n1200 a\n2800 a\n3984 www SERVFAIL\n");
    assert_int_equal(ede(u.response, u.response_len), EDE_NO_REACHABLE_AUTHORITY);
    assert_int_equal(wire_get16(u.response), 0x1234);
    assert_int_equal(forward_next_ms(u.forward), UINT64_MAX);
}

static void connection_refused_fails_immediately(void **state)
{
    upstreams_init(&u, 2, 64);
    u.servers[0] = u.servers[1] = (struct upstream){.is_closed = true, .delay_ms = 1};
    uint8_t packet[DNS_UDP_MAX];
    upstreams_submit_packet(&u, "www", packet, upstreams_query("www", DNS_A, 1232, packet), false, 1);
    upstreams_run(&u, 100);
    assert_int_equal(u.n_responses, 1);
    assert_int_equal(rcode(u.response), DNS_SERVFAIL);
    assert_int_equal(ede(u.response, u.response_len), EDE_NETWORK_ERROR);
    assert_int_equal(u.n_open, 0);
}

static void tcp_failure_does_not_affect_udp(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].has_no_tcp = true;
    uint8_t packet[DNS_UDP_MAX];
    upstreams_submit_packet(&u, "tcp", packet, upstreams_query("tcp", DNS_A, 0, packet), true, 1);
    upstreams_run(&u, 90);
    upstreams_submit(&u, "udp", 1);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "0 a+tcp\n20 a+tcp\n40 a+tcp\n60 a+tcp\n80 tcp SERVFAIL\n90 a\n110 udp NOERROR\n");
}

/* Queries 10 new names per millisecond for 500 ms, and asserts that each query completes within `timeout_ms`. */
static void flood(struct upstream upstream, uint32_t timeout_ms)
{
    size_t waiting[500] = {0};
    char name[16];
    upstreams_init(&u, 1, 4096);
    u.is_quiet = true;
    u.servers[0] = upstream;
    u.o.timeout_ms = timeout_ms;
    forward_configure(u.forward, &u.o, u.now_ms);
    for (size_t ms = 0; ms < 500; ms++) {
        waiting[ms] = ms > 0 ? waiting[ms - 1] : 0;
        for (int i = 0; i < 10; i++) {
            snprintf(name, sizeof(name), "n%zu-%d", ms, i);
            waiting[ms] += upstreams_submit(&u, name, 1) == 0;
        }
        upstreams_run(&u, 1);
        assert_true(ms + 1 < timeout_ms || u.n_responses >= waiting[ms + 1 - timeout_ms]);
    }
    upstreams_run(&u, timeout_ms);
    assert_int_equal(u.n_responses, waiting[499]);
}

static void unanswered_flood_fails_within_timeout(void **state)
{
    flood((struct upstream){.is_unresponsive = true}, 200);
}

static void unreachable_upstream_is_backed_off(void **state)
{
    flood((struct upstream){.is_closed = true}, 200);
    assert_in_range(u.n_queries, 5, 250); /* The clients sent 5000 queries. */
    upstreams_run(&u, 100);
    u.servers[0] = (struct upstream){0};
    upstreams_submit(&u, "www", 1);
    upstreams_run(&u, 10);
    assert_int_equal(rcode(u.response), DNS_NOERROR);
}

/* Timeouts are handled in small batches, so that the worker can answer queries for local names in between. */
static void mass_timeouts_are_handled_in_batches(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    char name[16];
    for (int i = 0; i < 1000; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(upstreams_submit(&u, name, 1), 0);
    }
    u.now_ms += u.o.timeout_ms;
    for (size_t n_answered = 0; n_answered < 1000; n_answered = u.n_responses) {
        assert_true(forward_next_ms(u.forward) <= u.now_ms);
        forward_tick(u.forward, u.now_ms);
        assert_in_range(u.n_responses - n_answered, 1, 8);
    }
}

static void late_response_is_accepted(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].delay_ms = 700;
    upstreams_submit(&u, "www", 1);
    upstreams_run(&u, 2000);
    upstreams_expect(&u, "0 a\n400 a\n700 www NOERROR\n");
}

static void errors_fail_over_and_last_error_is_returned(void **state)
{
    upstreams_init(&u, 2, 64);
    upstreams_submit(&u, "one", 1);
    upstreams_run(&u, 100);
    buf_reset(&u.log);
    u.servers[0].rcode = DNS_SERVFAIL;
    upstreams_submit(&u, "two", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "100 a\n120 b\n140 two NOERROR\n");
    u.servers[1].rcode = DNS_REFUSED;
    upstreams_submit(&u, "three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "200 b\n220 a\n240 three SERVFAIL\n");
    u.servers[0].rcode = u.servers[1].rcode = DNS_NXDOMAIN;
    upstreams_submit(&u, "four", 1);
    upstreams_run(&u, 100);
    assert_int_equal(rcode(u.response), DNS_NXDOMAIN);
}

/* Unbound sends header-only errors to clients that it refuses. So do servers that do not support EDNS. */
static void header_only_error_is_accepted(void **state)
{
    static const struct {
        uint16_t rcode, n_opts;
    } cases[] = {{DNS_REFUSED, 1}, {DNS_SERVFAIL, 1}, {DNS_NOTIMP, 1}, {DNS_FORMERR, 0}};
    uint8_t packet[DNS_UDP_MAX];
    upstreams_init(&u, 2, 64);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char name[] = {'n', (char)('0' + i), '\0'};
        u.servers[0] = u.servers[1] = (struct upstream){.delay_ms = 1, .rcode = cases[i].rcode, .is_header_only = true};
        assert_int_equal(
            upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, 1232, packet), false, 1), 0);
        upstreams_run(&u, 10);
        assert_int_equal(u.n_responses, i + 1);
        assert_int_equal(rcode(u.response), cases[i].rcode);
        assert_int_equal(wire_get16(u.response + 10), cases[i].n_opts); /* FORMERR has no OPT (RFC 6891 section 7). */
    }
    buf_reset(&u.log);
    u.servers[1] = (struct upstream){.delay_ms = 1};
    upstreams_submit(&u, "www", 1);
    upstreams_run(&u, 10);
    upstreams_expect(&u, "40 a\n41 b\n42 www NOERROR\n");
    u.servers[1].is_header_only = true; /* A header-only NOERROR is treated as spoofed and ignored. */
    upstreams_submit(&u, "ftp", 1);
    upstreams_run(&u, 10);
    assert_int_equal(u.n_responses, 5);
}

/* ── waiting clients ── */

static void identical_queries_are_coalesced(void **state)
{
    upstreams_init(&u, 1, 64);
    for (uint64_t client = 0; client < 10; client++)
        assert_int_equal(upstreams_submit(&u, "www", client), 0);
    upstreams_run(&u, 100);
    assert_int_equal(u.n_responses, 10);
    assert_int_equal(u.n_queries, 1);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->coalesced), 9);
}

/* Otherwise an attacker could vary the case to create many outstanding queries for one name, which enables a birthday
 * attack (RFC 5452 section 5). */
static void coalescing_ignores_and_restores_case(void **state)
{
    upstreams_init(&u, 1, 128);
    u.is_quiet = true;
    for (unsigned bits = 0; bits < 64; bits++) {
        char name[] = "abc.def";
        for (unsigned i = 0; i < 6; i++)
            name[i + i / 3] ^= (char)((bits >> i & 1) << 5);
        assert_int_equal(upstreams_submit(&u, name, 1), 0);
    }
    upstreams_run(&u, 100);
    assert_int_equal(u.n_responses, 64); /* The fixture verified the letter case of each response. */
    assert_int_equal(u.n_queries, 1);
}

static void longest_name_keeps_its_case(void **state)
{
    uint8_t query[DNS_UDP_MAX], packet[DNS_UDP_MAX];
    char name[254] = {0};
    for (size_t i = 0; i < 253; i++)
        name[i] = i % 64 == 63 ? '.' : i % 3 == 0 ? 'A' : 'a';
    upstreams_init(&u, 1, 64);
    size_t len = upstreams_query(name, DNS_A, 0, query);
    memcpy(packet, query, len);
    assert_int_equal(upstreams_submit_packet(&u, "", packet, len, false, 1), 0);
    upstreams_run(&u, 100);
    assert_memory_equal(u.response + DNS_HEADER_LEN, query + DNS_HEADER_LEN, DNS_NAME_MAX);
}

/* No client has enough waiters here to be displaced. */
static void client_quota_is_half_of_free_slots(void **state)
{
    upstreams_init(&u, 1, 32);
    u.servers[0].is_unresponsive = true;
    char name[16];
    size_t waiting[3] = {0};
    for (int i = 0; i < 300; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        waiting[i / 100] += upstreams_submit(&u, name, (uint64_t)i / 100) == 0;
    }
    assert_int_equal(waiting[0], 16);
    assert_int_equal(waiting[1], 8);
    assert_int_equal(waiting[2], 4);
    u.is_quiet = true;
    upstreams_run(&u, 4010);
    assert_int_equal(u.n_responses, 28);
    assert_int_equal(upstreams_submit(&u, "again", 0), 0);
}

/* Each TCP query occupies an upstream socket. */
static void tcp_queries_leave_sockets_for_udp(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    for (int i = 0; i < 2 * FORWARD_SOCKETS_MAX; i++) {
        uint8_t packet[DNS_UDP_MAX];
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, 0, packet), true, 1),
                         0);
    }
    u.servers[0].is_unresponsive = false;
    upstreams_submit(&u, "www", 2);
    upstreams_run(&u, 20);
    assert_int_equal(rcode(u.response), DNS_NOERROR);
    assert_memory_equal(u.response + 13, "www", 3);
}

static size_t query_over_tcp(const char *name, uint64_t client)
{
    uint8_t packet[DNS_UDP_MAX];
    return upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, 0, packet), true, client);
}

/* Upstream selection must also adapt when all clients use TCP. */
static void tcp_timeout_demotes_upstream(void **state)
{
    upstreams_init(&u, 2, 256);
    u.servers[0].is_unresponsive = true;
    query_over_tcp("one", 1);
    upstreams_run(&u, 500);
    query_over_tcp("two", 1);
    upstreams_run(&u, 500);
    query_over_tcp("three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(
        &u,
        "0 a+tcp\n0 b+tcp\n20 one NOERROR\n500 a+tcp\n904 b+tcp\n924 two NOERROR\n1000 b+tcp\n1020 three NOERROR\n");
}

static void excess_tcp_queries_are_queued(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = true;
    for (int i = 0; i < 3 * FORWARD_SOCKETS_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(query_over_tcp(name, 1), 0);
    }
    upstreams_run(&u, 500);
    assert_int_equal(u.n_responses, 3 * FORWARD_SOCKETS_MAX);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->failed), 0);
    assert_int_equal(u.n_open, 0);
}

static void one_client_cannot_monopolize_tcp_sockets(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    for (int i = 0; i < 2 * FORWARD_SOCKETS_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        query_over_tcp(name, 1);
    }
    for (int i = 0; i < 40; i++) {
        char name[16];
        snprintf(name, sizeof(name), "good%d", i);
        u.servers[0].is_unresponsive = false;
        query_over_tcp(name, 2);
        u.servers[0].is_unresponsive = true;
        upstreams_run(&u, 50);
        assert_int_equal(u.n_responses, i + 1);
        assert_int_equal(rcode(u.response), DNS_NOERROR);
    }
}

static void cancel_releases_sockets_and_timers(void **state)
{
    upstreams_init(&u, 1, 4);
    u.servers[0].is_unresponsive = true;
    uint8_t packet[DNS_UDP_MAX];
    for (int i = 0; i < 100; i++) {
        uint32_t waiter;
        size_t len = upstreams_query("www", (uint16_t)(i + 1), 0, packet);
        struct forward_request q = {.packet = packet, .len = len, .cap = sizeof(packet), .is_tcp = true};
        assert_int_equal(forward_submit(u.forward, &q, u.now_ms, &waiter), 0);
        forward_cancel(u.forward, waiter);
    }
    assert_int_equal(u.n_open, 0);
    assert_int_equal(forward_next_ms(u.forward), UINT64_MAX);
}

static void oversized_response_is_truncated(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].padding = 600;
    uint8_t packet[DNS_UDP_MAX];
    upstreams_submit(&u, "small", 1);
    upstreams_submit_packet(&u, "large", packet, upstreams_query("large", DNS_A, 4096, packet), false, 1);
    upstreams_submit_packet(&u, "tcp", packet, upstreams_query("tcp", DNS_A, 0, packet), true, 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n0 a\n0 a+tcp\n20 small NOERROR truncated\n20 large NOERROR\n20 tcp NOERROR\n");
}

static void queries_do_not_allocate(void **state)
{
    upstreams_init(&u, 2, 1000);
    u.is_quiet = true;
    for (int i = 0; i < 100; i++) { /* Warm up, so that the hash tables reach their final size. */
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        upstreams_submit(&u, name, 1);
    }
    upstreams_run(&u, 100);
    unsigned long before = heap_calls();
    for (int i = 0; i < 100; i++)
        upstreams_submit(&u, i % 2 == 0 ? "a" : "b", 1);
    upstreams_run(&u, 100);
    assert_int_equal(heap_calls(), before);
    assert_int_equal(u.n_responses, 200);
}

/* ── routes ── */

static void queries_are_routed_by_domain(void **state)
{
    upstreams_init(&u, 2, 64);
    struct forward_options o = u.o;
    o.table.n_routes = 4;
    o.table.routes[0].servers = 1;
    o.table.routes[1] = (struct forward_route){.servers = 2};
    o.table.routes[2] = (struct forward_route){.servers = 0};
    o.table.routes[3] = (struct forward_route){.servers = 2};
    assert_int_equal(dns_name_parse("corp.example", &o.table.routes[1].domain, NULL), 0);
    assert_int_equal(dns_name_parse("secret.corp.example", &o.table.routes[2].domain, NULL), 0);
    assert_int_equal(dns_name_parse("10.in-addr.arpa", &o.table.routes[3].domain, NULL), 0);
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_submit(&u, "www.example", 1);
    upstreams_submit(&u, "www.Corp.example", 1);
    upstreams_submit(&u, "xcorp.example", 1);
    upstreams_submit(&u, "1.0.0.10.in-addr.arpa", 1);
    upstreams_expect(&u, "0 a\n0 b\n0 a\n0 b\n");
    uint8_t packet[DNS_UDP_MAX];
    size_t len = upstreams_query("a.secret.corp.example", DNS_A, 1232, packet);
    len = upstreams_submit_packet(&u, "", packet, len, false, 1);
    assert_int_equal(rcode(packet), DNS_REFUSED);
    assert_int_equal(ede(packet, len), EDE_NOT_AUTHORITATIVE);
}

static void reload_resends_in_flight_queries(void **state)
{
    upstreams_init(&u, 2, 64);
    struct forward_options o = u.o;
    o.table.routes[0].servers = 1;
    u.servers[0].is_unresponsive = true;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_submit(&u, "www", 1);
    upstreams_run(&u, 100);
    o.table.routes[0].servers = 2;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n100 b\n120 www NOERROR\n");
    upstreams_submit(&u, "ftp", 1);
    o.table.n_routes = 0;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "200 b\n201 ftp SERVFAIL\n");
}

struct local_case {
    const char *name;
    uint16_t type;
    int rcode, answers, authority;
};

static void special_use_names_are_answered_locally(void **state)
{
    static const struct local_case cases[] = {
        {"localhost", DNS_A, DNS_NOERROR, 1, 0},
        {"A.LocalHost", DNS_AAAA, DNS_NOERROR, 1, 0},
        {"localhost", DNS_MX, DNS_NOERROR, 0, 1},
        {"printer.local", DNS_A, DNS_NXDOMAIN, 0, 1},
        {"local", DNS_SOA, DNS_NOERROR, 0, 1},
        {"x.invalid", DNS_A, DNS_NXDOMAIN, 0, 1},
        {"x.onion", DNS_A, DNS_NXDOMAIN, 0, 1},
        {"1.0.0.10.in-addr.arpa", DNS_PTR, DNS_NXDOMAIN, 0, 1},
        {"10.in-addr.arpa", DNS_NS, DNS_NOERROR, 1, 0},
        {"10.in-addr.arpa", DNS_SOA, DNS_NOERROR, 1, 0},
        {"10.in-addr.arpa", DNS_A, DNS_NOERROR, 0, 1},
        {"0.0.10.in-addr.arpa", DNS_PTR, DNS_NOERROR, 0, 1},
        {"1.d.f.ip6.arpa", DNS_PTR, DNS_NOERROR, 0, 1},
        {"1.0.31.172.in-addr.arpa", DNS_PTR, DNS_NXDOMAIN, 0, 1},
        {"1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.ip6.arpa", DNS_PTR, DNS_NOERROR, 0, 1},
        {"1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.e.f.ip6.arpa", DNS_PTR, DNS_NXDOMAIN, 0, 1},
        {"1.0.32.172.in-addr.arpa", DNS_PTR, -1, 0, 0},
        {"localhost.example", DNS_A, -1, 0, 0},
        {"notlocal", DNS_A, -1, 0, 0},
        {"arpa", DNS_NS, -1, 0, 0},
        {".", DNS_NS, -1, 0, 0},
    };
    upstreams_init(&u, 1, 64);
    memset(u.o.table.servers[0].address, 1, 4); /* 1.1.1.1 is a public resolver. */
    forward_configure(u.forward, &u.o, u.now_ms);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        uint8_t packet[DNS_UDP_MAX];
        size_t len = upstreams_query(cases[i].name, cases[i].type, 1232, packet);
        len = upstreams_submit_packet(&u, "", packet, len, false, 1);
        if ((len == 0) != (cases[i].rcode == -1))
            fail_msg("%s", cases[i].name);
        if (len == 0)
            continue;
        assert_int_equal(rcode(packet), cases[i].rcode);
        assert_int_equal(wire_get16(packet + 6), cases[i].answers);
        assert_int_equal(wire_get16(packet + 8), cases[i].authority);
        assert_int_equal(wire_get16(packet), 0x1234);
    }
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(first_query_measures_two_upstreams),
        TEST(unresponsive_upstream_delays_only_one_query),
        TEST(unresolvable_names_do_not_penalize_upstream),
        TEST(dead_backup_is_detected_early),
        TEST(recovery_is_detected_by_parallel_query),
        TEST(single_upstream_is_retried_until_timeout),
        TEST(connection_refused_fails_immediately),
        TEST(tcp_failure_does_not_affect_udp),
        TEST(unanswered_flood_fails_within_timeout),
        TEST(unreachable_upstream_is_backed_off),
        TEST(mass_timeouts_are_handled_in_batches),
        TEST(late_response_is_accepted),
        TEST(errors_fail_over_and_last_error_is_returned),
        TEST(header_only_error_is_accepted),
        TEST(identical_queries_are_coalesced),
        TEST(coalescing_ignores_and_restores_case),
        TEST(longest_name_keeps_its_case),
        TEST(client_quota_is_half_of_free_slots),
        TEST(tcp_queries_leave_sockets_for_udp),
        TEST(tcp_timeout_demotes_upstream),
        TEST(excess_tcp_queries_are_queued),
        TEST(one_client_cannot_monopolize_tcp_sockets),
        TEST(cancel_releases_sockets_and_timers),
        TEST(oversized_response_is_truncated),
        TEST(queries_do_not_allocate),
        TEST(queries_are_routed_by_domain),
        TEST(reload_resends_in_flight_queries),
        TEST(special_use_names_are_answered_locally),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
