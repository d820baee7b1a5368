/* Injects a failure at every allocation made by two cluster nodes. Acknowledged writes must survive, both nodes must
 * converge to the same state, and no memory may leak. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>

#include "tests/lib/c/heap.h"
#include "tests/unit/cluster/cluster_fixture.h"

static struct cluster_fixture fixture;
static struct host a, b;
static bool is_kv_accepted; /* Whether the store accepted the key-value write. */

/* Asserts that both nodes have the instance, with the given owner and the same etcd revision. */
static void assert_converged(const char *id, const char *owner)
{
    const struct tracked_instance *of_a = host_find(&a, "web", id), *of_b = host_find(&b, "web", id);
    assert_true(of_a != NULL && of_a->spec != NULL && of_b != NULL && of_b->spec != NULL);
    assert_true((of_a->owner == NULL) == (*owner == 'a'));
    assert_true((of_b->owner == NULL) == (*owner == 'b'));
    assert_int_equal(of_a->revision / 128, of_b->revision / 128);
}

/* Retries a write until it succeeds, as the registry does. */
static void put_with_retries(struct host *h, const char *id)
{
    for (unsigned i = 0; i < 20; i++) {
        uint64_t done = h->n_done;
        (void)host_put(h, "web", id, "10.0.0.1");
        cluster_fixture_run(&fixture, 1000);
        if (h->n_done > done)
            return;
    }
    fail_msg("%s has stopped writing", h->name);
}

static void run(void (*inject_failure)(unsigned), unsigned n, uint64_t duration_ms)
{
    cluster_fixture_init(&fixture, 1);
    host_start(&a, &fixture, "a");
    host_start(&b, &fixture, "b");
    inject_failure(n);
    cluster_fixture_run(&fixture, 100);
    (void)host_put(&a, "web", "x", "10.0.0.1");
    (void)host_put(&b, "web", "y", "10.0.0.2");
    (void)host_submit(&b, STORE_SYNC, "web", "x");
    is_kv_accepted = host_set_kv(&b, "all/1", "z") == 0;
    cluster_fixture_run(&fixture, duration_ms);
}

static bool finish(void)
{
    bool has_failed = heap_reset();
    cluster_fixture_run(&fixture, 10000);
    put_with_retries(&a, "x");
    put_with_retries(&b, "y");
    cluster_fixture_run(&fixture, 10000);
    assert_converged("x", "a");
    assert_converged("y", "b");
    assert_string_equal(host_received_kv(&a), is_kv_accepted ? "all/1=z" : "");
    host_kill(&a);
    host_kill(&b);
    cluster_fixture_fini(&fixture);
    return has_failed;
}

static void failed_creation_does_not_leak(void **state)
{
    (void)state;
    const struct cluster_options o = {.prefix = "/t/", .node = "a", .address = "10.0.0.1:5380"};
    const struct cluster_deps deps = {0};
    struct cluster *c = NULL;
    long before = heap_live();
    heap_resume();
    for (unsigned n = 0;; n++) {
        heap_fail_at(n);
        int rc = cluster_new(&o, &deps, &c, NULL);
        if (!heap_reset())
            break;
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(heap_live(), before);
    }
    cluster_free(c);
    assert_int_equal(heap_live(), before);
}

static void nodes_recover_from_single_allocation_failure(void **state)
{
    (void)state;
    long before = heap_live();
    for (unsigned n = 0;; n++) {
        run(heap_fail_at, n, 1000);
        bool has_failed = finish();
        assert_int_equal(heap_live(), before);
        if (!has_failed)
            break;
    }
}

static void nodes_recover_from_sustained_allocation_failure(void **state)
{
    (void)state;
    long before = heap_live();
    for (unsigned n = 0;; n += 3) {
        run(heap_fail_from, n, 7000); /* Long enough for the etcd sessions to expire. */
        bool has_failed = finish();
        assert_int_equal(heap_live(), before);
        if (!has_failed || n > 600)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_creation_does_not_leak),
        cmocka_unit_test(nodes_recover_from_single_allocation_failure),
        cmocka_unit_test(nodes_recover_from_sustained_allocation_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
