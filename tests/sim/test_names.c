/* What a name must contain, and when it must page, while hosts, networks and servers fail. All settings are the
 * defaults. Each outcome runs in every layout to which it applies.
 *
 *     test_names [PART_OF_A_NAME [SEED]]      With an argument, it prints the timelines of the matching outcomes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "tests/sim/expect.h"

#define FOUR_HOSTS HOSTS(1, 4)
#define NO_HOST    0
#define ETCD       0 /* A fault of etcd has no victims. */

#define SUSPECT_MS   (2 * SECOND)  /* A dead host leaves a name of which half remains. */
#define ANSWER_MS    (4 * SECOND)  /* A name follows an error response or a promotion. */
#define HANG_MS      (8 * SECOND)  /* It follows a hang. */
#define LEAVE_MS     (13 * SECOND) /* A dead host leaves a name that has a working one. */
#define DOWN_MS      (40 * SECOND) /* It leaves any other name. */
#define PAGE_MS      (43 * SECOND) /* A name has had only last resorts for 30 s. */
#define REGROUP_MS   (5 * SECOND)  /* A name may be incomplete when all clients fall silent or return. */
#define AFTERMATH_MS (400 * SECOND)
#define SILENT_MS    (10 * SECOND)
#define LONG_MS      (90 * SECOND) /* This exceeds every lease and every detection time. */

static const struct backend_options web = {.service = "web"};
static const struct backend_options db = {.service = "db"};
static const struct backend_options primary = {.service = "db", .role = ROLE_PRIMARY};
static const struct backend_options replica = {.service = "db", .role = ROLE_REPLICA};

static void start_four_web_hosts(struct trial *t)
{
    add(t, FOUR_HOSTS, web);
    settle(t);
}

/* ── hosts die ── */

static void dead_hosts_leave_in_two_seconds(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, HOST_DIES, HOSTS(1, 2));
    expect_within(t, SUSPECT_MS, "web", HOSTS(3, 4));
    expect_until(t, LONG_MS, "web", HOSTS(3, 4));
}

static void a_suspicion_outlasts_a_restart(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, HOST_DIES, HOST(1));
    wait_until(t, SUSPECT_MS);
    begin(t, SERVER_STOPS, SERVER(1));
    wait_until(t, SECOND);
    end(t, SERVER_STOPS, SERVER(1));
    wait_until(t, SECOND);
    expect_until(t, LONG_MS, "web", HOSTS(2, 4));
}

static void a_paused_host_returns_at_once(struct trial *t)
{
    start_four_web_hosts(t);
    for (int n = 0; n < 3; n++) {
        begin(t, HOST_CUT, HOST(1));
        expect_within(t, SUSPECT_MS, "web", HOSTS(2, 4));
        end(t, HOST_CUT, HOST(1));
        expect_within(t, SECOND, "web", FOUR_HOSTS);
        expect_until(t, 2 * SILENT_MS, "web", FOUR_HOSTS);
    }
}

static void a_short_cut_of_most_hosts_spares_the_rest(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, HOST_CUT, HOSTS(1, 3));
    wait_until(t, SUSPECT_MS);
    expect_until(t, 4 * SECOND, "web", FOUR_HOSTS);
}

static void a_late_heartbeat_is_not_enough(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, PORT_BLOCKED, HOST(1));
    expect_until(t, 7 * SECOND, "web", FOUR_HOSTS);
}

static void a_port_that_never_answered_proves_nothing(struct trial *t)
{
    add(t, FOUR_HOSTS, web);
    begin(t, PROBES_DROPPED, HOST(1));
    settle(t);
    begin(t, PORT_BLOCKED, HOST(1));
    expect_until(t, 7 * SECOND, "web", FOUR_HOSTS);
}

static void a_suspicion_promotes_no_standby_and_takes_no_tag(struct trial *t)
{
    add(t, HOST(1), primary);
    add(t, HOST(2), replica);
    add(t, HOSTS(3, 4), web);
    add(t, HOST(5), (struct backend_options){.service = "web", .is_standby = true});
    wait_until(t, SILENT_MS);
    begin(t, HOST_DIES, HOST(1) | HOST(3));
    expect_within(t, SUSPECT_MS, "web", HOST(4));
    begin(t, HOST_DIES, HOST(4));
    expect_absent_until(t, 6 * SECOND, "web", HOST(5));
    expect_until(t, 6 * SECOND, "primary.db", HOST(1));
    expect_within(t, LEAVE_MS, "web", HOST(5));
}

static void hosts_of_a_tag_leave_when_they_die(struct trial *t)
{
    add(t, HOSTS(1, 3), (struct backend_options){.service = "web", .tag = "v1"});
    add(t, HOSTS(4, 5), (struct backend_options){.service = "web", .tag = "v2"});
    settle(t);
    begin(t, HOST_DIES, HOSTS(1, 3));
    expect_within(t, LEAVE_MS, "web", HOSTS(4, 5));
    expect_until(t, DOWN_MS, "web", HOSTS(4, 5));
    expect_within(t, DOWN_MS, "v1.web", NO_HOST);
    expect_until(t, LONG_MS, "v2.web", HOSTS(4, 5));
}

