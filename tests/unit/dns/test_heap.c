/* Tests that a zone leaks no memory, whether it is loaded or rejected. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "dns/zone.h"
#include "tests/lib/c/heap.h"

static int load(const char *text, struct zone **out, struct err *e)
{
    struct dns_name apex;
    assert_int_equal(dns_name_parse("service.local", &apex, NULL), 0);
    *out = NULL;
    return zone_parse(&(struct zone_source){text, strlen(text), "z", NULL}, &apex, 5, out, e);
}

static void zone_load_does_not_leak(void **state)
{
    char text[4000] = "@ SOA ns h 1 1 1 1 1\nc CNAME d\nbig TXT ( ";
    for (int i = 0; i < 40; i++)
        strcat(text, "\"a string of some length that makes the buffers grow\"\n");
    strcat(text, ")\n");
    for (int i = 0; i < 40; i++) /* Enough records to make the record array grow. */
        sprintf(text + strlen(text), "h%d A 10.0.0.%d\n", i, i);

    long live = heap_live();
    struct zone *z;
    struct err e;
    assert_int_equal(load(text, &z, &e), 0);
    zone_free(z);
    assert_int_equal(heap_live(), live);

    strcat(text, "c A 10.0.0.1\n"); /* The conflict with the CNAME is found after all records have been read. */
    assert_int_equal(load(text, &z, &e), ERR_FORMAT);
    assert_null(z);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(zone_load_does_not_leak),
    };
    return cmocka_run_group_tests_name("heap", tests, NULL, NULL);
}
