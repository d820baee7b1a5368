/* Tests the limits and the bookkeeping of attempts and in-flight queries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/inflight.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static void setup(size_t n_upstreams, uint32_t outstanding)
{
    upstreams_init(&u, n_upstreams, outstanding);
    u.o.cache_bytes = 1 << 20;
    upstreams_configure(&u);
}

/* Lets the forwarder measure all upstreams, so that it sends no duplicates, and restarts the log. */
static void measure(size_t n_upstreams)
{
    for (size_t i = 0; i < n_upstreams; i++)
        upstreams_resolve(&u, "measure A", 40);
    buf_reset(&u.log);
    u.start_ms = u.now_ms;
}

static void set_tries(uint32_t tries)
{
    u.o.tries = tries;
    upstreams_configure(&u);
}

static void errors_are_retried_only_within_the_number_of_tries(void **state)
{
    setup(3, 8);
    set_tries(2);
    measure(3);
    for (size_t i = 0; i < 3; i++)
        u.servers[i].rcode = DNS_REFUSED;
    upstreams_resolve(&u, "www A", 100);
    upstreams_expect(&u, "0 a\n20 b\n40 www REFUSED\n");
    assert_int_equal(upstreams_counter(&u, answered), 4);
}

static void error_waits_for_an_attempt_only_until_that_times_out(void **state)
{
    setup(2, 8);
    u.servers[0].rcode = DNS_REFUSED;
    u.servers[1].delay_ms = 50;
    upstreams_resolve(&u, "one A", 104);
    upstreams_expect(&u, "0 a\n0 b\n50 one NOERROR\n");
    u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, "two A", 400);
    upstreams_expect(&u, "104 b\n304 a\n324 two REFUSED\n");
    assert_int_equal(forward_health(u.forward, 1).rtt_us, 220002); /* It has lost the race. */
}

static void error_after_a_cname_is_not_cached(void **state)
{
    setup(1, 8);
    upstreams_script(&u, 'a', "www A", "SERVFAIL | www CNAME x");
    upstreams_resolve(&u, "www A", 20);
    assert_false(upstreams_resolve(&u, "www A", 20));
}

static void error_is_replaced_by_a_stale_response(void **state)
{
    setup(1, 8);
    u.o.stale_ms = 100000;
    upstreams_configure(&u);
    upstreams_script(&u, 'a', "www A", "NOERROR | www 1 A 10.0.0.1");
    upstreams_resolve(&u, "www A", 2000);
    upstreams_script(&u, 'a', "www A", "REFUSED");
    for (uint64_t n = 1; n <= 2; n++) {
        assert_int_equal(upstreams_resolve(&u, "www A", 20), n == 2);
        upstreams_expect_response(&u, "NOERROR rd ra | www 30 A 10.0.0.1");
        assert_int_equal(upstreams_counter(&u, stale), n);
    }
}

static void closed_port_fails_all_its_attempts_and_marks_the_upstream(void **state)
{
    setup(2, 8);
    u.servers[0].is_closed = true;
    u.servers[1].delay_ms = 50;
    upstreams_resolve(&u, "www A", 100);
    upstreams_expect(&u, "0 a\n0 b\n50 www NOERROR\n"); /* The attempt at b is still live, so no other is sent. */
    assert_int_equal(upstreams_counter(&u, unreachable), 1);
    assert_int_equal(forward_health(u.forward, 0).timeouts, 1);
    forward_socket_failed(u.forward, u.queries[1].sock, u.now_ms); /* No query waits on this socket. */
    assert_int_equal(forward_health(u.forward, 1).timeouts, 0);
    assert_int_equal(u.n_open, 0);
}

static void last_attempt_is_awaited_and_times_out_once(void **state)
{
    setup(1, 8);
    set_tries(2);
    u.servers[0].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 5000);
    upstreams_expect(&u, "0 a\n400 a\n3984 www SERVFAIL\n");
    assert_int_equal(upstreams_counter(&u, timeouts), 2);
    assert_int_equal(upstreams_counter(&u, sent), 2);
}

