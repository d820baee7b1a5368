/* Tests the etcd client against a real three-member cluster whose members crash, stall, restart and lose their quorum.
 * The expected behaviour is documented at the top of etcd/io/client.h. */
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

/* How long the client keeps using a member that has no leader or does not respond. */
#define PATIENCE_MS 2500

static const struct etcd_bench_options three = {.n = 3};

/* Returns the index of the endpoint that the client is using, by checking which member serves a read. */
static unsigned used(struct etcd_bench *b)
{
    const struct bench_answer *a = bench_read(b, "a", BENCH_WAIT_MS);
    assert_int_equal(a->code, 0);
    uint64_t member = a->member;
    for (unsigned i = 0;; i = (i + 1) % ETCD_MEMBERS_MAX)
        if (bench_status(b, i)->member == member)
            return i;
}

/* Waits for a leader and returns its index. On a host that is short of CPU, an election can happen at any time. */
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
    do /* The first attempts may report the closed connection instead of "connection refused". */
        a = bench_status(b, i);
    while (a->code == ERR_UNAVAILABLE && strstr(a->why, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, i);
    await_return(b, i);
}

/* The kernel keeps accepting data for a stopped process, so the client can detect the stall only by a timeout. */
static void a_member_that_stands_still_is_left(void **state)
{
    struct etcd_bench *b = *state;
    struct bench_watch *w = bench_watch(b, "", 0);
    unsigned i = used(b);
    etcd_members_signal(b->members, i, SIGSTOP);
    /* The client fails over to another member before the read times out. */
    assert_int_equal(bench_read(b, "a", BENCH_WAIT_MS)->code, 0);
    assert_int_equal(bench_await_end(w), ERR_UNAVAILABLE);
    assert_int_not_equal(used(b), i);
    etcd_members_signal(b->members, i, SIGCONT);
}

/* A stopped member may still apply a write when it resumes, so the client must not retry the write on another
 * member. */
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
    bench_pass(b, 500); /* Allow time for a duplicate write to show up. */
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
    /* A short election must not make the client switch to another member. */
    else if (clock_mono_ms() - since_ms < PATIENCE_MS)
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
    /* Without a quorum the watch must fail, or it would wait for events forever. */
    assert_int_equal(bench_await_end(w), ERR_UNAVAILABLE);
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
    do /* Retry until the client has tried to reconnect and was refused. */
        a = bench_read(b, "a", 1000);
    while (a->code == ERR_UNAVAILABLE && strstr(a->why, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, 0);
    assert_int_equal(bench_write(b, "a", "3")->code, 0);
    assert_string_equal(bench_read(b, "a", BENCH_WAIT_MS)->value, "3");
    bench_close(b);
}

/* An etcd that exceeds its quota rejects writes until an operator intervenes, so the client must not retry. */
static void a_full_member_says_so_at_once(void **state)
{
    static const char *const small[] = {"--quota-backend-bytes=100000", NULL};
    static const struct etcd_bench_options one = {.n = 1, .arguments = small};
    struct etcd_bench *b = bench_open(&one);
    char value[4001];
    memset(value, 'x', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    const struct bench_answer *a;
    do /* Write until the quota error appears; etcd checks its size only periodically. */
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
