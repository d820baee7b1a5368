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

#include "tests/unit/cluster/cluster_fixture.h"

static struct cluster_fixture fixture;
static struct host a, b, c;

static int setup(void **state)
{
    (void)state;
    cluster_fixture_init(&fixture, 1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    cluster_fixture_fini(&fixture);
    return 0;
}

/* ── Node failures and shutdowns ── */

static void orphans_are_split_among_survivors(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    host_join(&c, &fixture, "c");
    a.is_quiet = b.is_quiet = c.is_quiet = a.adopts_orphans = b.adopts_orphans = true;
    host_put_many(&c, "x", 1000);
    cluster_fixture_run(&fixture, 1000);
    host_kill(&c);
    cluster_fixture_run(&fixture, 9000); /* Wait for c's etcd session to expire and for the takeover. */
    assert_int_equal(host_owned(&a, "c"), 0);
    assert_int_equal(host_owned(&a, "a") + host_owned(&a, "b"), 1000);
    assert_in_range(host_owned(&a, "a"), 400, 600);
    assert_int_equal(host_status(&a).counts.adopted + host_status(&b).counts.adopted, 1000);
    host_kill(&a);
    host_kill(&b);
}

/* While etcd is full, adoption backs off. Retrying every orphaned instance each second would flood etcd with failing
 * writes. */
static void adoption_backs_off_while_etcd_is_full(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&c, &fixture, "c");
    a.is_quiet = c.is_quiet = a.adopts_orphans = true;
    host_put_many(&c, "x", 50);
    cluster_fixture_run(&fixture, 1000);
    etcd_model_faults(fixture.etcd)->is_full = true;
    host_kill(&c);
    cluster_fixture_run(&fixture, 30000);
    assert_int_equal(host_owned(&a, "c"), 50);
    assert_in_range(host_status(&a).counts.transactions, 3, 9);
    assert_true(host_status(&a).is_full);
    etcd_model_faults(fixture.etcd)->is_full = false;
    cluster_fixture_run(&fixture, 6000);
    assert_int_equal(host_owned(&a, "a"), 50);
    assert_false(host_status(&a).is_full);
    host_kill(&a);
}

static void first_node_after_an_outage_waits_for_the_owner(void **state)
{
    (void)state;
    host_join(&c, &fixture, "c");
    host_put(&c, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 1000);
    host_kill(&c);
    cluster_fixture_run(&fixture, 30000);
    host_join(&a, &fixture, "a");
    a.adopts_orphans = true;
    cluster_fixture_run(&fixture, 3000);
    assert_int_equal(host_owned(&a, "c"), 1);
    cluster_fixture_run(&fixture, 5000);
    assert_int_equal(host_owned(&a, "a"), 1);
    host_kill(&a);
}

static void on_left(void *arg)
{
    *(bool *)arg = true;
}

static void graceful_leave_orphans_instances_immediately(void **state)
{
    bool has_left = false;
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    (void)host_trace(&b);
    cluster_leave(a.cluster, on_left, &has_left);
    cluster_fixture_run(&fixture, 10);
    assert_true(has_left);
    assert_trace(&b, "orphaned web/x");
    host_kill(&a);
    host_kill(&b);
}

/* A leaving node flushes its key-value writes first. Otherwise the next leader could, for example, resend a
 * notification that was already delivered. */
static void graceful_leave_flushes_kv_writes(void **state)
{
    bool has_left = false;
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    assert_int_equal(host_set_kv(&a, "mail/1", "sent"), 0);
    cluster_leave(a.cluster, on_left, &has_left);
    cluster_fixture_run(&fixture, 20);
    assert_true(has_left);
    assert_string_equal(host_stored_kv(&b), "mail/1=sent");
    host_kill(&a);
    host_kill(&b);
}

static void newer_process_supersedes_same_name(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    (void)host_trace(&a);
    host_start(&b, &fixture, "a");
    cluster_fixture_run(&fixture, 100);
    assert_trace(&b, "paused, web/x of its own, resumed");
    assert_true(cluster_is_superseded(a.cluster));
    assert_false(cluster_is_superseded(b.cluster));
    host_delete(&a, "web", "x", 0); /* A write from the superseded process must fail. */
    cluster_fixture_run(&fixture, 6000);
    assert_trace(&a, "paused, failed web/x");
    assert_trace(&b, "");
    host_kill(&a);
    host_kill(&b);
}

