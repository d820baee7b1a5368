/* Tests the cluster store under node and etcd failures, one fault at a time, against a simulated etcd on virtual time.
 * tests/sim covers combinations of faults. */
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
static struct host a, b, c;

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

/* ── Node failures and shutdowns ── */

static void test_orphans_are_shared(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_join(&c, &bench, "c");
    a.is_quiet = b.is_quiet = c.is_quiet = a.takes_orphans = b.takes_orphans = true;
    host_put_many(&c, "x", 1000);
    bench_run(&bench, 1000);
    host_end(&c);
    bench_run(&bench, 9000); /* Wait for c's etcd session to expire and for the takeover. */
    assert_int_equal(host_owned(&a, "c"), 0);
    assert_int_equal(host_owned(&a, "a") + host_owned(&a, "b"), 1000);
    assert_in_range(host_owned(&a, "a"), 400, 600);
    assert_int_equal(host_status(&a).adopted + host_status(&b).adopted, 1000);
    host_end(&a);
    host_end(&b);
}

/* While etcd is full, adoption backs off. Retrying every orphaned instance each second would flood etcd with failing
 * writes. */
static void test_orphans_wait_for_space(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&c, &bench, "c");
    a.is_quiet = c.is_quiet = a.takes_orphans = true;
    host_put_many(&c, "x", 50);
    bench_run(&bench, 1000);
    etcd_model_faults(bench.etcd)->is_full = true;
    host_end(&c);
    bench_run(&bench, 30000);
    assert_int_equal(host_owned(&a, "c"), 50);
    assert_in_range(host_status(&a).transactions, 3, 9);
    assert_true(host_status(&a).is_full);
    etcd_model_faults(bench.etcd)->is_full = false;
    bench_run(&bench, 6000);
    assert_int_equal(host_owned(&a, "a"), 50);
    assert_false(host_status(&a).is_full);
    host_end(&a);
}

static void left(void *arg)
{
    *(bool *)arg = true;
}

static void test_who_leaves_is_followed_at_once(void **state)
{
    bool has_left = false;
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    (void)host_story(&b);
    cluster_leave(a.cluster, left, &has_left);
    bench_run(&bench, 10);
    assert_true(has_left);
    assert_story(&b, "orphaned web/x");
    host_end(&a);
    host_end(&b);
}

/* A leaving node flushes its key-value writes first. Otherwise the next leader could, for example, resend a
 * notification that was already delivered. */
static void test_who_leaves_keeps_its_values_first(void **state)
{
    bool has_left = false;
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    assert_int_equal(host_keep(&a, "mail/1", "told"), 0);
    cluster_leave(a.cluster, left, &has_left);
    bench_run(&bench, 20);
    assert_true(has_left);
    assert_string_equal(host_kept(&b), "mail/1=told");
    host_end(&a);
    host_end(&b);
}

static void test_later_process_of_a_name_wins(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    (void)host_story(&a);
    host_start(&b, &bench, "a");
    bench_run(&bench, 100);
    assert_story(&b, "paused, web/x of its own, resumed");
    assert_true(cluster_is_superseded(a.cluster));
    assert_false(cluster_is_superseded(b.cluster));
    host_delete(&a, "web", "x", 0); /* A write from the superseded process must fail. */
    bench_run(&bench, 6000);
    assert_story(&a, "paused, failed web/x");
    assert_story(&b, "");
    host_end(&a);
    host_end(&b);
}

/* ── etcd failures ── */

static void test_lost_answers_do_nothing_twice(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    b.is_quiet = true;
    for (unsigned i = 0; i < 20; i++) {
        etcd_model_faults(bench.etcd)->lost_permille = 300;
        host_put_many(&a, "x", 10);
        bench_run(&bench, 300);
        etcd_model_faults(bench.etcd)->lost_permille = 0;
        bench_run(&bench, 6000);
        assert_int_equal(a.n_done + a.n_undecided, 10 * (i + 1));
    }
    assert_in_range(a.n_done, 190, 200);
    assert_int_equal(b.n_copied, a.n_done);
    host_end(&a);
    host_end(&b);
}

