/* Tests forwarding on virtual time: upstream selection, retries, query coalescing, client quotas and routes. */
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

static int finish(void **state)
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

static void the_first_question_tells_how_two_servers_do(void **state)
{
    upstreams_init(&u, 3, 64);
    u.servers[1].delay_ms = 5;
    assert_int_equal(upstreams_ask(&u, "www", 1), 0);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "0 a\n0 b\n5 www NOERROR\n");
    upstreams_ask(&u, "ftp", 1); /* Upstream b is the fastest so far; c has not been measured yet. */
    upstreams_run(&u, 50);
    upstreams_expect(&u, "50 b\n50 c\n55 ftp NOERROR\n");
    upstreams_ask(&u, "ftp", 1);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "100 b\n105 ftp NOERROR\n");
}

static void a_server_that_falls_silent_costs_one_client_a_moment(void **state)
{
    upstreams_init(&u, 2, 64);
    upstreams_ask(&u, "one", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n0 b\n20 one NOERROR\n");
    u.servers[0].is_silent = true;
    upstreams_ask(&u, "two", 1);
    upstreams_run(&u, 400);
    upstreams_expect(&u, "100 a\n304 b\n324 two NOERROR\n");
    upstreams_ask(&u, "three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "500 b\n520 three NOERROR\n");
}

static void names_that_nobody_answers_for_are_not_the_servers_fault(void **state)
{
    upstreams_init(&u, 2, 1000);
    upstreams_ask(&u, "one", 1);
    upstreams_run(&u, 100);
    u.is_quiet = true;
    for (int i = 0; i < 100; i++) { /* Every second query gets no response. */
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        u.servers[0].is_silent = u.servers[1].is_silent = i % 2 == 0;
        upstreams_ask(&u, name, 1);
        upstreams_run(&u, 50);
    }
    assert_int_equal(forward_health(u.forward, 0).silent, 0);
}

/* A backup upstream is only queried in parallel with the best one, which responds long before the timeout. The backup's
 * timeouts must be counted anyway. */
static void a_dead_spare_is_seen_before_it_is_needed(void **state)
{
    upstreams_init(&u, 3, 64);
    u.is_quiet = u.servers[1].is_silent = true;
    u.servers[2].delay_ms = 150; /* Slow but healthy. */
    for (int i = 0; i < 1200; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        upstreams_ask(&u, name, 1);
        upstreams_run(&u, 50);
    }
    assert_in_range(forward_health(u.forward, 1).silent, 4, 10); /* Backoff limits the number of attempts. */
    assert_int_equal(forward_health(u.forward, 1).rtt_us, 0);
    assert_int_equal(forward_health(u.forward, 2).silent, 0);
    assert_in_range(forward_health(u.forward, 2).rtt_us, 149000, 200000);
}

static void a_server_that_recovers_is_found_beside_the_traffic(void **state)
{
    upstreams_init(&u, 2, 64);
    u.servers[0].is_silent = true;
    u.servers[1].delay_ms = 50;
    upstreams_ask(&u, "one", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "0 a\n0 b\n50 one NOERROR\n");
    upstreams_ask(&u, "two", 1);
    upstreams_run(&u, 20000);
    u.servers[0] = (struct upstream){.delay_ms = 5};
    buf_reset(&u.log);
    upstreams_ask(&u, "three", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "21000 b\n21000 a\n21005 three NOERROR\n");
    upstreams_ask(&u, "four", 1);
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "22000 a\n22005 four NOERROR\n");
}

static void one_silent_server_is_asked_again_and_again_until_the_time_is_over(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].is_silent = true;
    uint8_t packet[DNS_UDP_MAX];
    assert_int_equal(upstreams_ask_packet(&u, "www", packet, upstreams_query("www", DNS_A, 1232, packet), false, 1), 0);
    upstreams_run(&u, 5000);
    upstreams_expect(&u, "0 a\n400 a\n1200 a\n2800 a\n3984 www SERVFAIL\n");
    assert_int_equal(ede(u.reply, u.reply_len), EDE_NO_REACHABLE_AUTHORITY);
    assert_int_equal(wire_get16(u.reply), 0x1234);
    assert_int_equal(forward_next_ms(u.forward), UINT64_MAX);
}