/* ── etcd failures ── */

static void lost_responses_do_not_duplicate_writes(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    b.is_quiet = true;
    for (unsigned i = 0; i < 20; i++) {
        etcd_model_faults(fixture.etcd)->lost_permille = 300;
        host_put_many(&a, "x", 10);
        cluster_fixture_run(&fixture, 300);
        etcd_model_faults(fixture.etcd)->lost_permille = 0;
        cluster_fixture_run(&fixture, 6000);
        assert_int_equal(a.n_done + a.n_unknown, 10 * (i + 1));
    }
    assert_in_range(a.n_done, 190, 200);
    assert_int_equal(b.n_replicated, a.n_done);
    host_kill(&a);
    host_kill(&b);
}

/* Each key ends up with its last value. A delayed transaction never restores an older one. */
static void kv_converges_despite_loss_and_delay(void **state)
{
    (void)state;
    char value[8];
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    *etcd_model_faults(fixture.etcd) =
        (struct etcd_faults){.lost_permille = 200, .late_permille = 300, .late_us = 3000000};
    for (int i = 0; i < 200; i++) {
        (void)snprintf(value, sizeof(value), "%d", i);
        assert_int_equal(host_set_kv(&b, i % 2 == 0 ? "all/even" : "all/odd", value), 0);
        cluster_fixture_run(&fixture, 300);
    }
    *etcd_model_faults(fixture.etcd) = (struct etcd_faults){0};
    cluster_fixture_run(&fixture, 10000);
    assert_string_equal(host_received_kv(&a), "all/even=198 all/odd=199");
    assert_string_equal(host_stored_kv(&b), "all/even=198 all/odd=199");
    host_kill(&a);
    host_kill(&b);
}

/* A leader's pending writes to leader-only keys are discarded once another node becomes leader. */
static void former_leader_kv_writes_are_discarded(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    assert_int_equal(host_set_kv(&a, "mail/1", "old"), 0);
    cluster_fixture_run(&fixture, 100);
    etcd_model_partition(a.etcd, true, true);
    assert_int_equal(host_set_kv(&a, "mail/1", "late"), 0);
    assert_int_equal(host_set_kv(&a, "all/1", "any"), 0);
    cluster_fixture_run(&fixture, 12000);
    assert_true(cluster_is_leader(b.cluster));
    assert_int_equal(host_set_kv(&b, "mail/1", "new"), 0);
    cluster_fixture_run(&fixture, 100);
    etcd_model_partition(a.etcd, false, false);
    cluster_fixture_run(&fixture, 10000);
    assert_string_equal(host_stored_kv(&b), "mail/1=new all/1=any");
    assert_string_equal(host_stored_kv(&a), "mail/1=new all/1=any");
    host_kill(&a);
    host_kill(&b);
}

/* While node a's write of a new instance is delayed, node b creates and deletes the same instance. Node a's retry must
 * not be in flight together with its first attempt, or the later of the two could resurrect the instance after a
 * deregistration. */
static void retried_write_is_applied_once(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    *etcd_model_faults(fixture.etcd) = (struct etcd_faults){.late_permille = 1000, .late_us = 1900000};
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 1);
    *etcd_model_faults(fixture.etcd) = (struct etcd_faults){0};
    host_put(&b, "web", "x", "10.0.0.2");
    cluster_fixture_run(&fixture, 10);
    host_delete(&b, "web", "x", 0);
    cluster_fixture_run(&fixture, 10);
    assert_trace(&a, "web/x of b, web/x gone: expired");
    assert_trace(&b, "done web/x, done web/x");
    host_put(&a, "web", "x", "10.0.0.1");
    while (b.n_replicated == 0)
        cluster_fixture_run(&fixture, 1);
    host_delete(&b, "web", "x", 0);
    cluster_fixture_run(&fixture, 5000);
    assert_trace(&b, "web/x of a, done web/x");
    assert_null(host_find(&a, "web", "x"));
    host_kill(&a);
    host_kill(&b);
}

