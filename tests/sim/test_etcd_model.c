/* Tests the fault injection of the etcd model, on which the cluster simulation relies. tests/conformance verifies that
 * its normal behaviour matches a real etcd. Random outcomes are tested over many seeds: each must occur with some seeds
 * but not with all. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "tests/lib/fakes/etcd_model.h"

#define SEEDS  200
#define SECOND UINT64_C(1000000)

static struct fixture {
    struct vtime time;
    struct vhost host;
    struct etcd_model *model;
    struct etcd *etcd;
    int code;
    unsigned n_done;
    int64_t lease, ttl_s;
    int64_t delivered[64]; /* Revisions that the watch delivered, in order of arrival. */
    size_t n_delivered;
    int ended;
} b;

static void setup(uint64_t seed)
{
    b = (struct fixture){.code = 1};
    vtime_init(&b.time);
    vhost_init(&b.host);
    b.model = etcd_model_new(&b.time, 3, seed);
    b.etcd = etcd_model_connect(b.model, &b.host);
}

static void teardown(void)
{
    etcd_model_shutdown(b.etcd);
    etcd_model_disconnect(b.etcd);
    while (vtime_step(&b.time, b.time.now_us + 60 * SECOND))
        ;
    etcd_model_free(b.model);
    vtime_fini(&b.time);
}

static void run(uint64_t us)
{
    uint64_t end = b.time.now_us + us;
    while (vtime_step(&b.time, end))
        ;
}

static void on_txn(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    (void)arg;
    (void)reason;
    assert_true((result != NULL) == (code == 0));
    b.code = code;
    b.n_done++;
}

static void on_range(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    (void)arg;
    (void)reason;
    assert_true((result != NULL) == (code == 0));
    b.code = code;
    b.n_done++;
}

static void on_lease(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    (void)arg;
    (void)reason;
    b.code = code;
    b.lease = lease;
    b.ttl_s = ttl_s;
}

static void put(const char *key, int64_t lease, uint32_t timeout_ms)
{
    const struct etcd_op op = {
        .type = ETCD_PUT, .key = key, .key_len = strlen(key), .value = "v", .value_len = 1, .lease = lease};
    b.etcd->vtable->txn(b.etcd, &(struct etcd_txn){.then = &op, .n_then = 1}, timeout_ms, on_txn, NULL);
}

static void get(const char *key, bool is_serializable)
{
    const struct etcd_range r = {.key = key, .key_len = strlen(key), .is_serializable = is_serializable};
    b.etcd->vtable->range(b.etcd, &r, 1000, on_range, NULL);
}

static bool key_exists(const char *key)
{
    return etcd_store_get(etcd_model_store(b.model), key, strlen(key), INT64_MAX) != NULL;
}

/* A write that gets no response may have been applied immediately, may be applied later, or may never be applied. */
static void timed_out_write_has_unknown_outcome(void **state)
{
    unsigned immediately = 0, later = 0, never = 0;
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        setup(seed);
        etcd_model_faults(b.model)->lost_permille = 300;
        etcd_model_partition(b.etcd, seed % 2 == 0, true);
        put("a", 0, 100);
        run(SECOND / 10);
        assert_int_equal(b.code, ERR_UNAVAILABLE);
        bool exists = key_exists("a");
        immediately += exists;
        etcd_model_partition(b.etcd, false, false);
        run(60 * SECOND);
        later += !exists && key_exists("a");
        never += !key_exists("a");
        assert_int_equal(b.n_done, 1);
        teardown();
    }
    assert_true(immediately > SEEDS / 10 && later > SEEDS / 10 && never > SEEDS / 10);
}

/* A write that was sent before its process died may still be applied. */
static void write_can_commit_after_client_dies(void **state)
{
    unsigned done = 0;
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        setup(seed);
        etcd_model_faults(b.model)->lost_permille = 300;
        put("a", 0, 1000);
        etcd_model_shutdown(b.etcd);
        assert_int_equal(b.code, ERR_UNAVAILABLE);
        put("b", 0, 1000);
        etcd_model_shutdown(b.etcd);
        assert_int_equal(b.n_done, 2);
        run(SECOND);
        done += key_exists("a");
        assert_false(key_exists("b"));
        teardown();
    }
    assert_true(done > SEEDS / 3 && done < SEEDS);
}

static void stopped_process_gets_response_on_resume(void **state)
{
    (void)state;
    setup(1);
    put("a", 0, 1000);
    vhost_stop(&b.host);
    run(10 * SECOND);
    assert_true(key_exists("a"));
    assert_int_equal(b.n_done, 0);
    vhost_resume(&b.host);
    run(0);
    assert_int_equal(b.n_done, 1);
    assert_int_equal(b.code, 0); /* The response arrived before the timeout, while the process was stopped. */
    teardown();
}

