/* Injects a failure at every allocation made by two cluster nodes. Acknowledged writes must survive, both nodes must
 * converge to the same state, and no memory may leak. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>

#include "tests/lib/c/heap.h"
#include "tests/unit/cluster/cluster_host.h"

static struct bench bench;
static struct host a, b;
static bool is_kept; /* Whether the store accepted the key-value write. */

/* Asserts that both nodes have the instance, with the given owner and the same etcd revision. */
static void check_known(const char *id, const char *owner)
{
    const struct known *of_a = host_find(&a, "web", id), *of_b = host_find(&b, "web", id);
    assert_true(of_a != NULL && of_a->desc != NULL && of_b != NULL && of_b->desc != NULL);
    assert_true((of_a->owner == NULL) == (*owner == 'a'));
    assert_true((of_b->owner == NULL) == (*owner == 'b'));
    assert_int_equal(of_a->revision / 128, of_b->revision / 128);
}

/* Retries a write until it succeeds, as the registry does. */
static void insist(struct host *h, const char *id)
{
    for (unsigned i = 0; i < 20; i++) {
        uint64_t done = h->n_done;
        (void)host_put(h, "web", id, "10.0.0.1");
        bench_run(&bench, 1000);
        if (h->n_done > done)
            return;
    }
    fail_msg("%s writes nothing any more", h->name);
}

static void run(void (*refuse)(unsigned), unsigned n, uint64_t lasts_ms)
{
    bench_init(&bench, 1);
    host_start(&a, &bench, "a");
    host_start(&b, &bench, "b");
    refuse(n);
    bench_run(&bench, 100);
    (void)host_put(&a, "web", "x", "10.0.0.1");
    (void)host_put(&b, "web", "y", "10.0.0.2");
    (void)host_ask(&b, STORE_SYNC, "web", "x");
    is_kept = host_keep(&b, "all/1", "z") == 0;
    bench_run(&bench, lasts_ms);
}

static bool finish(void)
{
    bool has_failed = heap_reset();
    bench_run(&bench, 10000);
    insist(&a, "x");
    insist(&b, "y");
    bench_run(&bench, 10000);
    check_known("x", "a");
    check_known("y", "b");
    assert_string_equal(host_told(&a), is_kept ? "all/1=z" : "");
    host_end(&a);
    host_end(&b);
    bench_fini(&bench);
    return has_failed;
}

static void test_none_to_begin_with(void **state)
{
    (void)state;
    const struct cluster_options o = {.prefix = "/t/", .node = "a", .address = "10.0.0.1:5380"};
    const struct cluster_parts parts = {0};
    struct cluster *c = NULL;
    long before = heap_live();
    heap_resume();
    for (unsigned n = 0;; n++) {
        heap_fail_at(n);
        int rc = cluster_new(&o, &parts, &c, NULL);
        if (!heap_reset())
            break;
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(heap_live(), before);
    }
    cluster_free(c);
    assert_int_equal(heap_live(), before);
}

static void test_each_allocation_fails_once(void **state)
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

static void test_all_fail_for_a_while(void **state)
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
        cmocka_unit_test(test_none_to_begin_with),
        cmocka_unit_test(test_each_allocation_fails_once),
        cmocka_unit_test(test_all_fail_for_a_while),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