static void duplicate_times_out_by_its_own_upstreams_estimate(void **state)
{
    setup(2, 8);
    set_tries(1);
    u.forward->upstreams[0].rtt_us = 1000;
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 300);
    assert_int_equal(upstreams_counter(&u, timeouts), 1);
    assert_int_equal(forward_health(u.forward, 0).timeouts, 1);
    assert_int_equal(forward_health(u.forward, 1).timeouts, 0);
}

static void only_the_first_attempt_is_duplicated(void **state)
{
    setup(4, 8);
    for (size_t i = 0; i < 4; i++)
        u.servers[i].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 500);
    upstreams_expect(&u, "0 a\n0 b\n400 c\n");
}

static void unusable_rewritten_response_becomes_servfail(void **state)
{
    setup(1, 8);
    upstreams_route(&u, "corp", "b")->remote_domain = packet_name("example");
    upstreams_configure(&u);
    upstreams_script(&u, 'b', "www.example A", packet_repeat("NOERROR |", "www.example A 10.0.0.#", 100));
    upstreams_resolve(&u, "www.corp A tcp", 20);
    assert_int_equal(dns_answer_count(u.response), 100);
    upstreams_resolve(&u, "www.corp A opt", 20);
    assert_true(forward_is_truncated(u.response) && dns_answer_count(u.response) == (DNS_UDP_MAX - 26) / 16);
    upstreams_resolve(&u, "www.corp A cd", 20);
    assert_true(forward_is_truncated(u.response) && dns_answer_count(u.response) == (DNS_UDP_MIN - 26) / 16);
    u.servers[1].padding = (size_t)-1;
    upstreams_resolve(&u, "www.corp A do", 20);
    upstreams_expect_response(&u, "SERVFAIL rd ra do");
}

static void name_that_is_too_long_to_rename_is_sent_as_it_is(void **state)
{
    char label[64] = "", query[300];
    memset(label, 'x', 63);
    setup(1, 8);
    upstreams_route(&u, "corp", "b")->remote_domain = packet_name(label);
    upstreams_configure(&u);
    snprintf(query, sizeof(query), "%s.%s.%s.corp A", label, label, label);
    upstreams_resolve(&u, query, 0);
    assert_string_equal(packet_query_text(u.queries[0].bytes, u.queries[0].len), query);
}

/* ── TCP sockets ── */

enum { TCP_SOCKETS = FORWARD_SOCKETS_MAX - FORWARD_TCP_FROM };

static void submit_tcp(uint64_t client, int n)
{
    static unsigned n_names;
    uint8_t packet[DNS_UDP_MAX];
    char name[32];
    for (int i = 0; i < n; i++) {
        snprintf(name, sizeof(name), "n%u", n_names++);
        assert_int_equal(
            upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, 0, packet), true, client), 0);
    }
}

static void client_with_most_tcp_sockets_loses_its_oldest(void **state)
{
    setup(1, 4096);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    submit_tcp(9, 1);
    submit_tcp(1, 1); /* Socket 1 is the oldest of client 1, once socket 0 has been replaced. */
    upstreams_run(&u, 1);
    forward_cancel(u.forward, 0);
    submit_tcp(1, 127);
    submit_tcp(2, 127);
    submit_tcp(3, 1);
    assert_int_equal(u.n_open, TCP_SOCKETS);
    size_t n_sent = u.n_queries;
    submit_tcp(2, 1); /* Taking a socket would only reverse the roles of the clients. */
    assert_int_equal(u.n_queries, n_sent);
    submit_tcp(3, 1);
    assert_int_equal(u.n_queries, n_sent + 1);
    assert_int_equal(u.queries[n_sent].sock, FORWARD_TCP_FROM + 1);
    upstreams_run(&u, 5000);
    for (size_t client = 0; client < 10; client++)
        assert_int_equal(u.forward->tcp_usage[client], 0);
}

