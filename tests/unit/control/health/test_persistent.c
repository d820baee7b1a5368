/* Tests which connections stay open between HTTP probes, and how often they are tested, on virtual time. Each
 * connection is a socket pair. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "control/health/io/persistent.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/virtual_timers.h"

#define ENDPOINT        7
#define CONNECTIONS_MAX 32
#define MINUTE_MS       60000

static struct {
    struct idle_connections idle;
    struct persistent_pool pool;
    struct {
        int ours, theirs;
    } connections[CONNECTIONS_MAX];
    int n;
    unsigned n_reported; /* connections that the target has closed */
    long n_blocks;       /* allocated before the test */
} f;

/* These functions take the place of idle.c. */

static void on_closed(void *arg, uint64_t endpoint)
{
    assert_int_equal(endpoint, ENDPOINT);
    f.n_reported++;
}

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.n_blocks = heap_live();
    virtual_timers_reset(100 * MINUTE_MS);
    idle_init(&f.idle, &(struct prober_options){.loop = ev_loop_new(0), .closed = on_closed});
    persistent_pool_init(&f.pool, &f.idle);
    return 0;
}

static int teardown(void **state)
{
    persistent_pool_fini(&f.pool);
    idle_fini(&f.idle);
    ev_loop_destroy(f.idle.loop);
    assert_int_equal(heap_live(), f.n_blocks);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    for (int i = 0; i < f.n; i++) {
        close(f.connections[i].ours);
        close(f.connections[i].theirs);
    }
    return 0;
}

/* Returns the number of a new connection. */
static int open_connection(struct persistent_entry *entry)
{
    int fds[2];
    assert_non_null(entry);
    assert_true(f.n < CONNECTIONS_MAX);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    f.connections[f.n].ours = fds[0];
    f.connections[f.n].theirs = fds[1];
    f.n++;
    persistent_add_socket(entry, fds[0]);
    return f.n - 1;
}

static bool is_open(int i)
{
    char byte;
    bool has_ended = recv(f.connections[i].theirs, &byte, 1, MSG_DONTWAIT) == 0;
    return !has_ended;
}

static struct persistent_entry *begin(void)
{
    return persistent_begin(&f.pool, ENDPOINT);
}

/* Runs a probe on a new connection, which must ask for a test. */
static struct persistent_entry *begin_test(uint64_t elapsed_ms)
{
    struct persistent_entry *entry = begin();
    open_connection(entry);
    assert_true(persistent_end(entry, PERSISTENT_RESPONDED, elapsed_ms));
    return entry;
}

/* Returns the number of the connection that is kept after a successful test. */
static int pass_test(void)
{
    struct persistent_entry *entry = begin_test(0);
    int second = open_connection(entry);
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    return second;
}

static void second_connection_is_kept_if_it_responds_beside_the_first(void **state)
{
    int kept = pass_test();
    assert_false(is_open(kept - 1));
    struct persistent_entry *entry = begin();
    assert_null(begin());
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    virtual_timers_advance(MINUTE_MS);
    assert_true(is_open(kept));
}

static void only_the_end_of_the_kept_connection_is_reported(void **state)
{
    int kept = pass_test();
    shutdown(f.connections[kept - 1].theirs, SHUT_WR);
    ev_run(f.idle.loop, EVRUN_NOWAIT);
    assert_int_equal(f.n_reported, 0);
    shutdown(f.connections[kept].theirs, SHUT_WR);
    ev_run(f.idle.loop, EVRUN_NOWAIT);
    assert_int_equal(f.n_reported, 1);
}

static void first_connection_is_released_if_the_second_waits(void **state)
{
    struct persistent_entry *entry = begin_test(40);
    virtual_timers_advance(100);
    int second = open_connection(entry);
    assert_true(is_open(second - 1));
    virtual_timers_advance(500);
    assert_false(is_open(second - 1));
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 600));
    assert_false(is_open(second));
}

