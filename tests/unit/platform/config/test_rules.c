/* Tests list-valued options and the constraints between options. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "daemon/schema.h"
#include "tests/lib/c/config_text.h"
#include "tests/unit/platform/config/config_fixture.h"

static void assert_listen(const char *text, bool is_v6, const char *address, uint16_t port)
{
    struct config_listen l;
    char formatted[64];
    assert_int_equal(config_listen_parse(text, &l, NULL), 0);
    assert_int_equal(l.is_v6, is_v6);
    assert_string_equal(inet_ntop(is_v6 ? AF_INET6 : AF_INET, l.address, formatted, sizeof(formatted)), address);
    assert_int_equal(l.port, port);
    assert_string_equal(l.text, text);
}

static void assert_invalid_listen(const char *text, const char *message)
{
    struct config_listen l;
    struct err e = {.code = 0};
    assert_int_equal(config_listen_parse(text, &l, &e), ERR_BADARG);
    assert_string_equal(e.text, message);
}

#define LISTEN_FORMS "expected address:port, [v6]:port or unix:/path, with a port up to 65535"

static void listen_addresses_are_validated(void **state)
{
    assert_listen("127.0.0.1:53", false, "127.0.0.1", 53);
    assert_listen("[2001:db8::1]:0", true, "2001:db8::1", 0);
    assert_invalid_listen("127.0.0.1", "invalid address \"127.0.0.1\": " LISTEN_FORMS);
    assert_invalid_listen("[::1]", "invalid address \"[::1]\": " LISTEN_FORMS);
    assert_invalid_listen("127.0.0.1:65536", "invalid address \"127.0.0.1:65536\": " LISTEN_FORMS);
    assert_invalid_listen("127.0.0.1:+5", "invalid address \"127.0.0.1:+5\": " LISTEN_FORMS);
    assert_invalid_listen("127.0.0.1:", "invalid address \"127.0.0.1:\": " LISTEN_FORMS);
    assert_invalid_listen("", "invalid address \"\": " LISTEN_FORMS);
    assert_invalid_listen("::1:53",
                          "invalid address \"::1:53\": enclose an IPv6 address in brackets, such as [::1]:53");
    assert_invalid_listen("*:53", "invalid IP address \"*\"; to listen on all addresses, use 0.0.0.0:53 or [::]:53");
    assert_invalid_listen("[]:53", "invalid IP address \"\"; to listen on all addresses, use 0.0.0.0:53 or [::]:53");
    assert_invalid_listen(":53", "invalid IP address \"\"; to listen on all addresses, use 0.0.0.0:53 or [::]:53");
    assert_invalid_listen("]:53", "invalid IP address \"]\"; to listen on all addresses, use 0.0.0.0:53 or [::]:53");
    assert_invalid_listen(
        "unix:run",
        "invalid Unix socket \"unix:run\": expected an absolute path, such as unix:/run/rollcall/rollcall.sock");
    char path[160] = "unix:/", message[256];
    memset(path + 6, 'a', 106);
    struct config_listen l;
    assert_int_equal(config_listen_parse(path, &l, NULL), 0);
    assert_true(l.is_unix);
    assert_int_equal(strlen(l.path), 107);
    path[112] = 'a';
    snprintf(message, sizeof(message), "a Unix socket path is limited to 107 bytes, but \"%.60s...\" has 108",
             path + 5);
    assert_invalid_listen(path, message);
}

static void duplicate_listeners_are_rejected(void **state)
{
    config_reject("[dns]\nlisten = 127.0.0.1:53, 127.0.0.1:53\n",
                  "t.conf:2: [dns] listen: \"127.0.0.1:53\" is listed twice");
    config_reject("[registry]\nlisten = unix:/a, unix:/a\n",
                  "t.conf:2: [registry] listen: \"unix:/a\" is listed twice");
    config_reject("[dns]\nlisten = 127.0.0.1:5380\n",
                  "[registry] listen: 127.0.0.1:5380 is already used by [dns] listen");
    config_free(config_accept("[dns]\nlisten = 127.0.0.1:0, 127.0.0.1:0\n[registry]\nlisten = 127.0.0.1:0\n"));
    config_reject("[dns]\nlisten = unix:/a\n",
                  "t.conf:2: [dns] listen: cannot serve DNS on the Unix socket unix:/a: expected address:port");
    config_reject("[dns]\nlisten =\n",
                  "t.conf:2: [dns] listen: at least one address is required, such as 127.0.0.1:53");
}

static void list_length_is_limited(void **state)
{
    struct buf text;
    buf_init(&text, 0);
    buf_puts(&text, "[dns]\nallow = 10.0.0.1");
    for (int i = 2; i <= CONFIG_LIST_MAX; i++)
        buf_printf(&text, ", 10.0.0.%d", i);
    struct config *c = config_accept(buf_cstr(&text));
    assert_int_equal(c->dns.n_allow, CONFIG_LIST_MAX);
    config_free(c);
    buf_puts(&text, ",10.1.0.0");
    config_reject(buf_cstr(&text), "t.conf:2: [dns] allow: too many list entries: at most 32");
    buf_reset(&text);
    buf_puts(&text, "[region eu]\nsubnets = 10.0.0.0");
    for (int i = 1; i < CONFIG_SUBNETS_MAX; i++)
        buf_printf(&text, ",10.1.%d.0", i);
    config_free(config_accept(buf_cstr(&text)));
    buf_puts(&text, ",10.2.0.0");
    config_reject(buf_cstr(&text), "t.conf:2: [region eu] subnets: too many list entries: at most 256");
    buf_fini(&text);
}

static void invalid_networks_are_rejected(void **state)
{
    config_reject("[dns]\nallow = 10.0.0.1/8\n", "t.conf:2: [dns] allow: invalid network \"10.0.0.1/8\": host bits are "
                                                 "set beyond /8; omit the prefix length for a single address");
    config_reject("[dns]\nallow = 10/8\n", "t.conf:2: [dns] allow: invalid network \"10/8\": expected an address or a "
                                           "CIDR prefix, such as 10.0.0.0/8 or 2001:db8::/32");
    config_reject("[dns]\nallow = ::1/129\n",
                  "t.conf:2: [dns] allow: invalid network \"::1/129\": expected an address or "
                  "a CIDR prefix, such as 10.0.0.0/8 or 2001:db8::/32");
}

static void domains_are_validated(void **state)
{
    config_reject("[dns]\ndomain = a.b, B\n",
                  "t.conf:2: [dns] domain: a.b. is a subdomain of b.; domains may not be nested");
    config_reject("[dns]\ndomain = a.b, x, A.b.\n", "t.conf:2: [dns] domain: a.b. is listed twice");
    config_reject("[dns]\ndomain = .\n",
                  "t.conf:2: [dns] domain: invalid domain \".\": the root zone cannot be served; "
                  "use a domain such as service.local");
    config_reject("[dns]\ndomain =\n",
                  "t.conf:2: [dns] domain: at least one domain is required, such as service.local");
    struct config *c = config_accept("[dns]\ndomain = ab.c, b.c, service.local\n");
    assert_int_equal(c->dns.n_domains, 3);
    config_free(c);

    char text[256] = "[dns]\ndomain = ", label[61];
    memset(label, 'a', 59);
    label[59] = '\0';
    /* The longest allowed domain: 1 + 59 + 1 + 58 + 1 = 120 bytes in wire format. */
    snprintf(text, sizeof(text), "[dns]\ndomain = %s.%.58s\n", label, label);
    config_free(config_accept(text));
    snprintf(text, sizeof(text), "[dns]\ndomain = %s.%s\n", label, label);
    struct err e;
    assert_int_equal(config_parse(text, strlen(text), "t", &(struct config_source){.schema = &daemon_schema}, &c, &e),
                     ERR_BADARG);
    assert_non_null(strstr(e.text, "is too long: a domain is limited to 120 bytes"));
}