static void nobody_who_listens_is_a_failure_at_once(void **state)
{
    upstreams_init(&u, 2, 64);
    u.servers[0] = u.servers[1] = (struct upstream){.is_closed = true, .delay_ms = 1};
    uint8_t packet[DNS_UDP_MAX];
    upstreams_ask_packet(&u, "www", packet, upstreams_query("www", DNS_A, 1232, packet), false, 1);
    upstreams_run(&u, 100);
    assert_int_equal(u.n_replies, 1);
    assert_int_equal(rcode(u.reply), DNS_SERVFAIL);
    assert_int_equal(ede(u.reply, u.reply_len), EDE_NETWORK_ERROR);
    assert_int_equal(u.n_open, 0);
}

static void a_server_without_tcp_is_asked_over_udp(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].has_no_tcp = true;
    uint8_t packet[DNS_UDP_MAX];
    upstreams_ask_packet(&u, "tcp", packet, upstreams_query("tcp", DNS_A, 0, packet), true, 1);
    upstreams_run(&u, 90);
    upstreams_ask(&u, "udp", 1);
    upstreams_run(&u, 50);
    upstreams_expect(&u, "0 a+tcp\n20 a+tcp\n40 a+tcp\n60 a+tcp\n80 tcp SERVFAIL\n90 a\n110 udp NOERROR\n");
}

/* Queries 10 new names per millisecond for 500 ms, and asserts that each query completes within `timeout_ms`. */
static void flood(struct upstream how, uint32_t timeout_ms)
{
    size_t waiting[500] = {0};
    char name[16];
    upstreams_init(&u, 1, 4096);
    u.is_quiet = true;
    u.servers[0] = how;
    u.o.timeout_ms = timeout_ms;
    forward_configure(u.forward, &u.o, u.now_ms);
    for (size_t ms = 0; ms < 500; ms++) {
        waiting[ms] = ms > 0 ? waiting[ms - 1] : 0;
        for (int i = 0; i < 10; i++) {
            snprintf(name, sizeof(name), "n%zu-%d", ms, i);
            waiting[ms] += upstreams_ask(&u, name, 1) == 0;
        }
        upstreams_run(&u, 1);
        assert_true(ms + 1 < timeout_ms || u.n_replies >= waiting[ms + 1 - timeout_ms]);
    }
    upstreams_run(&u, timeout_ms);
    assert_int_equal(u.n_replies, waiting[499]);
}

static void a_flood_that_nobody_answers_fails_in_its_time(void **state)
{
    flood((struct upstream){.is_silent = true}, 200);
}

static void who_cannot_be_reached_is_left_alone_for_a_moment(void **state)
{
    flood((struct upstream){.is_closed = true}, 200);
    assert_in_range(u.n_queries, 5, 250); /* The clients sent 5000 queries. */
    upstreams_run(&u, 100);
    u.servers[0] = (struct upstream){0};
    upstreams_ask(&u, "www", 1);
    upstreams_run(&u, 10);
    assert_int_equal(rcode(u.reply), DNS_NOERROR);
}

/* Timeouts are handled in small batches, so that the worker can answer queries for local names in between. */
static void many_that_fail_at_once_are_told_by_and_by(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_silent = true;
    char name[16];
    for (int i = 0; i < 1000; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(upstreams_ask(&u, name, 1), 0);
    }
    u.now_ms += u.o.timeout_ms;
    for (size_t told = 0; told < 1000; told = u.n_replies) {
        assert_true(forward_next_ms(u.forward) <= u.now_ms);
        forward_turn(u.forward, u.now_ms);
        assert_in_range(u.n_replies - told, 1, 8);
    }
}

