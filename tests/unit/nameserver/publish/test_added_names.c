/* Tests the names that the server adds to each domain, for cluster nodes and virtual addresses, and their export as
 * lines of a zone file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "model/registry/store.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

#define NS_LINES "ns.test.\t5\tIN\tA\t192.0.2.53\nns.test.\t5\tIN\tAAAA\t2001:db8::53\n"

static struct config_virtual virtuals[] = {
    {.at = {.address = {198, 18, 0, 1}}, .service = "my-db", .name = "virtual.my_db"},
    {.at = {.address = {0xfd, [15] = 1}, .is_v6 = true}, .service = "my-db", .name = "virtual.my_db"},
    {.at = {.address = {198, 18, 0, 2}}, .service = "my-db", .name = "virtual.my_db"},
    {.at = {.address = {198, 18, 0, 3}}, .service = "web", .name = "virtual.web"},
    {.at = {.address = {198, 18, 0, 4}}, .service = "web", .tag = "blue", .name = "virtual.blue.web"},
};
static const struct config_service services[] = {
    {.name = "my_db", .policy.ttl_s = 7, .virtuals = &virtuals[0], .n_virtuals = 3},
    {.name = "web", .policy.ttl_s = 8, .virtuals = &virtuals[3], .n_virtuals = 2},
};

static struct dns_fixture f;
static struct node_info north, south;
static const struct node_list nodes = {.self = &north};
static struct buf text;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"test"}});
    buf_init(&text, 0);
    north = (struct node_info){.name = "North", .host = "10.0.0.1", .is_listed = true, .next = &south};
    south = (struct node_info){.name = "south", .host = "fd00::2", .is_listed = true};
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    buf_fini(&text);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void configure(const struct dns_fixture_options *o)
{
    dns_fixture_configure(&f, o);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void update_nodes(void)
{
    publish_nodes(f.publisher, &nodes);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static unsigned n_answers(const char *name, uint16_t type)
{
    dns_fixture_lookup(&f, name, type);
    return test_header_parse(f.packet).an;
}

/* Returns the last byte of the first address in the response to an A query. */
static unsigned first_address(const char *name)
{
    assert_true(n_answers(name, DNS_A) > 0);
    return f.packet[DNS_HEADER_LEN + strlen(name) + 2 + 4 + 12 + 3];
}

static int export_page(const char *domain, size_t *cursor)
{
    struct dns_name apex;
    assert_int_equal(dns_name_parse(domain, &apex, NULL), 0);
    buf_reset(&text);
    return publish_static_text(f.publisher, &apex, cursor, &text);
}

static const char *exported(const char *domain)
{
    size_t cursor = 0;
    assert_int_equal(export_page(domain, &cursor), 0);
    assert_int_equal(cursor, 0);
    return buf_cstr(&text);
}

static void node_names_follow_the_list(void **state)
{
    update_nodes();
    assert_string_equal(exported("test"), NS_LINES "north.node.test.\t5\tIN\tA\t10.0.0.1\n"
                                                   "south.node.test.\t5\tIN\tAAAA\tfd00::2\n");
    strcpy(north.host, "10.0.0.9");
    south.is_listed = false;
    update_nodes();
    assert_int_equal(first_address("north.node.test"), 9);
    assert_int_equal(n_answers("south.node.test", DNS_AAAA), 0);
    assert_string_equal(exported("test"), NS_LINES "north.node.test.\t5\tIN\tA\t10.0.0.9\n");
}

static void node_without_an_address_or_a_valid_name_is_skipped(void **state)
{
    strcpy(north.host, "");
    strcpy(south.host, "south.example.com");
    update_nodes();
    assert_string_equal(exported("test"), NS_LINES);
    strcpy(north.host, "10.0.0.1");
    north.name = "two..dots";
    update_nodes();
    assert_string_equal(exported("test"), NS_LINES);
}

static void nodes_are_in_each_forward_domain_after_a_reload(void **state)
{
    update_nodes();
    configure(&(struct dns_fixture_options){.domains = {"10.in-addr.arpa", "consul", "node.consul", "nodes"}});
    assert_int_equal(first_address("north.node.consul"), 1);
    assert_int_equal(first_address("north.node.nodes"), 1);
    assert_int_equal(n_answers("north.node.node.consul", DNS_A), 0);
    assert_int_equal(n_answers("north.node.10.in-addr.arpa", DNS_A), 0);
}

static void virtual_names_exist_in_both_spellings_without_instances(void **state)
{
    configure(&(struct dns_fixture_options){.domains = {"test"}, .services = services, .n_services = 2});
    assert_string_equal(exported("test"), NS_LINES "virtual.my_db.test.\t7\tIN\tA\t198.18.0.1\n"
                                                   "virtual.my_db.test.\t7\tIN\tA\t198.18.0.2\n"
                                                   "virtual.my_db.test.\t7\tIN\tAAAA\tfd00::1\n"
                                                   "virtual.my-db.test.\t7\tIN\tA\t198.18.0.1\n"
                                                   "virtual.my-db.test.\t7\tIN\tA\t198.18.0.2\n"
                                                   "virtual.my-db.test.\t7\tIN\tAAAA\tfd00::1\n"
                                                   "virtual.web.test.\t8\tIN\tA\t198.18.0.3\n"
                                                   "virtual.blue.web.test.\t8\tIN\tA\t198.18.0.4\n");
    unsigned n_first = 0;
    for (int i = 0; i < 64; i++)
        n_first += first_address("virtual.my-db.test") == 1;
    assert_in_range(n_first, 1, 63); /* The addresses rotate. */
}