static void a_dead_primary_leaves_and_pages(struct trial *t)
{
    add(t, HOST(1), primary);
    add(t, HOST(4), replica);
    start_four_web_hosts(t);
    begin(t, HOST_DIES, HOSTS(1, 3));
    expect_within(t, LEAVE_MS, "db", HOST(4));
    expect_page_within(t, PAGE_MS, "primary.db");
    expect_until(t, LONG_MS, "db", HOST(4));
}

static uint32_t time_to_page_for_db(struct trial *t, unsigned hosts)
{
    add(t, hosts, db);
    start_four_web_hosts(t);
    begin(t, HOST_DIES, hosts);
    return time_until_page(t, LONG_MS, "db");
}

static void a_service_on_most_hosts_pages_as_fast(struct trial *t)
{
    uint32_t two_of_four_ms = time_to_page_for_db(t, HOSTS(1, 2));
    start_over(t);
    expect_same_time(t, "the page", time_to_page_for_db(t, HOSTS(1, 3)), two_of_four_ms);
}

static void services_page_when_all_hosts_die(struct trial *t)
{
    add(t, HOSTS(1, 2), db);
    start_four_web_hosts(t);
    begin(t, HOST_DIES, FOUR_HOSTS);
    expect_page_within(t, PAGE_MS, "web");
    expect_page_within(t, PAGE_MS, "db");
    expect_until(t, LONG_MS, "web", FOUR_HOSTS); /* The servers cannot tell this from their own isolation. */
    expect_page_until(t, LONG_MS, "web");
}

static void a_restart_does_not_lose_that_page(struct trial *t)
{
    add(t, HOST(1), db);
    start_four_web_hosts(t);
    begin(t, HOST_DIES, FOUR_HOSTS);
    wait_until(t, 20 * SECOND);
    begin(t, SERVER_STOPS, ALL_SERVERS);
    wait_until(t, SECOND);
    end(t, SERVER_STOPS, ALL_SERVERS);
    expect_page_within(t, PAGE_MS, "web");
    expect_page_within(t, PAGE_MS, "db");
}

static void reuse_the_address_of_db(struct trial *t, unsigned other_hosts, uint32_t after_ms)
{
    start_over(t);
    add(t, HOST(1), primary);
    add(t, HOST(1), (struct backend_options){.service = "cache"}); /* It is marked as silent at the same time. */
    add(t, other_hosts, web);
    settle(t);
    begin(t, HOST_DIES, HOST(1));
    wait_until(t, after_ms);
    begin(t, STRANGER_ARRIVES, HOST(1));
    expect_within(t, 15 * SECOND, "db", NO_HOST);
    expect_within(t, 15 * SECOND, "primary.db", NO_HOST);
    expect_page_within(t, 15 * SECOND, "db");
    expect_page_until(t, LONG_MS, "db");
    expect_until(t, LONG_MS, "db", NO_HOST);
}

static void a_stranger_does_not_inherit_a_name(struct trial *t)
{
    reuse_the_address_of_db(t, HOSTS(2, 4), 15 * SECOND);
    reuse_the_address_of_db(t, HOSTS(2, 4), 13 * SECOND);
    reuse_the_address_of_db(t, NO_HOST, 15 * SECOND); /* A single silent client says nothing about the server. */
}

static void a_short_cut_is_no_reuse(struct trial *t)
{
    add(t, HOST(1), primary);
    add(t, HOSTS(2, 4), web);
    settle(t);
    begin(t, PORT_BLOCKED, HOST(1));
    begin(t, HOST_CUT, HOST(1));
    expect_until(t, 8500, "db", HOST(1));
    end(t, HOST_CUT, HOST(1));
    expect_until(t, LONG_MS, "db", HOST(1));
}

/* ── the servers or the way to them fail ── */

static void names_survive_a_downtime_and_a_block(struct trial *t)
{
    add(t, HOST(1), primary);
    start_four_web_hosts(t);
    begin(t, SERVER_STOPS, ALL_SERVERS);
    wait_until(t, 35 * SECOND);
    begin(t, PORT_BLOCKED, FOUR_HOSTS);
    end(t, SERVER_STOPS, ALL_SERVERS);
    expect_some_until(t, SILENT_MS + REGROUP_MS, "web");
    expect_until(t, LONG_MS, "web", FOUR_HOSTS);
    expect_within(t, LONG_MS, "primary.db", HOST(1));
}

static void names_survive_a_long_downtime(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, SERVER_STOPS, ALL_SERVERS);
    wait_until(t, 60 * SECOND);
    end(t, SERVER_STOPS, ALL_SERVERS);
    expect_some_until(t, REGROUP_MS, "web");
    expect_within(t, REGROUP_MS, "web", FOUR_HOSTS);
    expect_until(t, DOWN_MS, "web", FOUR_HOSTS);
}

