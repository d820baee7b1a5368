/* Tests instance specs and service names. Each field is accepted up to its limit and rejected beyond it, with an error
 * that names the field. Also covers equality. */
#include "model/spec/spec.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/array.h"
#include "model/spec/address.h"
#include "model/spec/attribute.h"
#include "model/spec/endpoint.h"
#include "model/spec/listed_names.h"
#include "tests/lib/c/heap.h"

static const struct spec_limits limits = {.tags = 3, .meta = 3, .ports = 3, .checks = 2, .meta_bytes = 600};

static struct spec_input minimal_input(void)
{
    return (struct spec_input){.address = "10.0.0.5", .port = "8080", .lease_ms = 30000};
}

static struct instance_spec *make(const struct spec_input *in)
{
    struct instance_spec *d;
    struct err e = {.text = ""};
    if (spec_new(in, &limits, &d, &e) != 0)
        fail_msg("%s", e.text);
    return d;
}

/* Asserts that the input is rejected with `code` and an error message that contains `word`. */
static void assert_rejected(const struct spec_input *in, int code, const char *word)
{
    struct instance_spec *d;
    struct err e = {.text = ""};
    int rc = spec_new(in, &limits, &d, &e);
    if (rc != code || e.code != code || strstr(e.text, word) == NULL)
        fail_msg("code %d, text \"%s\", expected %d with \"%s\"", rc, e.text, code, word);
    assert_int_equal(spec_new(in, &limits, &d, NULL), code);
}

static void test_defaults(void **state)
{
    struct spec_input in = minimal_input();
    struct instance_spec *d = make(&in);
    char address[ADDRESS_TEXT_MAX];
    assert_string_equal(d->id, "10-0-0-5-8080");
    assert_string_equal(spec_address(d, address), "10.0.0.5");
    assert_int_equal(d->port, 8080);
    assert_int_equal(d->weight, 1);
    assert_int_equal(d->priority, 0);
    assert_int_equal(d->lease_ms, 30000);
    assert_true(d->has_v4 && !d->has_v6);
    assert_int_equal(d->n_tags + d->n_meta + d->n_ports + d->n_checks, 0);
    assert_ptr_equal(spec_ref(d), d);
    spec_unref(d);
    spec_unref(d);
    spec_unref(NULL);
}

static void test_addresses(void **state)
{
    static const struct {
        const char *in, *out, *id;
    } good[] = {
        {"127.0.0.1", "127.0.0.1", "127-0-0-1-8080"},
        {"223.255.255.255", "223.255.255.255", "223-255-255-255-8080"},
        {"::1", "::1", "0-0-0-0-0-0-0-1-8080"},
        {"2001:DB8:0:0::1", "2001:db8::1", "2001-db8-0-0-0-0-0-1-8080"},
        {"10.0.0.5,fe80::1", "10.0.0.5,fe80::1", "10-0-0-5-8080"},
        {"fe80::1,10.0.0.5", "10.0.0.5,fe80::1", "10-0-0-5-8080"},
        {"ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", NULL, NULL},
        {"fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", "fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff",
         "fdff-ffff-ffff-ffff-ffff-ffff-ffff-ffff-8080"},
        {"223.255.255.255,fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff",
         "223.255.255.255,fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", "223-255-255-255-8080"},
        {"100.20.3.0", "100.20.3.0", "100-20-3-0-8080"},
        {"localhost", "localhost", "localhost-8080"},
        {"DB_1.example.com", "DB_1.example.com", "DB-1-example-com-8080"},
        {"db.example.", "db.example", "db-example-8080"},
        {"1.2.3.4.example", "1.2.3.4.example", "1-2-3-4-example-8080"},
        {"a-name-that-is-much-longer-than-a-label-may-be-in-dns.example.com",
         "a-name-that-is-much-longer-than-a-label-may-be-in-dns.example.com",
         "a-name-that-is-much-longer-than-a-label-may-be--8498d113-8080"},
    };
    static const char *const bad[] = {"",
                                      "db..example",
                                      "db.example..",
                                      ".",
                                      "10.0.0.1.",
                                      "-db.example",
                                      "db_.example",
                                      "db.example.7",
                                      "db.example,10.0.0.5",
                                      "db.example:80",
                                      "10.0.0",
                                      "10.0.0.256",
                                      "10.0.0.5,",
                                      ",10.0.0.5",
                                      "10.0.0.5,10.0.0.6",
                                      "::1,::2",
                                      "10.0.0.5,::1,10.0.0.6",
                                      "10.0.0.5 ",
                                      "0.0.0.0",
                                      "0.1.2.3",
                                      "255.255.255.255",
                                      "224.0.0.1",
                                      "::",
                                      "ff02::1",
                                      "::ffff:10.0.0.5",
                                      "10.0.0.5/8",
                                      "010.0.0.5",
                                      "1111111111111111111111111111111111111111111111111111111111111"};
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        char address[ADDRESS_TEXT_MAX];
        struct spec_input in = minimal_input();
        in.address = good[i].in;
        if (good[i].out == NULL) {
            assert_rejected(&in, ERR_BADARG, "address");
            continue;
        }
        struct instance_spec *d = make(&in);
        assert_string_equal(spec_address(d, address), good[i].out);
        assert_string_equal(d->id, good[i].id);
        spec_unref(d);
    }
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct spec_input in = minimal_input();
        in.address = bad[i];
        assert_rejected(&in, ERR_BADARG, "address");
    }
}

