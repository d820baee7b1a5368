/* The options of [etcd] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "platform/etcd/options.h"
#include "tests/unit/platform/config/config_fixture.h"

#define ETCD   "[store]\ntype = etcd\n[etcd]\n"
#define LISTEN "[registry]\nlisten = 10.0.0.5:5380\ninsecure = yes\n"

#define NO_ADDRESS                                                                                                     \
    "required because [registry] listen has no specific address that other nodes can reach; set this node's address, " \
    "such as 10.0.0.5:5380 (127.0.0.1:5380 if all nodes are local)"

static void defaults_only_require_an_address(void **state)
{
    config_reject(ETCD, "t.conf:3: [etcd] address: " NO_ADDRESS);
    struct config *c = config_accept(LISTEN ETCD);
    assert_int_equal(config_node_listener(c), 0);
    assert_string_equal(etcd_config(c)->endpoints[0], "127.0.0.1:2379");
    assert_int_equal(etcd_config(c)->session_s, 6);
    config_free(c);
    c = config_accept_dev(ETCD);
    assert_int_equal(config_node_listener(c), 0);
    config_free(c);
}

static void first_reachable_listener_is_the_node_address(void **state)
{
    struct config *c =
        config_accept("[registry]\ninsecure = yes\nlisten = unix:/s, 0.0.0.0:1, 127.0.0.1:2, [2001:db8::5]:3\n" ETCD);
    assert_int_equal(config_node_listener(c), 3);
    config_free(c);
    config_reject("[registry]\ninsecure = yes\nlisten = 0.0.0.0:5380\n" ETCD, "t.conf:6: [etcd] address: " NO_ADDRESS);
    config_free(config_accept("[registry]\ninsecure = yes\nlisten = 0.0.0.0:5380\n" ETCD "address = 10.0.0.5:5380\n"));
}

static void address_must_be_one_ip_and_port(void **state)
{
    const char *error = "t.conf:4: [etcd] address: must be the specific address and port at which other nodes reach "
                        "this node, such as 10.0.0.5:5380";
    config_reject(ETCD "address = 0.0.0.0:5380\n", error);
    config_reject(ETCD "address = 10.0.0.5:0\n", error);
    config_reject(ETCD "address = unix:/s\n", error);
    config_reject(ETCD "address = node-1:5380\n",
                  "t.conf:4: [etcd] address: invalid IP address \"node-1\"; to listen on "
                  "all addresses, use 0.0.0.0:5380 or [::]:5380");
}

static void prefix_node_and_endpoints_are_validated(void **state)
{
    const char *prefix =
        "t.conf:4: [etcd] prefix: must consist of letters, digits and \"-_./\" and end with /, such as /rollcall/";
    config_reject(ETCD "prefix = /rollcall\n", prefix);
    config_reject(ETCD "prefix =\n", prefix);
    config_reject(ETCD "node = a/b\n",
                  "t.conf:4: [etcd] node: a node name may contain only letters, digits, '-', '_' and '.'");
    config_reject(ETCD "endpoints =\n",
                  "t.conf:4: [etcd] endpoints: at least one etcd endpoint is required, such as 127.0.0.1:2379");
    config_reject(ETCD "endpoints = e:x\n", "t.conf:4: [etcd] endpoints: invalid endpoint \"e:x\": expected host:port, "
                                            "such as 10.0.0.5:2379, [2001:db8::5]:2379 or etcd-1.example:2379");
    config_reject(
        ETCD "endpoints = https://e:2379\n",
        "t.conf:4: [etcd] endpoints: invalid endpoint \"https://e:2379\": expected host:port without a scheme; "
        "set tls = yes instead of https://");
}

static void timeouts_must_be_consistent(void **state)
{
    config_reject(
        LISTEN ETCD "max_staleness = 4s\n",
        "t.conf:7: [etcd] max_staleness: must be at most half of session, which is 6s, so that an isolated node "
        "stops accepting writes before other nodes take over");
    config_reject(LISTEN ETCD "stale_after = 1s\n",
                  "t.conf:7: [etcd] stale_after: must be at least max_staleness, which is 2s");
    config_free(config_accept(LISTEN ETCD "max_staleness = 3s\nstale_after = 0\n"));
}

static void tls_and_auth_options_require_each_other(void **state)
{
    config_reject(LISTEN ETCD "ca_file = /c\n", "t.conf:7: [etcd] ca_file: requires tls = yes");
    config_reject(LISTEN ETCD "cert_file = /c\n", "t.conf:7: [etcd] cert_file: requires tls = yes");
    config_reject(LISTEN ETCD "tls = yes\ncert_file = /c\n",
                  "t.conf:6: [etcd] key_file: required when cert_file is set");
    config_reject(LISTEN ETCD "tls = yes\nkey_file = /c\n",
                  "t.conf:6: [etcd] cert_file: required when key_file is set");
    config_reject(LISTEN ETCD "user = a\n", "t.conf:6: [etcd] password_file: required when user is set");
    config_reject(LISTEN ETCD "password_file = /p\n", "t.conf:6: [etcd] user: required when password_file is set");
    config_free(config_accept(
        LISTEN ETCD "tls = yes\nca_file = /a\ncert_file = /c\nkey_file = /k\nuser = u\npassword_file = /p\n"));
}

static void unused_section_is_not_cross_checked(void **state)
{
    config_free(config_accept("[etcd]\nmax_staleness = 1h\nuser = a\n"));
}

static void cluster_import_requires_allow_permanent(void **state)
{
    config_free(config_accept("[registry]\nallow_permanent = no\n[etcd]\nendpoints = a:1\nimport = plain:/svc\n"));
    config_reject(LISTEN ETCD "import = plain:/svc\n[registry]\nallow_permanent = no\n",
                  "t.conf:7: [etcd] import: requires [registry] allow_permanent = yes in a cluster, because imported "
                  "instances are registered without a lease");
}

static void import_syntax_is_validated(void **state)
{
#define IMPORT_ERROR(text)                                                                                             \
    "t.conf:2: [etcd] import: invalid value \"" text                                                                   \
    "\": expected a key prefix, such as plain:/svc, or a list of keys named after "                                    \
    "services, such as plain:=user_service|video_service"
    config_reject("[etcd]\nimport = /svc\n", "t.conf:2: [etcd] import: invalid value \"/svc\": expected skydns:, "
                                             "endpoints: or plain: followed by a key prefix, such as skydns:/skydns");
    config_reject("[etcd]\nimport = plain:web=/nodes\n", IMPORT_ERROR("plain:web=/nodes"));
    config_reject("[etcd]\nimport = plain:=/nodes\n", IMPORT_ERROR("plain:=/nodes"));
    config_reject("[etcd]\nimport = plain:/svc plain:/b\n", IMPORT_ERROR("plain:/svc plain:/b"));
}

static void export_prefixes_must_not_overlap(void **state)
{
    config_free(
        config_accept(LISTEN ETCD "export = plain:/rollcall2, endpoints:/svc, plain:=web|api, endpoints:=webapi|ap\n"));
    config_reject(
        "[etcd]\nendpoints = a:1\nexport = plain:=web|video, endpoints:=api|video\n",
        "t.conf:3: [etcd] export: web|video and api|video overlap; use a separate key prefix for each export");
    config_reject("[etcd]\nendpoints = a:1\nexport = plain:/svc, endpoints:/svc/\n",
                  "t.conf:3: [etcd] export: /svc and /svc/ overlap; use a separate key prefix for each export");
    config_reject("[etcd]\nendpoints = a:1\nexport = plain:/svc/eu, endpoints:/svc\n",
                  "t.conf:3: [etcd] export: /svc/eu and /svc overlap; use a separate key prefix for each export");
    config_reject(
        LISTEN ETCD "export = plain:/rollcall\n",
        "t.conf:7: [etcd] export: cannot export below [etcd] prefix, which is reserved for the cluster's own keys");
    config_reject(
        LISTEN ETCD "export = plain:/rollcall/nodes\n",
        "t.conf:7: [etcd] export: cannot export below [etcd] prefix, which is reserved for the cluster's own keys");
}

static void etcd_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"endpoints", "127.0.0.1:2379", NULL, "etcd-1", "[2001:db8::5],e:65535", "e:0", "http://e:2379", "10.0.0.5",
         FIXED},
        {"prefix", "/rollcall/", NULL, "/", NULL, NULL, NULL, "/a/", FIXED},
        {"node", "", NULL, "a", NULL, NULL, NULL, "a", FIXED},
        {"address", "", NULL, "10.0.0.5:5380", NULL, NULL, NULL, "10.0.0.5:5380", FIXED},
        {"session", "6s", NULL, "2s", "1h", "1999ms", "61m", NULL, RELOADS},
        {"max_staleness", "2s", NULL, "300ms", "1h", "299ms", "61m", NULL, RELOADS},
        {"stale_after", "10s", NULL, "0", "1d", "-1", "25h", NULL, RELOADS},
        {"node_grace", "15s", NULL, "2s", "1d", "1s", "25h", NULL, RELOADS},
        {"snapshot_max_age", "1d", "0", "0", "30d", "-1", "31d", "5m", FIXED},
        {"compact", "1h", NULL, "0", "30d", "-1", "31d", "5m", FIXED},
        {"quota", "2g", NULL, "1m", "1024g", "1023k", "1025g", "8G", FIXED},
        {"tls", "no", NULL, "no", "yes", "", "perhaps", "yes", FIXED},
        {"ca_file", "", NULL, "/c", NULL, NULL, "c", "/c", FIXED},
        {"cert_file", "", NULL, "/c", NULL, NULL, "c", "/c", FIXED},
        {"key_file", "", NULL, "/c", NULL, NULL, "c", "/c", FIXED},
        {"user", "", NULL, "a", NULL, NULL, NULL, "a", FIXED},
        {"password_file", "", NULL, "/p", NULL, NULL, NULL, "/p", FIXED},
        {"import", "", NULL, "plain:/svc", NULL, NULL, "svc", "skydns:/skydns", FIXED},
        {"export", "", NULL, "plain:/svc", NULL, NULL, "svc", "skydns:/skydns", FIXED},
    };
    config_check_section(&etcd_section, OPTIONS(specs), NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_only_require_an_address),
        cmocka_unit_test(first_reachable_listener_is_the_node_address),
        cmocka_unit_test(address_must_be_one_ip_and_port),
        cmocka_unit_test(prefix_node_and_endpoints_are_validated),
        cmocka_unit_test(timeouts_must_be_consistent),
        cmocka_unit_test(tls_and_auth_options_require_each_other),
        cmocka_unit_test(unused_section_is_not_cross_checked),
        cmocka_unit_test(cluster_import_requires_allow_permanent),
        cmocka_unit_test(import_syntax_is_validated),
        cmocka_unit_test(export_prefixes_must_not_overlap),
        cmocka_unit_test(etcd_options_match_the_specification),
    };
    return cmocka_run_group_tests_name("etcd options", tests, NULL, NULL);
}