static void zone_files_map_to_domains_by_position(void **state)
{
    struct config *c = config_accept("[dns]\nzone_file = /a,, zones/c\ndomain = a, b, c, d\n");
    assert_string_equal(c->dns.zone_files[0], "/a");
    assert_null(c->dns.zone_files[1]);
    assert_string_equal(c->dns.zone_files[2], "zones/c");
    assert_null(c->dns.zone_files[3]);
    config_free(c);
    config_reject("[dns]\nzone_file = /a, /b\n", "t.conf:2: [dns] zone_file: /b is zone file 2, but the domain option "
                                                 "lists only 1; zone files are matched to domains by position");
}

static void ns_address_accepts_ipv4_and_ipv6(void **state)
{
    struct config *c = config_accept("[dns]\nns_address = 192.0.2.1, 2001:db8::1, 192.0.2.2\n");
    assert_int_equal(c->dns.n_ns_v4, 2);
    assert_int_equal(c->dns.n_ns_v6, 1);
    assert_memory_equal(c->dns.ns_v4[1], "\xc0\x00\x02\x02", 4);
    config_free(c);
    config_reject(
        "[dns]\nns_address = ns.example\n",
        "t.conf:2: [dns] ns_address: invalid address \"ns.example\": expected an IPv4 or IPv6 address without a port");
}

