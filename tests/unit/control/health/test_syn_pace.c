/* Tests the times of the SYNs against a model of `ufw limit`, over days of simulated time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "control/health/syn_pace.h"

#define SECOND    UINT64_C(1000)
#define MINUTE    (60 * SECOND)
#define DAY       (24 * (60 * MINUTE))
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
    p->due_ms = syn_pace_paused_until_ms(&p->pace, &f.hosts, f.now_ms);
    if (p->due_ms != 0)
        return;

    enum syn_reply reply = !p->is_closed && firewall_admits() ? REPLY_TO_SYN_ACCEPTED : REPLY_TO_SYN_REJECTED;
    syn_pace_note_sent(&p->pace, &f.hosts, f.now_ms);
    reply = syn_pace_note_reply(&p->pace, &f.hosts, reply, f.now_ms);
    p->due_ms = syn_pace_next_ms(&p->pace, reply, OUTCOME_OF_SYN_SUCCESS);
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

static void lock_outs_are_short_and_become_rare(void **state)
{
    for (unsigned n_ports = 1; n_ports <= PORTS_MAX; n_ports++) {
        setup(state);
        f.n_ports = n_ports;
        f.has_limit = true;
        run(90 * SECOND);
        assert_in_range(f.n_client_rejects, 1, 5);

        run(5 * DAY);
        assert_in_range(f.n_client_rejects, 1, 5 * 5);
        run(DAY);
        assert_int_equal(f.n_client_rejects, 0);
    }
}

static void port_without_a_limit_does_not_pause_with_the_others(void **state)
{
    f.n_ports = 2;
    run(MINUTE);
    f.ports[1].is_closed = true;
    run(MINUTE);
    assert_int_equal(f.ports[0].n_syns, 6);
    assert_int_equal(f.ports[1].n_syns, 1);
}

static void port_that_keeps_an_instance_out_does_not_pause(void **state)
{
    f.n_ports = 2;
    run(MINUTE);
    f.rejects_all = true;
    run(10 * SECOND);
    struct syn_pace *p = &f.ports[0].pace;
    assert_int_not_equal(syn_pace_paused_until_ms(p, &f.hosts, f.now_ms), 0);
    (void)syn_pace_next_ms(p, REPLY_TO_SYN_RESET, OUTCOME_OF_SYN_FAILURE);
    assert_int_equal(syn_pace_paused_until_ms(p, &f.hosts, f.now_ms), 0);
}

static void brief_rejection_pauses_the_syns_for_90_seconds_each_time(void **state)
{
    for (int n = 0; n < 3; n++) {
        run(30 * MINUTE);
        f.rejects_all = true;
        run(10 * SECOND);
        f.rejects_all = false;

        run(80 * SECOND);
        assert_int_equal(f.ports[0].n_syns, 0);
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

static void silence_says_nothing_while_the_host_rejects_another_port(void **state)
{
    f.n_ports = 2;
    run(MINUTE);
    f.ports[1].is_closed = true;
    run(SECOND);
    struct syn_pace *p = &f.ports[0].pace;
    assert_int_equal(syn_pace_note_reply(p, &f.hosts, REPLY_TO_SYN_NONE, f.now_ms + 2 * SECOND), REPLY_TO_SYN_NOT_SENT);
    assert_int_equal(syn_pace_note_reply(p, &f.hosts, REPLY_TO_SYN_NONE, f.now_ms + 4 * SECOND), REPLY_TO_SYN_NONE);
}

#define TEST(name) cmocka_unit_test_setup(name, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lock_outs_are_short_and_become_rare),
        TEST(port_without_a_limit_does_not_pause_with_the_others),
        TEST(port_that_keeps_an_instance_out_does_not_pause),
        TEST(brief_rejection_pauses_the_syns_for_90_seconds_each_time),
        TEST(lasting_rejection_gets_a_syn_every_ten_minutes),
        TEST(silence_says_nothing_while_the_host_rejects_another_port),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
