/* Tests the times of the SYNs against a model of `ufw limit`, over days of simulated time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "control/health/syn_pace.h"

#define SECOND    UINT64_C(1000)
#define MINUTE    (60 * SECOND)
#define DAY       (24 * 60 * MINUTE)
#define PORTS_MAX 8

/* One host, all of whose ports are behind the same firewall. */
static struct {
    struct syn_hosts hosts;
    struct port {
        struct syn_pace pace;
        uint64_t due_ms;
        unsigned n_syns;
        bool is_closed; /* by a rule of its own */
    } ports[PORTS_MAX];
    unsigned n_ports;
    bool has_limit, rejects_all;
    uint64_t now_ms;
    uint64_t counted_ms[5];    /* the latest connections, the newest first */
    unsigned n_client_rejects; /* A client on the server's host connects every 10 s. */
} f;

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.now_ms = MINUTE;
    f.n_ports = 1;
    return 0;
}

static void count_connection(void)
{
    memmove(&f.counted_ms[1], &f.counted_ms[0], 4 * sizeof(f.counted_ms[0]));
    f.counted_ms[0] = f.now_ms;
}

/* ufw has one rule that counts, and one that rejects and counts again. */
static bool firewall_admits(void)
{
    bool is_over_limit = f.has_limit && f.now_ms - f.counted_ms[4] < 30 * SECOND;
    count_connection();
    if (is_over_limit)
        count_connection();
    return !f.rejects_all && !is_over_limit;
}

static void send_syn(struct port *p)
{
    p->due_ms = syn_pace_postpone_ms(&p->pace, &f.hosts, f.now_ms);
    if (p->due_ms != 0)
        return;

    enum syn_reply reply = !p->is_closed && firewall_admits() ? REPLY_TO_SYN_ACCEPTED : REPLY_TO_SYN_REJECTED;
    syn_pace_note_sent(&p->pace, &f.hosts, f.now_ms);
    syn_pace_note_reply(&p->pace, &f.hosts, reply, f.now_ms);
    p->due_ms = syn_pace_next_ms(&p->pace, &f.hosts, reply, OUTCOME_OF_SYN_SUCCESS, f.now_ms);
    p->n_syns++;
}

/* Starts the counts again. */
static void run(uint64_t duration_ms)
{
    f.n_client_rejects = 0;
    for (unsigned k = 0; k < f.n_ports; k++)
        f.ports[k].n_syns = 0;

    for (uint64_t end_ms = f.now_ms + duration_ms; f.now_ms < end_ms; f.now_ms += SECOND) {
        if (f.now_ms % (10 * SECOND) == 3 * SECOND && !firewall_admits())
            f.n_client_rejects++;
        for (unsigned k = 0; k < f.n_ports; k++)
            if (f.ports[k].due_ms <= f.now_ms)
                send_syn(&f.ports[k]);
    }
}

static void lock_out_is_short_and_the_ports_then_take_turns(void **state)
{
    for (unsigned n_ports = 1; n_ports <= PORTS_MAX; n_ports++) {
        setup(state);
        f.n_ports = n_ports;
        f.has_limit = true;
        run(MINUTE + 20 * SECOND);
        assert_in_range(f.n_client_rejects, 1, 5);

        run(8 * MINUTE);
        assert_int_equal(f.n_client_rejects, 0);
        for (unsigned k = 0; k < n_ports; k++)
            assert_in_range(f.ports[k].n_syns, 14 / n_ports, 15 / n_ports + 1);
    }
}

static void port_that_stays_rejected_takes_no_turns(void **state)
{
    f.n_ports = 2;
    f.has_limit = true;
    f.ports[1].is_closed = true;
    run(4 * MINUTE);
    run(5 * MINUTE);
    assert_in_range(f.ports[0].n_syns, 8, 10);
}

static void lock_outs_become_rare(void **state)
{
    f.n_ports = 3;
    f.has_limit = true;
    run(5 * DAY);
    assert_in_range(f.n_client_rejects, 1, 5 * 5);
    run(20 * DAY);
    assert_int_equal(f.n_client_rejects, 0);
}

static void brief_rejection_slows_the_syns_for_ten_minutes_each_time(void **state)
{
    for (int n = 0; n < 3; n++) {
        run(30 * MINUTE);
        f.rejects_all = true;
        run(10 * SECOND);
        f.rejects_all = false;

        run(11 * MINUTE);
        assert_in_range(f.ports[0].n_syns, 16, 26);
        run(MINUTE);
        assert_int_equal(f.ports[0].n_syns, 6);
    }
}

static void lasting_rejection_gets_a_syn_every_ten_minutes(void **state)
{
    run(MINUTE);
    f.rejects_all = true;
    run(30 * MINUTE);
    run(64 * MINUTE);
    assert_int_equal(f.ports[0].n_syns, 6);
}

static void only_a_slow_check_that_has_passed_lately_is_excused(void **state)
{
    const struct syn_host *host = &f.hosts.slots[0];
    const struct check_spec slow = {.interval_ms = 10000}, fast = {.interval_ms = 5000};
    const struct check_spec adaptive = {.interval_ms = 10000, .is_adaptive = true};
    struct check_state passed = {.status = CHECK_PASSING, .has_succeeded = true, .passed_ms = f.now_ms};
    assert_false(syn_may_have_caused_rejection(host, &slow, &passed, f.now_ms));

    run(50 * SECOND);
    assert_true(syn_may_have_caused_rejection(host, &slow, &passed, f.now_ms));
    assert_false(syn_may_have_caused_rejection(host, &fast, &passed, f.now_ms));
    assert_false(syn_may_have_caused_rejection(host, &adaptive, &passed, f.now_ms));

    run(15 * SECOND);
    assert_false(syn_may_have_caused_rejection(host, &slow, &passed, f.now_ms));
    passed.passed_ms = f.now_ms;
    assert_false(syn_may_have_caused_rejection(host, &slow, &passed, f.now_ms + 33 * SECOND));
}

#define TEST(name) cmocka_unit_test_setup(name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lock_out_is_short_and_the_ports_then_take_turns),
        TEST(port_that_stays_rejected_takes_no_turns),
        TEST(lock_outs_become_rare),
        TEST(brief_rejection_slows_the_syns_for_ten_minutes_each_time),
        TEST(lasting_rejection_gets_a_syn_every_ten_minutes),
        TEST(only_a_slow_check_that_has_passed_lately_is_excused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
