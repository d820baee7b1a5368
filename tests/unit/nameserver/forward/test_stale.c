/* Tests on virtual time how the forwarder treats rollcall servers whose responses have the stale mark. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/stale_mark.h"
#include "tests/unit/nameserver/forward/upstreams.h"

#define WEB        "web.s A"
#define OLD_RECORD " | web.s 1 A 10.0.0.1"
#define NEW_RECORD " | web.s 1 A 10.0.0.2"
#define STALE      "NOERROR aa ede=3" OLD_RECORD
#define CURRENT    "NOERROR aa opt" NEW_RECORD
#define GETS_OLD   "NOERROR aa rd ra" OLD_RECORD
#define GETS_NEW   "NOERROR aa rd ra" NEW_RECORD

enum { A, B, C };

static struct upstreams u;

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

/* Sets the response of these upstreams to all queries for web.s. */
static void respond(const char *servers, const char *response)
{
    for (; *servers != '\0'; servers++)
        upstreams_script(&u, *servers, "web.s", response);
}

static void begin_log(void)
{
    buf_reset(&u.log);
    u.start_ms = u.now_ms;
}

/* Repeats a query every 100 ms, and returns how many of the responses were not `expected` after that time. */
static unsigned count_other_responses(const char *query, unsigned seconds, const char *expected)
{
    unsigned n = 0;
    for (unsigned i = 0; i < seconds * 10; i++) {
        upstreams_resolve(&u, query, 100);
        n += strcmp(upstreams_response_text(&u), expected) != 0;
    }
    begin_log();
    return n;
}

static size_t count_queries(uint8_t server, size_t since)
{
    size_t n = 0;
    for (size_t i = since; i < u.n_queries; i++)
        n += u.queries[i].server == server;
    return n;
}

/* The servers a, b and c are current, at a distance of 2, 10 and 20 ms. */
static void set_up_servers(void)
{
    u.servers[A].delay_ms = 2;
    u.servers[B].delay_ms = 10;
    upstreams_configure(&u);
    respond("abc", CURRENT);
}

static void set_up_resolver(void)
{
    upstreams_init(&u, 3, 64);
    upstreams_route(&u, "s", "abc")->is_live = 1;
    set_up_servers();
    assert_int_equal(count_other_responses(WEB, 1, GETS_NEW), 0);
}

/* This cluster has the domain s, and calls the other one dc2.s. */
static void set_up_cluster(void)
{
    upstreams_init(&u, 3, 64);
    struct forward_route *route = upstreams_route(&u, "dc2.s", "abc");
    route->is_cluster = 1;
    route->remote_domain = packet_name("s");
    u.local_domain = "s";
    u.o.cache_bytes = 1 << 20;
    set_up_servers();
}

static void stale_response_gives_way_to_a_current_one(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect_response(&u, GETS_NEW);
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect(&u, "0 a\n2 b\n2 c\n12 web.s NOERROR\n100 b\n110 web.s NOERROR\n");
    assert_true(forward_health(u.forward, A).is_stale);
    assert_false(forward_health(u.forward, B).is_stale);

    size_t since = u.n_queries;
    assert_int_equal(count_other_responses(WEB, 60, GETS_NEW), 0);
    assert_in_range(count_queries(A, since), 5, 6);
}

static void every_kind_of_stale_response_gives_way(void **state)
{
    static const char *const responses[] = {STALE, "NXDOMAIN aa ede=3 | | s SOA", "NOERROR aa ede=3 | | s SOA",
                                            "NOERROR aa tc ede=3", "NOERROR aa nsid ede=3" OLD_RECORD};
    static const char *const queries[] = {WEB, WEB " opt", WEB " tcp", WEB " opt tcp"};
    for (size_t r = 0; r < sizeof(responses) / sizeof(*responses); r++) {
        for (size_t q = 0; q < sizeof(queries) / sizeof(*queries); q++) {
            set_up_resolver();
            respond("a", responses[r]);
            bool has_opt = strstr(queries[q], "opt") != NULL;
            const char *expected = has_opt ? "NOERROR aa rd ra opt" NEW_RECORD : GETS_NEW;
            assert_int_equal(count_other_responses(queries[q], 15, expected), 0);
            upstreams_fini(&u);
        }
    }
}

static void coalesced_clients_all_get_the_current_response(void **state)
{
    set_up_resolver();
    respond("a", "NXDOMAIN aa ede=3");
    upstreams_resolve(&u, WEB, 5);
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect(&u, "0 a\n2 b\n2 c\n12 web.s NOERROR\n12 web.s NOERROR\n");
}

