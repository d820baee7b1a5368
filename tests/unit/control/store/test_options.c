/* The options of [store] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/store/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static void store_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"type", "sqlite", "memory", "memory", NULL, "", "disk", NULL, FIXED},
        {"path", "", NULL, "/p", NULL, NULL, "p", "/p", FIXED},
    };
    config_check_section(&store_section, OPTIONS(specs), NULL);
}

static void unknown_store_type_is_rejected(void **state)
{
    config_reject("[store]\ntype = disk\n",
                  "t.conf:2: [store] type: invalid value \"disk\": expected one of memory|sqlite|etcd");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(store_options_match_the_specification),
        cmocka_unit_test(unknown_store_type_is_rejected),
    };
    return cmocka_run_group_tests_name("store options", tests, NULL, NULL);
}