static void query_without_a_tcp_socket_is_retried_after_50_ms(void **state)
{
    setup(1, 4096);
    u.is_quiet = true;
    submit_tcp(1, TCP_SOCKETS + 1);
    upstreams_run(&u, 55);
    assert_int_equal(u.n_queries, TCP_SOCKETS);
    upstreams_run(&u, 1);
    assert_int_equal(u.n_queries, TCP_SOCKETS + 1);
}

/* ── in-flight queries ── */

static void transports_are_not_coalesced(void **state)
{
    setup(1, 8);
    upstreams_resolve(&u, "www A", 0);
    upstreams_resolve(&u, "www A tcp", 0);
    upstreams_expect(&u, "0 a\n0 a+tcp\n");
}

static void query_continues_while_another_client_waits(void **state)
{
    setup(1, 8);
    upstreams_resolve(&u, "www A", 0);
    upstreams_resolve(&u, "WWW A", 0);
    forward_cancel(u.forward, 0);
    upstreams_run(&u, 20);
    upstreams_expect(&u, "0 a\n20 WWW NOERROR\n");
}

static void prefetch(unsigned i)
{
    char text[32];
    snprintf(text, sizeof(text), "n%u A", i);
    const struct forward_query q = packet_upstream_query(text);
    forward_start_background(u.forward, &q, &u.forward->options.table.routes[0], u.now_ms);
}

static void at_most_64_queries_run_in_the_background(void **state)
{
    setup(1, 4);
    u.servers[0].ttl_s = 60;
    for (unsigned round = 0; round < 3; round++) {
        size_t n_sent = u.n_queries;
        upstreams_resolve(&u, round == 0 ? "a A" : "b A nord", 0);
        if (!forward_is_idle(u.forward)) { /* An abandoned query counts too. */
            forward_waiter_leave(u.forward, &u.forward->waiters[0], true);
            forward_cancel(u.forward, 0);
        }
        for (unsigned i = 0; i < 200; i++)
            prefetch(100 * round + i / 2);
        assert_int_equal(u.n_queries - n_sent, 64);
        upstreams_run(&u, 20);
    }
    for (unsigned i = 0; i < 64; i++)
        prefetch(1000 + i);
    upstreams_resolve(&u, "c A", 0);
    forward_waiter_leave(u.forward, &u.forward->waiters[0], true);
    forward_cancel(u.forward, 0);
    upstreams_run(&u, 20);
    assert_true(upstreams_resolve(&u, "a A", 0));
    assert_false(upstreams_resolve(&u, "c A", 0));
}

static void prefetch_outlives_a_client_that_joined_it(void **state)
{
    const struct forward_query q = packet_upstream_query("n1 A");
    setup(1, 4);
    u.servers[0].ttl_s = 60;
    forward_start_background(u.forward, &q, NULL, u.now_ms);
    assert_int_equal(upstreams_counter(&u, prefetched), 0);
    prefetch(1);
    upstreams_resolve(&u, "n1 A", 0);
    forward_cancel(u.forward, 0);
    upstreams_run(&u, 20);
    assert_true(upstreams_resolve(&u, "n1 A", 0));
}

static void chase_timeouts_are_handled_in_batches(void **state)
{
    char name[32];
    setup(1, 64);
    u.is_partial = u.may_recurse = u.servers[0].is_unresponsive = true;
    for (int i = 0; i < 9; i++) {
        snprintf(name, sizeof(name), "%d.0.0.10.in-addr.arpa", i);
        upstreams_submit(&u, name, 1);
    }
    forward_tick(u.forward, u.now_ms + 304);
    assert_int_equal(u.n_responses, 8);
}

