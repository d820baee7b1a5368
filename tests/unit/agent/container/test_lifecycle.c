/* Tests when a container is served, drained and probed, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "agent/container/lifecycle.h"

#define T0_MS       1000000
#define SIGNAL_HUP  1
#define SIGNAL_QUIT 3

static const struct api_state running = {
    .is_running = true, .started_s = 100, .stop_signal = SIGNAL_QUIT, .stop_timeout_s = 10};

static struct container_lifecycle inspected(enum check_status health)
{
    struct container_lifecycle l = {0};
    struct api_state state = running;
    state.health = health;
    assert_false(lifecycle_inspected(&l, &state, true, T0_MS));
    return l;
}

static struct container_lifecycle served(enum check_status health)
{
    struct container_lifecycle l = inspected(health);
    lifecycle_probed(&l, PORT_OPEN, T0_MS);
    return l;
}

static void send_signal(struct container_lifecycle *l, int signal, double time_s)
{
    lifecycle_signaled(l, &(struct api_event){.action = API_SIGNALED, .signal = signal, .time_s = time_s}, T0_MS);
}

static void test_port_must_open_first(void **state)
{
    struct container_lifecycle l = inspected(CHECK_NONE);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_NONE);
    assert_int_equal(lifecycle_next_probe_ms(&l), 0);
    lifecycle_probed(&l, PORT_UNKNOWN, T0_MS);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 50);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS + 3000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 3300);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS + 900000);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 905000);
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 905000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    lifecycle_advance(&l, T0_MS + 905000);
    assert_int_equal(lifecycle_deadline_ms(&l), LIFECYCLE_NEVER);
}

static void test_open_port_stays_watched_unless_a_proxy_has_it(void **state)
{
    struct container_lifecycle l = inspected(CHECK_NONE);
    lifecycle_probed(&l, PORT_OPEN, T0_MS);
    assert_in_range(lifecycle_next_probe_ms(&l), T0_MS + 1, T0_MS + 1500);
    lifecycle_probed(&l, PORT_UNREACHABLE, T0_MS + 1500); /* Its accept queue may be full. */
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS + 3000); /* It may be stopping. */
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 4000);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS + 4000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);

    l.is_proxied = true;
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 4050);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);
}

static void test_start_allowance(void **state)
{
    struct container_lifecycle l = inspected(CHECK_NONE);
    assert_int_equal(lifecycle_deadline_ms(&l), T0_MS + 60000);
    lifecycle_advance(&l, T0_MS + 59999);
    assert_true(lifecycle_verdict(&l).is_starting);
    lifecycle_advance(&l, T0_MS + 60000);
    assert_false(lifecycle_verdict(&l).is_starting);

    struct api_state restarted = running;
    restarted.started_s++;
    restarted.health = CHECK_CRITICAL;
    restarted.verdict_s = 300;
    assert_true(lifecycle_inspected(&l, &restarted, true, T0_MS));
    assert_int_equal(lifecycle_deadline_ms(&l), T0_MS + 300000);
    restarted.is_unhealthy = true;
    assert_false(lifecycle_inspected(&l, &restarted, true, T0_MS));
    assert_false(lifecycle_verdict(&l).is_starting);
}

static void test_optional_port_that_stays_closed(void **state)
{
    struct container_lifecycle l = inspected(CHECK_NONE);
    l.is_port_optional = true;
    lifecycle_probed(&l, PORT_CLOSED, T0_MS);
    assert_false(lifecycle_is_no_server(&l));
    lifecycle_advance(&l, T0_MS + 60000);
    assert_true(lifecycle_is_no_server(&l));
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 60000);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS + 60000);
    assert_false(lifecycle_is_no_server(&l));

    l = inspected(CHECK_PASSING);
    l.is_port_optional = true;
    lifecycle_probed(&l, PORT_CLOSED, T0_MS);
    lifecycle_advance(&l, T0_MS + 60000);
    assert_false(lifecycle_is_no_server(&l));
}

static void test_port_that_cannot_be_probed_does_not_matter(void **state)
{
    struct container_lifecycle l = inspected(CHECK_NONE);
    lifecycle_probed(&l, PORT_UNREACHABLE, T0_MS);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);

    l = (struct container_lifecycle){0};
    lifecycle_inspected(&l, &running, false, T0_MS);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);
}