/* A write to a full etcd completes without waiting for a timeout, and the node continues all work that needs no
 * write. */
static void full_etcd_is_reported_immediately(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    etcd_model_faults(fixture.etcd)->is_full = true;
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 500);
    assert_trace(&a, "undecided web/x");
    cluster_fixture_run(&fixture, 20000);
    assert_trace(&a, "");
    etcd_model_faults(fixture.etcd)->is_full = false;
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 500);
    assert_trace(&a, "done web/x");
    host_kill(&a);
}

/* A full etcd rejects writes but serves other requests. The node logs one line when this starts and one when it
 * ends. */
static void full_etcd_is_logged_once(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    a.n_logged = 0;
    etcd_model_faults(fixture.etcd)->is_full = true;
    for (unsigned i = 0; i < 60; i++) {
        host_put(&a, "web", "x", "10.0.0.1");
        cluster_fixture_run(&fixture, 1000);
    }
    assert_int_equal(a.n_logged, 1);
    assert_string_equal(host_status(&a).error, "database space exceeded");
    etcd_model_faults(fixture.etcd)->is_full = false;
    cluster_fixture_run(&fixture, 11000); /* No write is needed: polling the members' status detects the recovery. */
    assert_int_equal(a.n_logged, 2);
    assert_string_equal(host_status(&a).error, "");
    host_kill(&a);
}

/* The outcome must be reported before the client's 5 s timeout, or the client would never see the reason. */
static void outcome_is_reported_before_client_timeout(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    etcd_model_set_quorum(fixture.etcd, false);
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 4500);
    assert_trace(&a, "paused, undecided web/x");
    host_kill(&a);
}

static void nodes_pause_without_quorum(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    (void)host_trace(&a);
    etcd_model_set_quorum(fixture.etcd, false);
    host_delete(&a, "web", "x", 0);
    /* Without quorum, a new node serves data from any etcd member but accepts no writes. */
    host_start(&b, &fixture, "b");
    cluster_fixture_run(&fixture, 11000);
    assert_true(cluster_is_ready(b.cluster) && cluster_is_stale(b.cluster) && cluster_is_stale(a.cluster));
    assert_trace(&a, "paused, undecided web/x");
    assert_trace(&b, "paused, web/x of a");
    etcd_model_set_quorum(fixture.etcd, true);
    cluster_fixture_run(&fixture, 3000);
    assert_trace(&a, "resumed");
    assert_trace(&b, "resumed");
    host_kill(&a);
    host_kill(&b);
}

static void reclaiming_instances_waits_for_node_key(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    uint64_t revision = host_find(&a, "web", "x")->revision;
    host_kill(&a);
    etcd_model_set_quorum(fixture.etcd, false);
    host_start(&a, &fixture, "a");
    cluster_fixture_run(&fixture, 9000);
    /* The node does not claim the instance yet, because an older process with the same name may still be renewing
     * it. */
    assert_trace(&a, "paused, web/x of a");
    *etcd_model_faults(fixture.etcd) = (struct etcd_faults){.stale_permille = 1000, .stale_us = 9000000};
    etcd_model_set_quorum(fixture.etcd, true);
    cluster_fixture_run(&fixture, 3000);
    assert_trace(&a, "web/x of its own, resumed");
    /* A stale read from a lagging member was not mistaken for an etcd restored from backup. */
    assert_int_equal(host_find(&a, "web", "x")->revision, revision);
    host_kill(&a);
}

static void on_rewritten(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    (void)reason;
    (void)result;
    assert_int_equal(code, 0);
    *(bool *)arg = true;
}

