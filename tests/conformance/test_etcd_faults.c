/* Tests the etcd client against a real three-member cluster whose members crash, stall, restart and lose their quorum.
 * The expected behaviour is documented at the top of platform/etcd/io/client.h. */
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
#include "tests/conformance/etcd_fixture.h"

/* How long the client keeps using a member that has no leader or does not respond. */
#define FAILOVER_MS 2500

static const struct etcd_fixture_options three = {.n = 3};

/* Returns the index of the endpoint that the client is using, by checking which member serves a read. */
static unsigned current_endpoint(struct etcd_fixture *b)
{
    const struct fixture_result *a = fixture_read(b, "a", FIXTURE_WAIT_MS);
    assert_int_equal(a->code, 0);
    uint64_t member = a->member;
    for (unsigned i = 0;; i = (i + 1) % ETCD_MEMBERS_MAX)
        if (fixture_status(b, i)->member == member)
            return i;
}

/* Waits for a leader and returns its index. On a host that is short of CPU, an election can happen at any time. */
static unsigned await_leader(struct etcd_fixture *b)
{
    for (unsigned i = 0;; i = (i + 1) % ETCD_MEMBERS_MAX) {
        const struct fixture_result *a = fixture_status(b, i);
        if (a->code == 0 && a->leader == a->member)
            return i;
        fixture_run_for(b, 20);
    }
}

static void await_member(struct etcd_fixture *b, unsigned i)
{
    while (fixture_status(b, i)->code != 0)
        fixture_run_for(b, 50);
}

static int open_three(void **state)
{
    *state = fixture_open(&three);
    return fixture_write(*state, "a", "1")->code == 0 ? 0 : -1;
}

static int close_fixture(void **state)
{
    fixture_close(*state);
    return 0;
}