static void a_listener_beyond_loopback_needs_a_password(void **state)
{
    const char *hint = "can be reached from other machines: set [access] closed = yes, or [registry] insecure = yes";
    char message[256];
    const char *const open[] = {"0.0.0.0:1", "192.0.2.1:1", "[::]:1", "[2001:db8::1]:1", "[::ffff:127.0.0.1]:1"};
    for (size_t i = 0; i < 5; i++) {
        char text[128];
        snprintf(text, sizeof(text), "[registry]\nlisten = 127.0.0.1:5380, %s\n", open[i]);
        snprintf(message, sizeof(message), "t.conf:2: [registry] listen: %s %s", open[i], hint);
        config_reject(text, message);
        snprintf(text, sizeof(text), "[registry]\nlisten = %s\npassword_file = /p\n", open[i]);
        config_free(config_accept(text));
        snprintf(text, sizeof(text), "[registry]\nlisten = %s\n[access]\nclosed = yes\n", open[i]);
        config_free(config_accept(text));
        snprintf(text, sizeof(text), "[registry]\nlisten = %s\ninsecure = yes\n", open[i]);
        config_free(config_accept(text));
    }
    config_free(config_accept("[registry]\nlisten = 127.8.9.10:1, [::1]:1, unix:/s\n"));
    config_free(config_accept("[registry]\nlisten =\n"));
}

static void script_user_must_match_unprivileged_server(void **state)
{
    config_reject("[server]\nuser = nobody\n[script a]\ncommand = /bin/true\nuser = daemon\n",
                  "t.conf:5: [script a] user: a server that runs as [server] user nobody cannot run scripts as daemon; "
                  "remove one of the two user options");
    config_free(config_accept("[server]\nuser = nobody\n[script a]\ncommand = /bin/true\nuser = nobody\n"));
    config_free(config_accept("[server]\nuser = root\n[script a]\ncommand = /bin/true\nuser = daemon\n"));
    config_free(config_accept("[script a]\ncommand = /bin/true\nuser = daemon\n"));
}

static void lease_limits_must_be_consistent(void **state)
{
    config_reject("[registry]\nlease_default = 10s\nlease_min = 20s\n",
                  "t.conf:2: [registry] lease_default: must be between lease_min and lease_max (20s to 1d)");
    config_reject("[registry]\nlease_max = 20s\n",
                  "t.conf:1: [registry] lease_default: must be between lease_min and lease_max (1s to 20s)");
    config_reject("[registry]\nlease_min = 1h\nlease_max = 30m\n",
                  "t.conf:2: [registry] lease_min: 1h exceeds lease_max, which is 30m");
}

static void ttl_must_not_be_below_ttl_min(void **state)
{
    config_reject("[dns]\nttl = 2s\nttl_min = 3s\n", "t.conf:2: [dns] ttl: must be at least ttl_min, which is 3s");
    config_reject("[dns]\nttl = 5s\nttl_min = 3s\n[service a]\n[service b]\nttl = 2s\n",
                  "t.conf:6: [service b] ttl: must be at least ttl_min, which is 3s");
}

static void script_check_requires_script_section(void **state)
{
    config_reject("[service web]\ncheck = script:disk\n",
                  "t.conf:2: [service web] check: the check refers to [script disk], which is not configured");
    struct config *c =
        config_accept("[service web]\ncheck = script:disk\n[script disk]\ncommand = /bin/df /srv\ntimeout = 3s\n");
    assert_int_equal(c->n_scripts, 1);
    assert_string_equal(c->scripts[0].command, "/bin/df /srv");
    assert_int_equal(c->scripts[0].timeout_ms, 3000);
    assert_null(c->scripts[0].user);
    config_free(c);
}

static void regions_must_exist_and_have_distinct_subnets(void **state)
{
    config_reject("[region eu-west]\nsubnets = 10.1.0.0/16\n[region us]\nfallback = eu-wst\n",
                  "t.conf:4: [region us] fallback: there is no section [region eu-wst]; did you mean eu-west?");
    config_reject("[dns]\nregion = eu\n", "t.conf:2: [dns] region: there is no section [region eu]");
    config_reject("[region eu]\nsubnets = 10.1.0.0/16, 10.2.0.0/16\n[region us]\nsubnets = 10.0.0.0/8, 10.2.0.0/16\n",
                  "t.conf:4: [region us] subnets: network 2 of the list already belongs to [region eu]");
    struct config *c = config_accept("[dns]\nregion = EU_West\n[region eu-west]\nfallback = US\n[region us]\n");
    assert_int_equal(c->n_regions, 2);
    assert_string_equal(c->regions[0].fallback[0], "us");
    config_free(c);
    char text[65 * 16] = "";
    for (int i = 0; i < 65; i++)
        sprintf(text + strlen(text), "[region r%d]\n", i);
    config_reject(text, "t.conf:65: too many regions: at most 64");
}