static void recovered_server_is_used_again(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    assert_int_equal(count_other_responses(WEB, 5, GETS_NEW), 0);
    respond("a", CURRENT);
    assert_int_equal(count_other_responses(WEB, 10, GETS_NEW), 0);
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect(&u, "0 a\n2 web.s NOERROR\n");
}

static void outage_costs_neither_time_nor_queries(void **state)
{
    set_up_resolver();
    size_t since = u.n_queries;
    assert_int_equal(count_other_responses(WEB, 60, GETS_NEW), 0);
    size_t n_usual = u.n_queries - since;

    respond("abc", STALE);
    since = u.n_queries;
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect_response(&u, GETS_OLD);
    for (int i = 1; i < 600; i++) {
        upstreams_resolve(&u, WEB, u.servers[A].delay_ms);
        upstreams_expect_response(&u, GETS_OLD);
        upstreams_run(&u, 100 - u.servers[A].delay_ms);
    }
    assert_in_range(u.n_queries - since, 600, n_usual + 2);
    upstreams_resolve(&u, WEB " opt", 100);
    upstreams_expect_response(&u, "NOERROR aa rd ra opt ede=3" OLD_RECORD);
}

/* Its responses lose every race. Over TCP they are not even read. */
static void distant_server_that_recovers_first_is_found(void **state)
{
    static const char *const queries[] = {WEB, WEB " tcp"};
    for (size_t q = 0; q < 2; q++) {
        set_up_resolver();
        respond("abc", STALE);
        assert_int_equal(count_other_responses(queries[q], 1, GETS_OLD), 0);
        respond("c", CURRENT);
        count_other_responses(queries[q], 12, GETS_NEW);
        assert_int_equal(count_other_responses(queries[q], 30, GETS_NEW), 0);
        upstreams_fini(&u);
    }
}

static void rare_lookup_does_not_rely_on_an_old_outage(void **state)
{
    set_up_resolver();
    respond("abc", STALE);
    upstreams_resolve(&u, WEB, 60000);
    respond("c", CURRENT);
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect_response(&u, GETS_NEW);
}

static void only_reachable_server_is_used_although_stale(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    u.servers[B].is_unresponsive = u.servers[C].is_unresponsive = true;
    for (int i = 0; i < 2; i++) { /* One timeout may be a lost packet. */
        upstreams_resolve(&u, WEB, 300);
        upstreams_expect_response(&u, GETS_OLD);
    }
    assert_int_equal(count_other_responses(WEB, 120, GETS_OLD), 0);

    u.servers[C].is_unresponsive = false;
    count_other_responses(WEB, 31, GETS_NEW);
    assert_int_equal(count_other_responses(WEB, 10, GETS_NEW), 0);
}

/* The retransmission timeouts of b and c are longer than a query may take. */
static void set_up_with_distant_servers(void)
{
    upstreams_init(&u, 3, 64);
    upstreams_route(&u, "s", "abc")->is_live = 1;
    set_up_servers();
    u.servers[B].delay_ms = u.servers[C].delay_ms = 350;
    upstreams_resolve(&u, WEB, 700);
    upstreams_resolve(&u, WEB, 700);
    respond("a", STALE);
}

static void distant_dead_servers_are_not_awaited_for_ever(void **state)
{
    set_up_with_distant_servers();
    u.servers[B].is_unresponsive = u.servers[C].is_unresponsive = true;
    for (int i = 0; i < 2; i++) {
        upstreams_resolve(&u, WEB, 700);
        upstreams_expect_response(&u, GETS_OLD);
    }
    assert_int_equal(count_other_responses(WEB, 10, GETS_OLD), 0);
}

static void stale_server_takes_over_when_the_distant_ones_die(void **state)
{
    set_up_with_distant_servers();
    upstreams_resolve(&u, WEB, 700);
    upstreams_expect_response(&u, GETS_NEW);
    u.servers[B].is_unresponsive = u.servers[C].is_unresponsive = true;
    count_other_responses(WEB, 10, GETS_OLD);
    assert_int_equal(count_other_responses(WEB, 10, GETS_OLD), 0);
}

static void closed_ports_cause_no_wait(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    u.servers[B].is_closed = u.servers[C].is_closed = true;
    assert_int_equal(count_other_responses(WEB, 30, GETS_OLD), 0);
}