static void test_ip_addresses_differ_from_names(void **state)
{
    assert_true(address_is_ip("10.0.0.1"));
    assert_true(address_is_ip("10.0.0.1,2001:db8::1"));
    assert_false(address_is_ip("db.example.com"));
    assert_false(address_is_ip(""));
}

static void test_numbers(void **state)
{
    static const char *const bad_ports[] = {"", "65536", "99999999999", "-1", "80 ", " 80", "http", "8o", "+80"};
    struct spec_input in = minimal_input();
    in.port = "65535";
    in.weight = "65535";
    in.priority = "65535";
    struct instance_spec *d = make(&in);
    assert_int_equal(d->port, 65535);
    assert_int_equal(d->weight, 65535);
    assert_int_equal(d->priority, 65535);
    spec_unref(d);
    for (size_t i = 0; i < ARRAY_LEN(bad_ports); i++) {
        in = minimal_input();
        in.port = bad_ports[i];
        assert_rejected(&in, ERR_BADARG, "port");
    }
    in = minimal_input();
    in.weight = "0";
    assert_rejected(&in, ERR_BADARG, "WEIGHT");
    in = minimal_input();
    in.priority = "65536";
    assert_rejected(&in, ERR_BADARG, "PRIORITY");
}

static void test_ids(void **state)
{
    char longest[INSTANCE_ID_MAX + 2];
    struct spec_input in = minimal_input();
    in.id = "Web_1-a";
    struct instance_spec *d = make(&in);
    assert_string_equal(d->id, "Web-1-a"); /* '_' is normalized to '-'. */
    spec_unref(d);

    memset(longest, 'x', sizeof(longest) - 1);
    longest[INSTANCE_ID_MAX] = '\0';
    in.id = longest;
    spec_unref(make(&in));
    longest[INSTANCE_ID_MAX] = 'x';
    longest[INSTANCE_ID_MAX + 1] = '\0';
    assert_rejected(&in, ERR_BADARG, "id");
    static const char *const bad[] = {"", "-a", "a-", "_a", "a.b", "a b", "\xc3\xa4"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        in.id = bad[i];
        assert_rejected(&in, ERR_BADARG, "id");
    }
}