static void restart_servers_during_a_block(struct trial *t, uint32_t delay_ms)
{
    start_over(t);
    start_four_web_hosts(t);
    begin(t, PORT_BLOCKED, FOUR_HOSTS);
    expect_some_until(t, delay_ms, "web");
    for (unsigned n = 1; n <= t->world->n_servers; n++) {
        begin(t, SERVER_STOPS, SERVER(n));
        expect_some_until(t, 20 * SECOND, "web");
        end(t, SERVER_STOPS, SERVER(n));
        expect_some_until(t, REGROUP_MS, "web");
    }
    expect_some_until(t, SILENT_MS + REGROUP_MS, "web");
    expect_until(t, DOWN_MS, "web", FOUR_HOSTS);
}

static void blocked_hosts_survive_a_rolling_restart(struct trial *t)
{
    for (uint32_t delay_ms = 3 * SECOND; delay_ms <= 5 * SECOND; delay_ms += SECOND)
        restart_servers_during_a_block(t, delay_ms); /* The servers are about to notice the block. */
    restart_servers_during_a_block(t, DOWN_MS);
}

static void blocked_hosts_survive_rejected_probes(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, PORT_BLOCKED, FOUR_HOSTS);
    begin(t, PROBES_REJECTED, FOUR_HOSTS);
    expect_some_until(t, SILENT_MS + REGROUP_MS, "web");
    expect_until(t, LONG_MS, "web", FOUR_HOSTS);
}

/* The server checks hosts 1 and 2, and agents check the others. */
static void block_hosts_with_both_kinds_of_check(struct trial *t)
{
    add(t, HOSTS(1, 2), (struct backend_options){.service = "web", .has_no_agent = true});
    add(t, HOSTS(3, 4), web);
    settle(t);
    begin(t, PORT_BLOCKED, FOUR_HOSTS);
    expect_some_until(t, SILENT_MS + REGROUP_MS, "web");
    expect_until(t, LONG_MS, "web", FOUR_HOSTS);
}

static void a_block_keeps_both_kinds_of_check(struct trial *t)
{
    block_hosts_with_both_kinds_of_check(t);
    end(t, PORT_BLOCKED, FOUR_HOSTS);
    expect_until(t, DOWN_MS, "web", FOUR_HOSTS);
}

static void both_kinds_survive_a_quick_rolling_restart(struct trial *t)
{
    block_hosts_with_both_kinds_of_check(t);
    for (unsigned n = 1; n <= t->world->n_servers; n++) {
        begin(t, SERVER_STOPS, SERVER(n));
        wait_until(t, SECOND / 2);
        end(t, SERVER_STOPS, SERVER(n));
        expect_until(t, 4 * SECOND, "web", FOUR_HOSTS);
    }
    expect_until(t, DOWN_MS, "web", FOUR_HOSTS);
}

static void failures_leave_during_such_a_block(struct trial *t)
{
    block_hosts_with_both_kinds_of_check(t);
    begin(t, BACKEND_FAILS, HOST(1));
    expect_within(t, REGROUP_MS, "web", HOSTS(2, 4));
    begin(t, HOST_DIES, HOST(3));
    expect_within(t, LEAVE_MS, "web", HOST(2) | HOST(4));
    expect_until(t, LONG_MS, "web", HOST(2) | HOST(4));
}

static void cut_blocked_hosts_for_20_s(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, PORT_BLOCKED, FOUR_HOSTS);
    begin(t, HOST_CUT, FOUR_HOSTS);
    expect_some_until(t, 20 * SECOND, "web");
    end(t, HOST_CUT, FOUR_HOSTS);
}

static void a_name_survives_a_cut_during_a_block(struct trial *t)
{
    cut_blocked_hosts_for_20_s(t);
    expect_some_until(t, LONG_MS, "web");
}

static void a_name_is_complete_after_that_cut(struct trial *t)
{
    cut_blocked_hosts_for_20_s(t);
    wait_until(t, REGROUP_MS);
    expect_until(t, LONG_MS, "web", FOUR_HOSTS);
}

/* ── the servers are behind ── */

static void begin_backlog(struct trial *t)
{
    t->world->flooded_ms = t->world->now_ms;
}

static void clients_that_wait_their_turn_stay(struct trial *t)
{
    add(t, HOSTS(1, 10), web);
    settle(t);
    begin_backlog(t);
    begin(t, PORT_BLOCKED, HOSTS(1, 10));
    for (unsigned n = 1; n <= 10; n++) {
        expect_until(t, 6 * SECOND, "web", HOSTS(1, 10));
        end(t, PORT_BLOCKED, HOST(n));
    }
    expect_until(t, DOWN_MS, "web", HOSTS(1, 10));
}

static void a_backlog_does_not_hide_a_dead_host(struct trial *t)
{
    start_four_web_hosts(t);
    begin_backlog(t);
    expect_until(t, 5 * SECOND, "web", FOUR_HOSTS);
    begin(t, HOST_DIES, HOST(1));
    expect_within(t, 2 * SUSPECT_MS, "web", HOSTS(2, 4));
    expect_until(t, LONG_MS, "web", HOSTS(2, 4));
}