static void two_virtual_addresses_of_a_name_and_family_are_halves(void **state)
{
    struct config *c = config_accept("[service My_DB]\nvirtual = 198.18.0.1:80, Read_Only=198.18.0.2:81, "
                                     "[fd00::1]:80, 198.18.0.3:80\n");
    const struct config_virtual *v = c->services[0].virtuals;
    assert_int_equal(c->services[0].n_virtuals, 4);
    assert_string_equal(v[0].name, "virtual.my_db");
    assert_string_equal(v[1].name, "virtual.read_only.my_db");
    assert_string_equal(v[1].service, "my-db");
    assert_string_equal(v[1].tag, "read-only");
    assert_int_equal(v[0].part, VIRTUAL_FIRST_HALF);
    assert_int_equal(v[1].part, VIRTUAL_WHOLE);
    assert_int_equal(v[2].part, VIRTUAL_WHOLE);
    assert_int_equal(v[3].part, VIRTUAL_SECOND_HALF);
    config_free(c);
}

static void any_virtual_address_is_part_of_the_policy(void **state)
{
    struct config *c = config_accept("[service a]\nvirtual = 198.18.0.1:80, 198.18.0.3:80\n");
    struct config *moved = config_accept("[service a]\nvirtual = 198.18.0.2:80, 198.18.0.3:80\n");
    assert_int_not_equal(c->services[0].policy.virtual_hash, moved->services[0].policy.virtual_hash);
    config_free(c);
    config_free(moved);
}

static void virtual_addresses_must_be_consistent(void **state)
{
    config_reject("[service a]\nvirtual = 198.18.0.1:80, [fd00::1]:81\n",
                  "t.conf:2: [service a] virtual: all addresses of virtual.a must have the same port");
    config_reject("[service a]\nvirtual = 198.18.0.1:80, 198.18.0.2:80, 198.18.0.3:80\n",
                  "t.conf:2: [service a] virtual: virtual.a can have at most two IPv4 and two IPv6 addresses");
    config_reject("[service a]\nvirtual = 198.18.0.1:80, x=198.18.0.2:80\n[service b]\nvirtual = 198.18.0.2:81\n",
                  "t.conf:4: [service b] virtual: 198.18.0.2 is already the address of virtual.x.a");
    config_reject("[service a]\nvirtual = x.y=198.18.0.1:80\n",
                  "t.conf:2: [service a] virtual: invalid tag \"x.y\": expected one DNS label, such as primary");
    config_expect("[service a.b]\nvirtual = 198.18.0.1:80\n", false);
    for (int len = 63; len <= 64; len++) {
        char text[128];
        snprintf(text, sizeof(text), "[service a]\nvirtual = %0*d=198.18.0.1:80\n", len, 0);
        config_expect(text, len == 63);
    }
}

static void host_is_a_name_or_an_address_with_an_optional_port(void **state)
{
    static const char *const invalid[] = {"", ":1", "a b", "[a]", "[::1", "::1", "a:0", "a:"};
    size_t len = 0;
    uint16_t port = 7;
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_int_equal(option_host(invalid[i], &len, &port), ERR_BADARG);
    port = 7;
    assert_int_equal(option_host("etcd-1.example", &len, &port), 0);
    assert_true(len == strlen("etcd-1.example") && port == 7);
    assert_int_equal(option_host("[::1]:2379", &len, &port), 0);
    assert_true(len == strlen("[::1]") && port == 2379);
    char overlong[CONFIG_HOST_MAX + 2] = "";
    memset(overlong, 'a', CONFIG_HOST_MAX + 1);
    assert_int_equal(option_host(overlong, &len, &port), ERR_BADARG);
    assert_int_equal(option_host(overlong + 1, &len, &port), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(listen_addresses_are_validated),
        cmocka_unit_test(duplicate_listeners_are_rejected),
        cmocka_unit_test(list_length_is_limited),
        cmocka_unit_test(invalid_networks_are_rejected),
        cmocka_unit_test(domains_are_validated),
        cmocka_unit_test(zone_files_map_to_domains_by_position),
        cmocka_unit_test(ns_address_accepts_ipv4_and_ipv6),
        cmocka_unit_test(a_listener_beyond_loopback_needs_a_password),
        cmocka_unit_test(script_user_must_match_unprivileged_server),
        cmocka_unit_test(regions_must_exist_and_have_distinct_subnets),
        cmocka_unit_test(lease_limits_must_be_consistent),
        cmocka_unit_test(ttl_must_not_be_below_ttl_min),
        cmocka_unit_test(script_check_requires_script_section),
        cmocka_unit_test(two_virtual_addresses_of_a_name_and_family_are_halves),
        cmocka_unit_test(any_virtual_address_is_part_of_the_policy),
        cmocka_unit_test(virtual_addresses_must_be_consistent),
        cmocka_unit_test(host_is_a_name_or_an_address_with_an_optional_port),
    };
    return cmocka_run_group_tests_name("config rules", tests, NULL, NULL);
}
