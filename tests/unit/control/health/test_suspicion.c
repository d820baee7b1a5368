/* Tests what tests/sim/test_names.c cannot show: an instance whose client runs on the host of another node, and the
 * SYNs that an instance receives. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "control/health/suspicion.h"

static const struct probe_result answered = {.status = CHECK_PASSING};
static const struct probe_result unanswered = {.status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT};

static struct {
    struct suspicions *suspicions;
    struct service service;
    struct node_info owner;
    struct instance instance;
    uint64_t now_ms;
} f;

static void report_change(void)
{
    suspicions_change(f.suspicions, &(struct registry_change){.instance = &f.instance});
}

/* Runs for two seconds, in which the port and the peers give this result. Returns the number of SYNs. */
static unsigned run(const struct probe_result *result)
{
    struct suspicion_task task;
    unsigned n_syns = 0;
    for (uint64_t end_ms = f.now_ms + 2000; f.now_ms < end_ms; f.now_ms++) {
        if (!suspicions_next_task(f.suspicions, f.now_ms, &task))
            continue;
        if (task.action == SUSPICION_ASK_PEERS)
            suspicions_confirm(f.suspicions, task.key, result == &answered);
        if (task.action != SUSPICION_PROBE)
            continue;
        suspicions_probe_done(f.suspicions, task.job.probe, result);
        n_syns++;
    }
    return n_syns;
}

static int set_up(void **state)
{
    const struct spec_input in = {
        .address = "10.0.0.2", .port = "80", .renew_timeout = "10", .holder = "agent", .keeper = "app@node2"};
    f.service.name = "web";
    f.instance = (struct instance){.service = &f.service, .remote_owner = &f.owner, .state = STATE_PASSING};
    assert_int_equal(spec_new(&in, &spec_default_limits, &f.instance.spec, NULL), 0);
    assert_int_equal(suspicions_new(1, &f.suspicions), 0);
    report_change();
    assert_int_equal(run(&answered), 1);
    return 0;
}

static int tear_down(void **state)
{
    suspicions_free(f.suspicions);
    spec_unref(f.instance.spec);
    return 0;
}

static void a_live_host_gets_one_syn_for_each_failure_of_its_server(void **state)
{
    report_change();
    assert_int_equal(run(&answered), 0);
    suspicions_owner_failed(f.suspicions, &f.instance, 1);
    assert_int_equal(run(&answered), 1);
    suspicions_owner_failed(f.suspicions, &f.instance, 1);
    assert_int_equal(run(&answered), 0);
}

static void only_an_answer_ends_a_suspicion(void **state)
{
    suspicions_owner_failed(f.suspicions, &f.instance, 1);
    run(&unanswered);
    report_change(); /* The instance is still up, because the overlay has yet to see the suspicion. */
    assert_true(suspicions_include(f.suspicions, &f.instance));
    run(&answered);
    assert_false(suspicions_include(f.suspicions, &f.instance));
}

static void a_client_that_disconnects_is_not_late(void **state)
{
    uint64_t client = suspicions_client_key(f.suspicions, "app@node2", "agent");
    suspicions_heartbeat(f.suspicions, client, f.now_ms);
    assert_int_equal(run(&answered), 1);
    suspicions_heartbeat(f.suspicions, client, f.now_ms);
    suspicions_disconnected(f.suspicions, client);
    assert_int_equal(run(&answered), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_live_host_gets_one_syn_for_each_failure_of_its_server, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_an_answer_ends_a_suspicion, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_client_that_disconnects_is_not_late, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
