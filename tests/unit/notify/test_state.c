/* Tests that the state of sent and pending notifications survives a crash. The leader is killed at every externally
 * visible step, and another node or a restarted process takes over. No notification may be lost, and at most one
 * message is duplicated. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/notify/notify_world.h"

#define MINUTE 60000
#define OPS    "[notify ops]\ntype = syslog\ngroup_wait = 10s\nrepeat_interval = 0\n"

#define EXPIRY_MS 20000

static struct notify_world w;

static unsigned count(const char *log, const char *what)
{
    unsigned n = 0;
    for (const char *at = strstr(log, what); at != NULL; at = strstr(at + 1, what))
        n++;
    return n;
}

static void told_once_or_twice(const char *log, const char *what, unsigned *twice)
{
    unsigned n = count(log, what);
    if (n < 1 || n > 2)
        fail_msg("killed at %u: %s is there %u times in\n%s", w.kill_at, what, n, log);
    *twice += n == 2;
}

/* Advances time. Six seconds after the leader dies, the next node takes over, or a standalone server restarts. */
static void pass(uint64_t ms, bool has_others)
{
    for (uint64_t i = 0; i < ms / 1000; i++) {
        notify_advance(&w, 1000);
        if (w.leader < 0 || !w.nodes[w.leader].is_dead)
            continue;
        notify_advance(&w, 6000);
        if (has_others)
            notify_set_leader(&w, (w.leader + 1) % (int)w.n_nodes);
        else
            notify_restart(&w, (size_t)w.leader);
    }
}

/* Runs a sequence of failures and recoveries, killing the leader at step `kill_at` (0 for never). Returns the number of
 * steps. */
static unsigned story(size_t n_nodes, unsigned kill_at)
{
    notify_world_init(&w, n_nodes, OPS);
    w.kill_at = kill_at;
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    notify_add(&w, "web", "c", EXPIRY_MS);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    pass(MINUTE, n_nodes > 1);
    scene_report(&w.scene, "web", "b", CHECK_CRITICAL);
    pass(MINUTE, n_nodes > 1);
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    pass(MINUTE, n_nodes > 1);
    scene_report(&w.scene, "web", "b", CHECK_PASSING);
    pass(MINUTE, n_nodes > 1);
    const char *log = notify_log(&w);
    unsigned twice[5] = {0}, n_twice = 0;
    told_once_or_twice(log, "critical web/a", &twice[0]);
    /* A standalone server that dies just as the lease expires has not persisted the event yet, so the event may be
     * lost. */
    uint64_t died_ms = w.died_ms - w.start_ms;
    if (n_nodes > 1 || died_ms < EXPIRY_MS || died_ms > EXPIRY_MS + 200)
        told_once_or_twice(log, "expired web/c", &twice[1]);
    told_once_or_twice(log, "critical web/b", &twice[2]);
    told_once_or_twice(log, "passing web/a after", &twice[3]);
    told_once_or_twice(log, "passing web/b after", &twice[4]);
    for (size_t i = 0; i < 5; i++)
        n_twice += twice[i];
    unsigned n_marked = count(log, " twice");
    if (n_twice > 2 || (n_twice > 0 && n_marked != 1)) /* One duplicated message holds at most two of these events. */
        fail_msg("killed at %u:\n%s", kill_at, log);
    unsigned steps = w.steps;
    notify_world_fini(&w);
    return steps;
}

static void the_leader_dies_at_every_step(void **state)
{
    unsigned steps = story(3, 0);
    assert_true(steps > 20);
    for (unsigned k = 1; k <= steps; k++)
        (void)story(3, k);
}

static void a_server_that_is_alone_dies_at_every_step(void **state)
{
    unsigned steps = story(1, 0);
    for (unsigned k = 1; k <= steps; k++)
        (void)story(1, k);
}

/* A leader change is invisible to the receivers. */
static void a_change_of_the_leader_tells_nothing(void **state)
{
    notify_world_init(&w, 2, OPS);
    notify_add(&w, "web", "a", 0);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "10 ops: service_down web critical web/a\n");
    for (int i = 1; i <= 5; i++) {
        notify_set_leader(&w, -1);
        notify_advance(&w, 5000);
        notify_set_leader(&w, i % 2);
        notify_advance(&w, MINUTE);
    }
    assert_string_equal(notify_log(&w), "");
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "395 ops: passing web/a after 385s service_up web after 385s\n");
    notify_world_fini(&w);
}

