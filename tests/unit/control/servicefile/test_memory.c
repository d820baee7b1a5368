/* Tests that parsing and merging service files leak no memory, including that of jansson. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "control/servicefile/merge.h"
#include "tests/lib/c/heap.h"

static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};
static const char good[] =
    "{\"services\": {\"a\": [\"1.1.1.1:1\", {\"address\": \"1.1.1.1\", \"port\": 2, \"tags\": [\"t\"],"
    " \"meta\": {\"k\": \"v\"}, \"ports\": {\"http\": 1}, \"check\": \"tcp://:1\","
    " \"checks\": [{\"ttl\": \"1m30s\"}]}]}}";
static const char bad[] =
    "{\"services\": {\"a\": [{\"address\": \"1.1.1.1\", \"port\": 2, \"tags\": [\"t\", \"\\t\"]}]}}";

static void *jansson_malloc(size_t size)
{
    return malloc(size);
}

static void jansson_free(void *p)
{
    free(p);
}

static void expect_no_leak(const char *text, int rc)
{
    const struct service_file_options o = {.label = "f", .limits = &limits};
    struct service_file f;
    long live = heap_live();
    assert_int_equal(service_file_parse(text, strlen(text), &o, &f, NULL, NULL), rc);
    service_file_fini(&f);
    assert_int_equal(heap_live(), live);
}

static void parsing_leaks_nothing(void **state)
{
    expect_no_leak(good, 0);
    expect_no_leak(bad, ERR_BADARG);
}

static void count_change(void *count, struct service_file *file, const struct err *e)
{
    if (e == NULL)
        ++*(unsigned *)count;
}

static void merge_applies_a_check_once_and_leaks_nothing(void **state)
{
    static const char service[] = "{\"service\": {\"name\": \"a\", \"address\": \"192.0.2.1\", \"port\": 1}}";
    static const char check[] = "{\"check\": {\"id\": \"c\", \"service_id\": \"a\", \"args\": [\"true\"]}}";
    const struct service_file_options o = {
        .label = "f", .limits = &limits, .author = AUTHOR_ADMIN, .allows_commands = true, .keeps_parts = true};
    struct service_file a, b;
    struct service_file *files[] = {&a, &b};
    unsigned n_changes = 0;
    const struct merge_sink sink = {.arg = &n_changes, .changed = count_change};
    long live = heap_live();
    assert_int_equal(service_file_parse(service, strlen(service), &o, &a, NULL, NULL), 0);
    assert_int_equal(service_file_parse(check, strlen(check), &o, &b, NULL, NULL), 0);
    service_files_merge(files, 2, &o, &sink);
    service_files_merge(files, 2, &o, &sink);
    assert_int_equal(n_changes, 1);
    assert_string_equal(service_file_command(&a, &a.items[0].spec->more->checks[0])->argv[0], "true");
    service_file_fini(&a);
    service_file_fini(&b);
    assert_int_equal(heap_live(), live);
}

/* Jansson's usual error for such a key looks like a lack of memory. */
static void id_that_is_not_utf8_is_accepted(void **state)
{
    static const char text[] = "{\"backup\": {\"version\": 1}, \"services\": [{\"name\": \"a\", \"id\": \"x\\uefff\","
                               " \"address\": \"192.0.2.1\", \"port\": 1}]}";
    const struct service_file_options o = {.label = "f", .limits = &limits, .keeps_parts = true};
    struct service_file f;
    assert_int_equal(service_file_parse(text, strlen(text), &o, &f, NULL, NULL), 0);
    assert_int_equal(f.n, 1);
    service_file_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parsing_leaks_nothing),
        cmocka_unit_test(merge_applies_a_check_once_and_leaks_nothing),
        cmocka_unit_test(id_that_is_not_utf8_is_accepted),
    };
    json_set_alloc_funcs(jansson_malloc, jansson_free);
    return cmocka_run_group_tests_name("service_file memory", tests, NULL, NULL);
}