static uint32_t time_to_leave_after_power_on(struct trial *t, bool has_backlog)
{
    start_over(t);
    start_four_web_hosts(t);
    begin(t, SERVER_CRASHES, ALL_SERVERS);
    begin(t, HOST_DIES, HOST(1));
    wait_until(t, SILENT_MS);
    if (has_backlog)
        begin_backlog(t);
    end(t, SERVER_CRASHES, ALL_SERVERS);
    return time_until_hosts(t, LONG_MS, "web", HOSTS(2, 4));
}

static void a_host_that_stays_dead_is_not_excused(struct trial *t)
{
    uint32_t usual_ms = time_to_leave_after_power_on(t, false);
    expect_same_time(t, "the removal", time_to_leave_after_power_on(t, true), usual_ms);
}

/* Host 1 falls silent during a backlog, and one of the next `n_returning` hosts reconnects every 8 s. */
static void expect_removal_during_backlog(struct trial *t, unsigned n_returning, uint32_t within_ms)
{
    add(t, HOSTS(1, 1 + n_returning), (struct backend_options){.service = "web", .is_unchecked = true});
    settle(t);
    begin_backlog(t);
    begin(t, PORT_BLOCKED, HOST(1));
    for (unsigned k = 0; k * 8 * SECOND < within_ms; k++) {
        begin(t, PORT_BLOCKED, HOST(2 + k % n_returning));
        wait_until(t, 3 * SECOND);
        end(t, PORT_BLOCKED, HOST(2 + k % n_returning));
        wait_until(t, 5 * SECOND);
    }
    expect_absent_until(t, LONG_MS, "web", HOST(1));
}

static void a_lasting_overload_still_removes_a_silent_host(struct trial *t)
{
    expect_removal_during_backlog(t, 9, 136 * SECOND);
}

static void one_returning_client_does_not_prolong_a_flood(struct trial *t)
{
    expect_removal_during_backlog(t, 1, 40 * SECOND);
}

/* ── programs hang, drain and restart ── */

static void a_hung_majority_leaves(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, BACKEND_HANGS, HOSTS(1, 3));
    expect_within(t, HANG_MS, "web", HOST(4));
    expect_until(t, LONG_MS, "web", HOST(4));
}

static void a_stall_of_all_empties_no_name(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, BACKEND_HANGS, FOUR_HOSTS);
    expect_some_until(t, HANG_MS, "web");
    expect_until(t, 20 * SECOND, "web", FOUR_HOSTS);
}

static void a_majority_that_gives_no_reply_stays(struct trial *t)
{
    start_four_web_hosts(t);
    begin(t, PROBES_DROPPED, HOSTS(1, 3));
    wait_until(t, SILENT_MS);
    expect_until(t, 25 * SECOND, "web", FOUR_HOSTS);
}

static void switch_hosts(struct trial *t, unsigned from, unsigned to)
{
    end(t, BACKEND_FAILS, to);
    expect_within(t, ANSWER_MS, "web", from | to);
    begin(t, BACKEND_FAILS, from);
}

static void an_old_rollback_does_not_delay_a_switch(struct trial *t)
{
    add(t, HOSTS(1, 2), web);
    settle(t);
    begin(t, BACKEND_FAILS, HOST(2));
    wait_until(t, SILENT_MS);
    switch_hosts(t, HOST(1), HOST(2));
    wait_until(t, ANSWER_MS);
    switch_hosts(t, HOST(2), HOST(1));
    wait_until(t, 600 * SECOND);
    switch_hosts(t, HOST(1), HOST(2));
    expect_within(t, ANSWER_MS, "web", HOST(2));
    expect_until(t, LONG_MS, "web", HOST(2));
}

/* Returns the primary, on host 1. Its replica is on host 2. */
static struct backend *start_database(struct trial *t, struct backend_options options)
{
    add(t, HOST(1), options);
    add(t, HOST(2), replica);
    settle(t);
    return &t->world->backends[0];
}

static void a_primary_outlasts_a_restart_of_its_manager(struct trial *t)
{
    struct backend *b = start_database(t, primary);
    t->event_ms = t->world->now_ms;
    b->is_role_port_closed = true;
    expect_until(t, 8 * SECOND, "primary.db", HOST(1));
    b->is_role_port_closed = false;
    expect_until(t, LONG_MS, "primary.db", HOST(1));
}

/* The manager answers the health check too, so its restart looks like a crash. */
static void a_primary_outlasts_a_refusal_of_all_checks(struct trial *t)
{
    start_database(t, primary);
    begin(t, BACKEND_CRASHES, HOST(1));
    expect_until(t, 8 * SECOND, "primary.db", HOST(1));
    end(t, BACKEND_CRASHES, HOST(1));
    expect_until(t, LONG_MS, "primary.db", HOST(1));
}

