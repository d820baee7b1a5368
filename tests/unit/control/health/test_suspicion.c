/* Tests what tests/sim/test_names.c cannot show: the SYNs that hosts receive, and fleets, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "control/health/suspicion.h"
#include "tests/lib/c/registry_fixture.h"

#define NONE 0
#define ALL  UINT16_MAX

static const struct probe_result answered = {.status = CHECK_PASSING};
static const struct probe_result unanswered = {.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT};

static struct registry_fixture f;
static struct suspicions *suspicions;
static unsigned n_raised;

static void on_change(const struct registry_change *change)
{
    suspicions_change(suspicions, change);
}

/* Registers ports from 1 upwards at an address, for the agent of a host that has its own token. */
static const struct instance *keep(unsigned host, unsigned address, unsigned n_ports)
{
    char id[32], line[256];
    for (unsigned port = 1; port <= n_ports; port++) {
        snprintf(id, sizeof(id), "i%u-%u", address, port);
        snprintf(line, sizeof(line),
                 "register web %s 10.0.%u.%u %u ttl=30s renew_timeout=10 holder=a author=remote:t%u keeper=t%u@h%u", id,
                 address / 256, address % 256, port, host, host, host);
        registry_fixture_command(&f, line);
    }
    return registry_find(f.registry, "web", id);
}

/* Lets time pass, in which the ports up to `last_open` answer, and peers get no answer. Returns the number of SYNs. */
static unsigned run(unsigned ms, unsigned last_open)
{
    struct suspicion_task task;
    unsigned n_syns = 0;
    for (uint64_t end_ms = f.now_ms + ms; f.now_ms < end_ms; f.now_ms++) {
        while (suspicions_next_task(suspicions, f.now_ms, &task)) {
            n_raised += task.action == SUSPICION_RAISE;
            if (task.action == SUSPICION_ASK_PEERS)
                suspicions_confirm(suspicions, task.key, false);
            if (task.action != SUSPICION_PROBE)
                continue;
            suspicions_probe_done(suspicions, task.job.probe,
                                  task.job.spec->port <= last_open ? &answered : &unanswered);
            n_syns++;
        }
    }
    return n_syns;
}

static void beat(const struct instance *i)
{
    suspicions_heartbeat(suspicions, instance_client(i), false, f.now_ms);
}

static int set_up(void **state)
{
    registry_fixture_init(&f);
    f.change = on_change;
    n_raised = 0;
    suspicions = suspicions_new(1, true);
    return 0;
}

static int tear_down(void **state)
{
    suspicions_free(suspicions);
    registry_fixture_fini(&f);
    return 0;
}

static void a_live_host_gets_one_syn_when_a_node_fails_unless_it_is_heard(void **state)
{
    const struct instance *i = keep(1, 1, 10);
    assert_int_equal(run(2000, ALL), 3);
    suspicions_node_failed(suspicions);
    assert_int_equal(run(2000, ALL), 1);
    beat(i);
    suspicions_node_failed(suspicions);
    assert_int_equal(run(500, ALL), 0);
}

static void only_an_answer_ends_a_suspicion(void **state)
{
    const struct instance *i = keep(1, 1, 10);
    run(2000, ALL);
    suspicions_node_failed(suspicions);
    run(2000, NONE);
    on_change(&(struct registry_change){.instance = i->kept->instance}); /* The overlay has yet to see the suspicion. */
    assert_true(suspicions_include(i));
    run(2000, ALL);
    assert_false(suspicions_include(i));
}

static void a_client_that_disconnects_is_not_late(void **state)
{
    const struct instance *i = keep(1, 1, 1);
    run(2000, ALL);
    beat(i);
    assert_int_equal(run(2000, ALL), 1);
    beat(i);
    suspicions_disconnected(suspicions, instance_client(i));
    assert_int_equal(run(2000, ALL), 0);
}

static void one_port_that_answers_speaks_for_its_address(void **state)
{
    const struct instance *i = keep(1, 1, 10);
    run(2000, ALL);
    for (unsigned k = 0; k < 3; k++) {
        beat(i);
        run(3000, 1);
    }
    assert_int_equal(n_raised, 0);
}

static void an_address_that_has_never_answered_is_not_suspected(void **state)
{
    beat(keep(1, 1, 2));
    run(10000, NONE);
    suspicions_node_failed(suspicions);
    assert_int_equal(run(10000, NONE), 0);
    assert_int_equal(n_raised, 0);
}

static void an_unreachable_address_is_tried_at_three_ports_and_again_later(void **state)
{
    const struct instance *i = keep(1, 1, 10);
    assert_int_equal(run(60000, NONE), 3 * 3);
    assert_int_equal(run(200000, ALL), 3);
    suspicions_node_failed(suspicions);
    run(2000, NONE);
    assert_true(suspicions_include(i));
}

static void a_rack_is_suspected_within_two_seconds(void **state)
{
    for (unsigned host = 1; host <= 333; host++)
        keep(host, host, 10);
    run(2000, ALL);
    suspicions_node_failed(suspicions);
    run(2000, NONE);
    assert_int_equal(n_raised, 3330);
}

static void a_token_with_6000_instances_delays_no_other(void **state)
{
    for (unsigned address = 2; address <= 6001; address++)
        keep(2, address, 1);
    const struct instance *i = keep(1, 1, 1);
    run(4000, ALL);
    beat(i);
    suspicions_node_failed(suspicions);
    run(1500, NONE);
    assert_true(suspicions_include(i));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_live_host_gets_one_syn_when_a_node_fails_unless_it_is_heard),
        TEST(only_an_answer_ends_a_suspicion),
        TEST(a_client_that_disconnects_is_not_late),
        TEST(one_port_that_answers_speaks_for_its_address),
        TEST(an_address_that_has_never_answered_is_not_suspected),
        TEST(an_unreachable_address_is_tried_at_three_ports_and_again_later),
        TEST(a_rack_is_suspected_within_two_seconds),
        TEST(a_token_with_6000_instances_delays_no_other),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