static void lost_packet_does_not_write_a_current_server_off(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    u.servers[C].is_closed = true;
    assert_int_equal(count_other_responses(WEB, 1, GETS_NEW), 0);
    u.servers[B].is_unresponsive = true;
    upstreams_resolve(&u, WEB, 300);
    upstreams_expect_response(&u, GETS_OLD);
    u.servers[B].is_unresponsive = false;
    assert_int_equal(count_other_responses(WEB, 1, GETS_NEW), 0);
}

static void current_server_on_another_continent_is_awaited(void **state)
{
    set_up_resolver();
    u.servers[B].delay_ms = u.servers[C].delay_ms = 300;
    respond("a", STALE);
    for (int i = 0; i < 100; i++) {
        upstreams_resolve(&u, WEB, 700);
        if (i > 3) /* The distance has to be measured. */
            upstreams_expect_response(&u, GETS_NEW);
    }
}

static void server_without_a_registry_is_no_alternative(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    respond("b", "SERVFAIL ede=14");
    respond("c", "REFUSED opt");
    size_t since = u.n_queries;
    assert_int_equal(count_other_responses(WEB, 60, GETS_OLD), 0);
    assert_in_range(u.n_queries - since, 600, 620);
}

static void failure_of_one_name_does_not_write_a_current_server_off(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    upstreams_script(&u, 'a', "far.s", "NOERROR aa ede=3");
    upstreams_script(&u, 'b', "far.s", "SERVFAIL ede=22");
    upstreams_script(&u, 'c', "far.s", "SERVFAIL ede=22");
    assert_int_equal(count_other_responses("far.s A", 3, "NOERROR aa rd ra"), 0);
    assert_int_equal(count_other_responses(WEB, 1, GETS_NEW), 0);
}

static void mark_for_an_outside_name_changes_nothing(void **state)
{
    set_up_resolver();
    respond("a", "NOERROR ede=3" OLD_RECORD); /* From the cache of a server that forwards the domain. */
    upstreams_resolve(&u, WEB " opt", 100);
    upstreams_expect_response(&u, "NOERROR rd ra opt ede=3" OLD_RECORD);
    upstreams_script(&u, 'a', "example A", "NOERROR aa ede=3");
    upstreams_resolve(&u, "example A opt", 100);
    upstreams_expect(&u, "0 a\n2 web.s NOERROR\n100 a\n102 example NOERROR\n");
    assert_false(forward_health(u.forward, A).is_stale);
}

static void stale_server_still_resolves_outside_names(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    count_other_responses(WEB, 1, GETS_NEW);
    u.is_verbose = true;
    upstreams_resolve(&u, "example A", 100);
    upstreams_expect(&u, "0 a example A\n2 example NOERROR\n");
}

static void added_opt_leaves_the_records_their_room(void **state)
{
    set_up_resolver();
    upstreams_resolve(&u, WEB, 100);
    const struct upstream_query *sent = &u.queries[u.n_queries - 1];
    struct parsed_query q;
    query_parse(&q, sent->bytes, sent->len, sizeof(sent->bytes));
    assert_int_equal(query_udp_limit(&q), DNS_UDP_MIN + DNS_OPT_LEN);
}

static void upstream_without_edns_is_asked_again_without_it(void **state)
{
    set_up_resolver();
    respond("a", "NOERROR aa" OLD_RECORD);
    upstreams_script(&u, 'a', "web.s A opt", "FORMERR");
    upstreams_resolve(&u, WEB, 100);
    upstreams_expect(&u, "0 a\n2 a\n4 web.s NOERROR\n");
    upstreams_expect_response(&u, GETS_OLD);
}

static void reload_drops_a_held_response(void **state)
{
    set_up_resolver();
    respond("a", STALE);
    upstreams_resolve(&u, WEB, 5);
    u.o.table.routes[1].servers = 1 << C;
    upstreams_configure(&u);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n2 b\n2 c\n5 c\n25 web.s NOERROR\n");
    upstreams_expect_response(&u, GETS_NEW);
}

static void other_cluster_is_asked_at_a_current_server(void **state)
{
    static const struct failover_list failover = {.clusters = {1}, .ttl_s = 5, .apex_len = 3};
    set_up_cluster();
    respond("a", STALE);
    upstreams_resolve(&u, "web.dc2.s A", 100);
    upstreams_expect_response(&u, "NOERROR aa rd ra | web.dc2.s 1 A 10.0.0.2");
    u.failover = &failover;
    assert_int_equal(count_other_responses(WEB, 30, GETS_NEW), 0);
}