static void promote_after(struct trial *t, uint32_t delay_ms, bool has_crashed)
{
    start_over(t);
    struct backend *b = start_database(t, primary);
    b->is_role_port_closed = true;
    begin(t, BACKEND_CRASHES, has_crashed ? HOST(1) : NO_HOST);
    wait_until(t, delay_ms);
    t->world->backends[1].options.role = ROLE_PRIMARY;
    expect_within(t, delay_ms + ANSWER_MS, "primary.db", HOST(2));
    expect_until(t, DOWN_MS, "primary.db", HOST(2));
}

static void a_promotion_takes_a_refused_tag(struct trial *t)
{
    for (uint32_t delay_ms = 0; delay_ms <= 6 * SECOND; delay_ms += 1500) {
        promote_after(t, delay_ms, false);
        promote_after(t, delay_ms, true);
    }
}

static void a_primary_that_returns_as_a_replica_loses_its_tag(struct trial *t)
{
    struct backend *b = start_database(t, primary);
    begin(t, BACKEND_CRASHES, HOST(1));
    wait_until(t, 8 * SECOND);
    b->options.role = ROLE_REPLICA;
    end(t, BACKEND_CRASHES, HOST(1));
    expect_within(t, ANSWER_MS, "primary.db", NO_HOST);
}

static void a_refused_tag_does_not_last(struct trial *t)
{
    start_database(t, primary)->is_role_port_closed = true;
    t->event_ms = t->world->now_ms;
    expect_within(t, DOWN_MS, "primary.db", NO_HOST);
    expect_page_within(t, DOWN_MS, "primary.db");
}

static void crash_primary(struct trial *t, struct backend_options options)
{
    start_over(t);
    start_database(t, options);
    begin(t, BACKEND_CRASHES, HOST(1));
    expect_page_within(t, ANSWER_MS, "primary.db");
    expect_within(t, DOWN_MS, "primary.db", NO_HOST);
    expect_page_until(t, LONG_MS, "primary.db");
}

static void a_crashed_primary_pages_at_once(struct trial *t)
{
    crash_primary(t, primary);
    crash_primary(t, (struct backend_options){.service = "db", .role = ROLE_PRIMARY, .has_only_tag_check = true});
}

/* ── new instances ── */

static void failing_newcomers_are_not_served(struct trial *t)
{
    add(t, HOSTS(1, 2), web);
    settle(t);
    add(t, HOSTS(3, 5), web);
    begin(t, BACKEND_FAILS, HOSTS(3, 5));
    expect_until(t, DOWN_MS, "web", HOSTS(1, 2));
    end(t, BACKEND_FAILS, HOSTS(3, 5));
    expect_within(t, SILENT_MS, "web", HOSTS(1, 5));
}

/* ── etcd accepts no writes ── */

static void lose_etcd(struct trial *t, enum fault_kind etcd_fault)
{
    begin(t, etcd_fault, ETCD);
    expect_until(t, 20 * SECOND, "web", FOUR_HOSTS);
}

static uint32_t time_to_leave(struct trial *t, enum fault_kind death, unsigned hosts)
{
    begin(t, death, hosts);
    return time_until_hosts(t, LONG_MS, "web", FOUR_HOSTS & ~hosts);
}

/* The restarted node owns the instance of host 1, whose client uses it. */
static uint32_t time_to_leave_after_restart(struct trial *t, enum fault_kind etcd_fault, enum fault_kind death)
{
    start_over(t);
    start_four_web_hosts(t);
    lose_etcd(t, etcd_fault);
    begin(t, SERVER_STOPS, SERVER(1));
    wait_until(t, 5 * SECOND);
    end(t, SERVER_STOPS, SERVER(1));
    expect_until(t, 20 * SECOND, "web", FOUR_HOSTS);
    return time_to_leave(t, death, HOST(1));
}

static void a_full_etcd_is_like_one_that_is_down(struct trial *t)
{
    uint32_t crash_ms = time_to_leave_after_restart(t, ETCD_DOWN, BACKEND_CRASHES);
    expect_same_time(t, "the removal of a backend", time_to_leave_after_restart(t, ETCD_FULL, BACKEND_CRASHES),
                     crash_ms);
    uint32_t death_ms = time_to_leave_after_restart(t, ETCD_DOWN, HOST_DIES);
    expect_same_time(t, "the removal of a host", time_to_leave_after_restart(t, ETCD_FULL, HOST_DIES), death_ms);
}

static void lose_web_host(struct trial *t, unsigned host)
{
    begin(t, HOST_DIES, host);
    expect_within(t, 13 * SECOND, "web", FOUR_HOSTS & ~host);
    expect_until(t, LONG_MS, "web", FOUR_HOSTS & ~host);
}

static void lose_host_after_restart(struct trial *t, enum fault_kind etcd_fault, unsigned host)
{
    start_over(t);
    start_four_web_hosts(t);
    lose_etcd(t, etcd_fault);
    begin(t, SERVER_STOPS, SERVER(1));
    wait_until(t, 5 * SECOND);
    end(t, SERVER_STOPS, SERVER(1));
    expect_until(t, 3 * SECOND, "web", FOUR_HOSTS);
    lose_web_host(t, host);
}

