/* Tests how the publisher describes the names of an instance for LIST and EXPLAIN. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "model/registry/served.h"
#include "tests/lib/c/dns_fixture.h"

#define ADD(...) dns_fixture_add(&f, "web", &(struct test_instance){__VA_ARGS__})

static struct dns_fixture f;
static struct buf text;

static int setup(void **state)
{
    static const struct config_region regions[] = {
        {.name = "eu", .subnets = {{.address = {10, 1}, .prefix_len = 16}}, .n_subnets = 1},
        {.name = "us", .subnets = {{.address = {10, 2}, .prefix_len = 16}}, .n_subnets = 1},
    };
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"test"},
                                                       .zones = {"fixed.web A 192.0.2.1\n"},
                                                       .policy = {.ttl_s = 5, .answer = ANSWER_AUTO},
                                                       .regions = {.regions = regions, .n = 2, .threshold = 70}});
    buf_init(&text, 0);
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    buf_fini(&text);
    return 0;
}

/* Describes the instance in each of its names: the service, its tags, and its named ports. */
static const char *listed(const char *id)
{
    assert_int_equal(dns_fixture_flush(&f), 0);
    const struct instance *i = registry_find(f.registry, "web", id);
    buf_reset(&text);
    for (size_t name = 0; name < listed_count(i->spec); name++) {
        char label[LISTED_LABEL_SIZE];
        if (!listed_label(i->spec, name, label))
            continue;
        struct publish_membership m = publish_listed(f.publisher, i, name, label);
        if (name != LISTED_SERVICE)
            buf_printf(&text, "; %s: ", label);
        buf_puts(&text, m.is_published ? served_rules[m.reason].name : "unpublished");
        for (unsigned bit = 0; listed_record_names[bit] != NULL; bit++)
            if ((m.records & 1U << bit) != 0)
                buf_printf(&text, " %s", listed_record_names[bit]);
    }
    return buf_cstr(&text);
}

/* Lists the instances behind a name, with the reason for which it has or lacks each. */
static const char *explained(const char *name)
{
    struct dns_name parsed;
    struct publish_lookup lookup;
    assert_int_equal(dns_name_parse(name, &parsed, NULL), 0);
    publish_lookup(f.publisher, &parsed, &lookup);
    buf_reset(&text);
    for (const struct instance *i = publish_lookup_next(&lookup); i != NULL; i = publish_lookup_next(&lookup))
        buf_printf(&text, "%s=%s ", i->spec->id, served_rules[publish_lookup_reason(f.publisher, &lookup, i)].name);
    if (lookup.is_balanced)
        buf_puts(&text, "(balanced)");
    return buf_cstr(&text);
}

static void record_types_follow_the_addresses(void **state)
{
    static const uint8_t v4[1][4] = {{10, 0, 0, 2}};
    static const uint8_t v6[1][16] = {{0xfd, [15] = 2}};
    ADD(.id = "a", .address = "10.0.0.1,fd00::1", .tags = {"blue"}, .ports = {{"http", "81"}});
    assert_string_equal(listed("a"), "passing A AAAA SRV; blue: passing A AAAA SRV; _http._tcp: passing SRV");
    ADD(.id = "b", .address = "db.example.com");
    assert_string_equal(listed("b"), "unresolved");
    dns_fixture_resolve(&f, "web", "b", &(struct address_set){.v4 = v4, .n_v4 = 1});
    assert_string_equal(listed("b"), "passing A SRV");
    dns_fixture_resolve(&f, "web", "b", &(struct address_set){.v6 = v6, .n_v6 = 1});
    assert_string_equal(listed("b"), "passing AAAA SRV");
}

static void standby_is_judged_for_each_name_and_family(void **state)
{
    ADD(.id = "b", .address = "10.0.0.2,fd00::2", .priority = 1, .tags = {"own", "all"},
        .ports = {{"dns", "53/udp"}, {"own", "81"}});
    ADD(.id = "a", .address = "fd00::1");
    assert_string_equal(listed("b"), "passing A SRV; own: passing A AAAA SRV; all: passing A AAAA SRV; "
                                     "_dns._udp: passing SRV; _own._tcp: passing SRV");
    ADD(.id = "a", .address = "10.0.0.1", .tags = {"all"}, .ports = {{"dns", "53/udp"}});
    assert_string_equal(listed("b"), "standby SRV; own: passing A AAAA SRV; all: passing A AAAA SRV; "
                                     "_dns._udp: standby SRV; _own._tcp: passing SRV");
    ADD(.id = "a", .address = "10.0.0.1", .tags = {"own"});
    assert_non_null(strstr(listed("b"), "own: standby SRV"));
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_ALL}, NULL, 0);
    assert_non_null(strstr(listed("b"), "own: passing A AAAA SRV"));
}