/* Each key ends up with its last value. A delayed transaction never restores an older one. */
static void test_values_in_bad_days(void **state)
{
    (void)state;
    char value[8];
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    *etcd_model_faults(bench.etcd) =
        (struct etcd_faults){.lost_permille = 200, .late_permille = 300, .late_us = 3000000};
    for (int i = 0; i < 200; i++) {
        (void)snprintf(value, sizeof(value), "%d", i);
        assert_int_equal(host_keep(&b, i % 2 == 0 ? "all/even" : "all/odd", value), 0);
        bench_run(&bench, 300);
    }
    *etcd_model_faults(bench.etcd) = (struct etcd_faults){0};
    bench_run(&bench, 10000);
    assert_string_equal(host_told(&a), "all/even=198 all/odd=199");
    assert_string_equal(host_kept(&b), "all/even=198 all/odd=199");
    host_end(&a);
    host_end(&b);
}

/* A leader's pending writes to leader-only keys are discarded once another node becomes leader. */
static void test_values_of_a_former_leader(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    assert_int_equal(host_keep(&a, "mail/1", "old"), 0);
    bench_run(&bench, 100);
    etcd_model_cut(a.etcd, true, true);
    assert_int_equal(host_keep(&a, "mail/1", "late"), 0);
    assert_int_equal(host_keep(&a, "all/1", "any"), 0);
    bench_run(&bench, 12000);
    assert_true(cluster_is_leader(b.cluster));
    assert_int_equal(host_keep(&b, "mail/1", "new"), 0);
    bench_run(&bench, 100);
    etcd_model_cut(a.etcd, false, false);
    bench_run(&bench, 10000);
    assert_string_equal(host_kept(&b), "mail/1=new all/1=any");
    assert_string_equal(host_kept(&a), "mail/1=new all/1=any");
    host_end(&a);
    host_end(&b);
}

/* While node a's write of a new instance is delayed, node b creates and deletes the same instance. Node a's retry must
 * not be in flight together with its first attempt, or the later of the two could resurrect the instance after a
 * deregistration. */
static void test_a_request_is_done_once(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    *etcd_model_faults(bench.etcd) = (struct etcd_faults){.late_permille = 1000, .late_us = 1900000};
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 1);
    *etcd_model_faults(bench.etcd) = (struct etcd_faults){0};
    host_put(&b, "web", "x", "10.0.0.2");
    bench_run(&bench, 10);
    host_delete(&b, "web", "x", 0);
    bench_run(&bench, 10);
    assert_story(&a, "web/x of b, web/x gone: expired");
    assert_story(&b, "done web/x, done web/x");
    host_put(&a, "web", "x", "10.0.0.1");
    while (b.n_copied == 0)
        bench_run(&bench, 1);
    host_delete(&b, "web", "x", 0);
    bench_run(&bench, 5000);
    assert_story(&b, "web/x of a, done web/x");
    assert_null(host_find(&a, "web", "x"));
    host_end(&a);
    host_end(&b);
}

/* A write to a full etcd completes without waiting for a timeout, and the node continues all work that needs no
 * write. */
static void test_a_full_etcd_is_told_at_once(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    etcd_model_faults(bench.etcd)->is_full = true;
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 500);
    assert_story(&a, "undecided web/x");
    bench_run(&bench, 20000);
    assert_story(&a, "");
    etcd_model_faults(bench.etcd)->is_full = false;
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 500);
    assert_story(&a, "done web/x");
    host_end(&a);
}

/* A full etcd rejects writes but serves other requests. The node logs one line when this starts and one when it
 * ends. */
static void test_a_full_etcd_is_logged_once(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    a.n_logged = 0;
    etcd_model_faults(bench.etcd)->is_full = true;
    for (unsigned i = 0; i < 60; i++) {
        host_put(&a, "web", "x", "10.0.0.1");
        bench_run(&bench, 1000);
    }
    assert_int_equal(a.n_logged, 1);
    assert_string_equal(host_status(&a).failing, "database space exceeded");
    etcd_model_faults(bench.etcd)->is_full = false;
    bench_run(&bench, 11000); /* No write is needed: polling the members' status detects the recovery. */
    assert_int_equal(a.n_logged, 2);
    assert_string_equal(host_status(&a).failing, "");
    host_end(&a);
}

