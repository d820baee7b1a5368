/* The etcd client when members die, stop, restart, lose their majority: against a real cluster of three. What the
 * client is said to do stands on top of etcd/io/client.h. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/io/clock.h"
#include "tests/conformance/etcd_bench.h"

/* So long a member without a leader is used, as is one that is silent. */
#define PATIENCE_MS 2500

static const struct etcd_bench_options three = {.n = 3};

/* Which endpoint the client uses: the one whose member answers. */
static unsigned used(struct etcd_bench *b)
{
    const struct bench_answer *a = bench_read(b, "a", BENCH_WAIT_MS);
    assert_int_equal(a->code, 0);
    uint64_t member = a->member;
    for (unsigned i = 0;; i = (i + 1) % ETCD_MEMBERS_MAX)
        if (bench_status(b, i)->member == member)
            return i;
}

/* Until the members have one: elections come as they like where members have to wait for a processor. */
static unsigned leader(struct etcd_bench *b)
{
    for (unsigned i = 0;; i = (i + 1) % ETCD_MEMBERS_MAX) {
        const struct bench_answer *a = bench_status(b, i);
        if (a->code == 0 && a->leader == a->member)
            return i;
        bench_pass(b, 20);
    }
}

static void await_return(struct etcd_bench *b, unsigned i)
{
    while (bench_status(b, i)->code != 0)
        bench_pass(b, 50);
}

static int open_three(void **state)
{
    *state = bench_open(&three);
    return bench_write(*state, "a", "1")->code == 0 ? 0 : -1;
}

static int close_bench(void **state)
{
    bench_close(*state);
    return 0;
}

