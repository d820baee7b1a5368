/* Tests allocation failures while parsing a service file, including those inside jansson. For each n, it fails only the
 * n-th allocation, and then all allocations from the n-th on. */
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

static void sweep(void (*inject_failure)(unsigned n), const char *text, size_t len, int final_rc)
{
    const struct service_file_options o = {.label = "f", .limits = &limits};
    unsigned n = 0;
    for (;; n++) {
        struct service_file f;
        struct err e = {.code = 0};
        long live = heap_live();
        inject_failure(n);
        int rc = service_file_parse(text, len, &o, &f, NULL, &e);
        bool is_complete = !heap_reset();
        /* jansson reports a failed string allocation as a syntax error. */
        bool is_syntax_error = !is_complete && strstr(e.text, "invalid JSON") != NULL;
        assert_int_equal(rc, is_complete ? final_rc : is_syntax_error ? ERR_BADARG : ERR_NOMEM);
        service_file_fini(&f);
        assert_int_equal(heap_live(), live);
        if (is_complete)
            break;
        assert_true(is_syntax_error || strcmp(e.text, "out of memory") == 0);
    }
    assert_true(n >= 20);
}

static void count_change(void *count, const struct service_file *file, const struct err *e)
{
    if (e == NULL)
        ++*(unsigned *)count;
}

static void merge_is_retried_after_allocation_failure(void **state)
{
    static const char service[] = "{\"service\": {\"name\": \"a\", \"address\": \"192.0.2.1\", \"port\": 1}}";
    static const char check[] = "{\"check\": {\"id\": \"c\", \"service_id\": \"a\", \"args\": [\"true\"]}}";
    const struct service_file_options o = {
        .label = "f", .limits = &limits, .author = AUTHOR_ADMIN, .allows_commands = true, .keeps_parts = true};
    for (unsigned n = 0, is_complete = false; !is_complete; n++) {
        struct service_file a, b;
        struct service_file *files[] = {&a, &b};
        unsigned n_changes = 0;
        const struct merge_sink sink = {.arg = &n_changes, .changed = count_change};
        long live = heap_live();
        assert_int_equal(service_file_parse(service, strlen(service), &o, &a, NULL, NULL), 0);
        assert_int_equal(service_file_parse(check, strlen(check), &o, &b, NULL, NULL), 0);
        heap_fail_at(n);
        int rc = service_files_merge(files, 2, &o, &sink);
        is_complete = !heap_reset();
        assert_true(rc == 0 || (rc == ERR_NOMEM && !is_complete));
        assert_int_equal(service_files_merge(files, 2, &o, &sink), 0);
        assert_int_equal(n_changes, 1);
        assert_string_equal(service_file_command(&a, &a.items[0].spec->more->checks[0])->argv[0], "true");
        service_file_fini(&a);
        service_file_fini(&b);
        assert_int_equal(heap_live(), live);
    }
}

static void single_allocation_failure(void **state)
{
    sweep(heap_fail_at, good, sizeof(good) - 1, 0);
    sweep(heap_fail_at, bad, sizeof(bad) - 1, ERR_BADARG);
}

static void persistent_allocation_failure(void **state)
{
    sweep(heap_fail_from, good, sizeof(good) - 1, 0);
    sweep(heap_fail_from, bad, sizeof(bad) - 1, ERR_BADARG);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(single_allocation_failure),
        cmocka_unit_test(merge_is_retried_after_allocation_failure),
        cmocka_unit_test(persistent_allocation_failure),
    };
    json_set_alloc_funcs(jansson_malloc, jansson_free);
    return cmocka_run_group_tests_name("service_file memory", tests, NULL, NULL);
}
