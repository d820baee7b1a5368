/* The options of [etcd] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "etcd/options.h"
#include "tests/unit/config/config_try.h"

#define ETCD "[store]\ntype = etcd\n[etcd]\n"
#define HERE "[registry]\nlisten = 10.0.0.5:5380\ninsecure = yes\n"

#define NO_ADDRESS                                                                                                     \
    "required because [registry] listen has no specific address that other nodes can reach; set this node's address, " \
    "such as 10.0.0.5:5380 (127.0.0.1:5380 if all nodes are local)"

static void the_defaults_need_an_address_alone(void **state)
{
    config_bad(ETCD, "t.conf:3: [etcd] address: " NO_ADDRESS);
    struct config *c = config_good(HERE ETCD);
    assert_int_equal(config_node_listener(c), 0);
    assert_string_equal(etcd_config(c)->endpoints[0], "127.0.0.1:2379");
    assert_int_equal(etcd_config(c)->session_s, 6);
    config_free(c);
    c = config_good_dev(ETCD);
    assert_int_equal(config_node_listener(c), 0);
    config_free(c);
}

static void the_first_address_that_others_reach_is_taken(void **state)
{
    struct config *c =
        config_good("[registry]\ninsecure = yes\nlisten = unix:/s, 0.0.0.0:1, 127.0.0.1:2, [2001:db8::5]:3\n" ETCD);
    assert_int_equal(config_node_listener(c), 3);
    config_free(c);
    config_bad("[registry]\ninsecure = yes\nlisten = 0.0.0.0:5380\n" ETCD, "t.conf:6: [etcd] address: " NO_ADDRESS);
    config_free(config_good("[registry]\ninsecure = yes\nlisten = 0.0.0.0:5380\n" ETCD "address = 10.0.0.5:5380\n"));
}

static void an_address_is_one_place(void **state)
{
    const char *where = "t.conf:4: [etcd] address: must be the specific address and port at which other nodes reach "
                        "this node, such as 10.0.0.5:5380";
    config_bad(ETCD "address = 0.0.0.0:5380\n", where);
    config_bad(ETCD "address = 10.0.0.5:0\n", where);
    config_bad(ETCD "address = unix:/s\n", where);
    config_bad(ETCD "address = node-1:5380\n", "t.conf:4: [etcd] address: invalid IP address \"node-1\"; to listen on "
                                               "all addresses, use 0.0.0.0:5380 or [::]:5380");
}

static void names_have_a_form(void **state)
{
    const char *prefix =
        "t.conf:4: [etcd] prefix: must consist of letters, digits and \"-_./\" and end with /, such as /rollcall/";
    config_bad(ETCD "prefix = /rollcall\n", prefix);
    config_bad(ETCD "prefix =\n", prefix);
    config_bad(ETCD "node = a/b\n",
               "t.conf:4: [etcd] node: a node name may contain only letters, digits, '-', '_' and '.'");
    config_bad(ETCD "endpoints =\n",
               "t.conf:4: [etcd] endpoints: at least one etcd endpoint is required, such as 127.0.0.1:2379");
    config_bad(ETCD "endpoints = e:x\n", "t.conf:4: [etcd] endpoints: invalid endpoint \"e:x\": expected host:port, "
                                         "such as 10.0.0.5:2379, [2001:db8::5]:2379 or etcd-1.example:2379");
    config_bad(ETCD "endpoints = https://e:2379\n",
               "t.conf:4: [etcd] endpoints: invalid endpoint \"https://e:2379\": expected host:port without a scheme; "
               "set tls = yes instead of https://");
}

static void times_are_ordered(void **state)
{
    config_bad(HERE ETCD "max_staleness = 4s\n",
               "t.conf:7: [etcd] max_staleness: must be at most half of session, which is 6s, so that an isolated node "
               "stops accepting writes before other nodes take over");
    config_bad(HERE ETCD "stale_after = 1s\n",
               "t.conf:7: [etcd] stale_after: must be at least max_staleness, which is 2s");
    config_free(config_good(HERE ETCD "max_staleness = 3s\nstale_after = 0\n"));
}

static void files_and_users_come_in_pairs(void **state)
{
    config_bad(HERE ETCD "ca_file = /c\n", "t.conf:7: [etcd] ca_file: requires tls = yes");
    config_bad(HERE ETCD "cert_file = /c\n", "t.conf:7: [etcd] cert_file: requires tls = yes");
    config_bad(HERE ETCD "tls = yes\ncert_file = /c\n", "t.conf:6: [etcd] key_file: required when cert_file is set");
    config_bad(HERE ETCD "tls = yes\nkey_file = /c\n", "t.conf:6: [etcd] cert_file: required when key_file is set");
    config_bad(HERE ETCD "user = a\n", "t.conf:6: [etcd] password_file: required when user is set");
    config_bad(HERE ETCD "password_file = /p\n", "t.conf:6: [etcd] user: required when password_file is set");
    config_free(config_good(HERE ETCD
                            "tls = yes\nca_file = /a\ncert_file = /c\nkey_file = /k\nuser = u\npassword_file = /p\n"));
}

static void a_section_may_be_prepared(void **state)
{
    config_free(config_good("[etcd]\nmax_staleness = 1h\nuser = a\n"));
}

static void what_is_imported_has_no_lease(void **state)
{
    config_free(config_good("[registry]\nallow_permanent = no\n[etcd]\nendpoints = a:1\nimport = plain:/svc\n"));
    config_bad(HERE ETCD "import = plain:/svc\n[registry]\nallow_permanent = no\n",
               "t.conf:7: [etcd] import: requires [registry] allow_permanent = yes in a cluster, because imported "
               "instances are registered without a lease");
}

static void imports_have_a_form(void **state)
{
#define WRONG(text)                                                                                                    \
    "t.conf:2: [etcd] import: invalid value \"" text                                                                   \
    "\": expected a key prefix, such as plain:/svc, or a list of keys named after "                                    \
    "services, such as plain:=user_service|video_service"
    config_bad("[etcd]\nimport = /svc\n", "t.conf:2: [etcd] import: invalid value \"/svc\": expected skydns:, "
                                          "endpoints: or plain: followed by a key prefix, such as skydns:/skydns");
    config_bad("[etcd]\nimport = plain:web=/nodes\n", WRONG("plain:web=/nodes"));
    config_bad("[etcd]\nimport = plain:=/nodes\n", WRONG("plain:=/nodes"));
    config_bad("[etcd]\nimport = plain:/svc plain:/b\n", WRONG("plain:/svc plain:/b"));
}

static void exports_have_keys_of_their_own(void **state)
{
    config_free(
        config_good(HERE ETCD "export = plain:/rollcall2, endpoints:/svc, plain:=web|api, endpoints:=webapi|ap\n"));
    config_bad("[etcd]\nendpoints = a:1\nexport = plain:=web|video, endpoints:=api|video\n",
               "t.conf:3: [etcd] export: web|video and api|video overlap; use a separate key prefix for each export");
    config_bad("[etcd]\nendpoints = a:1\nexport = plain:/svc, endpoints:/svc/\n",
               "t.conf:3: [etcd] export: /svc and /svc/ overlap; use a separate key prefix for each export");
    config_bad("[etcd]\nendpoints = a:1\nexport = plain:/svc/eu, endpoints:/svc\n",
               "t.conf:3: [etcd] export: /svc/eu and /svc overlap; use a separate key prefix for each export");
    config_bad(
        HERE ETCD "export = plain:/rollcall\n",
        "t.conf:7: [etcd] export: cannot export below [etcd] prefix, which is reserved for the cluster's own keys");
    config_bad(
        HERE ETCD "export = plain:/rollcall/nodes\n",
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
        {"session", "6s", NULL, "2s", "1h", "1999ms", "61m", "10s", FIXED},
        {"max_staleness", "2s", NULL, "300ms", "1h", "299ms", "61m", "1s", FIXED},
        {"stale_after", "10s", NULL, "0", "1d", "-1", "25h", "1m", FIXED},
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
        cmocka_unit_test(the_defaults_need_an_address_alone),
        cmocka_unit_test(the_first_address_that_others_reach_is_taken),
        cmocka_unit_test(an_address_is_one_place),
        cmocka_unit_test(names_have_a_form),
        cmocka_unit_test(times_are_ordered),
        cmocka_unit_test(files_and_users_come_in_pairs),
        cmocka_unit_test(a_section_may_be_prepared),
        cmocka_unit_test(what_is_imported_has_no_lease),
        cmocka_unit_test(imports_have_a_form),
        cmocka_unit_test(exports_have_keys_of_their_own),
        cmocka_unit_test(etcd_options_match_the_specification),
    };
    return cmocka_run_group_tests_name("etcd options", tests, NULL, NULL);
}