static void test_service_names(void **state)
{
    char name[SERVICE_NAME_MAX + 2];
    struct err e;
    assert_int_equal(service_name_check("user_service", NULL), 0);
    assert_int_equal(service_name_check("1", NULL), 0);
    memset(name, 'x', sizeof(name) - 1);
    name[SERVICE_NAME_MAX] = '\0';
    assert_int_equal(service_name_check(name, NULL), 0);
    name[SERVICE_NAME_MAX] = 'x';
    name[SERVICE_NAME_MAX + 1] = '\0';
    assert_int_equal(service_name_check(name, &e), ERR_BADARG);
    static const char *const bad[] = {"", "_http", "web_", "-web", "we b", "web.", ".web", "web/1"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_int_equal(service_name_check(bad[i], &e), ERR_BADARG);
    assert_string_equal(label_fold("User_Service-9", name), "user-service-9");
}

static void test_tags(void **state)
{
    static const char *const good[] = {"Blue", "v1_2", "version=1.2/b"};
    struct spec_input in = minimal_input();
    in.tags = good;
    in.n_tags = ARRAY_LEN(good);
    struct instance_spec *d = make(&in);
    assert_int_equal(d->n_tags, 3);
    assert_string_equal(d->more->tags[2], "version=1.2/b");
    assert_true(tag_is_label(d->more->tags[0]) && tag_is_label(d->more->tags[1]) && !tag_is_label(d->more->tags[2]));
    spec_unref(d);

    char longest[TAG_MAX + 2];
    memset(longest, 'x', sizeof(longest) - 1);
    longest[TAG_MAX + 1] = '\0';
    const char *one[2] = {longest, NULL};
    in.tags = one;
    in.n_tags = 1;
    assert_rejected(&in, ERR_BADARG, "tag");
    one[0] = "a\nb";
    assert_rejected(&in, ERR_BADARG, "printable");
    one[0] = one[1] = in.id = "udp";
    in.n_tags = 2;
    spec_unref(make(&in));
    static const char *const many[] = {"a", "b", "c", "d"};
    in.tags = many;
    in.n_tags = ARRAY_LEN(many);
    assert_rejected(&in, ERR_LIMIT, "exceed the limit of 3");
}

static void test_meta(void **state)
{
    char value[META_PAIR_MAX + 1];
    memset(value, 'v', sizeof(value) - 1);
    value[META_PAIR_MAX - 2] = '\0'; /* Together with "k=", exactly META_PAIR_MAX bytes. */
    struct meta meta[4] = {{"k", value}, {"path", "/a=b"}, {"Empty", ""}, {"more", "x"}};
    struct spec_input in = minimal_input();
    in.meta = meta;
    in.n_meta = 3;
    struct instance_spec *d = make(&in);
    assert_int_equal(d->n_meta, 3);
    assert_string_equal(d->more->meta[0].value, value);
    assert_string_equal(d->more->meta[1].key, "path");
    assert_string_equal(d->more->meta[2].value, "");
    spec_unref(d);

    in.n_meta = 4;
    assert_rejected(&in, ERR_LIMIT, "metadata");
    in.n_meta = 2;
    meta[1].key = "k";
    assert_rejected(&in, ERR_BADARG, "twice");
    static const char *const bad[] = {"", "a=b", "a\tb", "\xc3\xa4"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        meta[1].key = bad[i];
        assert_rejected(&in, ERR_BADARG, "key");
    }
    char key[META_KEY_MAX + 2] = "";
    meta[1].key = memset(key, 'k', META_KEY_MAX + 1);
    assert_rejected(&in, ERR_LIMIT, "255");
    meta[1].key = "kk";
    meta[1].value = value;
    in.n_meta = 3; /* Each pair is within its limit, but the total is too large. */
    value[250] = '\0';
    meta[2] = (struct meta){"z", value};
    assert_rejected(&in, ERR_LIMIT, "bytes of metadata");
}

static void test_ports(void **state)
{
    struct port_input ports[4] = {{"HTTP", "8080"}, {"http", "8080/udp"}, {"x-9", "1/tcp"}, {"more", "2"}};
    struct spec_input in = minimal_input();
    in.ports = ports;
    in.n_ports = 3;
    struct instance_spec *d = make(&in);
    assert_string_equal(d->more->ports[0].name, "http");
    assert_false(d->more->ports[0].is_udp);
    assert_true(d->more->ports[1].is_udp);
    assert_int_equal(d->more->ports[2].number, 1);
    spec_unref(d);

    in.n_ports = 4;
    assert_rejected(&in, ERR_LIMIT, "named ports");
    in.n_ports = 2;
    ports[1].number = "99";
    assert_rejected(&in, ERR_BADARG, "twice");
    static const char *const names[] = {"", "-a", "a-", "a--b", "123", "a_b", "sixteen-letters-"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        ports[1] = (struct port_input){names[i], "80"};
        assert_rejected(&in, ERR_BADARG, "port name");
    }
    static const char *const numbers[] = {"", "65536", "80/", "80/sctp", "/udp", "80/udp/", "123456789/udp"};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        ports[1] = (struct port_input){"web", numbers[i]};
        assert_rejected(&in, ERR_BADARG, "port");
    }
}