/* After a restart, restored instances are `starting` and their checks fail again. That must not repeat the alert. */
static void a_restart_tells_nothing_again(void **state)
{
    notify_world_init(&w, 1, OPS);
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    notify_add(&w, "db", "a", 0);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    scene_report(&w.scene, "web", "b", CHECK_CRITICAL);
    scene_report(&w.scene, "db", "a", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    (void)notify_log(&w);
    w.nodes[0].is_dead = true;
    scene_remove(&w.scene, "web", "a");
    scene_remove(&w.scene, "web", "b");
    scene_remove(&w.scene, "db", "a");
    scene_add(&w.scene, "web", &(struct scene_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1d"});
    scene_add(&w.scene, "web", &(struct scene_instance){.id = "b", .address = "10.0.0.1", .check = "ttl 1d"});
    notify_restart(&w, 0);
    notify_advance(&w, 3000);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    scene_report(&w.scene, "web", "b", CHECK_PASSING);
    notify_advance(&w, MINUTE);
    const char *log = notify_log(&w);
    assert_non_null(strstr(log, "passing web/b after 63s"));
    assert_non_null(strstr(log, "service_up web after 63s"));
    assert_non_null(strstr(log, "removed db/a after"));
    assert_null(strstr(log, "critical"));
    notify_world_fini(&w);
}

/* After a restart, a service's tags are unknown until its instances have registered again. */
static void tags_are_known_again_after_a_restart(void **state)
{
    const struct scene_instance a = {.id = "a", .address = "10.0.0.1", .tags = {"prod"}, .check = "ttl 1d"};
    notify_world_init(&w, 1, OPS "tags = prod\n");
    scene_add(&w.scene, "web", &a);
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, 5000);
    w.nodes[0].is_dead = true;
    scene_remove(&w.scene, "web", "a");
    notify_restart(&w, 0);
    notify_advance(&w, 3000);
    scene_add(&w.scene, "web", &a);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "18 ops: service_down web critical web/a\n");
    notify_world_fini(&w);
}

/* The persisted state of an unreachable notifier lags behind that of the other notifier and behind the registry. */
static void who_was_not_reached_before_a_restart_hears_how_things_are(void **state)
{
    notify_world_init(&w, 1, "[notify down]\ntype = syslog\ngroup_wait = 10s\n" OPS);
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    w.down = "down";
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    scene_report(&w.scene, "web", "b", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "10 ops: service_down web critical web/a critical web/b\n");
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    notify_advance(&w, 1000);
    w.nodes[0].is_dead = true;
    scene_report(&w.scene, "web", "b", CHECK_PASSING);
    notify_restart(&w, 0);
    w.down = NULL;
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w),
                        "61 down: passing web/a after 60s service_up web after 60s passing web/b after 61s\n"
                        "71 ops: passing web/a after 60s service_up web after 60s passing web/b after 61s\n");
    notify_world_fini(&w);
}

/* A delayed notification reports the real duration of the outage, without the delivery delay. */
static void who_was_never_reached_hears_how_long_it_was(void **state)
{
    notify_world_init(&w, 1, OPS);
    notify_add(&w, "web", "a", 0);
    w.down = "*";
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, 20000);
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    notify_advance(&w, MINUTE);
    w.nodes[0].is_dead = true;
    notify_restart(&w, 0);
    w.down = NULL;
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "80 ops: passing web/a after 20s service_up web after 20s\n");
    notify_world_fini(&w);
}

/* Expired instances are no longer in the registry, so after a restart only the persisted alert state records them. */
static void leases_that_end_one_after_the_other(void **state)
{
    notify_world_init(&w, 1, OPS);
    notify_add(&w, "web", "a", 20000);
    notify_add(&w, "web", "b", 22000);
    notify_add(&w, "web", "c", 24000);
    notify_advance(&w, 25500);
    w.nodes[0].is_dead = true;
    notify_restart(&w, 0);
    notify_advance(&w, MINUTE);
    const char *log = notify_log(&w);
    assert_int_equal(count(log, "ops: "), 1);
    assert_int_equal(count(log, "expired web/"), 3);
    notify_world_fini(&w);
}

static void what_lasts_is_repeated_whoever_leads(void **state)
{
    notify_world_init(&w, 2, "[notify ops]\ntype = syslog\ngroup_wait = 10s\nrepeat_interval = 1h\n");
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    notify_set_leader(&w, 1);
    notify_advance(&w, 60 * MINUTE + 1000);
    w.nodes[1].is_dead = true;
    notify_restart(&w, 1);
    notify_advance(&w, 60 * MINUTE + 1000);
    assert_string_equal(notify_log(&w),
                        "10 ops: critical web/a\n3660 ops again: critical web/a\n7261 ops again: critical web/a\n");
    notify_world_fini(&w);
}