static void a_late_answer_counts(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].delay_ms = 700;
    upstreams_ask(&u, "www", 1);
    upstreams_run(&u, 2000);
    upstreams_expect(&u, "0 a\n400 a\n700 www NOERROR\n");
}

static void who_cannot_help_sends_on_to_the_next_and_the_last_word_is_passed_on(void **state)
{
    upstreams_init(&u, 2, 64);
    upstreams_ask(&u, "one", 1);
    upstreams_run(&u, 100);
    buf_reset(&u.log);
    u.servers[0].rcode = DNS_SERVFAIL;
    upstreams_ask(&u, "two", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "100 a\n120 b\n140 two NOERROR\n");
    u.servers[1].rcode = DNS_REFUSED;
    upstreams_ask(&u, "three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "200 b\n220 a\n240 three SERVFAIL\n");
    u.servers[0].rcode = u.servers[1].rcode = DNS_NXDOMAIN;
    upstreams_ask(&u, "four", 1);
    upstreams_run(&u, 100);
    assert_int_equal(rcode(u.reply), DNS_NXDOMAIN);
}

/* Unbound sends header-only errors to clients that it refuses. So do servers that do not support EDNS. */
static void an_error_without_the_question_is_an_answer(void **state)
{
    static const struct {
        uint16_t rcode, n_opts;
    } cases[] = {{DNS_REFUSED, 1}, {DNS_SERVFAIL, 1}, {DNS_NOTIMP, 1}, {DNS_FORMERR, 0}};
    uint8_t packet[DNS_UDP_MAX];
    upstreams_init(&u, 2, 64);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char name[] = {'n', (char)('0' + i), '\0'};
        u.servers[0] = u.servers[1] = (struct upstream){.delay_ms = 1, .rcode = cases[i].rcode, .is_bare = true};
        assert_int_equal(upstreams_ask_packet(&u, name, packet, upstreams_query(name, DNS_A, 1232, packet), false, 1),
                         0);
        upstreams_run(&u, 10);
        assert_int_equal(u.n_replies, i + 1);
        assert_int_equal(rcode(u.reply), cases[i].rcode);
        assert_int_equal(wire_get16(u.reply + 10), cases[i].n_opts); /* FORMERR has no OPT (RFC 6891 section 7). */
    }
    buf_reset(&u.log);
    u.servers[1] = (struct upstream){.delay_ms = 1};
    upstreams_ask(&u, "www", 1);
    upstreams_run(&u, 10);
    upstreams_expect(&u, "40 a\n41 b\n42 www NOERROR\n");
    u.servers[1].is_bare = true; /* A header-only NOERROR is treated as spoofed and ignored. */
    upstreams_ask(&u, "ftp", 1);
    upstreams_run(&u, 10);
    assert_int_equal(u.n_replies, 5);
}

/* ── waiting clients ── */

static void one_question_of_many_is_one_query(void **state)
{
    upstreams_init(&u, 1, 64);
    for (uint64_t client = 0; client < 10; client++)
        assert_int_equal(upstreams_ask(&u, "www", client), 0);
    upstreams_run(&u, 100);
    assert_int_equal(u.n_replies, 10);
    assert_int_equal(u.n_queries, 1);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->merged), 9);
}

/* Otherwise an attacker could vary the case to create many outstanding queries for one name, which enables a birthday
 * attack (RFC 5452 section 5). */
static void a_name_in_all_its_spellings_is_one_query_and_all_get_theirs_back(void **state)
{
    upstreams_init(&u, 1, 128);
    u.is_quiet = true;
    for (unsigned bits = 0; bits < 64; bits++) {
        char name[] = "abc.def";
        for (unsigned i = 0; i < 6; i++)
            name[i + i / 3] ^= (char)((bits >> i & 1) << 5);
        assert_int_equal(upstreams_ask(&u, name, 1), 0);
    }
    upstreams_run(&u, 100);
    assert_int_equal(u.n_replies, 64); /* The fixture verified the letter case of each response. */
    assert_int_equal(u.n_queries, 1);
}