static void test_protocol_of_the_main_port(void **state)
{
    static const struct {
        const char *port, *named;
        unsigned n_ports;
        bool may_accept_tcp;
    } rows[] = {
        {"53/udp", "80", 2, false}, {"53/udp", "53/udp", 1, false}, {"53", "53/udp", 1, false},
        {"53", "54/udp", 1, true},  {"53/tcp", "53", 1, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct port_input named = {"other", rows[i].named};
        struct spec_input in = minimal_input();
        in.port = rows[i].port;
        in.ports = &named;
        in.n_ports = 1;
        struct instance_spec *d = make(&in);
        assert_int_equal(d->port, 53);
        assert_int_equal(d->n_ports, rows[i].n_ports);
        assert_int_equal(spec_may_accept_tcp(d), rows[i].may_accept_tcp);
        spec_unref(d);
    }
    static const char *const invalid[] = {"0/udp", "65536/udp", "53/", "53/sctp", "/udp", "53/udp/udp"};
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        struct spec_input in = minimal_input();
        in.port = invalid[i];
        assert_rejected(&in, ERR_BADARG, "port");
    }
}

static void test_checks(void **state)
{
    const char *checks[3] = {"tcp://:8080", "ttl 15s", "tcp://:1"};
    struct spec_input in = minimal_input();
    in.checks = checks;
    in.n_checks = 2;
    struct instance_spec *d = make(&in);
    assert_int_equal(d->n_checks, 2);
    assert_int_equal(d->more->checks[1].type, CHECK_TTL);
    spec_unref(d);
    in.n_checks = 3;
    assert_rejected(&in, ERR_LIMIT, "checks");
    in.n_checks = 2;
    checks[1] = "  tcp://:8080 ";
    assert_rejected(&in, ERR_BADARG, "twice");
    checks[1] = "ping";
    assert_rejected(&in, ERR_BADARG, "ping");
}

static void test_regions(void **state)
{
    static const struct region_input good[] = {{"Office_2", "203.0.113.7"}, {"eu-west-1a", "2001:db8::7,203.0.113.8"}};
    struct spec_input in = minimal_input();
    char text[ADDRESS_TEXT_MAX];
    in.region = "EU_West.1";
    in.region_addresses = good;
    in.n_region_addresses = 2;
    struct instance_spec *d = make(&in);
    const struct spec_extra *r = spec_extra(d);
    assert_string_equal(attribute_text(d, ATTRIBUTE_REGION), "eu-west.1");
    assert_int_equal(r->n_addresses, 2);
    assert_string_equal(r->addresses[0].region, "office-2");
    assert_string_equal(region_address_text(&r->addresses[0], text), "203.0.113.7");
    assert_string_equal(region_address_text(&r->addresses[1], text), "203.0.113.8,2001:db8::7");
    spec_unref(d);

    in = minimal_input();
    d = make(&in);
    assert_null(d->more); /* A spec without optional fields uses no memory for them. */
    assert_true(attribute_text(d, ATTRIBUTE_REGION) == NULL && spec_extra(d)->n_addresses == 0);
    spec_unref(d);
}

