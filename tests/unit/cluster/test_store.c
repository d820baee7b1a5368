/* Tests the cluster store with one or two nodes against a simulated etcd on virtual time, by comparing traces of store
 * updates. test_faults.c covers single failures, and tests/sim covers whole clusters under combined failures. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/unit/cluster/cluster_host.h"

static struct bench bench;
static struct host a, b;

static int setup(void **state)
{
    (void)state;
    bench_init(&bench, 1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    bench_fini(&bench);
    return 0;
}

/* ── Normal operation ── */

static void test_begins_paused(void **state)
{
    (void)state;
    host_start(&a, &bench, "a");
    bench_run(&bench, 100);
    assert_story(&a, "paused, resumed");
    host_end(&a);
}

static void test_write_is_seen_by_all(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 10);
    assert_story(&a, "done web/x");
    assert_story(&b, "web/x of a");
    assert_int_equal(host_find(&a, "web", "x")->revision, host_find(&b, "web", "x")->revision);
    host_delete(&b, "web", "x", 0);
    bench_run(&bench, 10);
    assert_story(&a, "web/x gone: expired");
    assert_story(&b, "done web/x");
    host_end(&a);
    host_end(&b);
}

static void test_first_wins(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&b, "web", "x", "10.0.0.2");
    bench_run(&bench, 100);
    const char *winner = host_find(&a, "web", "x")->owner == NULL ? "a" : "b";
    assert_story(&a, *winner == 'a' ? "done web/x" : "web/x of b");
    /* The loser sees only the winner's write and gets no separate update for its own. */
    assert_story(&b, *winner == 'b' ? "done web/x" : "web/x of a");
    host_end(&a);
    host_end(&b);
}

static void test_writes_are_gathered(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put_many(&a, "x", 250);
    bench_run(&bench, 100);
    assert_int_equal(a.n_done, 250);
    assert_int_equal(host_status(&a).transactions, 3);
    host_end(&a);
}

/* An idle node makes three reads per max_staleness interval, three keepalives per session TTL and occasional member
 * status requests. Each write adds one etcd call. */
static void test_asks_no_more_than_it_must(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    uint64_t before = etcd_model_asked(a.etcd);
    bench_run(&bench, 60000);
    assert_in_range(etcd_model_asked(a.etcd) - before, 110, 150);
    before = etcd_model_asked(a.etcd);
    for (unsigned i = 0; i < 100; i++) {
        host_put_many(&a, "x", 1);
        bench_run(&bench, 10);
    }
    assert_int_equal(a.n_done, 100);
    assert_in_range(etcd_model_asked(a.etcd) - before, 100, 110);
    host_end(&a);
}

static void test_new_node_copies(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&a, "web", "y", "10.0.0.1");
    bench_run(&bench, 100);
    host_delete(&a, "web", "y", 60000);
    bench_run(&bench, 100);
    host_start(&b, &bench, "b");
    bench_run(&bench, 100);
    assert_story(&b, "paused, web/x of a, web/y held 60 s, resumed");
    host_end(&a);
    host_end(&b);
}

static void test_held_id_is_free_again(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    host_delete(&a, "web", "x", 5000);
    bench_run(&bench, 6000);
    (void)host_story(&a);
    /* The registry forgets the revision when the re-registration block ends. */
    host_find(&a, "web", "x")->revision = 0;
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    assert_story(&a, "done web/x");
    host_delete(&a, "web", "x", 5000);
    bench_run(&bench, 200000); /* The leader eventually deletes the expired block from etcd. */
    assert_story(&a, "done web/x, web/x gone: deregistered");
    host_end(&a);
}

static void ignore(void *arg, int code, const char *why, const struct etcd_txn_result *result)
{
    (void)arg;
    (void)why;
    (void)result;
    assert_int_equal(code, 0);
}

/* Writes a key directly to etcd, as an operator would with etcdctl. */
static void put_by_hand(const char *key, const char *value)
{
    struct etcd *e = etcd_model_connect(bench.etcd, NULL);
    const struct etcd_op op = {
        .type = ETCD_PUT, .key = key, .key_len = strlen(key), .value = value, .value_len = strlen(value)};
    e->vtable->txn(e, &(struct etcd_txn){.then = &op, .n_then = 1}, 1000, ignore, NULL);
    bench_run(&bench, 100);
    etcd_model_end(e);
    etcd_model_disconnect(e);
}

static void test_wrong_values_are_nothing(void **state)
{
    char long_key[1000] = "/t/instances/";
    (void)state;
    memset(long_key + strlen(long_key), 'x', sizeof(long_key) - 1 - strlen(long_key));
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    put_by_hand("/t/instances/web/x", "hello");
    put_by_hand("/t/instances/web/y", "owner nobody");
    put_by_hand("/t/instances/web", "no instance");
    put_by_hand("/t/instances/Web/z", "no name of ours");
    put_by_hand(long_key, "no name of anybody's");
    put_by_hand("/t/nodes/b", "no address");
    assert_story(&a, "done web/x, web/x gone: deregistered, web/y gone: deregistered");
    host_put(&a, "web", "y", "10.0.0.1");
    bench_run(&bench, 100);
    assert_story(&a, "done web/y");
    host_delete(&a, "web", "y", 0);
    bench_run(&bench, 200000); /* etcd's key count includes the invalid keys. This must not trigger a resync. */
    assert_int_equal(host_status(&a).copies, 1);
    host_end(&a);
}