static void reload_restarts_the_attempts_and_closes_the_sockets(void **state)
{
    setup(1, 8);
    u.servers[0].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 1208);
    set_tries(2);
    assert_int_equal(u.n_open, 1);
    upstreams_run(&u, 3000);
    upstreams_expect(&u, "0 a\n400 a\n1200 a\n1208 a\n1608 a\n3984 www SERVFAIL\n");
}

/* ── unmatched packets ── */

/* Sends `n` packets that match no attempt to the socket of the latest query. */
static void forge(int n, size_t len)
{
    const struct upstream_query *q = &u.queries[u.n_queries - 1];
    uint8_t packet[DNS_HEADER_LEN] = {0};
    wire_put16(packet, wire_get16(q->bytes) + 1);
    for (int i = 0; i < n; i++)
        upstreams_inject(&u, q, packet, len);
}

static void sixteenth_unmatched_packet_forces_tcp(void **state)
{
    setup(1, 8);
    upstreams_resolve(&u, "www A", 0);
    forge(15, DNS_HEADER_LEN);
    upstreams_expect(&u, "0 a\n");
    forge(1, 0);
    upstreams_expect(&u, "0 a+tcp\n");
    assert_int_equal(u.n_open, 1);
    assert_int_equal(upstreams_counter(&u, unmatched_responses), 16);
    assert_int_equal(upstreams_counter(&u, spoofing_suspected), 1);
    upstreams_run(&u, 20);
    upstreams_resolve(&u, "ftp A", 0);
    upstreams_expect(&u, "20 www NOERROR\n20 a\n");
}

static void spoofed_query_moves_on_if_tcp_cannot_be_opened(void **state)
{
    setup(1, 8);
    upstreams_resolve(&u, "www A", 0);
    u.cannot_open = true;
    forge(16, DNS_HEADER_LEN);
    upstreams_run(&u, 8);
    upstreams_expect_response(&u, "SERVFAIL rd ra");
}

static void each_abandoned_attempt_excuses_one_late_packet(void **state)
{
    setup(1, 8);
    set_tries(1);
    u.servers[0].is_unresponsive = true;
    upstreams_resolve(&u, "www A", 4000);
    assert_int_equal(forward_health(u.forward, 0).timeouts, 1);
    forge(16, DNS_HEADER_LEN);
    assert_int_equal(forward_health(u.forward, 0).timeouts, 0);
    assert_int_equal(upstreams_counter(&u, spoofing_suspected), 0);
    forge(1, DNS_HEADER_LEN);
    assert_int_equal(upstreams_counter(&u, spoofing_suspected), 1);
}

/* Makes all further queries share the upstream's active sockets, by keeping an attempt open on each. */
static void share_sockets(void)
{
    char query[32];
    setup(1, 256);
    u.o.udp_sockets = 0;
    set_tries(1);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    for (int i = 0; u.n_open < FORWARD_UDP_SOCKETS; i++) {
        snprintf(query, sizeof(query), "slow%d A", i);
        upstreams_resolve(&u, query, 0);
    }
    u.servers[0].is_unresponsive = false;
}

static void duplicates_of_the_last_32_responses_are_ignored(void **state)
{
    char query[32];
    share_sockets();
    u.servers[0].delay_ms = 1;
    for (int i = 0; i < 400; i++) {
        snprintf(query, sizeof(query), "n%d A", i);
        upstreams_resolve(&u, query, 1);
    }
    const struct forward_socket *socket = &u.forward->sockets[0];
    uint32_t n = 0;
    for (size_t i = u.n_queries; n < 33; i--) {
        const struct upstream_query *q = &u.queries[i - 1];
        if (q->sock != 0)
            continue;
        assert_int_equal(socket->n_unmatched, 0);
        upstreams_inject(&u, q, q->bytes, DNS_HEADER_LEN);
        n++;
    }
    assert_int_equal(socket->n_unmatched, 1);
    uint8_t header[DNS_HEADER_LEN] = {0};
    wire_put16(header, socket->recent_ids[0]);
    upstreams_inject(&u, &(struct upstream_query){.sock = 0}, header, sizeof(header) - 1);
    assert_int_equal(socket->n_unmatched, 2);
}

