/* The options of [health] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/health/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static void health_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"max_probes", "2048", NULL, "1", "10000", "0", "10001", "5", RELOADS},
        {"allow", "", NULL, "10.0.0.0/8", "::/0", "10.0.0.1/8", "host", "10.0.0.0/8", RELOADS},
        {"flap_changes", "0", NULL, "0", "100", "-1", "101", "5", RELOADS},
        {"flap_window", "5m", NULL, "10s", "1d", "9s", "25h", "1m", RELOADS},
        {"flap_hold", "30s", NULL, "1s", "10m", "999ms", "11m", "1m", RELOADS},
        {"ca_file", "", NULL, "/c", NULL, NULL, NULL, "/c", FIXED},
    };
    config_check_section(&health_section, OPTIONS(specs), NULL);
}

static void the_registry_receives_the_flap_options(void **state)
{
    struct config *c = config_accept("[health]\nflap_changes = 3\nflap_window = 20s\nflap_hold = 4s\n");
    assert_int_equal(c->registry.options.flap_changes, 3);
    assert_int_equal(c->registry.options.flap_window_ms, 20000);
    assert_int_equal(c->registry.options.flap_suppress_ms, 4000);
    config_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(health_options_match_the_specification),
        cmocka_unit_test(the_registry_receives_the_flap_options),
    };
    return cmocka_run_group_tests_name("health options", tests, NULL, NULL);
}