static void the_longest_name_comes_back_as_it_was_spelled(void **state)
{
    uint8_t asked[DNS_UDP_MAX], packet[DNS_UDP_MAX];
    char name[254] = {0};
    for (size_t i = 0; i < 253; i++)
        name[i] = i % 64 == 63 ? '.' : i % 3 == 0 ? 'A' : 'a';
    upstreams_init(&u, 1, 64);
    size_t len = upstreams_query(name, DNS_A, 0, asked);
    memcpy(packet, asked, len);
    assert_int_equal(upstreams_ask_packet(&u, "", packet, len, false, 1), 0);
    upstreams_run(&u, 100);
    assert_memory_equal(u.reply + DNS_HEADER_LEN, asked + DNS_HEADER_LEN, DNS_NAME_MAX);
}

static void a_client_gets_no_more_than_is_left(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].is_silent = true;
    char name[16];
    size_t waiting[3] = {0};
    for (int i = 0; i < 300; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        waiting[i / 100] += upstreams_ask(&u, name, (uint64_t)i / 100) == 0;
    }
    assert_int_equal(waiting[0], 32);
    assert_int_equal(waiting[1], 16);
    assert_int_equal(waiting[2], 8);
    u.is_quiet = true;
    upstreams_run(&u, 4010);
    assert_int_equal(u.n_replies, 56);
    assert_int_equal(upstreams_ask(&u, "again", 0), 0);
}

static void while_many_wait_nobody_waits_for_long(void **state)
{
    upstreams_init(&u, 1, 64);
    u.is_quiet = u.servers[0].is_silent = true;
    for (uint64_t i = 0; i < 60; i++) { /* Each query comes from a different client. */
        char name[16];
        snprintf(name, sizeof(name), "n%u", (unsigned)i);
        assert_int_equal(upstreams_ask(&u, name, i), 0);
    }
    upstreams_run(&u, 1000);
    assert_in_range(u.n_replies, 25, 30);
    upstreams_run(&u, 3000);
    assert_int_equal(u.n_replies, 60);
}

/* Each TCP query occupies an upstream socket. */
static void many_questions_over_tcp_leave_room_for_udp(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_silent = true;
    for (int i = 0; i < 2 * FORWARD_PATHS_MAX; i++) {
        uint8_t packet[DNS_UDP_MAX];
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(upstreams_ask_packet(&u, name, packet, upstreams_query(name, DNS_A, 0, packet), true, 1), 0);
    }
    u.servers[0].is_silent = false;
    upstreams_ask(&u, "www", 2);
    upstreams_run(&u, 20);
    assert_int_equal(rcode(u.reply), DNS_NOERROR);
    assert_memory_equal(u.reply + 13, "www", 3);
}

static size_t ask_over_tcp(const char *name, uint64_t client)
{
    uint8_t packet[DNS_UDP_MAX];
    return upstreams_ask_packet(&u, name, packet, upstreams_query(name, DNS_A, 0, packet), true, client);
}

/* Upstream selection must also adapt when all clients use TCP. */
static void who_is_silent_over_tcp_comes_last_there(void **state)
{
    upstreams_init(&u, 2, 256);
    u.servers[0].is_silent = true;
    ask_over_tcp("one", 1);
    upstreams_run(&u, 500);
    ask_over_tcp("two", 1);
    upstreams_run(&u, 500);
    ask_over_tcp("three", 1);
    upstreams_run(&u, 100);
    upstreams_expect(
        &u,
        "0 a+tcp\n0 b+tcp\n20 one NOERROR\n500 a+tcp\n904 b+tcp\n924 two NOERROR\n1000 b+tcp\n1020 three NOERROR\n");
}