static void a_node_that_has_just_restarted_notices_a_death(struct trial *t)
{
    for (unsigned k = 1; k <= 3; k++) { /* Each of these hosts uses another node. */
        lose_host_after_restart(t, ETCD_FULL, HOST(k));
        lose_host_after_restart(t, ETCD_DOWN, HOST(k));
    }
}

/* etcd still has the session of the crashed process, but the peers cannot report to the new one. */
static void a_node_that_has_just_crashed_notices_a_death(struct trial *t)
{
    for (unsigned k = 1; k <= 3; k++) {
        start_over(t);
        start_four_web_hosts(t);
        lose_etcd(t, ETCD_FULL);
        begin(t, SERVER_CRASHES, SERVER(1));
        end(t, SERVER_CRASHES, SERVER(1));
        expect_until(t, 4 * SECOND, "web", FOUR_HOSTS);
        lose_web_host(t, HOST(k));
    }
}

/* The restarted node has a session again before the nodes know that etcd has space, and before the owners report. */
static void only_a_live_host_returns_with_etcd(struct trial *t)
{
    for (unsigned k = 1; k <= 2; k++) {
        for (uint32_t phase_ms = 0; phase_ms < 4 * SECOND; phase_ms += 1500) {
            lose_host_after_restart(t, ETCD_FULL, HOST(k));
            wait_until(t, LONG_MS + phase_ms);
            end(t, ETCD_FULL, ETCD);
            expect_until(t, 30 * SECOND, "web", FOUR_HOSTS & ~HOST(k));
        }
        lose_host_after_restart(t, ETCD_FULL, HOST(k));
        end(t, ETCD_FULL, ETCD);
        end(t, HOST_DIES, HOST(k));
        expect_within(t, 5 * SECOND, "web", FOUR_HOSTS);
        expect_until(t, 30 * SECOND, "web", FOUR_HOSTS);
    }
}

/* The restarted node writes nothing, so it learns only from its next poll that etcd has space. */
static void a_host_returns_just_after_etcd(struct trial *t)
{
    for (uint32_t phase_ms = 0; phase_ms < 10 * SECOND; phase_ms += 3500) {
        lose_host_after_restart(t, ETCD_FULL, HOST(2));
        wait_until(t, LONG_MS + phase_ms);
        end(t, ETCD_FULL, ETCD);
        wait_until(t, 1500);
        end(t, HOST_DIES, HOST(2));
        expect_within(t, 5 * SECOND, "web", FOUR_HOSTS);
        expect_until(t, 30 * SECOND, "web", FOUR_HOSTS);
    }
}

/* The agent may report the crash to the restarted node, and the recovery to another one. */
static void a_backend_returns_while_etcd_is_full(struct trial *t)
{
    for (uint32_t down_ms = DOWN_MS; down_ms < DOWN_MS + 10 * SECOND; down_ms += 2500) {
        start_over(t);
        add(t, HOST(3), db);
        start_four_web_hosts(t);
        lose_etcd(t, ETCD_FULL);
        begin(t, SERVER_STOPS, SERVER(1));
        wait_until(t, SECOND);
        end(t, SERVER_STOPS, SERVER(1));
        wait_until(t, 5 * SECOND);
        begin(t, BACKEND_CRASHES, HOST(3));
        expect_within(t, DOWN_MS, "db", NO_HOST);
        expect_until(t, down_ms, "db", NO_HOST);
        end(t, BACKEND_CRASHES, HOST(3));
        expect_within(t, LEAVE_MS, "db", HOST(3));
        expect_until(t, 30 * SECOND, "db", HOST(3));
        end(t, ETCD_FULL, ETCD);
        expect_until(t, 30 * SECOND, "db", HOST(3));
        expect_until(t, 35 * SECOND, "web", FOUR_HOSTS);
    }
}

/* The restarted node owns the instance, and has never seen its port open. */
static void a_host_that_died_before_a_restart_stays_out(struct trial *t)
{
    start_four_web_hosts(t);
    lose_etcd(t, ETCD_FULL);
    begin(t, SERVER_STOPS, SERVER(1));
    begin(t, HOST_DIES, HOST(1));
    wait_until(t, 5 * SECOND);
    end(t, SERVER_STOPS, SERVER(1));
    wait_until(t, 13 * SECOND);
    expect_until(t, LONG_MS, "web", HOSTS(2, 4));
    end(t, ETCD_FULL, ETCD);
    expect_until(t, 30 * SECOND, "web", HOSTS(2, 4));
}