static void reverse_zones_and_remote_clusters_get_no_virtual_names(void **state)
{
    configure(&(struct dns_fixture_options){
        .domains = {"test", "10.in-addr.arpa"}, .cluster = "web.test", .services = services, .n_services = 2});
    assert_null(strstr(exported("test"), "web"));
    assert_null(strstr(exported("10.in-addr.arpa"), "virtual"));
}

static void zone_file_takes_precedence_over_added_names(void **state)
{
    update_nodes();
    configure(&(struct dns_fixture_options){.domains = {"test"},
                                            .zones = {"North.node A 192.0.2.1\nns A 192.0.2.2\n"
                                                      "virtual.web A 192.0.2.3\n"},
                                            .services = &services[1],
                                            .n_services = 1});
    assert_int_equal(first_address("north.node.test"), 1);
    assert_string_equal(exported("test"), "ns.test.\t300\tIN\tA\t192.0.2.2\n"
                                          "north.node.test.\t300\tIN\tA\t192.0.2.1\n"
                                          "virtual.web.test.\t300\tIN\tA\t192.0.2.3\n"
                                          "south.node.test.\t5\tIN\tAAAA\tfd00::2\n"
                                          "virtual.blue.web.test.\t8\tIN\tA\t198.18.0.4\n");
}

static void new_domain_gets_all_added_names(void **state)
{
    const struct dns_fixture_options o = {.domains = {"new"}, .services = services, .n_services = 2};
    update_nodes();
    dns_fixture_configure(&f, &o);
    assert_int_equal(n_answers("north.node.new", DNS_A), 1);
    assert_int_equal(n_answers("virtual.my-db.new", DNS_A), 2);
}

static void records_are_exported_in_a_form_that_every_server_reads(void **state)
{
    static const struct {
        const char *record, *text; /* `text` is NULL if the record would not match the exported zone. */
    } rows[] = {
        {"a MX 10 mail", "MX\t10 mail.test."},
        {"a SRV 1 2 300 host", "SRV\t1 2 300 host.test."},
        {"a CNAME www", "CNAME\twww.test."},
        {"a DNAME example.com.", "DNAME\texample.com."},
        {"a TXT \"a ~\" \"\" \"\\\"\\\\\\031\\127\"", "TXT\t\"a ~\" \"\" \"\\034\\092\\031\\127\""},
        {"a CAA 0 issue \"x\"", "TYPE257\t\\# 8 0005697373756578"},
        {"@ SOA ns hostmaster 1 2 3 4 5", NULL},
        {"a RRSIG A 13 2 5 20300101000000 20200101000000 1 test. AAAA", NULL},
        {"a NSEC b A", NULL},
        {"a NSEC3 1 0 0 - 00000000 A", NULL},
        {"@ NSEC3PARAM 1 0 0 -", NULL},
        {"@ TYPE63 \\# 18 000000010101000000000000000000000000", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char expected[256] = NS_LINES;
        if (rows[i].text != NULL)
            snprintf(expected, sizeof(expected), "a.test.\t300\tIN\t%s\n" NS_LINES, rows[i].text);
        configure(&(struct dns_fixture_options){.domains = {"other", "test"}, .zones = {NULL, rows[i].record}});
        assert_string_equal(exported("test"), expected);
    }
}

static void large_zone_is_exported_in_pages(void **state)
{
    enum { N_RECORDS = 300 };
    for (int i = 0; i < N_RECORDS; i++)
        buf_printf(&text, "n%d TXT %0250d\n", i, i);
    configure(&(struct dns_fixture_options){.domains = {"test"}, .zones = {buf_cstr(&text)}});
    size_t cursor = 0, n_lines = 0;
    for (int page = 1; page <= 2; page++) {
        assert_int_equal(export_page("test", &cursor), 0);
        assert_int_equal(cursor == 0, page == 2);
        for (size_t i = 0; i < text.len; i++)
            n_lines += text.data[i] == '\n';
    }
    assert_int_equal(n_lines, N_RECORDS + 2);
}

static void only_a_local_domain_is_exported(void **state)
{
    size_t cursor = 0;
    assert_int_equal(export_page("example.com", &cursor), ERR_NOTFOUND);
    assert_int_equal(export_page("web.test", &cursor), ERR_NOTFOUND);
}

static void records_below_an_added_name_do_not_hide_it(void **state)
{
    update_nodes();
    configure(&(struct dns_fixture_options){.domains = {"test"},
                                            .zones = {"x.north.node TXT x\nx.south.node TXT x\nx.virtual.web TXT x\n"},
                                            .services = services,
                                            .n_services = 2});
    assert_int_equal(first_address("north.node.test"), 1);
    assert_int_equal(first_address("virtual.web.test"), 3);
    south.is_listed = false;
    update_nodes();
    assert_null(strstr(exported("test"), "\nsouth.node"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(node_names_follow_the_list),
        TEST(node_without_an_address_or_a_valid_name_is_skipped),
        TEST(nodes_are_in_each_forward_domain_after_a_reload),
        TEST(virtual_names_exist_in_both_spellings_without_instances),
        TEST(reverse_zones_and_remote_clusters_get_no_virtual_names),
        TEST(zone_file_takes_precedence_over_added_names),
        TEST(new_domain_gets_all_added_names),
        TEST(records_are_exported_in_a_form_that_every_server_reads),
        TEST(large_zone_is_exported_in_pages),
        TEST(only_a_local_domain_is_exported),
        TEST(records_below_an_added_name_do_not_hide_it),
    };
    return cmocka_run_group_tests_name("publish_added_names", tests, NULL, NULL);
}