static void test_invalid_regions(void **state)
{
    static const char *const bad_names[] = {
        "",    "-a",  "a.",       "eu west",
        "a/b", "a=b", "\xc3\xa9", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"};
    static const struct {
        struct region_input address;
        const char *word;
    } bad[] = {{{"a_b", "203.0.113.7"}, "twice"},
               {{"c", "db.example.com"}, "expected an IP address, not a host name"},
               {{"c", "0.0.0.0"}, "region \"c\""},
               {{"c d", "203.0.113.7"}, "region \"c d\""},
               {{"c", "203.0.113.7,"}, "region \"c\""}};
    struct region_input many[REGION_ADDRESSES_MAX + 1] = {{"a-b", "203.0.113.7"}};
    struct spec_input in = minimal_input();
    for (size_t i = 0; i < ARRAY_LEN(bad_names); i++) {
        in.region = bad_names[i];
        assert_rejected(&in, ERR_BADARG, "region");
    }
    in = minimal_input();
    in.region_addresses = many;
    in.n_region_addresses = 2;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        many[1] = bad[i].address;
        assert_rejected(&in, ERR_BADARG, bad[i].word);
    }
    in.n_region_addresses = REGION_ADDRESSES_MAX + 1;
    assert_rejected(&in, ERR_LIMIT, "17 regional addresses exceed the limit of 16");
}

/* Two specs that differ in any single field are not equal. */
static void test_equality(void **state)
{
    static const char *const tags[] = {"a", "b"}, *const tags_swapped[] = {"b", "a"}, *const checks[] = {"tcp://:1"};
    static const struct meta meta[] = {{"k", "v"}}, meta_other[] = {{"k", "w"}};
    static const struct port_input ports[] = {{"p", "1"}}, ports_other[] = {{"p", "1/udp"}},
                                   ports_renamed[] = {{"q", "1"}};
    struct spec_input in = {.id = "x",
                            .address = "10.0.0.1,::1",
                            .port = "1",
                            .lease_ms = 1000,
                            .tags = tags,
                            .n_tags = 2,
                            .meta = meta,
                            .n_meta = 1,
                            .ports = ports,
                            .n_ports = 1,
                            .checks = checks,
                            .n_checks = 1};
    static const struct region_input addresses[] = {{"r", "10.0.0.2"}}, addresses_other[] = {{"r", "10.0.0.3"}},
                                     addresses_moved[] = {{"s", "10.0.0.2"}}, addresses_v6[] = {{"r", "10.0.0.2,::1"}};
    in.region = "r";
    in.region_addresses = addresses;
    in.n_region_addresses = 1;
    struct spec_input others[19];
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        others[i] = in;
    others[0].id = "X";
    others[1].address = "10.0.0.1";
    others[2].address = "10.0.0.1,::2";
    others[3].port = "2";
    others[4].lease_ms = 2000;
    others[5].tags = tags_swapped;
    others[6].n_tags = 1;
    others[7].meta = meta_other;
    others[8].ports = ports_other;
    others[9].n_checks = 0;
    others[10].weight = "2";
    others[11].priority = "2";
    others[12].ports = ports_renamed;
    others[13].region = NULL;
    others[14].region = "s";
    others[15].region_addresses = addresses_other;
    others[16].region_addresses = addresses_moved;
    others[17].region_addresses = addresses_v6;
    others[18].n_region_addresses = 0;
    struct instance_spec *d = make(&in), *twin = make(&in);
    assert_true(spec_equal(d, twin) && spec_equal(d, d));
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        struct instance_spec *other = make(&others[i]);
        if (spec_equal(d, other))
            fail_msg("difference %zu was not detected", i);
        spec_unref(other);
    }
    spec_unref(d);
    spec_unref(twin);
}