static void test_healthcheck_overrules_the_port(void **state)
{
    struct container_lifecycle l = inspected(CHECK_PASSING);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);
    l = inspected(CHECK_CRITICAL);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);
}

static void test_paused_and_stopping(void **state)
{
    struct container_lifecycle l = served(CHECK_PASSING);
    l.state.is_paused = true;
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    assert_false(lifecycle_verdict(&l).is_draining);
    l.state.is_stopping = true;
    assert_true(lifecycle_verdict(&l).is_draining);
}

static void test_only_stop_signals_drain(void **state)
{
    for (int signal = 0; signal <= 64; signal++) {
        struct container_lifecycle l = served(CHECK_NONE);
        send_signal(&l, signal, 101);
        bool stops = signal == API_SIGTERM || signal == API_SIGKILL || signal == SIGNAL_QUIT;
        assert_int_equal(lifecycle_verdict(&l).is_draining, stops);
    }
}

static void test_survivor_returns_when_its_port_is_open(void **state)
{
    struct container_lifecycle l = served(CHECK_PASSING);
    send_signal(&l, API_SIGTERM, 101);
    send_signal(&l, SIGNAL_HUP, 102);
    assert_int_equal(lifecycle_deadline_ms(&l), T0_MS + 15000);
    lifecycle_advance(&l, T0_MS + 14999);
    assert_true(lifecycle_verdict(&l).is_draining);
    lifecycle_advance(&l, T0_MS + 15000);
    assert_false(lifecycle_verdict(&l).is_draining);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    assert_true(lifecycle_next_probe_ms(&l) <= T0_MS + 15000);
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 15000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);

    send_signal(&l, API_SIGTERM, 101); /* replayed after a reconnection */
    assert_false(lifecycle_verdict(&l).is_draining);
}

static void test_signal_belongs_to_one_run(void **state)
{
    struct container_lifecycle l = {0};
    send_signal(&l, SIGNAL_QUIT, 150);
    lifecycle_inspected(&l, &running, true, T0_MS);
    lifecycle_probed(&l, PORT_OPEN, T0_MS);
    assert_true(lifecycle_verdict(&l).is_draining);

    struct api_state restarted = running;
    restarted.started_s = 200;
    assert_true(lifecycle_inspected(&l, &restarted, true, T0_MS));
    assert_false(lifecycle_verdict(&l).is_draining);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_NONE);
    send_signal(&l, API_SIGTERM, 199);
    assert_false(lifecycle_verdict(&l).is_draining);

    send_signal(&l, API_SIGTERM, 301); /* The next restart is noticed only after this signal. */
    restarted.started_s = 300;
    assert_true(lifecycle_inspected(&l, &restarted, true, T0_MS));
    assert_true(lifecycle_verdict(&l).is_draining);
}

static void test_port_stands_in_for_the_engine(void **state)
{
    struct container_lifecycle l = served(CHECK_PASSING);
    lifecycle_orphaned(&l, T0_MS);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 1000);
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 50000);
    lifecycle_probed(&l, PORT_UNREACHABLE, T0_MS + 51000);
    lifecycle_orphaned(&l, T0_MS + 52000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    lifecycle_advance(&l, T0_MS + START_ALLOWANCE_MS);
    assert_int_equal(lifecycle_deadline_ms(&l), T0_MS + 110000);
    assert_false(lifecycle_is_abandoned(&l, T0_MS + 109999));
    assert_true(lifecycle_is_abandoned(&l, T0_MS + 110000));

    lifecycle_inspected(&l, &running, true, T0_MS + 60000);
    assert_false(lifecycle_is_abandoned(&l, T0_MS + 110000));
}

static void test_stop_is_no_crash(void **state)
{
    struct container_lifecycle l = served(CHECK_NONE);
    assert_true(lifecycle_is_crash(&l, 1, false, T0_MS));
    const int statuses[] = {0, 128 + API_SIGINT, 128 + API_SIGTERM, 128 + SIGNAL_QUIT};
    for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++)
        assert_false(lifecycle_is_crash(&l, statuses[i], false, T0_MS));

    assert_false(lifecycle_was_killed(&l));
    send_signal(&l, API_SIGKILL, 101);
    assert_true(lifecycle_was_killed(&l) && lifecycle_is_crash(&l, 137, false, T0_MS));
    l = served(CHECK_NONE);
    send_signal(&l, SIGNAL_QUIT, 101);
    send_signal(&l, API_SIGKILL, 102);
    assert_false(lifecycle_was_killed(&l) || lifecycle_is_crash(&l, 137, false, T0_MS));
}

