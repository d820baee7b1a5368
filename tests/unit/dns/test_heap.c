/* Injects allocation failures into base/ and dns/, and checks that they cause no leaks or partial results. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/buf.h"
#include "base/map.h"
#include "dns/zone.h"
#include "tests/lib/c/heap.h"

static void buffer_keeps_contents_when_growth_fails(void **state)
{
    struct buf b;
    buf_init(&b, 0);
    heap_fail_at(0);
    buf_puts(&b, "x");
    assert_true(heap_reset());
    assert_true(b.failed);
    assert_string_equal(buf_cstr(&b), "");
    buf_reset(&b);
    buf_puts(&b, "kept");
    heap_fail_at(0);
    for (int i = 0; i < 100 && !b.failed; i++)
        buf_printf(&b, "%d", i);
    assert_true(heap_reset());
    assert_true(b.failed);
    assert_memory_equal(buf_cstr(&b), "kept012", 7);
    buf_fini(&b);
}

static void map_works_when_growth_fails(void **state)
{
    enum { N = 200 };
    struct map m = {.len = 0};
    struct map_node nodes[N];
    heap_fail_from(0);
    for (size_t i = 0; i < N; i++)
        map_insert(&m, &nodes[i], i * 3);
    assert_true(heap_reset());
    assert_null(m.buckets); /* The map could not grow but still works, with longer chains. */
    for (size_t i = 0; i < N; i++)
        assert_ptr_equal(map_first(&m, i * 3), &nodes[i]);
    assert_int_equal(m.len, N);
    map_fini(&m);
}

static int load(const char *text, struct zone **out, struct err *e)
{
    struct dns_name apex;
    assert_int_equal(dns_name_parse("service.local", &apex, NULL), 0);
    *out = NULL;
    return zone_parse(&(struct zone_source){text, strlen(text), "z", NULL}, &apex, 5, out, e);
}

static void failed_zone_load_does_not_leak(void **state)
{
    char text[4000] = "@ SOA ns h 1 1 1 1 1\nc CNAME d\nbig TXT ( ";
    for (int i = 0; i < 40; i++)
        strcat(text, "\"a string of some length that makes the buffers grow\"\n");
    strcat(text, ")\n");
    for (int i = 0; i < 40; i++) /* Enough records to make the record array grow. */
        sprintf(text + strlen(text), "h%d A 10.0.0.%d\n", i, i);

    long live = heap_live();
    unsigned n = 0;
    for (;; n++) {
        struct zone *z;
        struct err e = {.text = ""};
        heap_fail_at(n);
        int rc = load(text, &z, &e);
        if (!heap_reset()) {
            assert_int_equal(rc, 0);
            zone_free(z);
            break;
        }
        assert_int_equal(rc, ERR_NOMEM);
        assert_null(z);
        assert_string_equal(e.text, "z: out of memory");
        assert_int_equal(heap_live(), live);
    }
    assert_true(n > 20);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(buffer_keeps_contents_when_growth_fails),
        cmocka_unit_test(map_works_when_growth_fails),
        cmocka_unit_test(failed_zone_load_does_not_leak),
    };
    return cmocka_run_group_tests_name("heap", tests, NULL, NULL);
}
