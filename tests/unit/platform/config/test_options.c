/* Tests the options of the shared sections: defaults, bounds, invalid values, and whether a reload can change them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "platform/config/option.h"
#include "control/store/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static const char *required_keys(const char *key)
{
    return strcmp(key, "command") != 0 ? "command = /c\n" : "";
}

static void server_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"workers", "0", "1", "0", "256", "-1", "257", "2", FIXED},
        {"cpu_affinity", "no", NULL, "0", "1023", "-1", "1024", "0,2-5", FIXED},
        {"user", "", NULL, "a", NULL, NULL, "a234567890123456789012345678901x", "nobody", FIXED},
        {"sandbox", "yes", NULL, "yes", "NO", "", "some", "strict", FIXED},
        {"state_dir", "/var/lib/rollcall", NULL, "/", NULL, NULL, "state", "/s", FIXED},
        {"log", "stderr", NULL, "stderr", "SYSLOG", "", "file", "syslog", FIXED},
        {"log_level", "info", "debug", "error", "debug", "", "verbose", "warn", RELOADS},
        {"log_format", "text", NULL, "text", "json", "", "xml", "json", RELOADS},
        {"id", "", NULL, "a", NULL, NULL, NULL, "resolver-1", FIXED},
    };
    config_check_section(&server_section, OPTIONS(specs), NULL);
}

static const char *required_dns_keys(const char *key)
{
    if (strcmp(key, "ttl_min") == 0)
        return "ttl = 5\n";
    return "";
}

static void dns_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"listen", "127.0.0.1:53", "127.0.0.1:5300", "0.0.0.0:0", "[::]:65535", "", "[::]:65536", "[::1]:53", FIXED},
        {"domain", "service.local", NULL, "a", "b.c.d.", "", ".", "service.internal", RELOADS},
        {"zone_file", "", NULL, "/z", NULL, NULL, "/a,/b", "/z", RELOADS},
        {"ns_address", "", NULL, "192.0.2.1", "2001:db8::1", NULL, "192.0.2.1:53", "192.0.2.1", RELOADS},
        {"ttl", "1s", NULL, "1", "24h", "0", "86401", "10s", RELOADS},
        {"ttl_min", "1s", NULL, "1", "5", "0", "500ms", "2s", RELOADS},
        {"negative_ttl", "1s", NULL, "0", "1d", "-1", "86401", "10s", RELOADS},
        {"max_answers", "0", NULL, "0", "4096", NULL, "4097", "3", RELOADS},
        {"answer", "auto", NULL, "all", "One", "", "some", "all", RELOADS},
        {"order", "rotate", NULL, "random", "fixed", "", "shuffle", "fixed", RELOADS},
        {"on_empty", "nodata", NULL, "nxdomain", "all", "", "servfail", "all", RELOADS},
        {"failover", "", NULL, NULL, NULL, "dc2.service.local", ".", NULL, RELOADS},
        {"ra", "auto", NULL, "auto", "always", "", "never", "always", RELOADS},
        {"allow", "", NULL, "0.0.0.0/0", "::1/128", NULL, "10.0.0.0/33", "10.0.0.0/8", RELOADS},
        {"txt_meta", "", NULL, "*", "version, commit", NULL, NULL, "zone", RELOADS},
        {"chaos", "yes", NULL, "on", "no", "", "perhaps", "no", RELOADS},
        {"tcp_clients", "2000", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
        {"tcp_clients_per_address", "200", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
        {"rate_limit", "1000", NULL, "0", "1000000", "-1", "1000001", "5", RELOADS},
        {"rate_limit_except", "local, 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, fc00::/7", NULL, "",
         "local, ::1/128", NULL, "all", "10.0.0.0/8", RELOADS},
        {"dnstap", "", NULL, "/d", NULL, NULL, NULL, "/d", FIXED},
        {"cookie_secret_file", "", NULL, "/c", NULL, NULL, "c", "/c", RELOADS},
        {"region", "", NULL, NULL, NULL, "-", "eu west", NULL, RELOADS},
        {"region_threshold", "70", NULL, "1", "100", "0", "101", "50", RELOADS},
        {"client_subnet_from", "", NULL, "0.0.0.0/0", "local, ::1/128", NULL, "all", "10.0.0.53", RELOADS},
    };
    config_check_section(&dns_section, OPTIONS(specs), required_dns_keys);
}

static void registry_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"listen", "127.0.0.1:5380, unix:/run/rollcall/rollcall.sock", "127.0.0.1:5380", "127.0.0.1:0",
         "unix:/s,[::1]:1", NULL, "unix:s", "127.0.0.1:1", FIXED},
        {"password_file", "", NULL, "/p", NULL, NULL, NULL, "/p", RELOADS},
        {"tls_cert", "", NULL, NULL, NULL, "c", "/without-key", NULL, RELOADS},
        {"tls_key", "", NULL, NULL, NULL, "k", "/without-cert", NULL, RELOADS},
        {"tls_ca", "", NULL, NULL, NULL, "a", "/without-cert", NULL, RELOADS},
        {"tls_mode", "require", NULL, "allow", "require", "", "yes", "prefer", RELOADS},
        {"services_dir", "/etc/rollcall/services.d", "", "/", NULL, NULL, "services.d", "/s", RELOADS},
        {"services_address", "", NULL, "10.0.0.5", "db1.example.com", NULL, "10.0.0", "10.0.0.6", RELOADS},
        {"insecure", "no", NULL, "yes", "0", "", "maybe", "yes", RELOADS},
        {"lease_default", "30s", NULL, "1s", "24h", "999ms", "86401", "15s", RELOADS},
        {"lease_min", "1s", NULL, "1s", "30s", "0", "31s", "2s", RELOADS},
        {"lease_max", "24h", NULL, "30s", "1d", "29s", "25h", "1h", RELOADS},
        {"allow_permanent", "yes", NULL, "true", "false", "", "2", "no", RELOADS},
        {"history", "10000", NULL, "16", "1000000", "15", "1000001", "100", FIXED},
        {"clients", "30000", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
        {"max_services", "100000", NULL, "1", "10000000", "0", "10000001", "5", RELOADS},
        {"max_instances", "10000", NULL, "1", "1000000", "0", "1000001", "5", RELOADS},
    };
    config_check_section(&registry_section, OPTIONS(specs), NULL);
}

static void access_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"closed", "no", NULL, "yes", "0", "", "maybe", "yes", RELOADS},
        {"tokens", "", NULL, "/t", NULL, NULL, "tokens", "/t", RELOADS},
        {"anonymous", "", NULL, "read=*", NULL, NULL, NULL, "read=*", RELOADS},
        {"local", "read=*", "write=*", "write=web", NULL, NULL, NULL, "write=web", RELOADS},
    };
    config_check_section(&access_section, OPTIONS(specs), NULL);
}

static void service_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"ttl", NULL, NULL, "1", "1d", "0", "25h", "7s", RELOADS},
        {"max_answers", NULL, NULL, "0", "4096", NULL, "4097", "3", RELOADS},
        {"answer", NULL, NULL, "balanced", "all", "", "some", "all", RELOADS},
        {"order", NULL, NULL, "rotate", "fixed", "", "some", "fixed", RELOADS},
        {"on_empty", NULL, NULL, "nodata", "all", "", "some", "all", RELOADS},
        {"failover", NULL, NULL, "", NULL, "dc2.service.local", NULL, NULL, RELOADS},
        {"min_instances", NULL, NULL, "0", "65535", "", "65536", "2", RELOADS},
        {"check", NULL, NULL, "ttl 15s", "tcp://:80", NULL, "ping", "tcp://:80", RELOADS},
        {"virtual", NULL, NULL, "", "a=[fd00::1]:65535", "198.18.0.1", "127.0.0.1:80", "198.18.0.1:80", RELOADS},
    };
    config_check_section(&service_section, OPTIONS(specs), NULL);
}

static void region_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"subnets", "", NULL, "0.0.0.0/0", "10.0.0.0/8, ::1/128", NULL, "all", NULL, RELOADS},
        {"fallback", "", NULL, "x", "X, x", "-", "y", NULL, RELOADS},
    };
    config_check_section(&region_section, OPTIONS(specs), NULL);
}

static void script_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"command", NULL, NULL, "/c", "/c a b", "", "c", NULL, RELOADS},
        {"user", "", NULL, "nobody", NULL, NULL, "a234567890123456789012345678901x", NULL, RELOADS},
        {"timeout", "10s", NULL, "100ms", "1h", "99ms", "61m", NULL, RELOADS},
    };
    config_check_section(&script_section, OPTIONS(specs), required_keys);
}

static void changed_restart_only_options_are_listed(void **state)
{
    const char *text = "[server]\nuser = a\n[dns]\nlisten = 127.0.0.1:1, [::1]:2\nns_address = 1.2.3.4, ::1\n";
    struct config *a = config_accept(text), *b = config_accept(text), *c = config_accept("[server]\nworkers = 3\n");
    struct buf names;
    buf_init(&names, 0);
    config_fixed_changes(a, b, &names);
    assert_string_equal(buf_cstr(&names), "");
    config_fixed_changes(a, c, &names);
    assert_string_equal(buf_cstr(&names), "server.workers, server.user, dns.listen");
    buf_fini(&names);
    config_free(a);
    config_free(b);
    config_free(c);
}

static void another_spelling_needs_no_restart(void **state)
{
    struct config *a = config_accept("[dns]\nlisten = 127.0.0.1:1,[::1]:2\n");
    struct config *b = config_accept("[dns]\nlisten = 127.0.0.1:1 , [::1]:2\n[server]\nworkers = 0\nlog = STDERR\n");
    struct buf names = {0};
    config_fixed_changes(a, b, &names);
    assert_int_equal(names.len, 0);
    config_free(a);
    config_free(b);
}

static void empty_file_yields_defaults(void **state)
{
    struct config *c = config_accept("");
    assert_int_equal(c->server.workers, 0);
    assert_null(c->server.user);
    assert_int_equal(c->server.log, CONFIG_LOG_STDERR);
    assert_int_equal(c->server.log_level, LOG_LEVEL_INFO);
    assert_int_equal(c->dns.n_listen, 1);
    assert_int_equal(c->dns.listen[0].port, 53);
    assert_int_equal(c->dns.n_domains, 1);
    assert_memory_equal(c->dns.domains[0].wire, "\7service\5local", 15);
    assert_null(c->dns.zone_files[0]);
    assert_int_equal(c->dns.policy.ttl_s, 1);
    assert_int_equal(c->dns.ttl_min_s, 1);
    assert_int_equal(c->dns.negative_ttl_s, 1);
    assert_int_equal(c->dns.policy.max_answers, 0);
    assert_int_equal(c->dns.policy.answer, ANSWER_AUTO);
    assert_int_equal(c->dns.policy.order, ORDER_ROTATE);
    assert_int_equal(c->dns.policy.on_empty, ON_EMPTY_NODATA);
    assert_null(c->dns.policy.check);
    assert_int_equal(c->dns.ra, CONFIG_RA_AUTO);
    assert_true(c->dns.chaos);
    assert_int_equal(c->registry.n_listen, 2);
    assert_string_equal(c->registry.listen[1].path, "/run/rollcall/rollcall.sock");
    assert_false(c->registry.insecure);
    assert_int_equal(c->registry.options.lease_default_ms, 30000);
    assert_int_equal(c->registry.options.lease_max_ms, 86400000);
    assert_true(c->registry.options.allow_permanent);
    assert_true(c->registry.options.expiry_slice > 0);
    assert_int_equal(store_config(c)->type, STORE_TYPE_SQLITE);
    assert_int_equal(c->n_services + c->n_scripts, 0);
    config_free(c);
}

static void cpu_affinity_accepts_ordered_numbers_and_ranges(void **state)
{
    static const uint16_t cpus[] = {7, 2, 3, 4, 0};
    static const char *const invalid[] = {"3-2", "1,1", "0-3,2", "1-", "-", "a", "0-1024", "1,", "00001", "yes"};
    struct config *c = config_accept("[server]\ncpu_affinity = 7, 2-4,0\n");
    assert_int_equal(c->server.n_cpus, 5);
    assert_memory_equal(c->server.cpus, cpus, sizeof(cpus));
    config_free(c);
    c = config_accept("[server]\ncpu_affinity = 0-1023\n");
    assert_int_equal(c->server.n_cpus, 1024);
    config_free(c);
    char text[64];
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        snprintf(text, sizeof(text), "[server]\ncpu_affinity = %s\n", invalid[i]);
        config_expect(text, false);
    }
}

static void dev_is_loopback_and_verbose_and_can_be_overridden(void **state)
{
    struct config *c = config_accept_dev("[server]\nlog_level = warn\n");
    assert_true(c->is_dev);
    assert_string_equal(c->dns.listen[0].text, "127.0.0.1:5300");
    assert_int_equal(c->registry.n_listen, 1);
    assert_string_equal(c->registry.listen[0].text, "127.0.0.1:5380");
    assert_int_equal(c->server.log_level, LOG_LEVEL_WARN);
    config_free(c);
    c = config_accept_dev("");
    assert_int_equal(c->server.log_level, LOG_LEVEL_DEBUG);
    config_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(server_options_match_the_specification),
        cmocka_unit_test(dns_options_match_the_specification),
        cmocka_unit_test(registry_options_match_the_specification),
        cmocka_unit_test(access_options_match_the_specification),
        cmocka_unit_test(service_options_match_the_specification),
        cmocka_unit_test(region_options_match_the_specification),
        cmocka_unit_test(script_options_match_the_specification),
        cmocka_unit_test(changed_restart_only_options_are_listed),
        cmocka_unit_test(another_spelling_needs_no_restart),
        cmocka_unit_test(empty_file_yields_defaults),
        cmocka_unit_test(cpu_affinity_accepts_ordered_numbers_and_ranges),
        cmocka_unit_test(dev_is_loopback_and_verbose_and_can_be_overridden),
    };
    return cmocka_run_group_tests_name("config options", tests, NULL, NULL);
}