static void many_questions_over_tcp_wait_for_their_turn(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = true;
    for (int i = 0; i < 3 * FORWARD_PATHS_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        assert_int_equal(ask_over_tcp(name, 1), 0);
    }
    upstreams_run(&u, 500);
    assert_int_equal(u.n_replies, 3 * FORWARD_PATHS_MAX);
    assert_int_equal(upstreams_count(&forward_counters(u.forward)->failed), 0);
    assert_int_equal(u.n_open, 0);
}

static void who_takes_all_paths_over_tcp_gives_some_back(void **state)
{
    upstreams_init(&u, 1, 4096);
    u.is_quiet = u.servers[0].is_silent = true;
    for (int i = 0; i < 2 * FORWARD_PATHS_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        ask_over_tcp(name, 1);
    }
    for (int i = 0; i < 40; i++) {
        char name[16];
        snprintf(name, sizeof(name), "good%d", i);
        u.servers[0].is_silent = false;
        ask_over_tcp(name, 2);
        u.servers[0].is_silent = true;
        upstreams_run(&u, 50);
        assert_int_equal(u.n_replies, i + 1);
        assert_int_equal(rcode(u.reply), DNS_NOERROR);
    }
}

static void who_goes_away_leaves_nothing_behind(void **state)
{
    upstreams_init(&u, 1, 4);
    u.servers[0].is_silent = true;
    uint8_t packet[DNS_UDP_MAX];
    for (int i = 0; i < 100; i++) {
        uint32_t waiter;
        size_t len = upstreams_query("www", (uint16_t)(i + 1), 0, packet);
        struct forward_question q = {.packet = packet, .len = len, .cap = sizeof(packet), .is_tcp = true};
        assert_int_equal(forward_ask(u.forward, &q, u.now_ms, &waiter), 0);
        forward_forget(u.forward, waiter);
    }
    assert_int_equal(u.n_open, 0);
    assert_int_equal(forward_next_ms(u.forward), UINT64_MAX);
}

static void an_answer_too_large_for_the_client_is_cut_to_a_truncated_one(void **state)
{
    upstreams_init(&u, 1, 64);
    u.servers[0].padding = 600;
    uint8_t packet[DNS_UDP_MAX];
    upstreams_ask(&u, "small", 1);
    upstreams_ask_packet(&u, "large", packet, upstreams_query("large", DNS_A, 4096, packet), false, 1);
    upstreams_ask_packet(&u, "tcp", packet, upstreams_query("tcp", DNS_A, 0, packet), true, 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n0 a\n0 a+tcp\n20 small NOERROR truncated\n20 large NOERROR\n20 tcp NOERROR\n");
}

static void nothing_is_allocated_for_a_question(void **state)
{
    upstreams_init(&u, 2, 1000);
    u.is_quiet = true;
    for (int i = 0; i < 100; i++) { /* Warm up, so that the hash tables reach their final size. */
        char name[16];
        snprintf(name, sizeof(name), "n%d", i);
        upstreams_ask(&u, name, 1);
    }
    upstreams_run(&u, 100);
    unsigned long before = heap_calls();
    for (int i = 0; i < 100; i++)
        upstreams_ask(&u, i % 2 == 0 ? "a" : "b", 1);
    upstreams_run(&u, 100);
    assert_int_equal(heap_calls(), before);
    assert_int_equal(u.n_replies, 200);
}

static void without_memory_there_is_no_forwarder_and_no_leak(void **state)
{
    upstreams_init(&u, 1, 4);
    /* The callback table is the first member of struct forward. */
    const struct forward_hooks *hooks = (const void *)u.forward;
    long live = heap_live();
    for (unsigned n = 0;; n++) {
        struct forward *f;
        heap_fail_at(n);
        int rc = forward_new(hooks, 4, 0, &f);
        if (!heap_reset()) {
            forward_free(f);
            break;
        }
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(heap_live(), live);
    }
}

/* ── routes ── */

static void domains_go_their_own_ways(void **state)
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
    upstreams_ask(&u, "www.example", 1);
    upstreams_ask(&u, "www.Corp.example", 1);
    upstreams_ask(&u, "xcorp.example", 1);
    upstreams_ask(&u, "1.0.0.10.in-addr.arpa", 1);
    upstreams_expect(&u, "0 a\n0 b\n0 a\n0 b\n");
    uint8_t packet[DNS_UDP_MAX];
    size_t len = upstreams_query("a.secret.corp.example", DNS_A, 1232, packet);
    len = upstreams_ask_packet(&u, "", packet, len, false, 1);
    assert_int_equal(rcode(packet), DNS_REFUSED);
    assert_int_equal(ede(packet, len), EDE_NOT_AUTHORITATIVE);
}