/* The outcome must be reported before the client's 5 s timeout, or the client would never see the reason. */
static void test_who_asked_hears_in_time(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    etcd_model_set_majority(bench.etcd, false);
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 4500);
    assert_story(&a, "paused, undecided web/x");
    host_end(&a);
}

static void test_without_a_majority(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    (void)host_story(&a);
    etcd_model_set_majority(bench.etcd, false);
    host_delete(&a, "web", "x", 0);
    /* Without quorum, a new node serves data from any etcd member but accepts no writes. */
    host_start(&b, &bench, "b");
    bench_run(&bench, 11000);
    assert_true(cluster_is_ready(b.cluster) && cluster_is_stale(b.cluster) && cluster_is_stale(a.cluster));
    assert_story(&a, "paused, undecided web/x");
    assert_story(&b, "paused, web/x of a");
    etcd_model_set_majority(bench.etcd, true);
    bench_run(&bench, 3000);
    assert_story(&a, "resumed");
    assert_story(&b, "resumed");
    host_end(&a);
    host_end(&b);
}

static void test_own_instances_wait_for_the_node_key(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    uint64_t revision = host_find(&a, "web", "x")->revision;
    host_end(&a);
    etcd_model_set_majority(bench.etcd, false);
    host_start(&a, &bench, "a");
    bench_run(&bench, 9000);
    /* The node does not claim the instance yet, because an older process with the same name may still be renewing
     * it. */
    assert_story(&a, "paused, web/x of a");
    *etcd_model_faults(bench.etcd) = (struct etcd_faults){.old_permille = 1000, .old_us = 9000000};
    etcd_model_set_majority(bench.etcd, true);
    bench_run(&bench, 3000);
    assert_story(&a, "web/x of its own, resumed");
    /* A stale read from a lagging member was not mistaken for an etcd restored from backup. */
    assert_int_equal(host_find(&a, "web", "x")->revision, revision);
    host_end(&a);
}

static void touched(void *arg, int code, const char *why, const struct etcd_txn_result *result)
{
    (void)why;
    (void)result;
    *(bool *)arg = code == 0;
}

/* Rewrites both keys with their current values in one transaction, as a node does when it batches writes. */
static void touch_by_hand(const char *const keys[2])
{
    struct etcd *e = etcd_model_connect(bench.etcd, NULL);
    struct etcd_op ops[2];
    bool is_done = false;
    for (size_t i = 0; i < 2; i++) {
        const struct etcd_kv *kv = etcd_store_get(etcd_model_store(bench.etcd), keys[i], strlen(keys[i]), INT64_MAX);
        ops[i] = (struct etcd_op){.type = ETCD_PUT,
                                  .key = keys[i],
                                  .key_len = strlen(keys[i]),
                                  .value = kv->value,
                                  .value_len = kv->value_len};
    }
    e->vtable->txn(e, &(struct etcd_txn){.then = ops, .n_then = 2}, 5000, touched, &is_done);
    while (!is_done)
        bench_run(&bench, 1);
    etcd_model_end(e);
    etcd_model_disconnect(e);
}

/* When a restarted node reclaims an instance, the update must carry the instance's previous revision. The registry
 * would ignore a lower revision as outdated and treat the instance as another node's forever. */
static void test_own_instances_keep_their_revision(void **state)
{
    static const char *const keys[] = {"/t/instances/web/x", "/t/instances/web/y"};
    (void)state;
    host_join(&a, &bench, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&a, "web", "y", "10.0.0.1");
    bench_run(&bench, 100);
    host_end(&a);
    etcd_model_set_majority(bench.etcd, false);
    host_start(&a, &bench, "a");
    bench_run(&bench, 9000);
    etcd_model_set_majority(bench.etcd, true);
    (void)host_story(&a);
    touch_by_hand(keys);
    /* The instances are not reclaimed until the node has written its node key. */
    assert_story(&a, "web/x of a, web/y of a");
    uint64_t revision = host_find(&a, "web", "y")->revision;
    assert_int_equal(revision, host_find(&a, "web", "x")->revision + 1);
    assert_int_equal(revision % 128, 1); /* The low 7 bits are the index within the transaction. */
    bench_run(&bench, 3000);
    assert_story(&a, "web/x of its own, web/y of its own, resumed");
    assert_int_equal(host_find(&a, "web", "y")->revision, revision);
    host_end(&a);
}

