/* Tests the member index against a model, and its size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "nameserver/answer/db/member_index.h"
#include "base/rng.h"
#include "nameserver/answer/db/members.h"
#include "tests/lib/c/heap.h"

#define HASHES    6
#define INSTANCES 40

#define MEMBERS_MAX 200000

/* Two versions of each member, with the same order. The index requires the alignment of malloc. */
static struct member *member_at(size_t k, unsigned version)
{
    static _Alignas(16) uint8_t memory[MEMBERS_MAX][2][48];
    struct member *m = (void *)memory[k][version];
    m->order = k;
    m->priority = version;
    return m;
}

static bool mark_seen(void *arg, const struct member *m)
{
    uint8_t *seen = arg;
    assert_int_equal(seen[m->order], 0);
    seen[m->order] = (uint8_t)(1 + m->priority);
    return true;
}

/* Randomly adds, replaces and removes many members with a few hashes. */
static void test_index_matches_model(void **state)
{
    struct member_index *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    static uint8_t model[HASHES][INSTANCES]; /* 0 if absent, otherwise 1 plus the version. */
    struct rng rng = {.state = 3};
    for (int i = 0; i < 60000; i++) {
        bool is_growing = i / 2000 % 2 == 0;
        uint32_t h = rng_below(&rng, HASHES), k = rng_below(&rng, INSTANCES);
        uint32_t hash = h * 3 + (h % 2) * (1U << 19); /* Some hashes are close together; others are in another shard. */
        bool is_wanted = rng_below(&rng, 10) < (is_growing ? 8U : 1U);
        uint8_t *at = &model[h][k];
        if (*at != 0) {
            member_index_replace(a, hash, member_at(k, *at - 1U), is_wanted ? member_at(k, 2U - *at) : NULL, &batch);
            *at = is_wanted ? (uint8_t)(3 - *at) : 0;
        } else if (is_wanted) {
            member_index_add(a, hash, member_at(k, 0), &batch);
            *at = 1;
        }
        uint8_t seen[INSTANCES] = {0};
        member_index_each(a, hash, mark_seen, seen);
        member_index_each(a, hash + 1, mark_seen, seen);
        assert_memory_equal(seen, model[h], sizeof(seen));
        retire_free_all(&batch);
    }
    member_index_fini(a);
    free(a);
}

static void test_index_is_compact(void **state)
{
    long before = heap_bytes(), live = heap_live();
    struct member_index *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        member_index_add(a, member_index_hash(&i, sizeof(i), 7), member_at(i, 0), &batch);
    retire_free_all(&batch);
    assert_in_range(heap_bytes() - before, 8L * MEMBERS_MAX, 16L * MEMBERS_MAX);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        member_index_replace(a, member_index_hash(&i, sizeof(i), 7), member_at(i, 0), NULL, &batch);
    retire_free_all(&batch);
    free(a);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_index_matches_model),
        cmocka_unit_test(test_index_is_compact),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
