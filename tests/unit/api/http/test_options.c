/* The options of [http] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/http/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static void http_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"listen", "127.0.0.1:8500", NULL, "127.0.0.1:0", "unix:/s,[::1]:1", NULL, "10.0.0.1:80", "127.0.0.1:1", FIXED},
        {"tls_listen", "", NULL, NULL, NULL, "x", "127.0.0.1:8501", NULL, FIXED},
        {"tls_cert", "", NULL, "/c", NULL, NULL, "c", "/c", RELOADS},
        {"tls_key", "", NULL, "/k", NULL, NULL, "k", "/k", RELOADS},
        {"tls_client_ca", "", NULL, "/a", NULL, NULL, "a", "/a", RELOADS},
        {"insecure", "no", NULL, "yes", "0", "", "maybe", "yes", RELOADS},
        {"allowed_hosts", "", NULL, "a", "b.c.d.", NULL, ".", "rollcall.example.com", RELOADS},
        {"datacenter", "dc1", NULL, "a", "eu-west_1", "", "a b", "dc2", RELOADS},
        {"agent_per_host", "auto", NULL, "yes", "no", "", "maybe", "yes", RELOADS},
        {"clients", "2000", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
        {"clients_per_address", "1000", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
    };
    config_check_section(&http_section, OPTIONS(specs), NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_options_match_the_specification),
    };
    return cmocka_run_group_tests_name("http options", tests, NULL, NULL);
}