/* Host 1 has one process of `web`, and these others. With four, it has most of all processes. */
static uint32_t time_to_leave_with_processes(struct trial *t, unsigned n_others)
{
    start_over(t);
    add(t, FOUR_HOSTS, (struct backend_options){.service = "web", .is_unchecked = true});
    for (unsigned k = 0; k < n_others; k++)
        add(t, HOST(1), (struct backend_options){.service = "worker", .is_unchecked = true});
    settle(t);
    lose_etcd(t, ETCD_DOWN);
    return time_to_leave(t, HOST_DIES, HOST(1));
}

static void a_host_counts_once_without_etcd(struct trial *t)
{
    uint32_t one_process_ms = time_to_leave_with_processes(t, 0);
    expect_same_time(t, "the removal", time_to_leave_with_processes(t, 2), one_process_ms);
    expect_same_time(t, "the removal", time_to_leave_with_processes(t, 4), one_process_ms);
}

static void names_do_not_depend_on_etcd(struct trial *t)
{
    static const struct {
        const char *subject;
        enum fault_kind kind;
        unsigned victims, remaining;
    } events[] = {
        {"the removal of a crashed backend", BACKEND_CRASHES, HOST(1), HOSTS(2, 4)},
        {"the removal of a failing backend", BACKEND_FAILS, HOST(1), HOSTS(2, 4)},
        {"the removal of a dead host", HOST_DIES, HOST(1), HOSTS(2, 4)},
        {"the removal of most hosts", HOST_DIES, HOSTS(1, 3), HOST(4)},
    };
    static const enum fault_kind etcd_faults[] = {ETCD_DOWN, ETCD_FULL};
    for (size_t k = 0; k < ARRAY_LEN(events); k++) {
        start_over(t);
        start_four_web_hosts(t);
        uint32_t usual_ms = time_to_leave(t, events[k].kind, events[k].victims);
        for (size_t f = 0; f < ARRAY_LEN(etcd_faults); f++) {
            start_over(t);
            start_four_web_hosts(t);
            lose_etcd(t, etcd_faults[f]);
            expect_same_time(t, events[k].subject, time_to_leave(t, events[k].kind, events[k].victims), usual_ms);
        }
    }
}

/* ── a token for another service ── */

static void an_outsider_cannot_empty_a_name(struct trial *t)
{
    add(t, HOST(1), db);
    const struct backend *victim = &t->world->backends[0];
    add(t, HOSTS(2, 4), web);
    settle(t);
    begin(t, PORT_BLOCKED, HOST(1));
    expect_until(t, 20 * SECOND, "db", HOST(1));
    add(t, HOST(5), (struct backend_options){.service = "other", .is_outsider = true, .claims = victim});
    expect_until(t, LONG_MS, "db", HOST(1));
}

static uint32_t time_to_page_beside_outsiders(struct trial *t, unsigned silent_outsiders)
{
    start_over(t);
    add(t, HOST(1), db);
    add(t, HOSTS(2, 4), web);
    add(t, HOSTS(5, 9), (struct backend_options){.service = "other", .is_outsider = true, .is_unchecked = true});
    settle(t);
    begin(t, PORT_BLOCKED, silent_outsiders);
    wait_until(t, 15 * SECOND);
    begin(t, HOST_DIES, HOST(1));
    return time_until_page(t, LONG_MS, "db");
}

static void an_outsider_cannot_hide_an_outage(struct trial *t)
{
    uint32_t usual_ms = time_to_page_beside_outsiders(t, NO_HOST);
    expect_same_time(t, "the page", time_to_page_beside_outsiders(t, HOSTS(5, 9)), usual_ms);
}

/* ── the outcomes ── */

#define IN(layout)  (1U << (layout))
#define AT_AGENT    (IN(STANDALONE_AGENT) | IN(CLUSTER_AGENT))
#define AT_SERVER   (IN(STANDALONE_SERVER) | IN(CLUSTER_SERVER))
#define IN_CLUSTER  (IN(CLUSTER_AGENT) | IN(CLUSTER_SERVER))
#define EVERYWHERE  (AT_AGENT | AT_SERVER)
#define NAMED(test) #test, test