/* A manually written leader key has no lease and would never expire, so the node must replace it. */
static void test_a_leader_by_hand_is_none(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    put_by_hand("/t/leader", "nobody");
    bench_run(&bench, 5000);
    assert_non_null(host_status(&a).leader);
    assert_string_equal(host_status(&a).leader, "a");
    host_end(&a);
}

static void test_sync_and_pass(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    (void)host_story(&b);
    host_ask(&b, STORE_SYNC, "web", "x");
    bench_run(&bench, 100);
    assert_story(&b, "done web/x");
    host_ask(&b, STORE_PASS, "web", "x");
    bench_run(&bench, 100);
    assert_story(&b, "asks a at 10.0.0.1:5380, done web/x");
    b.peer_code = ERR_UNAVAILABLE;
    host_ask(&b, STORE_PASS, "web", "x");
    bench_run(&bench, 100);
    assert_story(&b, "asks a at 10.0.0.1:5380, failed web/x");
    host_end(&a);
    bench_run(&bench, 10000);
    (void)host_story(&b);
    host_ask(&b, STORE_PASS, "web", "x"); /* The owner is down, so proxying fails. */
    bench_run(&bench, 100);
    assert_story(&b, "failed web/x");
    host_end(&b);
}

/* A node that receives a renewal takes the instance over if its owner has far more instances, until ownership is
 * roughly balanced. */
static void test_renewals_even_the_shares_out(void **state)
{
    char id[16];
    (void)state;
    host_join(&a, &bench, "a");
    host_put_many(&a, "x", 300);
    bench_run(&bench, 1000);
    host_join(&b, &bench, "b");
    for (unsigned i = 0; i < 300; i++) {
        (void)snprintf(id, sizeof(id), "x%u", i);
        host_ask(&b, STORE_PASS, "web", id);
        bench_run(&bench, 30);
        if (strncmp(host_story(&b), "failed", strlen("failed")) == 0)
            /* Take over the instance, as the registry does when the owner is unreachable. */
            host_put(&b, "web", id, "10.0.0.1");
        bench_run(&bench, 30);
    }
    assert_int_equal(host_owned(&a, "a"), 220); /* The threshold is 1.5 times b's 80 instances, plus 100. */
    assert_int_equal(host_owned(&a, "b"), 80);
    host_end(&a);
    host_end(&b);
}

static void test_nodes_that_are_gone_are_forgotten(void **state)
{
    struct cluster_node n;
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_end(&b);
    bench_run(&bench, 1800000);
    assert_true(cluster_node_at(a.cluster, 1, &n));
    assert_false(n.is_live);
    bench_run(&bench, 1900000);
    assert_false(cluster_node_at(a.cluster, 1, &n));
    host_end(&a);
}

/* ── Key-value state ── */

static void test_values_are_everybodys(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    assert_int_equal(host_keep(&a, "mail/1", "x"), 0);
    assert_int_equal(host_keep(&a, "mail/2", "y"), 0);
    assert_int_equal(host_keep(&b, "all/1", "z"), 0);
    assert_int_equal(host_keep(&b, "mail/3", "b does not lead"), ERR_UNAVAILABLE);
    bench_run(&bench, 100);
    assert_string_equal(host_told(&b), "mail/1=x mail/2=y");
    assert_string_equal(host_told(&a), "all/1=z");
    assert_int_equal(host_keep(&a, "mail/1", ""), 0);
    assert_int_equal(host_keep(&a, "all/1", "a"), 0);
    bench_run(&bench, 100);
    assert_string_equal(host_told(&b), "mail/2=y all/1=a");
    host_end(&a);
    host_join(&a, &bench, "c"); /* A new node loads the existing pairs. */
    assert_string_equal(host_told(&a), "all/1=a mail/2=y");
    assert_string_equal(host_kept(&a), "all/1=a mail/2=y");
    host_end(&a);
    host_end(&b);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_begins_paused),
        TEST(test_write_is_seen_by_all),
        TEST(test_first_wins),
        TEST(test_writes_are_gathered),
        TEST(test_asks_no_more_than_it_must),
        TEST(test_new_node_copies),
        TEST(test_held_id_is_free_again),
        TEST(test_wrong_values_are_nothing),
        TEST(test_sync_and_pass),
        TEST(test_renewals_even_the_shares_out),
        TEST(test_nodes_that_are_gone_are_forgotten),
        TEST(test_a_leader_by_hand_is_none),
        TEST(test_values_are_everybodys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