static void other_options_ask_anew_what_is_on_its_way(void **state)
{
    upstreams_init(&u, 2, 64);
    struct forward_options o = u.o;
    o.table.routes[0].servers = 1;
    u.servers[0].is_silent = true;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_ask(&u, "www", 1);
    upstreams_run(&u, 100);
    o.table.routes[0].servers = 2;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n100 b\n120 www NOERROR\n");
    upstreams_ask(&u, "ftp", 1);
    o.table.n_routes = 0;
    forward_configure(u.forward, &o, u.now_ms);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "200 b\n201 ftp SERVFAIL\n");
}

struct kept_case {
    const char *name;
    uint16_t type;
    int rcode, answers, authority;
};

static void names_of_this_host_never_leave_it(void **state)
{
    static const struct kept_case cases[] = {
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
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        uint8_t packet[DNS_UDP_MAX];
        size_t len = upstreams_query(cases[i].name, cases[i].type, 1232, packet);
        len = upstreams_ask_packet(&u, "", packet, len, false, 1);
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

#define TEST(f) cmocka_unit_test_teardown(f, finish)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_first_question_tells_how_two_servers_do),
        TEST(a_server_that_falls_silent_costs_one_client_a_moment),
        TEST(names_that_nobody_answers_for_are_not_the_servers_fault),
        TEST(a_dead_spare_is_seen_before_it_is_needed),
        TEST(a_server_that_recovers_is_found_beside_the_traffic),
        TEST(one_silent_server_is_asked_again_and_again_until_the_time_is_over),
        TEST(nobody_who_listens_is_a_failure_at_once),
        TEST(a_server_without_tcp_is_asked_over_udp),
        TEST(a_flood_that_nobody_answers_fails_in_its_time),
        TEST(who_cannot_be_reached_is_left_alone_for_a_moment),
        TEST(many_that_fail_at_once_are_told_by_and_by),
        TEST(a_late_answer_counts),
        TEST(who_cannot_help_sends_on_to_the_next_and_the_last_word_is_passed_on),
        TEST(an_error_without_the_question_is_an_answer),
        TEST(one_question_of_many_is_one_query),
        TEST(a_name_in_all_its_spellings_is_one_query_and_all_get_theirs_back),
        TEST(the_longest_name_comes_back_as_it_was_spelled),
        TEST(a_client_gets_no_more_than_is_left),
        TEST(while_many_wait_nobody_waits_for_long),
        TEST(many_questions_over_tcp_leave_room_for_udp),
        TEST(who_is_silent_over_tcp_comes_last_there),
        TEST(many_questions_over_tcp_wait_for_their_turn),
        TEST(who_takes_all_paths_over_tcp_gives_some_back),
        TEST(who_goes_away_leaves_nothing_behind),
        TEST(an_answer_too_large_for_the_client_is_cut_to_a_truncated_one),
        TEST(nothing_is_allocated_for_a_question),
        TEST(without_memory_there_is_no_forwarder_and_no_leak),
        TEST(domains_go_their_own_ways),
        TEST(other_options_ask_anew_what_is_on_its_way),
        TEST(names_of_this_host_never_leave_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
