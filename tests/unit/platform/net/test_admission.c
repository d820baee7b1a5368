/* Tests how the admission control divides buffer memory and turns. tests/system/platform/net/test_eviction.py covers
 * the connection limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "platform/net/admission.h"
#include "platform/sys/slices.h"

#define EIGHTH (ADMISSION_BYTES_MAX / 8)

static struct admission a;
static struct admission_entry entries[300];

static void on_evicted(struct admission_entry *entry)
{
    fail();
}

static int setup(void **state)
{
    admission_init(&a, on_evicted);
    a.limit = 1000;
    return 0;
}

static int teardown(void **state)
{
    for (size_t i = 0; i < sizeof(entries) / sizeof(entries[0]); i++)
        admission_remove(&a, &entries[i]);
    admission_fini(&a);
    return a.bytes != 0 || a.n_charged != 0;
}

/* Adds a connection that gets its buffers before it presents `token`, which may be NULL. */
static void add(size_t i, const char *token, size_t bytes)
{
    admission_add(&a, &entries[i], "127.0.0.1");
    admission_charge(&a, &entries[i], bytes);
    if (token != NULL)
        admission_use(&a, &entries[i], RANK_TRUSTED, token);
}

static void heaviest_tenant_loses_its_oldest_buffer(void **state)
{
    add(0, "shop", 3 * EIGHTH);
    add(1, "greedy", 0);
    add(2, "greedy", 2 * EIGHTH);
    add(3, "greedy", 2 * EIGHTH);
    add(4, NULL, EIGHTH);
    assert_null(admission_take_excess(&a));
    admission_charge(&a, &entries[4], EIGHTH + 1);
    assert_ptr_equal(admission_take_excess(&a), &entries[2]);
    assert_null(admission_take_excess(&a));
    admission_charge(&a, &entries[2], 8 * EIGHTH); /* It has been removed, so this does not count. */
    assert_int_equal(a.bytes, 6 * EIGHTH + 1);
}

static void single_buffer_may_exceed_the_limit(void **state)
{
    add(0, "shop", 9 * EIGHTH);
    assert_null(admission_take_excess(&a));
    add(1, NULL, 1);
    assert_ptr_equal(admission_take_excess(&a), &entries[0]);
}

/* However many addresses the clients use, a token has four queues, and clients without one have none of these. */
static void tokens_have_their_own_queues(void **state)
{
    enum { ANONYMOUS = 1, SHOP = 2 };
    unsigned users[SLICE_QUEUES] = {0};
    unsigned n_of_shop = 0;
    char address[32];

    for (unsigned i = 0; i < sizeof(entries) / sizeof(entries[0]); i++) {
        (void)snprintf(address, sizeof(address), "127.0.%u.%u", i / 256, i % 256);
        admission_add(&a, &entries[i], address);
        assert_int_not_equal(admission_login_queue(&entries[i]), admission_queue(&a, &entries[i], NULL));
        users[admission_login_queue(&entries[i]) % SLICE_QUEUES] |= ANONYMOUS;
        users[admission_queue(&a, &entries[i], NULL) % SLICE_QUEUES] |= ANONYMOUS;
        users[admission_queue(&a, &entries[i], "shop") % SLICE_QUEUES] |= SHOP;
    }
    for (unsigned i = 0; i < SLICE_QUEUES; i++) {
        assert_int_not_equal(users[i], ANONYMOUS | SHOP);
        if (users[i] == SHOP)
            n_of_shop++;
    }
    assert_int_equal(n_of_shop, 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(heaviest_tenant_loses_its_oldest_buffer, setup, teardown),
        cmocka_unit_test_setup_teardown(single_buffer_may_exceed_the_limit, setup, teardown),
        cmocka_unit_test_setup_teardown(tokens_have_their_own_queues, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