static void test_silent_watch_is_begun_again(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    etcd_model_faults(bench.etcd)->skip_permille = 1000;
    host_put(&b, "web", "x", "10.0.0.2");
    bench_run(&bench, 1000);
    etcd_model_faults(bench.etcd)->skip_permille = 0;
    bench_run(&bench, 5000);
    assert_story(&a, "paused, web/x of b, resumed");
    assert_int_equal(host_status(&a).copies, 1);
    host_end(&a);
    host_end(&b);
}

static void test_lost_event_is_found(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 100);
    etcd_model_faults(bench.etcd)->skip_permille = 1000;
    host_put(&b, "web", "y", "10.0.0.2");
    host_delete(&b, "web", "x", 0);
    bench_run(&bench, 100);
    etcd_model_faults(bench.etcd)->skip_permille = 0;
    host_put(&b, "web", "z", "10.0.0.2");
    bench_run(&bench, 100);
    assert_story(&a, "done web/x, web/z of b");
    bench_run(&bench, 100000);
    assert_story(&a, "paused, web/y of b, web/x gone: deregistered, resumed");
    assert_int_equal(host_status(&a).repaired, 2);
    host_end(&a);
    host_end(&b);
}

static void test_restored_etcd_gets_back_what_lives(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    a.takes_orphans = b.takes_orphans = true;
    host_put(&a, "web", "x", "10.0.0.1");
    bench_run(&bench, 1000);
    uint64_t backup_us = bench.time.now_us;
    host_put(&a, "web", "y", "10.0.0.1");
    host_put(&b, "web", "z", "10.0.0.2");
    bench_run(&bench, 1000);
    uint64_t before = host_find(&a, "web", "y")->revision;
    (void)host_story(&a);
    etcd_model_restore(bench.etcd, backup_us);
    bench_run(&bench, 20000);
    assert_non_null(host_find(&a, "web", "z"));
    assert_non_null(host_find(&b, "web", "y"));
    assert_true(host_find(&a, "web", "x")->revision > before);
    assert_int_equal(host_find(&a, "web", "y")->revision, host_find(&b, "web", "y")->revision);
    assert_int_equal(host_owned(&a, "a") + host_owned(&a, "b"), 3);
    host_end(&a);
    host_end(&b);
}

static void test_emptied_etcd_is_filled_again(void **state)
{
    (void)state;
    host_join(&a, &bench, "a");
    host_join(&b, &bench, "b");
    a.takes_orphans = b.takes_orphans = true;
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&b, "web", "y", "10.0.0.1");
    bench_run(&bench, 1000);
    etcd_model_restore(bench.etcd, 0);
    bench_run(&bench, 20000);
    assert_int_equal(host_owned(&a, "a"), 1);
    assert_int_equal(host_owned(&a, "b"), 1);
    assert_non_null(host_status(&a).leader);
    assert_string_equal(host_status(&a).leader, host_status(&b).leader);
    host_end(&a);
    host_end(&b);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_orphans_are_shared),
        TEST(test_orphans_wait_for_space),
        TEST(test_who_leaves_is_followed_at_once),
        TEST(test_who_leaves_keeps_its_values_first),
        TEST(test_later_process_of_a_name_wins),
        TEST(test_lost_answers_do_nothing_twice),
        TEST(test_values_in_bad_days),
        TEST(test_values_of_a_former_leader),
        TEST(test_a_request_is_done_once),
        TEST(test_a_full_etcd_is_told_at_once),
        TEST(test_a_full_etcd_is_logged_once),
        TEST(test_who_asked_hears_in_time),
        TEST(test_without_a_majority),
        TEST(test_own_instances_wait_for_the_node_key),
        TEST(test_own_instances_keep_their_revision),
        TEST(test_silent_watch_is_begun_again),
        TEST(test_lost_event_is_found),
        TEST(test_restored_etcd_gets_back_what_lives),
        TEST(test_emptied_etcd_is_filled_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
