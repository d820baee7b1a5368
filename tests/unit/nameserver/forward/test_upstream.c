/* Tests the estimates of an upstream's health and the handling of its sockets, by reporting events directly. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/upstream.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

enum { A, B, C };
enum { UDP_SOCKET = 100, TCP_SOCKET = 300 };

static struct forward *f;

static void setup(void)
{
    upstreams_init(&u, 3, 4);
    f = u.forward;
    f->sockets[TCP_SOCKET].is_tcp = true;
}

static struct forward_attempt attempt_of(uint8_t server, uint16_t sock, uint64_t age_ms)
{
    return (struct forward_attempt){.server = server, .sock = sock, .sent_ms = u.now_ms - age_ms};
}

static void respond(uint8_t server, uint16_t sock, uint16_t error, uint64_t rtt_ms)
{
    const struct forward_attempt attempt = attempt_of(server, sock, rtt_ms);
    forward_server_responded(f, &attempt, error, u.now_ms);
}

static void time_out(uint8_t server, int times)
{
    for (int i = 0; i < times; i++)
        forward_server_timed_out(f, server, u.now_ms, u.now_ms);
}

static void retransmission_timeout_follows_rfc_6298(void **state)
{
    setup();
    assert_int_equal(forward_server_rto_ms(f, A), 400);
    respond(A, UDP_SOCKET, 0, 160);
    assert_int_equal(forward_health(f, A).rtt_us, 160001);
    assert_int_equal(forward_server_rto_ms(f, A), 160 + 4 * 80);
    respond(A, UDP_SOCKET, 0, 320);
    assert_int_equal(forward_health(f, A).rtt_us, 180001);
    assert_int_equal(forward_server_rto_ms(f, A), 180 + 4 * 100);
    respond(A, UDP_SOCKET, 0, 100);
    assert_int_equal(forward_server_rto_ms(f, A), 170 + 4 * 95);
    respond(A, TCP_SOCKET, 0, 900); /* This time includes the handshake. */
    assert_int_equal(forward_health(f, A).rtt_us, 170001);
    respond(B, UDP_SOCKET, 0, 0);
    assert_int_equal(forward_server_rto_ms(f, B), 200);
    respond(C, UDP_SOCKET, 0, 70000);
    assert_int_equal(forward_health(f, C).rtt_us, 60000001);
    assert_int_equal(forward_server_rto_ms(f, C), 1000);
}

static void rank_adds_penalties_to_the_round_trip_time(void **state)
{
    setup();
    assert_int_equal(forward_server_best(f, 6, false), B); /* Of equals, the first wins. */
    respond(B, UDP_SOCKET, 0, 400);
    assert_int_equal(forward_server_best(f, 7, false), A); /* An unmeasured upstream counts as 400 ms. */
    respond(C, UDP_SOCKET, 0, 320);
    respond(C, TCP_SOCKET, DNS_REFUSED, 0);
    assert_int_equal(forward_server_best(f, 7, false), C);
    respond(C, TCP_SOCKET, DNS_SERVFAIL, 0);
    assert_int_equal(forward_server_best(f, 7, false), A);
    f->upstreams[A].tcp_timeouts = 1;
    assert_int_equal(forward_server_best(f, 7, false), A);
    assert_int_equal(forward_server_best(f, 7, true), B);
    time_out(B, 2);
    assert_int_equal(forward_server_best(f, 3, true), A);
    respond(A, TCP_SOCKET, 0, 0);
    assert_int_equal(forward_server_best(f, 7, true), A);
}

static void consecutive_errors_are_counted_up_to_twenty(void **state)
{
    setup();
    for (uint32_t i = 1; i <= 21; i++) {
        respond(A, UDP_SOCKET, DNS_REFUSED, 1);
        assert_int_equal(forward_health(f, A).errors, i <= 20 ? i : 20);
    }
    assert_int_equal(forward_health(f, A).rcode, DNS_REFUSED);
    respond(A, UDP_SOCKET, 0, 1);
    assert_int_equal(forward_health(f, A).errors, 0);
}

static void set_is_down_after_two_timeouts_that_include_every_member(void **state)
{
    setup();
    time_out(A, 1);
    assert_false(forward_servers_are_down(f, 1, false));
    time_out(B, 1);
    assert_true(forward_servers_are_down(f, 3, false));
    assert_false(forward_servers_are_down(f, 7, false));
}