static void test_rejected_spec_leaks_nothing(void **state)
{
    struct spec_input in = minimal_input();
    struct instance_spec *d = NULL;
    long live = heap_live();
    in.port = "65536";
    assert_int_equal(spec_new(&in, &limits, &d, NULL), ERR_BADARG);
    assert_int_equal(heap_live(), live);
}

static void test_tags_that_are_dns_names(void **state)
{
    static const struct {
        const char *tag;
        bool is_name, is_plain;
    } rows[] = {
        {"a", true, true},
        {"v1.2-rc_1", true, true},
        {"k=v", true, true},
        {"a.peers", true, true},
        {"_a", true, false},
        {"a_", true, false},
        {"a._b", true, false},
        {"a_.b", true, false},
        {"_http._tcp", true, false},
        {"_http._tcp.peers", false, false},
        {"", false, false},
        {"a.", false, false},
        {"a..b", false, false},
        {"-a", false, false},
        {"a=", false, false},
        {"a-.b", false, false},
        {"a b", false, false},
        {"1.2.3.4.5.6.7.8.9.10.11.12.13.14.15.16", true, true},
        {"1.2.3.4.5.6.7.8.9.10.11.12.13.14.15.16.17", false, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (tag_is_name(rows[i].tag) != rows[i].is_name || tag_is_plain_name(rows[i].tag) != rows[i].is_plain)
            fail_msg("%s", rows[i].tag);

    char tag[TAG_NAME_MAX + 2];
    assert_string_equal(tag_fold("_A_b._C_.D", tag), "_a-b._c-.d");
    snprintf(tag, sizeof(tag), "%064d", 0);
    assert_false(tag_is_name(tag));
    assert_true(tag_is_name(tag + 1));
    snprintf(tag, sizeof(tag), "%063d.%063d.%063d.%058d", 0, 0, 0, 0);
    assert_false(tag_is_name(tag));
    assert_true(tag_is_name(tag + 1));
}

static void test_borrowed_tags(void **state)
{
    static const char *const registered[] = {"Fixed"};
    static const char *const checks[] = {"tcp://", "http://:80/ tag=Primary"};
    static const char *const offered[] = {"blue", "fixed", "primary", "not a name", "blue", "green"};
    struct spec_input in = minimal_input();
    in.tags = registered;
    in.n_tags = 1;
    struct instance_spec *unchecked = make(&in);
    in.checks = checks;
    in.n_checks = 2;
    struct instance_spec *checked = make(&in);
    in.n_checks = 1;
    struct instance_spec *untagged = make(&in);
    const struct check_spec *tag_check = &checked->more->checks[1];
    const struct {
        const struct instance_spec *spec;
        const struct check_spec *fallback;
        const char *tags;
    } rows[] = {
        {checked, NULL, "blue,green"},
        {unchecked, tag_check, "blue,green"},
        {unchecked, NULL, "blue,primary,green"},
        {unchecked, &checked->more->checks[0], "blue,primary,green"},
        {untagged, tag_check, "blue,primary,green"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char tags[CHECK_TAGS_SIZE] = "";
        for (size_t k = 0; k < ARRAY_LEN(offered); k++)
            check_tags_borrow(tags, rows[i].spec, rows[i].fallback, offered[k]);
        assert_string_equal(tags, rows[i].tags);
    }

    char nearly_full[CHECK_TAGS_SIZE] = "";
    memset(nearly_full, 'x', CHECK_TAGS_SIZE - 4);
    check_tags_borrow(nearly_full, unchecked, NULL, "ab");
    check_tags_borrow(nearly_full, unchecked, NULL, "c");
    assert_string_equal(strchr(nearly_full, ','), ",c");
    spec_unref(unchecked);
    spec_unref(checked);
    spec_unref(untagged);
}

static void test_listed_names(void **state)
{
    static const char *const tags[] = {"Read_Only", "read-only", "a..b", "_http._tcp", "_other._tcp", "blue"};
    static const struct port_input ports[] = {{"http", "80"}, {"dns", "53/udp"}};
    static const char *const labels[] = {"",     "read-only",  NULL,       NULL, NULL, "_other._tcp",
                                         "blue", "_http._tcp", "_dns._udp"};
    struct spec_input in = minimal_input();
    struct instance_spec *d;
    in.tags = tags;
    in.n_tags = ARRAY_LEN(tags);
    in.ports = ports;
    in.n_ports = ARRAY_LEN(ports);
    assert_int_equal(spec_new(&in, &spec_default_limits, &d, NULL), 0);
    assert_int_equal(listed_count(d), ARRAY_LEN(labels));
    for (size_t name = 0; name < ARRAY_LEN(labels); name++) {
        char label[LISTED_LABEL_SIZE] = "stale";
        assert_int_equal(listed_label(d, name, label), labels[name] != NULL);
        if (labels[name] != NULL)
            assert_string_equal(label, labels[name]);
    }
    spec_unref(d);
}

static struct ip_endpoint endpoint(const char *text)
{
    struct ip_endpoint at;
    assert_true(ip_endpoint_parse(text, &at));
    return at;
}

static void test_endpoint_text(void **state)
{
    static const char *const valid[] = {"198.18.0.10:80", "[2001:db8::1]:65535"};
    static const char *const invalid[] = {"", "10.0.0.1", "10.0.0.1:0", "web:80", "[10.0.0.1]:80", "[::1:80", "::1:80"};
    for (size_t i = 0; i < ARRAY_LEN(valid); i++) {
        char text[IP_ENDPOINT_TEXT_MAX] = "";
        const struct ip_endpoint parsed = endpoint(valid[i]);
        const struct ip_endpoint copy = ip_endpoint_of(parsed.is_v6, parsed.address, parsed.port);
        assert_string_equal(ip_endpoint_text(&copy, text), valid[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_false(ip_endpoint_parse(invalid[i], &(struct ip_endpoint){0}));
}

static void test_endpoint_order(void **state)
{
    const struct ip_endpoint first = endpoint("10.0.0.1:80");
    const struct ip_endpoint other_port = endpoint("10.0.0.1:81");
    const struct ip_endpoint second = endpoint("10.0.0.2:80");
    const struct ip_endpoint same_bytes = endpoint("[a00:1::]:80");
    assert_int_equal(ip_endpoint_compare(&first, &other_port), 0);
    assert_true(ip_endpoint_compare(&first, &second) < 0);
    assert_true(ip_endpoint_compare(&second, &same_bytes) < 0);
    assert_true(ip_endpoint_compare(&same_bytes, &first) > 0);
    assert_true(ip_endpoint_is_equal(&first, &first));
    assert_false(ip_endpoint_is_equal(&first, &other_port));
    assert_false(ip_endpoint_is_equal(&first, &second));
}

static void test_ordinary_endpoints(void **state)
{
    static const char *const ordinary[] = {"10.0.0.1:80",  "169.253.255.255:80", "223.255.255.255:80",
                                           "[fec0::1]:80", "[a9fe::1]:80",       "100.100.100.201:80"};
    static const char *const special[] = {"127.0.0.1:80",       "0.0.0.0:80",   "169.254.169.254:80",
                                          "100.100.100.200:80", "239.0.0.1:80", "255.255.255.255:80",
                                          "[::1]:80",           "[febf::1]:80", "[64:ff9b::a9fe:1]:80"};
    for (size_t i = 0; i < ARRAY_LEN(ordinary); i++) {
        struct ip_endpoint at = endpoint(ordinary[i]);
        assert_true(ip_endpoint_is_ordinary(&at));
        at.port = 0;
        assert_false(ip_endpoint_is_ordinary(&at));
    }
    for (size_t i = 0; i < ARRAY_LEN(special); i++) {
        const struct ip_endpoint at = endpoint(special[i]);
        if (ip_endpoint_is_ordinary(&at))
            fail_msg("%s is ordinary", special[i]);
    }
}

static void test_lease_attributes_do_not_describe_the_instance(void **state)
{
    static const struct {
        enum attribute_id id;
        const char *value;
    } cases[] = {{ATTRIBUTE_RENEW_TIMEOUT, "10"},
                 {ATTRIBUTE_SOURCE, "docker"},
                 {ATTRIBUTE_HOLDER, "a"},
                 {ATTRIBUTE_KEEPER, "token@host"}};
    const struct spec_input plain_input = minimal_input();
    struct instance_spec *plain = make(&plain_input);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct spec_input in = minimal_input();
        attribute_add(&in, NULL, cases[i].id, NULL, cases[i].value);
        struct instance_spec *d = make(&in);
        assert_true(spec_equal_except_lease(plain, d));
        assert_false(spec_equal(plain, d));
        assert_int_equal(spec_has_keeper(d), cases[i].id == ATTRIBUTE_KEEPER);
        assert_false(spec_is_silent(d));
        spec_unref(d);
    }
    spec_unref(plain);
}

/* `check` and `silent` may be NULL. */
static struct instance_spec *make_kept(const char *check, const char *silent)
{
    struct spec_input in = minimal_input();
    in.keeper = "token@host";
    in.silent = silent;
    in.checks = &check;
    in.n_checks = check != NULL;
    return make(&in);
}

static void test_port_probe_is_not_a_registered_check(void **state)
{
    static const struct {
        const char *check, *silent;
        bool has_probe;
    } cases[] = {{PORT_PROBE, SILENT_PROBED, true},
                 {PORT_PROBE, SILENT_CHECKED, false},
                 {PORT_PROBE, NULL, false},
                 {"tcp://:81", SILENT_PROBED, false},
                 {NULL, SILENT_PROBED, false}};
    struct instance_spec *unchecked = make_kept(NULL, NULL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct instance_spec *d = make_kept(cases[i].check, cases[i].silent);
        assert_int_equal(spec_has_port_probe(d), cases[i].has_probe);
        assert_int_equal(spec_same_checks(unchecked, d), cases[i].has_probe || cases[i].check == NULL);
        assert_true(spec_same_checks(d, d));
        spec_unref(d);
    }
    spec_unref(unchecked);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_addresses),
        cmocka_unit_test(test_ip_addresses_differ_from_names),
        cmocka_unit_test(test_numbers),
        cmocka_unit_test(test_ids),
        cmocka_unit_test(test_service_names),
        cmocka_unit_test(test_tags),
        cmocka_unit_test(test_meta),
        cmocka_unit_test(test_ports),
        cmocka_unit_test(test_protocol_of_the_main_port),
        cmocka_unit_test(test_checks),
        cmocka_unit_test(test_equality),
        cmocka_unit_test(test_rejected_spec_leaks_nothing),
        cmocka_unit_test(test_regions),
        cmocka_unit_test(test_invalid_regions),
        cmocka_unit_test(test_tags_that_are_dns_names),
        cmocka_unit_test(test_borrowed_tags),
        cmocka_unit_test(test_listed_names),
        cmocka_unit_test(test_endpoint_text),
        cmocka_unit_test(test_endpoint_order),
        cmocka_unit_test(test_ordinary_endpoints),
        cmocka_unit_test(test_lease_attributes_do_not_describe_the_instance),
        cmocka_unit_test(test_port_probe_is_not_a_registered_check),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