/* Rewrites both keys with their current values in one transaction, as a node does when it batches writes. */
static void rewrite_keys(const char *const keys[2])
{
    struct etcd *e = etcd_model_connect(fixture.etcd, NULL);
    struct etcd_op ops[2];
    bool is_done = false;
    for (size_t i = 0; i < 2; i++) {
        const struct etcd_kv *kv = etcd_store_get(etcd_model_store(fixture.etcd), keys[i], strlen(keys[i]), INT64_MAX);
        ops[i] = (struct etcd_op){.type = ETCD_PUT,
                                  .key = keys[i],
                                  .key_len = strlen(keys[i]),
                                  .value = kv->value,
                                  .value_len = kv->value_len};
    }
    e->vtable->txn(e, &(struct etcd_txn){.then = ops, .n_then = 2}, 5000, on_rewritten, &is_done);
    while (!is_done)
        cluster_fixture_run(&fixture, 1);
    etcd_model_shutdown(e);
    etcd_model_disconnect(e);
}

/* When a restarted node reclaims an instance, the update must carry the instance's previous revision. The registry
 * would ignore a lower revision as outdated and treat the instance as another node's forever. */
static void reclaimed_instances_keep_their_revision(void **state)
{
    static const char *const keys[] = {"/t/instances/web/x", "/t/instances/web/y"};
    (void)state;
    host_join(&a, &fixture, "a");
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&a, "web", "y", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    host_kill(&a);
    etcd_model_set_quorum(fixture.etcd, false);
    host_start(&a, &fixture, "a");
    cluster_fixture_run(&fixture, 9000);
    etcd_model_set_quorum(fixture.etcd, true);
    (void)host_trace(&a);
    uint64_t before = host_find(&a, "web", "y")->revision;
    rewrite_keys(keys);
    for (int ms = 0; ms < 1000 && host_find(&a, "web", "y")->revision == before; ms++)
        cluster_fixture_run(&fixture, 1); /* The watch may still be backing off. */
    /* The instances are not reclaimed until the node has written its node key. */
    assert_trace(&a, "web/x of a, web/y of a");
    uint64_t revision = host_find(&a, "web", "y")->revision;
    assert_int_equal(revision, host_find(&a, "web", "x")->revision + 1);
    assert_int_equal(revision % 128, 1); /* The low 7 bits are the index within the transaction. */
    cluster_fixture_run(&fixture, 3000);
    assert_trace(&a, "web/x of its own, web/y of its own, resumed");
    assert_int_equal(host_find(&a, "web", "y")->revision, revision);
    host_kill(&a);
}

static void stalled_watch_is_restarted(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    etcd_model_faults(fixture.etcd)->skip_permille = 1000;
    host_put(&b, "web", "x", "10.0.0.2");
    cluster_fixture_run(&fixture, 1000);
    etcd_model_faults(fixture.etcd)->skip_permille = 0;
    cluster_fixture_run(&fixture, 5000);
    assert_trace(&a, "paused, web/x of b, resumed");
    assert_int_equal(host_status(&a).counts.resyncs, 1);
    host_kill(&a);
    host_kill(&b);
}

static void lost_watch_event_is_repaired(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 100);
    etcd_model_faults(fixture.etcd)->skip_permille = 1000;
    host_put(&b, "web", "y", "10.0.0.2");
    host_delete(&b, "web", "x", 0);
    cluster_fixture_run(&fixture, 100);
    etcd_model_faults(fixture.etcd)->skip_permille = 0;
    host_put(&b, "web", "z", "10.0.0.2");
    cluster_fixture_run(&fixture, 100);
    assert_trace(&a, "done web/x, web/z of b");
    cluster_fixture_run(&fixture, 100000);
    assert_trace(&a, "paused, web/y of b, web/x gone: deregistered, resumed");
    assert_int_equal(host_status(&a).counts.repaired, 2);
    host_kill(&a);
    host_kill(&b);
}

static void live_instances_survive_etcd_restore(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    a.adopts_orphans = b.adopts_orphans = true;
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 1000);
    uint64_t backup_us = fixture.time.now_us;
    host_put(&a, "web", "y", "10.0.0.1");
    host_put(&b, "web", "z", "10.0.0.2");
    cluster_fixture_run(&fixture, 1000);
    uint64_t before = host_find(&a, "web", "y")->revision;
    (void)host_trace(&a);
    etcd_model_restore(fixture.etcd, backup_us);
    cluster_fixture_run(&fixture, 20000);
    assert_non_null(host_find(&a, "web", "z"));
    assert_non_null(host_find(&b, "web", "y"));
    assert_true(host_find(&a, "web", "x")->revision > before);
    assert_int_equal(host_find(&a, "web", "y")->revision, host_find(&b, "web", "y")->revision);
    assert_int_equal(host_owned(&a, "a") + host_owned(&a, "b"), 3);
    host_kill(&a);
    host_kill(&b);
}

