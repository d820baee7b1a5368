/* Injects a failure at each allocation made while loading a configuration, both once and persistently. The load must
 * fail completely and leak no memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "daemon/schema.h"
#include "platform/config/config.h"
#include "tests/lib/c/config_text.h"
#include "tests/lib/c/heap.h"

static const char text[] = "[server]\nuser = a\nid = b\n"
                           "[dns]\nzone_file = /a, /b\ndomain = a, b\n"
                           "[etcd]\nendpoints = a, b\n"
                           "[notify n]\ntype = mail\nto = a, b\n"
                           "[forward x.a]\nupstreams = 10.0.0.1\n"
                           "[http]\nlisten = 127.0.0.1:1\n"
                           "[service web]\ncheck = script:s\nttl = 7\n"
                           "[service api]\norder = fixed\n"
                           "[script s]\ncommand = /c\nuser = a\n";

static int load(struct config **c, struct err *e)
{
    static const struct config_override overrides[] = {
        {"dns", "ttl", "9"}, {"service web", "ttl", "8"}, {"server", "id", "c"}};
    const struct config_source src = {.schema = &daemon_schema, .overrides = overrides, .n_overrides = 3};
    return config_parse(text, sizeof(text) - 1, "t.conf", &src, c, e);
}

static void sweep(void (*inject_failure)(unsigned n), unsigned min_allocations)
{
    unsigned n = 0;
    for (;; n++) {
        struct config *c = NULL;
        struct err e = {.code = 0};
        long live = heap_live();
        inject_failure(n);
        int rc = load(&c, &e);
        if (!heap_reset()) {
            assert_int_equal(rc, 0);
            assert_string_equal(c->server.id, "c");
            config_free(c);
            assert_int_equal(heap_live(), live);
            break;
        }
        assert_int_equal(rc, ERR_NOMEM);
        assert_string_equal(e.text, "out of memory");
        assert_null(c);
        assert_int_equal(heap_live(), live);
    }
    assert_true(n >= min_allocations);
}

static void single_allocation_failure_does_not_leak(void **state)
{
    sweep(heap_fail_at, 30);
}

static void sustained_allocation_failure_does_not_leak(void **state)
{
    sweep(heap_fail_from, 30);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(single_allocation_failure_does_not_leak),
        cmocka_unit_test(sustained_allocation_failure_does_not_leak),
    };
    return cmocka_run_group_tests_name("config memory", tests, NULL, NULL);
}