static void quorum_loss_suspends_reads_and_lease_expiry(void **state)
{
    (void)state;
    setup(1);
    b.etcd->vtable->grant(b.etcd, 5, 1000, on_lease, NULL);
    run(SECOND);
    assert_int_equal(b.ttl_s, 5);
    put("a", b.lease, 1000);
    run(SECOND);
    etcd_model_set_quorum(b.model, false);
    get("a", true);
    run(SECOND / 10);
    assert_int_equal(b.code, 0);
    get("a", false);
    run(SECOND);
    assert_int_equal(b.code, ERR_UNAVAILABLE);
    run(20 * SECOND);
    assert_true(key_exists("a"));
    etcd_model_set_quorum(b.model, true);
    run(5 * SECOND); /* The lease restarts with its full TTL once a leader is elected. */
    assert_true(key_exists("a"));
    run(4 * SECOND);
    assert_false(key_exists("a"));
    b.etcd->vtable->keepalive(b.etcd, b.lease, 1000, on_lease, NULL);
    run(SECOND);
    assert_int_equal(b.code, 0);
    assert_int_equal(b.ttl_s, 0);
    teardown();
}

static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    (void)arg;
    assert_true(n > 0 && header->revision >= events[n - 1].kv.mod_revision && b.n_delivered + n < 64);
    for (size_t i = 0; i < n; i++)
        b.delivered[b.n_delivered++] = events[i].kv.mod_revision;
}

static void on_ended(void *arg, int code, const char *reason)
{
    (void)arg;
    (void)reason;
    b.ended = code;
}

static struct etcd_watcher *watch(int64_t from)
{
    const struct etcd_watch w = {.key = "a", .key_len = 1, .end = "b", .end_len = 1, .from = from};
    const struct etcd_watch_handler h = {.events = on_events, .ended = on_ended};
    return b.etcd->vtable->watch(b.etcd, &w, &h);
}

/* A watch delivers revisions 2 to 11 in order, possibly with repeats. Revisions are missing only if skip_permille is
 * set. */
static void watch_can_repeat_or_skip_revisions(void **state)
{
    unsigned repeated = 0, lost = 0;
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        setup(seed);
        etcd_model_faults(b.model)->repeat_permille = 100;
        etcd_model_faults(b.model)->skip_permille = seed % 2 == 0 ? 100 : 0;
        struct etcd_watcher *w = watch(2);
        for (unsigned i = 0; i < 10; i++) {
            put("a", 0, 1000);
            run(seed % 3 * 200);
        }
        run(SECOND);
        int64_t next = 2;
        bool is_complete = true;
        for (size_t i = 0; i < b.n_delivered; i++) {
            is_complete = is_complete && b.delivered[i] <= next;
            repeated += b.delivered[i] < next;
            next = b.delivered[i] >= next ? b.delivered[i] + 1 : next;
        }
        is_complete = is_complete && next == 12;
        assert_true(is_complete || seed % 2 == 0);
        lost += !is_complete;
        b.etcd->vtable->cancel(w);
        teardown();
    }
    assert_true(repeated > SEEDS / 10 && lost > SEEDS / 10);
}

static void watch_fails_only_after_long_partition(void **state)
{
    (void)state;
    setup(1);
    (void)watch(0);
    etcd_model_partition(b.etcd, true, true);
    run(SECOND / 2);
    etcd_model_partition(b.etcd, false, false);
    put("a", 0, 1000);
    run(10 * SECOND);
    assert_int_equal(b.ended, 0); /* The watch survives a short partition. */
    assert_int_equal(b.n_delivered, 1);
    etcd_model_partition(b.etcd, true, true);
    run(10 * SECOND);
    assert_int_equal(b.ended, ERR_UNAVAILABLE);
    teardown();
}

static void restore_discards_later_writes(void **state)
{
    (void)state;
    setup(1);
    uint64_t cluster = etcd_model_store(b.model)->cluster;
    put("a", 0, 1000);
    run(SECOND);
    uint64_t backup_us = b.time.now_us;
    put("b", 0, 1000);
    run(SECOND);
    assert_int_equal(etcd_model_store(b.model)->revision, 3);
    (void)watch(0);
    put("c", 0, 1000); /* This write is in flight during the restore and must be lost. */
    etcd_model_restore(b.model, backup_us);
    run(SECOND);
    assert_int_equal(b.code, ERR_UNAVAILABLE);
    assert_int_equal(b.ended, ERR_UNAVAILABLE);
    assert_int_equal(etcd_model_store(b.model)->revision, 2);
    assert_true(etcd_model_store(b.model)->cluster != cluster);
    assert_true(key_exists("a") && !key_exists("b") && !key_exists("c"));
    teardown();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timed_out_write_has_unknown_outcome),
        cmocka_unit_test(write_can_commit_after_client_dies),
        cmocka_unit_test(stopped_process_gets_response_on_resume),
        cmocka_unit_test(quorum_loss_suspends_reads_and_lease_expiry),
        cmocka_unit_test(watch_can_repeat_or_skip_revisions),
        cmocka_unit_test(watch_fails_only_after_long_partition),
        cmocka_unit_test(restore_discards_later_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