static void recheck_backs_off_from_one_to_thirty_seconds(void **state)
{
    static const uint64_t intervals_ms[] = {10000, 1000, 2000, 4000, 8000, 16000, 30000, 30000};
    setup();
    assert_int_equal(forward_server_to_recheck(f, 6, 1), B);
    forward_server_queried(f, B, u.now_ms);
    assert_int_equal(forward_server_to_recheck(f, 6, u.now_ms), C);
    for (size_t i = 0; i < sizeof(intervals_ms) / sizeof(intervals_ms[0]); i++) {
        assert_int_equal(forward_server_to_recheck(f, 2, u.now_ms + intervals_ms[i] - 1), -1);
        assert_int_equal(forward_server_to_recheck(f, 2, u.now_ms + intervals_ms[i]), B);
        time_out(B, 1);
    }
    forward_server_queried(f, C, u.now_ms + 5);
    assert_int_equal(forward_servers_idle_ms(f, 7, u.now_ms + 7), 2);
    assert_int_equal(forward_servers_idle_ms(f, 3, u.now_ms + 7), 7);
}

static void timeout_counts_only_if_nothing_was_observed_since_the_query(void **state)
{
    setup();
    respond(A, UDP_SOCKET, 0, 1);
    forward_server_timed_out(f, A, u.now_ms - 1, u.now_ms + 200);
    assert_int_equal(forward_health(f, A).timeouts, 0);
    forward_server_timed_out(f, A, u.now_ms, u.now_ms + 200);
    forward_server_timed_out(f, A, u.now_ms + 1, u.now_ms + 201);
    assert_int_equal(forward_health(f, A).timeouts, 1);
}

static void unanswered_query_is_noticed_at_the_next_one(void **state)
{
    setup();
    f->upstreams[A].sent_ms = u.now_ms;
    forward_server_queried(f, A, u.now_ms + 399);
    assert_int_equal(forward_health(f, A).timeouts, 0);
    forward_server_queried(f, A, u.now_ms + 400);
    assert_int_equal(forward_health(f, A).timeouts, 1);
    f->upstreams[B].sent_ms = u.now_ms;
    respond(B, UDP_SOCKET, 0, 0);
    forward_server_queried(f, B, u.now_ms + 1000);
    assert_int_equal(forward_health(f, B).timeouts, 0);
}

static void late_response_shows_life_and_gives_a_first_estimate(void **state)
{
    setup();
    f->upstreams[A].sent_ms = f->upstreams[A].waiting_since_ms = u.now_ms;
    time_out(A, 2);
    forward_server_late_response(f, A, u.now_ms + 700);
    forward_server_late_response(f, A, u.now_ms + 900);
    forward_server_timed_out(f, A, u.now_ms + 800, u.now_ms + 1000);
    assert_int_equal(forward_health(f, A).timeouts, 0);
    assert_int_equal(forward_health(f, A).rtt_us, 700001);
    assert_int_equal(f->upstreams[A].waiting_since_ms, 0);
}

static uint32_t rtt_after_losing(uint16_t sock, uint64_t age_ms)
{
    const struct forward_attempt attempt = attempt_of(A, sock, age_ms);
    forward_server_lost_race(f, &attempt, u.now_ms);
    return forward_health(f, A).rtt_us;
}

static void lost_race_only_raises_a_known_udp_estimate(void **state)
{
    setup();
    assert_int_equal(rtt_after_losing(UDP_SOCKET, 30), 0);
    respond(A, UDP_SOCKET, 0, 20);
    assert_int_equal(rtt_after_losing(UDP_SOCKET, 10), 20001);
    assert_int_equal(rtt_after_losing(TCP_SOCKET, 30), 20001);
    assert_int_equal(rtt_after_losing(UDP_SOCKET, 30), 30002);
}

static void reassigned_slot_forgets_its_server(void **state)
{
    setup();
    struct forward_upstream fresh;
    memcpy(&fresh, &f->upstreams[A], sizeof(fresh));
    forward_socket_get(f, A, false, u.now_ms);
    uint16_t other = forward_socket_get(f, B, false, u.now_ms);
    respond(A, UDP_SOCKET, DNS_REFUSED, 10);
    time_out(A, 1);
    struct forward_upstream *a = &f->upstreams[A];
    a->rcode = 0; /* It means nothing without errors. */
    a->tcp_timeouts = 1;
    a->tried_ms = a->sent_ms = a->unreachable_ms = a->probed_ms = 1;
    a->waiting_since_ms = 1;
    forward_server_assign(f, A, &fresh.server);
    assert_memory_equal(a, &fresh, sizeof(fresh));
    assert_true(u.n_open == 1 && u.sockets[other].is_open);
}

static void submit_distinct(int first, int n)
{
    char query[32];
    for (int i = first; i < first + n; i++) {
        snprintf(query, sizeof(query), "n%d A", i);
        upstreams_resolve(&u, query, 0);
    }
}