static void open_attempts_on_a_socket_have_different_ids(void **state)
{
    share_sockets();
    const struct upstream_query *sent = &u.queries[u.n_queries];
    const struct rng start = u.rng;
    upstreams_resolve(&u, "one A", 0);
    u.rng = start; /* The same socket and the same ID are drawn again. */
    upstreams_resolve(&u, "two A", 0);
    assert_int_equal(sent[0].sock, sent[1].sock);
    assert_memory_not_equal(sent[0].bytes, sent[1].bytes, 2);
}

static bool ends_between_records(const struct packet *p, size_t len)
{
    struct dns_records r = {.packet = p->bytes, .len = p->len, .at = p->question_end};
    while (r.at < len)
        assert_true(dns_records_next(&r));
    return r.at == len;
}

static void every_prefix_of_a_response_is_handled(void **state)
{
    const char *response = "NOERROR ede=3 | www CNAME x, x A 10.0.0.1 | . SOA | y A 10.0.0.2";
    setup(1, 8);
    u.is_quiet = u.servers[0].is_unresponsive = true;
    const size_t full_len = packet_response("www A opt", response)->len;
    for (size_t len = 0; len <= full_len; len++) {
        u.o.timeout_ms++; /* Flushes the cache. */
        upstreams_configure(&u);
        upstreams_resolve(&u, "www A opt", 0);
        const struct upstream_query *q = &u.queries[u.n_queries - 1];
        const struct packet *p = packet_respond(q->bytes, response);
        upstreams_inject(&u, q, p->bytes, len);
        if (len < p->question_end)
            assert_int_equal(u.response_len, 0);
        else if (ends_between_records(p, len))
            assert_int_equal(u.response_len, len);
        else
            upstreams_expect_response(&u, "SERVFAIL rd ra opt");
        if (!forward_is_idle(u.forward))
            forward_cancel(u.forward, 0);
    }
}

static void hash_tables_have_a_random_key(void **state)
{
    setup(1, 8);
    assert_int_not_equal(u.forward->key, 0);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(errors_are_retried_only_within_the_number_of_tries),
        TEST(error_waits_for_an_attempt_only_until_that_times_out),
        TEST(error_after_a_cname_is_not_cached),
        TEST(error_is_replaced_by_a_stale_response),
        TEST(closed_port_fails_all_its_attempts_and_marks_the_upstream),
        TEST(last_attempt_is_awaited_and_times_out_once),
        TEST(duplicate_times_out_by_its_own_upstreams_estimate),
        TEST(only_the_first_attempt_is_duplicated),
        TEST(unusable_rewritten_response_becomes_servfail),
        TEST(name_that_is_too_long_to_rename_is_sent_as_it_is),
        TEST(client_with_most_tcp_sockets_loses_its_oldest),
        TEST(query_without_a_tcp_socket_is_retried_after_50_ms),
        TEST(transports_are_not_coalesced),
        TEST(query_continues_while_another_client_waits),
        TEST(at_most_64_queries_run_in_the_background),
        TEST(prefetch_outlives_a_client_that_joined_it),
        TEST(chase_timeouts_are_handled_in_batches),
        TEST(reload_restarts_the_attempts_and_closes_the_sockets),
        TEST(sixteenth_unmatched_packet_forces_tcp),
        TEST(spoofed_query_moves_on_if_tcp_cannot_be_opened),
        TEST(each_abandoned_attempt_excuses_one_late_packet),
        TEST(duplicates_of_the_last_32_responses_are_ignored),
        TEST(open_attempts_on_a_socket_have_different_ids),
        TEST(every_prefix_of_a_response_is_handled),
        TEST(hash_tables_have_a_random_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