/* Node b starts after the restore, so it cannot notice it. Its writes may reuse the revisions of the lost ones. */
static void restore_unnoticed(unsigned n_foreign, bool is_written, bool is_compacted)
{
    host_join(&a, &fixture, "a");
    a.adopts_orphans = true;
    host_put(&a, "web", "x", "10.0.0.1");
    cluster_fixture_run(&fixture, 1000);
    uint64_t backup_us = fixture.time.now_us;
    for (const char *const *id = (const char *const[]){"v", "w", "y", NULL}; *id != NULL; id++) {
        host_put(&a, "web", *id, "10.0.0.1");
        cluster_fixture_run(&fixture, 1000);
    }
    etcd_model_partition(a.etcd, true, true);
    etcd_model_restore_in_place(fixture.etcd, backup_us, n_foreign);
    host_join(&b, &fixture, "b");
    if (is_written)
        host_put(&b, "web", "z", "10.0.0.2");
    cluster_fixture_run(&fixture, 1000);
    if (is_compacted)
        etcd_model_compact(fixture.etcd, 0);
    etcd_model_partition(a.etcd, false, false);
    cluster_fixture_run(&fixture, 200000);
    assert_int_equal(host_owned(&a, "a") + host_owned(&a, "b"), 4 + is_written);
    assert_int_equal(host_owned(&b, "a") + host_owned(&b, "b"), 4 + is_written);
    host_kill(&a);
    host_kill(&b);
}

static void later_writes_do_not_hide_a_restore(void **state)
{
    for (unsigned i = 0; i < 3 * 8; i++) {
        restore_unnoticed(i / 3, i % 3 == 1, i % 3 == 2);
        assert_int_equal(teardown(state), 0);
        assert_int_equal(setup(state), 0);
    }
}

static void wiped_etcd_is_repopulated(void **state)
{
    (void)state;
    host_join(&a, &fixture, "a");
    host_join(&b, &fixture, "b");
    a.adopts_orphans = b.adopts_orphans = true;
    host_put(&a, "web", "x", "10.0.0.1");
    host_put(&b, "web", "y", "10.0.0.1");
    cluster_fixture_run(&fixture, 1000);
    etcd_model_restore(fixture.etcd, 0);
    cluster_fixture_run(&fixture, 20000);
    assert_int_equal(host_owned(&a, "a"), 1);
    assert_int_equal(host_owned(&a, "b"), 1);
    assert_non_null(host_status(&a).leader);
    assert_string_equal(host_status(&a).leader, host_status(&b).leader);
    host_kill(&a);
    host_kill(&b);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(orphans_are_split_among_survivors),
        TEST(adoption_backs_off_while_etcd_is_full),
        TEST(first_node_after_an_outage_waits_for_the_owner),
        TEST(graceful_leave_orphans_instances_immediately),
        TEST(graceful_leave_flushes_kv_writes),
        TEST(newer_process_supersedes_same_name),
        TEST(lost_responses_do_not_duplicate_writes),
        TEST(kv_converges_despite_loss_and_delay),
        TEST(former_leader_kv_writes_are_discarded),
        TEST(retried_write_is_applied_once),
        TEST(full_etcd_is_reported_immediately),
        TEST(full_etcd_is_logged_once),
        TEST(outcome_is_reported_before_client_timeout),
        TEST(nodes_pause_without_quorum),
        TEST(reclaiming_instances_waits_for_node_key),
        TEST(reclaimed_instances_keep_their_revision),
        TEST(stalled_watch_is_restarted),
        TEST(lost_watch_event_is_repaired),
        TEST(live_instances_survive_etcd_restore),
        TEST(later_writes_do_not_hide_a_restore),
        TEST(wiped_etcd_is_repopulated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