static void each_query_has_a_socket_until_it_is_answered(void **state)
{
    upstreams_init(&u, 1, 1024);
    submit_distinct(0, FORWARD_UDP_SOCKETS_MAX);
    assert_int_equal(u.n_opened, FORWARD_UDP_SOCKETS_MAX);
    assert_int_equal(u.n_open, FORWARD_UDP_SOCKETS_MAX);
    upstreams_run(&u, 20);
    assert_int_equal(u.n_open, 0);
    submit_distinct(0, FORWARD_UDP_SOCKETS_MAX);
    assert_int_equal(u.n_opened, 2 * FORWARD_UDP_SOCKETS_MAX);
}

static void sockets_are_shared_under_load_and_still_replaced(void **state)
{
    enum { OPEN_MAX = FORWARD_UDP_SOCKETS_MAX + FORWARD_UDP_SOCKETS, ROUNDS = 200, PER_MS = 20 };
    upstreams_init(&u, 1, 1024);
    for (int i = 0; i < ROUNDS; i++) { /* 400 queries are in flight. */
        submit_distinct(i * PER_MS, PER_MS);
        assert_in_range(u.n_open, 1, OPEN_MAX);
        upstreams_run(&u, 1);
    }
    assert_in_range(u.n_opened, 5 * OPEN_MAX, ROUNDS * PER_MS / 2);
    upstreams_run(&u, 20);
    assert_int_equal(u.n_responses, ROUNDS * PER_MS);
    assert_int_equal(upstreams_counter(&u, sent), ROUNDS * PER_MS);
    assert_int_equal(u.n_open, 0);
}

static void busy_sockets_are_replaced_at_a_limited_rate(void **state)
{
    enum { BURST = 1000, PER_MS = 5, ROUNDS = 400 };
    upstreams_init(&u, 1, 1024);
    submit_distinct(0, 1);
    upstreams_run(&u, 5000); /* Idle time earns no more than the burst. */
    u.n_opened = 0;
    for (int i = 0; i < ROUNDS; i++) { /* 100 queries are in flight. */
        submit_distinct(i * PER_MS, PER_MS);
        upstreams_run(&u, 1);
    }
    assert_in_range(u.n_opened, BURST + ROUNDS - 1, BURST + ROUNDS + FORWARD_UDP_SOCKETS);
}

static void socket_is_shared_if_no_other_can_be_opened(void **state)
{
    upstreams_init(&u, 1, 1024);
    submit_distinct(0, 100);
    u.cannot_open = true;
    submit_distinct(100, 100);
    assert_int_equal(upstreams_counter(&u, sent), 200);
}

static void socket_that_awaits_a_late_response_is_not_reused(void **state)
{
    upstreams_init(&u, 1, 8);
    u.o.udp_sockets = 0;
    u.o.tries = 1;
    upstreams_configure(&u);
    u.servers[0].is_unresponsive = true;
    for (int i = 0; i < 100; i++)
        upstreams_resolve(&u, "www A", 6000);
    assert_int_equal(u.n_opened, 100);
    assert_int_equal(u.n_open, FORWARD_UDP_SOCKETS);
}

static void socket_may_be_unavailable(void **state)
{
    setup();
    u.cannot_open = true;
    assert_int_equal(forward_socket_get(f, A, false, u.now_ms), FORWARD_NO_SOCKET);
    upstreams_resolve(&u, "www A opt", 8);
    upstreams_expect_response(&u, "SERVFAIL rd ra opt ede=23");
    u.cannot_open = false;
    for (uint16_t sock = FORWARD_TCP_FROM; sock < FORWARD_SOCKETS_MAX; sock++)
        assert_int_equal(forward_socket_get(f, A, true, u.now_ms), sock);
    assert_int_equal(forward_socket_get(f, A, true, u.now_ms), FORWARD_NO_SOCKET);
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(retransmission_timeout_follows_rfc_6298),
        TEST(rank_adds_penalties_to_the_round_trip_time),
        TEST(consecutive_errors_are_counted_up_to_twenty),
        TEST(set_is_down_after_two_timeouts_that_include_every_member),
        TEST(recheck_backs_off_from_one_to_thirty_seconds),
        TEST(timeout_counts_only_if_nothing_was_observed_since_the_query),
        TEST(unanswered_query_is_noticed_at_the_next_one),
        TEST(late_response_shows_life_and_gives_a_first_estimate),
        TEST(lost_race_only_raises_a_known_udp_estimate),
        TEST(reassigned_slot_forgets_its_server),
        TEST(each_query_has_a_socket_until_it_is_answered),
        TEST(sockets_are_shared_under_load_and_still_replaced),
        TEST(busy_sockets_are_replaced_at_a_limited_rate),
        TEST(socket_is_shared_if_no_other_can_be_opened),
        TEST(socket_that_awaits_a_late_response_is_not_reused),
        TEST(socket_may_be_unavailable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