static void reads_fail_over_when_a_member_dies(void **state)
{
    struct etcd_fixture *b = *state;
    struct fixture_watch *w = fixture_watch(b, "", 0);
    unsigned i = current_endpoint(b);
    etcd_members_terminate(b->members, i, SIGKILL);
    assert_int_equal(fixture_read(b, "a", FIXTURE_WAIT_MS)->code, 0);
    assert_int_equal(fixture_await_end(w), ERR_UNAVAILABLE);
    assert_int_equal(fixture_write(b, "a", "2")->code, 0);
    const struct fixture_result *a;
    do /* The first attempts may report the closed connection instead of "connection refused". */
        a = fixture_status(b, i);
    while (a->code == ERR_UNAVAILABLE && strstr(a->reason, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, i);
    await_member(b, i);
}

/* The kernel keeps accepting data for a stopped process, so the client can detect the stall only by a timeout. */
static void client_fails_over_from_stalled_member(void **state)
{
    struct etcd_fixture *b = *state;
    struct fixture_watch *w = fixture_watch(b, "", 0);
    unsigned i = current_endpoint(b);
    etcd_members_signal(b->members, i, SIGSTOP);
    /* The client fails over to another member before the read times out. */
    assert_int_equal(fixture_read(b, "a", FIXTURE_WAIT_MS)->code, 0);
    assert_int_equal(fixture_await_end(w), ERR_UNAVAILABLE);
    assert_int_not_equal(current_endpoint(b), i);
    etcd_members_signal(b->members, i, SIGCONT);
}

/* A stopped member may still apply a write when it resumes, so the client must not retry the write on another
 * member. */
static void write_is_never_sent_twice(void **state)
{
    struct etcd_fixture *b = *state;
    int64_t from = fixture_write(b, "once", "0")->revision + 1;
    unsigned i = current_endpoint(b), n_sent = 1;
    etcd_members_signal(b->members, i, SIGSTOP);
    assert_int_equal(fixture_put(b, "once", "1", 8000)->code, ERR_UNAVAILABLE);
    etcd_members_signal(b->members, i, SIGCONT);
    struct fixture_watch *w = fixture_watch(b, "once", from);
    const struct fixture_result *a;
    do {
        a = fixture_put(b, "once", "2", FIXTURE_WAIT_MS);
        n_sent++;
    } while (a->code == ERR_UNAVAILABLE);
    assert_int_equal(a->code, 0);
    fixture_await_revision(w, a->revision);
    fixture_run_for(b, 500); /* Allow time for a duplicate write to show up. */
    assert_in_range(w->n, 1, n_sent);
    fixture_unwatch(b, w);
}

static void client_waits_for_leader_election(void **state)
{
    struct etcd_fixture *b = *state;
    struct fixture_watch *w = fixture_watch(b, "", 0);
    unsigned i = await_leader(b);
    uint64_t since_ms = clock_mono_ms(), member = fixture_read(b, "a", FIXTURE_WAIT_MS)->member;
    bool is_using_leader = fixture_status(b, i)->member == member;
    etcd_members_terminate(b->members, i, SIGKILL);
    const struct fixture_result *a = fixture_read(b, "a", FIXTURE_WAIT_MS);
    assert_int_equal(a->code, 0);
    if (is_using_leader)
        assert_int_not_equal(a->member, member);
    /* A short election must not make the client switch to another member. */
    else if (clock_mono_ms() - since_ms < FAILOVER_MS)
        assert_true(a->member == member && !w->has_ended);
    a = fixture_write(b, "a", "3");
    assert_int_equal(a->code, 0);
    fixture_await_revision(w, a->revision);
    fixture_unwatch(b, w);
    etcd_members_start(b->members, i);
}

static void only_serializable_reads_succeed_without_quorum(void **state)
{
    struct etcd_fixture *b = *state;
    struct fixture_watch *w = fixture_watch(b, "", 0);
    unsigned i = current_endpoint(b);
    etcd_members_terminate(b->members, (i + 1) % 3, SIGKILL);
    etcd_members_terminate(b->members, (i + 2) % 3, SIGKILL);
    /* Without a quorum the watch must fail, or it would wait for events forever. */
    assert_int_equal(fixture_await_end(w), ERR_UNAVAILABLE);
    assert_int_equal(fixture_read_local(b, "a", FIXTURE_WAIT_MS)->code, 0);
    const struct fixture_result *a = fixture_read(b, "a", 4000);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    assert_int_equal(fixture_put(b, "a", "4", 2000)->code, ERR_UNAVAILABLE);
    assert_int_equal(fixture_read_local(b, "a", FIXTURE_WAIT_MS)->code, 0);
    etcd_members_start(b->members, (i + 1) % 3);
    assert_int_equal(fixture_read(b, "a", FIXTURE_WAIT_MS)->code, 0);
    assert_int_equal(fixture_write(b, "a", "5")->code, 0);
}

static void client_reconnects_after_only_member_restarts(void **state)
{
    static const struct etcd_fixture_options one = {.n = 1};
    struct etcd_fixture *b = fixture_open(&one);
    assert_int_equal(fixture_write(b, "a", "1")->code, 0);
    etcd_members_terminate(b->members, 0, SIGTERM);
    const struct fixture_result *a;
    do /* Retry until the client has tried to reconnect and was refused. */
        a = fixture_read(b, "a", 1000);
    while (a->code == ERR_UNAVAILABLE && strstr(a->reason, "connection refused") == NULL);
    assert_int_equal(a->code, ERR_UNAVAILABLE);
    etcd_members_start(b->members, 0);
    assert_int_equal(fixture_write(b, "a", "3")->code, 0);
    assert_string_equal(fixture_read(b, "a", FIXTURE_WAIT_MS)->value, "3");
    fixture_close(b);
}

/* An etcd that exceeds its quota rejects writes until an operator intervenes, so the client must not retry. */
static void quota_error_is_not_retried(void **state)
{
    static const char *const small[] = {"--quota-backend-bytes=100000", NULL};
    static const struct etcd_fixture_options one = {.n = 1, .arguments = small};
    struct etcd_fixture *b = fixture_open(&one);
    char value[4001];
    memset(value, 'x', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    const struct fixture_result *a;
    do /* Write until the quota error appears; etcd checks its size only periodically. */
        a = fixture_write(b, "a", value);
    while (a->code == 0);
    assert_int_equal(a->code, ERR_LIMIT);
    assert_non_null(strstr(a->reason, "space exceeded"));
    assert_int_equal(fixture_read(b, "a", FIXTURE_WAIT_MS)->code, 0);
    fixture_close(b);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, open_three, close_fixture)
    const struct CMUnitTest tests[] = {
        TEST(reads_fail_over_when_a_member_dies),
        TEST(client_fails_over_from_stalled_member),
        TEST(write_is_never_sent_twice),
        TEST(client_waits_for_leader_election),
        TEST(only_serializable_reads_succeed_without_quorum),
        cmocka_unit_test(quota_error_is_not_retried),
        cmocka_unit_test(client_reconnects_after_only_member_restarts),
    };
    return fixture_can_run() ? cmocka_run_group_tests(tests, NULL, NULL) : FIXTURE_SKIPPED;
}