static void instance_that_only_another_region_outranks_is_no_standby(void **state)
{
    ADD(.id = "eu", .address = "10.1.0.1");
    ADD(.id = "us", .address = "10.2.0.1", .priority = 1);
    assert_string_equal(listed("us"), "passing SRV");
}

static void id_or_named_port_takes_the_name_of_a_tag(void **state)
{
    ADD(.id = "a", .address = "10.0.0.1", .tags = {"b", "_dns._udp", "_dns._tcp", "_dns._x"});
    ADD(.id = "b", .address = "10.0.0.2", .ports = {{"dns", "53/udp"}});
    assert_string_equal(listed("a"), "passing A SRV; b: unpublished; _dns._udp: unpublished; "
                                     "_dns._tcp: passing A SRV; _dns._x: passing A SRV");
}

static void fallback_applies_to_each_empty_name(void **state)
{
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .on_empty = ON_EMPTY_ALL}, NULL, 0);
    ADD(.id = "a", .address = "10.0.0.1");
    ADD(.id = "b", .address = "10.0.0.2", .check = "ttl 1d", .tags = {"blue"});
    assert_string_equal(listed("b"), "starting; blue: on_empty A SRV");
}

static void each_form_of_a_name_is_explained(void **state)
{
    static const struct {
        const char *name, *instances;
    } rows[] = {
        {"web.test", "a=passing b=standby c=starting "},
        {"all.web.test", "a=passing b=passing c=starting "},
        {"peers.web.test", "a=passing b=passing c=any_state "},
        {"c.web.test", "c=any_state "},
        {"blue.web.test", "c=starting "},
        {"all.blue.web.test", "c=starting "},
        {"peers.blue.web.test", "c=any_state "},
        {"_web._blue.test", "c=starting "},
        {"_http._tcp.web.test", "c=starting "},
        {"_http._tcp.peers.web.test", "c=any_state "},
        {"fixed.web.test", "a=hidden "},
        {"_http._udp.web.test", ""},
        {"xhttp._tcp.web.test", ""},
        {"_http._tcp.other.web.test", ""},
        {"all._http._tcp.web.test", ""},
        {"blue.peers.web.test", ""},
        {"all._web._tcp.test", ""},
        {"xweb._tcp.test", ""},
        {"_http.web.test", ""},
        {"_http._xyz.web.test", ""},
        {"_none._tcp.peers.web.test", ""},
    };
    ADD(.id = "a", .address = "10.0.0.1", .tags = {"fixed", "_none._tcp"});
    ADD(.id = "b", .address = "10.0.0.2", .priority = 1);
    ADD(.id = "c", .address = "10.0.0.3", .priority = 1, .check = "ttl 1d", .tags = {"blue"},
        .ports = {{"http", "81"}});
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        assert_string_equal(explained(rows[i].name), rows[i].instances);
}

static void only_address_names_are_balanced(void **state)
{
    ADD(.id = "a", .address = "10.0.0.1", .tags = {"fixed"});
    ADD(.id = "b", .address = "10.0.0.2", .tags = {"fixed"}, .weight = 9);
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_string_equal(explained("web.test"), "a=passing b=passing (balanced)");
    assert_string_equal(explained("all.web.test"), "a=passing b=passing ");
    assert_string_equal(explained("_web._tcp.test"), "a=passing b=passing ");
    assert_string_equal(explained("fixed.web.test"), "a=hidden b=hidden ");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(record_types_follow_the_addresses),
        TEST(standby_is_judged_for_each_name_and_family),
        TEST(instance_that_only_another_region_outranks_is_no_standby),
        TEST(id_or_named_port_takes_the_name_of_a_tag),
        TEST(fallback_applies_to_each_empty_name),
        TEST(each_form_of_a_name_is_explained),
        TEST(only_address_names_are_balanced),
    };
    return cmocka_run_group_tests_name("publish_membership", tests, NULL, NULL);
}