/* The engine or the agent may be slow, and the exit must still be recognized as that of `docker rm --force`. */
static void test_kill_is_remembered_after_its_drain(void **state)
{
    struct container_lifecycle l = served(CHECK_NONE);
    send_signal(&l, API_SIGKILL, 101);
    lifecycle_advance(&l, T0_MS + 60000);
    assert_true(lifecycle_was_killed(&l));

    struct api_state restarted = running;
    restarted.started_s = 200;
    lifecycle_inspected(&l, &restarted, true, T0_MS + 61000);
    assert_false(lifecycle_was_killed(&l));
}

static void test_sigkill_under_podman_needs_a_recent_event(void **state)
{
    struct container_lifecycle l = served(CHECK_NONE);
    assert_false(lifecycle_is_crash(&l, 137, true, T0_MS));
    send_signal(&l, 0, 101);
    assert_true(lifecycle_is_crash(&l, 137, true, T0_MS + 4999));
    assert_false(lifecycle_is_crash(&l, 137, true, T0_MS + 5000));
    l.state.is_stopping = true;
    assert_false(lifecycle_is_crash(&l, 1, true, T0_MS));
}

static void test_healthcheck_cannot_vouch_after_a_restart_of_the_provider(void **state)
{
    struct container_lifecycle l = inspected(CHECK_PASSING);
    struct api_state cut_off = l.state;
    cut_off.provider_restarted_s = 200;
    lifecycle_inspected(&l, &cut_off, true, T0_MS);
    l.is_port_optional = true;
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_NONE);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS);
    assert_non_null(strstr(lifecycle_verdict(&l).output, "restart this container too"));
    assert_false(lifecycle_verdict(&l).is_starting);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 50);
    lifecycle_advance(&l, T0_MS + 60000);
    assert_false(lifecycle_is_no_server(&l));
    lifecycle_probed(&l, PORT_OPEN, T0_MS + 60000);
    lifecycle_inspected(&l, &cut_off, true, T0_MS + 60000);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
}

static void test_several_ports_are_probed_despite_a_healthcheck(void **state)
{
    struct container_lifecycle l = inspected(CHECK_CRITICAL);
    l.has_other_ports = true;
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_CRITICAL);
    l.state.health = CHECK_PASSING;
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_NONE);
    lifecycle_probed(&l, PORT_CLOSED, T0_MS);
    assert_int_equal(lifecycle_verdict(&l).health, CHECK_PASSING);
    assert_int_equal(lifecycle_next_probe_ms(&l), T0_MS + 50);
    lifecycle_probed(&l, PORT_OPEN, T0_MS);
    assert_int_equal(lifecycle_next_probe_ms(&l), LIFECYCLE_NEVER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_port_must_open_first),
        cmocka_unit_test(test_open_port_stays_watched_unless_a_proxy_has_it),
        cmocka_unit_test(test_port_that_cannot_be_probed_does_not_matter),
        cmocka_unit_test(test_healthcheck_overrules_the_port),
        cmocka_unit_test(test_paused_and_stopping),
        cmocka_unit_test(test_only_stop_signals_drain),
        cmocka_unit_test(test_survivor_returns_when_its_port_is_open),
        cmocka_unit_test(test_signal_belongs_to_one_run),
        cmocka_unit_test(test_port_stands_in_for_the_engine),
        cmocka_unit_test(test_start_allowance),
        cmocka_unit_test(test_optional_port_that_stays_closed),
        cmocka_unit_test(test_stop_is_no_crash),
        cmocka_unit_test(test_kill_is_remembered_after_its_drain),
        cmocka_unit_test(test_sigkill_under_podman_needs_a_recent_event),
        cmocka_unit_test(test_healthcheck_cannot_vouch_after_a_restart_of_the_provider),
        cmocka_unit_test(test_several_ports_are_probed_despite_a_healthcheck),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