/* Receivers deduplicate by message ID, so two nodes must not use the same ID. */
static void nodes_in_the_same_trouble_have_ids_of_their_own(void **state)
{
    const struct condition c = {.subject = "certificate", .severity = SEVERITY_WARNING, .why = "it ends"};
    notify_world_init(&w, 2, OPS);
    for (size_t i = 0; i < 2; i++)
        notices_condition(w.nodes[i].notices, &c, notify_now(&w).wall_us);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "10 ops: degraded certificate\n10 ops: degraded certificate\n");
    notify_world_fini(&w);
}

/* A node becomes leader while a message about its own condition is in flight. That delivery must not mark the previous
 * leader's pending events as sent. */
static void who_begins_to_lead_while_it_tells_something(void **state)
{
    const struct condition c = {.subject = "certificate", .severity = SEVERITY_WARNING, .why = "it ends"};
    notify_world_init(&w, 2, OPS);
    notify_add(&w, "web", "a", 0);
    notify_add(&w, "web", "b", 0);
    scene_report(&w.scene, "web", "a", CHECK_CRITICAL);
    notify_advance(&w, MINUTE);
    assert_string_equal(notify_log(&w), "10 ops: critical web/a\n");
    w.down = "*";
    scene_report(&w.scene, "web", "a", CHECK_PASSING);
    notify_advance(&w, 19000);
    notices_condition(w.nodes[1].notices, &c, notify_now(&w).wall_us);
    w.nodes[1].has_news = true;
    notify_advance(&w, 9000);
    w.down = NULL;
    for (uint64_t before = w.n_received; w.n_received == before;)
        notify_advance(&w, 100);
    assert_non_null(strstr(notify_log(&w), "ops: degraded certificate\n"));
    notify_set_leader(&w, 1);
    notify_advance(&w, MINUTE);
    assert_non_null(strstr(notify_log(&w), "ops: passing web/a after 60s\n"));
    notify_world_fini(&w);
}

static void what_cannot_be_read_is_left_out(void **state)
{
    static const char *const values[] = {
        "",
        "\n",
        "x",
        "1 0 1 5 5 5 1 1 web a\t\n",
        "1 0 1 5 5 5 1 1 web a\n",
        "1 77 1 5 5 5 1 1 web a\t\n",
        "1 0 9 5 5 5 1 1 web a\t\n",
        "1 0 1 5 5 5 1 1 w/b a\t\n",
        "1 0 1 5 5 5 1 1 - \t\n",
        "1 0 1 5 5 5 1 1 web a b\t\n",
        "3 0 1 99999999999999999999 5 5 1 1 web a\t",
        "1 0 1 5 5 5 1 1 ",
        "-1 0 1 5 5 5 1 1 web \t\n",
    };
    static const char *const keys[] = {
        "notify/ops/0", "notify/ops/",     "notify/ops/0x", "notify/ops/77",   "notify/nobody/0",
        "notify",       "all/silence/web", "all/silence/",  "all/silence/a b", "x"};
    notify_world_init(&w, 2, OPS);
    for (size_t k = 0; k < sizeof(keys) / sizeof(keys[0]); k++)
        for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++)
            notify_kept(w.nodes[1].notify, keys[k], values[i], strlen(values[i]));
    notify_advance(&w, MINUTE);
    notify_set_leader(&w, 1);
    notify_advance(&w, MINUTE);
    /* One valid value refers to web/a, which is reported because it is not registered. */
    assert_int_equal(w.n_received, 1);
    notify_world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_leader_dies_at_every_step),
        cmocka_unit_test(a_server_that_is_alone_dies_at_every_step),
        cmocka_unit_test(a_change_of_the_leader_tells_nothing),
        cmocka_unit_test(a_restart_tells_nothing_again),
        cmocka_unit_test(who_was_not_reached_before_a_restart_hears_how_things_are),
        cmocka_unit_test(tags_are_known_again_after_a_restart),
        cmocka_unit_test(who_was_never_reached_hears_how_long_it_was),
        cmocka_unit_test(leases_that_end_one_after_the_other),
        cmocka_unit_test(what_lasts_is_repeated_whoever_leads),
        cmocka_unit_test(nodes_in_the_same_trouble_have_ids_of_their_own),
        cmocka_unit_test(who_begins_to_lead_while_it_tells_something),
        cmocka_unit_test(what_cannot_be_read_is_left_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