static const struct outcome {
    const char *name;
    void (*test)(struct trial *t);
    unsigned layouts;
} outcomes[] = {
    {NAMED(dead_hosts_leave_in_two_seconds), EVERYWHERE},
    {NAMED(a_suspicion_outlasts_a_restart), EVERYWHERE},
    {NAMED(a_paused_host_returns_at_once), EVERYWHERE},
    {NAMED(a_short_cut_of_most_hosts_spares_the_rest), EVERYWHERE},
    {NAMED(a_late_heartbeat_is_not_enough), EVERYWHERE},
    {NAMED(a_port_that_never_answered_proves_nothing), AT_AGENT},
    {NAMED(a_suspicion_promotes_no_standby_and_takes_no_tag), AT_AGENT},
    {NAMED(hosts_of_a_tag_leave_when_they_die), EVERYWHERE},
    {NAMED(a_dead_primary_leaves_and_pages), EVERYWHERE},
    {NAMED(a_service_on_most_hosts_pages_as_fast), EVERYWHERE},
    {NAMED(services_page_when_all_hosts_die), EVERYWHERE},
    {NAMED(a_restart_does_not_lose_that_page), EVERYWHERE},
    {NAMED(a_stranger_does_not_inherit_a_name), EVERYWHERE},
    {NAMED(a_short_cut_is_no_reuse), EVERYWHERE},
    {NAMED(names_survive_a_downtime_and_a_block), EVERYWHERE},
    {NAMED(names_survive_a_long_downtime), EVERYWHERE},
    {NAMED(blocked_hosts_survive_a_rolling_restart), EVERYWHERE},
    {NAMED(blocked_hosts_survive_rejected_probes), EVERYWHERE},
    {NAMED(clients_that_wait_their_turn_stay), EVERYWHERE},
    {NAMED(a_backlog_does_not_hide_a_dead_host), EVERYWHERE},
    {NAMED(a_host_that_stays_dead_is_not_excused), EVERYWHERE},
    {NAMED(a_lasting_overload_still_removes_a_silent_host), EVERYWHERE},
    {NAMED(one_returning_client_does_not_prolong_a_flood), EVERYWHERE},
    {NAMED(a_block_keeps_both_kinds_of_check), AT_AGENT},
    {NAMED(both_kinds_survive_a_quick_rolling_restart), AT_AGENT},
    {NAMED(failures_leave_during_such_a_block), AT_AGENT},
    {NAMED(a_name_survives_a_cut_during_a_block), EVERYWHERE},
    {NAMED(a_name_is_complete_after_that_cut), EVERYWHERE},
    {NAMED(a_hung_majority_leaves), EVERYWHERE},
    {NAMED(a_stall_of_all_empties_no_name), EVERYWHERE},
    {NAMED(a_majority_that_gives_no_reply_stays), AT_SERVER},
    {NAMED(an_old_rollback_does_not_delay_a_switch), EVERYWHERE},
    {NAMED(a_primary_outlasts_a_restart_of_its_manager), EVERYWHERE},
    {NAMED(a_primary_outlasts_a_refusal_of_all_checks), EVERYWHERE},
    {NAMED(a_promotion_takes_a_refused_tag), EVERYWHERE},
    {NAMED(a_primary_that_returns_as_a_replica_loses_its_tag), EVERYWHERE},
    {NAMED(a_refused_tag_does_not_last), EVERYWHERE},
    {NAMED(a_crashed_primary_pages_at_once), EVERYWHERE},
    {NAMED(failing_newcomers_are_not_served), EVERYWHERE},
    {NAMED(a_full_etcd_is_like_one_that_is_down), IN_CLUSTER},
    {NAMED(a_node_that_has_just_restarted_notices_a_death), IN_CLUSTER},
    {NAMED(a_node_that_has_just_crashed_notices_a_death), IN_CLUSTER},
    {NAMED(only_a_live_host_returns_with_etcd), IN_CLUSTER},
    {NAMED(a_host_returns_just_after_etcd), IN_CLUSTER},
    {NAMED(a_backend_returns_while_etcd_is_full), IN_CLUSTER},
    {NAMED(a_host_that_died_before_a_restart_stays_out), IN_CLUSTER},
    {NAMED(a_host_counts_once_without_etcd), IN(CLUSTER_SERVER)}, /* It has no checks, so one layout is enough. */
    {NAMED(names_do_not_depend_on_etcd), IN_CLUSTER},
    {NAMED(an_outsider_cannot_empty_a_name), EVERYWHERE},
    {NAMED(an_outsider_cannot_hide_an_outage), EVERYWHERE},
};

static bool run_outcome(const struct outcome *o, enum layout layout, uint64_t seed, bool is_verbose)
{
    struct trial t;
    trial_init(&t, layout, seed);
    o->test(&t);
    bool is_met = t.failure[0] == '\0';
    if (is_met)
        printf("ok: %s (%s)\n", o->name, layout_name(layout));
    else
        printf("FAIL: %s (%s): %s\n", o->name, layout_name(layout), t.failure);
    if (is_verbose) /* This shows how long a failure lasts. */
        world_run(t.world, AFTERMATH_MS);
    if (is_verbose || !is_met)
        printf("%s%s", buf_cstr(&t.earlier_timelines), buf_cstr(&t.world->timeline));
    trial_fini(&t);
    return is_met;
}

int main(int argc, char **argv)
{
    const char *wanted = argc > 1 ? argv[1] : NULL;
    uint64_t seed = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    unsigned n_run = 0;
    unsigned n_failed = 0;
    for (const struct outcome *o = outcomes; o < outcomes + ARRAY_LEN(outcomes); o++) {
        if (wanted != NULL && strstr(o->name, wanted) == NULL)
            continue;
        for (enum layout layout = 0; layout < N_LAYOUTS; layout++) {
            if ((o->layouts & IN(layout)) == 0)
                continue;
            n_run++;
            n_failed += !run_outcome(o, layout, seed, wanted != NULL);
        }
    }
    printf("%u of %u outcomes are not met\n", n_failed, n_run);
    return n_run > 0 && n_failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