static void mark_of_another_cluster_is_not_passed_on_as_this_servers(void **state)
{
    static const struct failover_list failover = {.clusters = {1}, .ttl_s = 5, .apex_len = 3};
    set_up_cluster();
    respond("abc", STALE);
    for (int is_cached = 0; is_cached < 2; is_cached++) {
        assert_int_equal(upstreams_resolve(&u, "web.dc2.s A opt", 100), is_cached);
        upstreams_expect_response(&u, "NOERROR aa rd ra opt ede=3 (upstream) | web.dc2.s 1 A 10.0.0.1");
        assert_int_equal(forward_freshness_of(u.response, u.response_len), FRESHNESS_CURRENT);
    }
    u.failover = &failover;
    upstreams_resolve(&u, WEB " opt", 100);
    assert_non_null(strstr(upstreams_response_text(&u), "ede=3 (upstream)"));
    assert_int_equal(forward_freshness_of(u.response, u.response_len), FRESHNESS_CURRENT);
}

static void stale_server_marks_its_failover(void **state)
{
    static const struct failover_list failover = {.clusters = {1}, .ttl_s = 5, .apex_len = 3};
    set_up_cluster();
    u.is_stale = true;
    upstreams_resolve(&u, "web.dc2.s A opt", 100); /* This owes nothing to the local registry. */
    assert_int_equal(forward_freshness_of(u.response, u.response_len), FRESHNESS_CURRENT);
    u.failover = &failover;
    upstreams_resolve(&u, WEB " opt", 100);
    assert_int_equal(forward_freshness_of(u.response, u.response_len), FRESHNESS_STALE);
}

static void message_may_end_anywhere(void **state)
{
    const struct packet *p = packet_response(WEB, "NOERROR aa nsid ede=3" OLD_RECORD);
    for (size_t len = 0; len < p->len; len++)
        assert_int_equal(forward_freshness_of(packet_guarded(p->bytes, len), len), FRESHNESS_UNKNOWN);

    uint8_t *full = packet_guarded(p->bytes, p->len);
    size_t len = forward_mark_disown(full, p->len, p->len);
    assert_string_equal(packet_text(full, len), "NOERROR aa opt nsid" OLD_RECORD);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(stale_response_gives_way_to_a_current_one, teardown),
        cmocka_unit_test(every_kind_of_stale_response_gives_way),
        cmocka_unit_test_teardown(coalesced_clients_all_get_the_current_response, teardown),
        cmocka_unit_test_teardown(recovered_server_is_used_again, teardown),
        cmocka_unit_test_teardown(outage_costs_neither_time_nor_queries, teardown),
        cmocka_unit_test(distant_server_that_recovers_first_is_found),
        cmocka_unit_test_teardown(rare_lookup_does_not_rely_on_an_old_outage, teardown),
        cmocka_unit_test_teardown(only_reachable_server_is_used_although_stale, teardown),
        cmocka_unit_test_teardown(distant_dead_servers_are_not_awaited_for_ever, teardown),
        cmocka_unit_test_teardown(stale_server_takes_over_when_the_distant_ones_die, teardown),
        cmocka_unit_test_teardown(closed_ports_cause_no_wait, teardown),
        cmocka_unit_test_teardown(lost_packet_does_not_write_a_current_server_off, teardown),
        cmocka_unit_test_teardown(current_server_on_another_continent_is_awaited, teardown),
        cmocka_unit_test_teardown(server_without_a_registry_is_no_alternative, teardown),
        cmocka_unit_test_teardown(failure_of_one_name_does_not_write_a_current_server_off, teardown),
        cmocka_unit_test_teardown(mark_for_an_outside_name_changes_nothing, teardown),
        cmocka_unit_test_teardown(stale_server_still_resolves_outside_names, teardown),
        cmocka_unit_test_teardown(added_opt_leaves_the_records_their_room, teardown),
        cmocka_unit_test_teardown(upstream_without_edns_is_asked_again_without_it, teardown),
        cmocka_unit_test_teardown(reload_drops_a_held_response, teardown),
        cmocka_unit_test_teardown(other_cluster_is_asked_at_a_current_server, teardown),
        cmocka_unit_test_teardown(mark_of_another_cluster_is_not_passed_on_as_this_servers, teardown),
        cmocka_unit_test_teardown(stale_server_marks_its_failover, teardown),
        cmocka_unit_test(message_may_end_anywhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