static void replacement_needs_a_test_only_if_its_predecessor_has_gone(void **state)
{
    int kept = pass_test();
    struct persistent_entry *entry = begin();
    int replacement = open_connection(entry);
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    virtual_timers_advance(1000);
    assert_false(is_open(kept));
    assert_true(is_open(replacement));

    entry = begin();
    kept = open_connection(entry);
    virtual_timers_advance(99);
    shutdown(f.connections[replacement].theirs, SHUT_WR);
    assert_true(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    virtual_timers_advance(99); /* The test gets the whole wait. */
    assert_true(is_open(kept));
}

static void failure_releases_all_connections(void **state)
{
    int kept = pass_test();
    struct persistent_entry *entry = begin();
    int replacement = open_connection(entry);
    assert_false(persistent_end(entry, PERSISTENT_FAILED, 0));
    assert_false(is_open(kept));
    assert_false(is_open(replacement));
}

static void connection_that_libcurl_closes_is_left_alone_and_proves_nothing(void **state)
{
    int kept = pass_test();
    struct persistent_entry *entry = begin();
    int replacement = open_connection(entry);
    persistent_pool_forget_socket(&f.pool, f.connections[replacement].ours);
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    assert_false(is_open(kept));
    persistent_cancel(begin());
    assert_true(is_open(replacement));
}

static void three_tests_are_allowed_in_a_row_and_then_one_a_minute(void **state)
{
    for (int i = 0; i < 3; i++)
        persistent_cancel(begin_test(0));
    for (int i = 0; i < 3; i++) {
        virtual_timers_advance(MINUTE_MS - 1);
        assert_null(begin());
        virtual_timers_advance(1);
        persistent_cancel(begin_test(0));
    }
}

static void kept_connection_is_used_but_not_replaced_while_no_test_is_allowed(void **state)
{
    persistent_cancel(begin_test(0));
    persistent_cancel(begin_test(0));
    int kept = pass_test();
    struct persistent_entry *entry = begin();
    int replacement = open_connection(entry);
    shutdown(f.connections[kept].theirs, SHUT_WR);
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    assert_false(is_open(replacement));
}

static void long_test_counts_more_until_the_target_restarts(void **state)
{
    persistent_cancel(begin_test(600));
    assert_null(begin());
    for (int i = 0; i < 6; i++) {
        virtual_timers_advance(MINUTE_MS);
        assert_null(begin());
    }
    virtual_timers_advance(30000);
    struct persistent_entry *entry = begin_test(0);
    assert_false(persistent_end(entry, PERSISTENT_REFUSED, 0));
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    assert_non_null(begin());
}

static void long_test_that_passes_counts_like_a_short_one(void **state)
{
    for (int i = 0; i < 3; i++) {
        struct persistent_entry *entry = begin_test(400);
        open_connection(entry);
        assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 10));
        persistent_cancel(begin());
    }
    assert_null(begin());
}

static void slow_target_is_not_tested(void **state)
{
    for (int i = 0; i < 3; i++) {
        struct persistent_entry *entry = begin();
        int connection = open_connection(entry);
        assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 601));
        assert_false(is_open(connection));
    }
    assert_null(begin());
}

static void connection_is_released_two_minutes_after_the_last_probe(void **state)
{
    int kept = pass_test();
    struct persistent_entry *entry = begin();
    virtual_timers_advance(3 * MINUTE_MS); /* A running probe keeps it. */
    assert_false(persistent_end(entry, PERSISTENT_RESPONDED, 0));
    assert_false(persistent_end(begin(), PERSISTENT_RESPONDED, 0));
    virtual_timers_advance(2 * MINUTE_MS - 1);
    assert_true(is_open(kept));
    virtual_timers_advance(1);
    assert_false(is_open(kept));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(second_connection_is_kept_if_it_responds_beside_the_first),
        TEST(only_the_end_of_the_kept_connection_is_reported),
        TEST(first_connection_is_released_if_the_second_waits),
        TEST(replacement_needs_a_test_only_if_its_predecessor_has_gone),
        TEST(failure_releases_all_connections),
        TEST(connection_that_libcurl_closes_is_left_alone_and_proves_nothing),
        TEST(three_tests_are_allowed_in_a_row_and_then_one_a_minute),
        TEST(kept_connection_is_used_but_not_replaced_while_no_test_is_allowed),
        TEST(long_test_counts_more_until_the_target_restarts),
        TEST(long_test_that_passes_counts_like_a_short_one),
        TEST(slow_target_is_not_tested),
        TEST(connection_is_released_two_minutes_after_the_last_probe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