static void reads_go_on_when_a_member_dies(void **state)
{
    struct etcd_bench *b = *state;
    struct bench_watch *w = bench_watch(b, "", 0);
    unsigned i = used(b);
    etcd_members_end(b->members, i, SIGKILL);
    assert_int_equal(bench_read(b, "a", BENCH_WAIT_MS)->code, 0);
    assert_int_equal(bench_await_end(w), ERR_UNAVAILABLE);
    assert_int_equal(bench_write(b, "a", "2")->code, 0);
    const struct bench_answer *a;
    do /* first, maybe, that the connection has ended */
        a = bench_status(b, i);
    while (a->code == ERR_UNAVAILABLE && strstr(a->why, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, i);
    await_return(b, i);
}

/* Its kernel goes on taking what is sent: only silence tells. */
static void a_member_that_stands_still_is_left(void **state)
{
    struct etcd_bench *b = *state;
    struct bench_watch *w = bench_watch(b, "", 0);
    unsigned i = used(b);
    etcd_members_signal(b->members, i, SIGSTOP);
    assert_int_equal(bench_read(b, "a", BENCH_WAIT_MS)->code, 0); /* another one answers before the time is over */
    assert_int_equal(bench_await_end(w), ERR_UNAVAILABLE);
    assert_int_not_equal(used(b), i);
    etcd_members_signal(b->members, i, SIGCONT);
}

/* The member that stopped may still do what it was sent when it goes on: so nobody else is asked to. */
static void a_write_is_never_sent_twice(void **state)
{
    struct etcd_bench *b = *state;
    int64_t from = bench_write(b, "once", "0")->revision + 1;
    unsigned i = used(b), n_sent = 1;
    etcd_members_signal(b->members, i, SIGSTOP);
    assert_int_equal(bench_put(b, "once", "1", 8000)->code, ERR_UNAVAILABLE);
    etcd_members_signal(b->members, i, SIGCONT);
    struct bench_watch *w = bench_watch(b, "once", from);
    const struct bench_answer *a;
    do {
        a = bench_put(b, "once", "2", BENCH_WAIT_MS);
        n_sent++;
    } while (a->code == ERR_UNAVAILABLE);
    assert_int_equal(a->code, 0);
    bench_await_revision(w, a->revision);
    bench_pass(b, 500); /* for a second copy that must not come */
    assert_in_range(w->n, 1, n_sent);
    bench_unwatch(b, w);
}

static void the_loss_of_the_leader_is_waited_out(void **state)
{
    struct etcd_bench *b = *state;
    struct bench_watch *w = bench_watch(b, "", 0);
    unsigned i = leader(b);
    uint64_t since_ms = clock_mono_ms(), member = bench_read(b, "a", BENCH_WAIT_MS)->member;
    bool is_its_own = bench_status(b, i)->member == member;
    etcd_members_end(b->members, i, SIGKILL);
    const struct bench_answer *a = bench_read(b, "a", BENCH_WAIT_MS);
    assert_int_equal(a->code, 0);
    if (is_its_own)
        assert_int_not_equal(a->member, member);
    else if (clock_mono_ms() - since_ms < PATIENCE_MS) /* an election is no reason to leave a member */
        assert_true(a->member == member && !w->has_ended);
    a = bench_write(b, "a", "3");
    assert_int_equal(a->code, 0);
    bench_await_revision(w, a->revision);
    bench_unwatch(b, w);
    etcd_members_start(b->members, i);
}

static void without_a_majority_only_local_reads_are_answered(void **state)
{
    struct etcd_bench *b = *state;
    struct bench_watch *w = bench_watch(b, "", 0);
    unsigned i = used(b);
    etcd_members_end(b->members, (i + 1) % 3, SIGKILL);
    etcd_members_end(b->members, (i + 2) % 3, SIGKILL);
    assert_int_equal(bench_await_end(w), ERR_UNAVAILABLE); /* it would be silent for ever */
    assert_int_equal(bench_read_local(b, "a", BENCH_WAIT_MS)->code, 0);
    const struct bench_answer *a = bench_read(b, "a", 4000);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    assert_int_equal(bench_put(b, "a", "4", 2000)->code, ERR_UNAVAILABLE);
    assert_int_equal(bench_read_local(b, "a", BENCH_WAIT_MS)->code, 0);
    etcd_members_start(b->members, (i + 1) % 3);
    assert_int_equal(bench_read(b, "a", BENCH_WAIT_MS)->code, 0);
    assert_int_equal(bench_write(b, "a", "5")->code, 0);
}

static void a_restart_of_the_only_member_is_waited_for(void **state)
{
    static const struct etcd_bench_options one = {.n = 1};
    struct etcd_bench *b = bench_open(&one);
    assert_int_equal(bench_write(b, "a", "1")->code, 0);
    etcd_members_end(b->members, 0, SIGTERM);
    const struct bench_answer *a;
    do /* until it was looked for again */
        a = bench_read(b, "a", 1000);
    while (a->code == ERR_UNAVAILABLE && strstr(a->why, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, 0);
    assert_int_equal(bench_write(b, "a", "3")->code, 0);
    assert_string_equal(bench_read(b, "a", BENCH_WAIT_MS)->value, "3");
    bench_close(b);
}

/* It takes no writes until somebody sees to it, so there is no point in trying again. */
static void a_full_member_says_so_at_once(void **state)
{
    static const char *const small[] = {"--quota-backend-bytes=100000", NULL};
    static const struct etcd_bench_options one = {.n = 1, .arguments = small};
    struct etcd_bench *b = bench_open(&one);
    char value[4001];
    memset(value, 'x', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    const struct bench_answer *a;
    do /* its size is looked at now and then */
        a = bench_write(b, "a", value);
    while (a->code == 0);
    assert_int_equal(a->code, ERR_LIMIT);
    assert_non_null(strstr(a->why, "space exceeded"));
    assert_int_equal(bench_read(b, "a", BENCH_WAIT_MS)->code, 0);
    bench_close(b);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, open_three, close_bench)
    const struct CMUnitTest tests[] = {
        TEST(reads_go_on_when_a_member_dies),
        TEST(a_member_that_stands_still_is_left),
        TEST(a_write_is_never_sent_twice),
        TEST(the_loss_of_the_leader_is_waited_out),
        TEST(without_a_majority_only_local_reads_are_answered),
        cmocka_unit_test(a_full_member_says_so_at_once),
        cmocka_unit_test(a_restart_of_the_only_member_is_waited_for),
    };
    return bench_can_run() ? cmocka_run_group_tests(tests, NULL, NULL) : BENCH_SKIPPED;
}
