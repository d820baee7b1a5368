/* Tests the arena allocator: alignment, growth and reuse after a reset. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/arena.h"

static void growth_keeps_earlier_allocations(void **state)
{
    struct arena a = {0};
    const char *first = arena_copy(&a, "website", 3);
    for (size_t size = 0; size < 100000; size = 3 * size + 1) {
        void *p = arena_zalloc(&a, size);
        assert_int_equal((uintptr_t)p % _Alignof(max_align_t), 0);
    }
    assert_string_equal(first, "web");
    arena_fini(&a);
}

static void a_reset_reuses_memory(void **state)
{
    struct arena a = {0};
    const char *first = arena_copy(&a, "web", 3);
    arena_reset(&a);
    assert_ptr_equal(arena_zalloc(&a, 64), first);
    assert_string_equal(first, "");
    arena_fini(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(growth_keeps_earlier_allocations),
        cmocka_unit_test(a_reset_reuses_memory),
    };
    return cmocka_run_group_tests_name("arena", tests, NULL, NULL);
}
