/* Tests that a configuration leaks no memory, whether it is loaded or rejected. */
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

static int load(const char *service_ttl, struct config **c)
{
    const struct config_override overrides[] = {
        {"dns", "ttl", "9"}, {"service web", "ttl", service_ttl}, {"server", "id", "c"}};
    const struct config_source src = {.schema = &daemon_schema, .overrides = overrides, .n_overrides = 3};
    struct err e;
    return config_parse(text, sizeof(text) - 1, "t.conf", &src, c, &e);
}

static void loaded_configuration_does_not_leak(void **state)
{
    struct config *c;
    long live = heap_live();
    assert_int_equal(load("8", &c), 0);
    assert_string_equal(c->server.id, "c");
    config_free(c);
    assert_int_equal(heap_live(), live);
}

static void rejected_configuration_does_not_leak(void **state)
{
    struct config *c = NULL;
    long live = heap_live();
    assert_int_equal(load("soon", &c), ERR_BADARG);
    assert_null(c);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(loaded_configuration_does_not_leak),
        cmocka_unit_test(rejected_configuration_does_not_leak),
    };
    return cmocka_run_group_tests_name("config memory", tests, NULL, NULL);
}
