/* Tests which host gets which name and reverse name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "base/array.h"
#include "base/rng.h"
#include "control/core/registration.h"
#include "dns/reverse.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/answer/exchange.h"

static struct dns_fixture f;
static struct node_info north = {.name = "north", .host = "10.0.9.1", .is_listed = true};
static struct node_list nodes = {.self = &north};
static long live_before;

static void start(void)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"test", "node.consul"}});
}

static int setup(void **state)
{
    live_before = heap_live();
    start();
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void join_cluster(void)
{
    registry_set_nodes(f.registry, &nodes);
    publish_nodes(f.publisher, &nodes);
}

static void store(struct instance_spec *d)
{
    dns_fixture_event(&f, &(struct event){.type = EVENT_REGISTER, .service = "web", .id = d->id, .u.reg.spec = d});
    assert_int_equal(f.code, 0);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

struct agent {
    const char *id, *name, *address;
    const char *token;
    const char *from, *at; /* The addresses of the connection and of the instance, if they differ from the host's. */
    bool is_simultaneous;  /* The node has not seen the other claims, so this one gets no rank. */
};

/* Registers an instance of web as an agent does. It has no port to probe, so it fails once its client is silent. */
#define ADD(...) add((struct agent){.id = __VA_ARGS__})
static void add(struct agent a)
{
    char keeper[KEEPER_MAX], author[AUTHOR_SIZE];
    const char *token = a.token != NULL ? a.token : "shared";
    snprintf(keeper, sizeof(keeper), "%s@%s", token, a.from != NULL ? a.from : a.address);
    snprintf(author, sizeof(author), AUTHOR_REMOTE "%s", token);
    struct spec_input in = {.id = a.id,
                            .address = a.at != NULL ? a.at : a.address,
                            .port = "0",
                            .lease_ms = 30000,
                            .renew_timeout = "10",
                            .holder = a.id,
                            .keeper = keeper,
                            .author = author,
                            .host_name = a.name,
                            .host_address = a.address};
    struct instance_spec *d;
    if (a.is_simultaneous)
        assert_int_equal(spec_new(&in, &spec_default_limits, &d, NULL), 0);
    else
        assert_int_equal(registration_spec_new(f.registry, "web", &in, &d, NULL), 0);
    store(d);
    spec_unref(d);
}

/* Returns the data of the answer records, separated by spaces. */
static const char *answers(const char *name, uint16_t type)
{
    static char text[512];
    ldns_pkt *packet;
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(ldns_wire2pkt(&packet, f.packet, dns_fixture_lookup(&f, name, type)), LDNS_STATUS_OK);
    ldns_buffer *out = ldns_buffer_new(sizeof(text));
    for (size_t k = 0; k < ldns_pkt_ancount(packet); k++) {
        if (k > 0)
            ldns_buffer_printf(out, " ");
        ldns_rdf2buffer_str(out, ldns_rr_rdf(ldns_rr_list_rr(ldns_pkt_answer(packet), k), 0));
    }
    snprintf(text, sizeof(text), "%.*s", (int)ldns_buffer_position(out), (const char *)ldns_buffer_begin(out));
    ldns_buffer_free(out);
    ldns_pkt_free(packet);
    return text;
}

static const char *reverse(const char *address)
{
    char name[REVERSE_TEXT_MAX];
    struct address a;
    assert_int_equal(address_parse(address, &a, NULL), 0);
    return answers(reverse_format(a.has_v4 ? a.v4 : a.v6, a.has_v4 ? 4 : 16, name), DNS_PTR);
}

#define assert_named(name, address)                                                                                    \
    do {                                                                                                               \
        assert_string_equal(answers(name ".node.test", DNS_A), address);                                               \
        assert_string_equal(reverse(address), name ".node.test.");                                                     \
    } while (0)

static void name_lasts_as_long_as_any_instance(void **state)
{
    ADD("a", "App_1", "10.0.0.1");
    ADD("b", "App_1", "10.0.0.1");
    assert_named("app-1", "10.0.0.1");
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_drain(&f, "web", "b", false);
    assert_named("app-1", "10.0.0.1");
    dns_fixture_remove(&f, "web", "b");
    assert_string_equal(answers("app-1.node.test", DNS_A), "");
    assert_string_equal(reverse("10.0.0.1"), "");
}

static void unusual_names_and_addresses(void **state)
{
    ADD("a", "app.example.com", "10.0.0.1");
    assert_named("app.example.com", "10.0.0.1");
    ADD("b", "six", "FD00:0::1", .from = "fd00::1");
    assert_string_equal(answers("six.node.test", DNS_AAAA), "fd00::1");
    assert_string_equal(reverse("fd00::1"), "six.node.test.");
    const char *const names[] = {"localhost", "two..dots", ".", "peers"};
    for (size_t k = 0; k < ARRAY_LEN(names); k++) {
        ADD("c", names[k], "10.0.0.3");
        assert_string_equal(reverse("10.0.0.3"), "");
    }
    const char *const addresses[] = {"example.com", "a@10.0.0.3", "10.0.0.3,fd00::3", "?"};
    for (size_t k = 0; k < ARRAY_LEN(addresses); k++) {
        ADD("c", "odd", addresses[k], .from = "10.0.0.3", .at = "10.0.0.3");
        assert_string_equal(answers("odd.node.test", DNS_A), "");
    }
}

static void container_has_no_reverse_name(void **state)
{
    ADD("a", "app", "10.0.0.1", .at = "172.17.0.2");
    assert_named("app", "10.0.0.1");
    assert_string_equal(reverse("172.17.0.2"), "");
}

static void hosts_behind_one_address_have_their_own_names(void **state)
{
    ADD("a", "one", "10.0.0.1", .from = "192.0.2.1");
    ADD("b", "two", "10.0.0.2", .from = "192.0.2.1");
    assert_named("one", "10.0.0.1");
    assert_named("two", "10.0.0.2");
}

static void name_in_use_passes_on_only_when_it_is_free(void **state)
{
    ADD("a", "app", "10.0.0.5");
    ADD("clone", "APP", "10.0.0.2");
    ADD("other", "app", "10.0.0.1", .token = "other");
    ADD("b", "app", "10.0.0.5", .from = "192.0.2.5");
    dns_fixture_remove(&f, "web", "a");
    assert_named("app", "10.0.0.5");
    assert_string_equal(reverse("10.0.0.2"), "");
    dns_fixture_remove(&f, "web", "b");
    assert_named("app", "10.0.0.2");
}

static void dead_host_yields_only_to_its_own_token(void **state)
{
    ADD("old", "app", "10.0.0.1", .token = "host-group");
    dns_fixture_advance(&f, 15000);
    ADD("other", "app", "10.0.0.2", .token = "other");
    assert_named("app", "10.0.0.1");
    ADD("new", "app", "10.0.0.3", .token = "host-group.2");
    assert_named("app", "10.0.0.3");
    assert_string_equal(reverse("10.0.0.1"), "");
}

static void drained_host_yields_to_the_next_machine_at_its_address(void **state)
{
    ADD("old", "old", "10.0.0.1", .token = "host-old");
    dns_fixture_drain(&f, "web", "old", false);
    ADD("new", "new", "10.0.0.1", .token = "host-new");
    assert_named("new", "10.0.0.1");
    assert_string_equal(answers("old.node.test", DNS_A), "");
}

static void client_cannot_name_the_address_of_another_host(void **state)
{
    ADD("early", "early", "10.0.0.1", .from = "10.6.6.6");
    ADD("a", "owner", "10.0.0.1");
    ADD("guest", "guest", "10.0.0.1", .token = "guest");
    assert_named("owner", "10.0.0.1");
    assert_string_equal(answers("early.node.test", DNS_A), "");

    ADD("b", "second", "10.0.0.2", .from = "192.0.2.2", .at = "172.17.0.2");
    ADD("late", "late", "10.0.0.2", .from = "10.6.6.6");
    assert_named("second", "10.0.0.2");
    ADD("late", "late", "172.17.0.2", .from = "10.6.6.6", .at = "10.6.6.6");
    assert_string_equal(reverse("172.17.0.2"), "");

    dns_fixture_add(&f, "web", &(struct test_instance){.id = "plain", .address = "10.0.0.3"});
    ADD("late", "late", "10.0.0.3", .from = "10.6.6.6", .at = "10.6.6.6");
    assert_string_equal(reverse("10.0.0.3"), "");
}

static void only_its_own_host_has_the_name_and_address_of_a_server(void **state)
{
    join_cluster();
    ADD("a", "NORTH", "10.6.6.6");
    ADD("b", "evil", "10.0.9.1", .from = "10.6.6.7", .at = "10.6.6.7");
    assert_string_equal(reverse("10.6.6.6"), "");
    assert_string_equal(reverse("10.0.9.1"), "");
    ADD("c", "north", "10.0.9.1", .from = "north");
    assert_named("north", "10.0.9.1");
    dns_fixture_remove(&f, "web", "c");
    assert_string_equal(answers("north.node.test", DNS_A), "10.0.9.1");
}

static void service_called_node_keeps_its_names(void **state)
{
    const struct test_instance others[] = {{.id = "App", .address = "10.0.0.9"},
                                           {.id = "x", .address = "10.0.0.9", .tags = {"app"}}};
    dns_fixture_add(&f, "node", &(struct test_instance){.id = "exporter", .address = "10.0.0.8"});
    ADD("a", "app", "10.0.0.1");
    for (size_t k = 0; k < ARRAY_LEN(others); k++) {
        dns_fixture_add(&f, "node", &others[k]);
        assert_string_equal(answers("app.node.test", DNS_A), "10.0.0.9");
        assert_string_equal(reverse("10.0.0.1"), "");
        dns_fixture_remove(&f, "node", others[k].id);
        assert_named("app", "10.0.0.1");
        assert_string_equal(answers("node.test", DNS_A), "10.0.0.8");
    }
}

static void host_precedes_a_service_only_in_a_domain_for_hosts(void **state)
{
    dns_fixture_add(&f, "db", &(struct test_instance){.id = "x", .address = "10.0.0.9"});
    assert_string_equal(answers("db.node.consul", DNS_A), "10.0.0.9");
    ADD("a", "db", "10.0.0.1");
    assert_string_equal(answers("db.node.consul", DNS_A), "10.0.0.1");
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"node.example"}});
    assert_string_equal(answers("db.node.example", DNS_A), "10.0.0.9");
}

static void zone_files_come_first(void **state)
{
    ADD("a", "one", "10.0.0.1");
    ADD("b", "two", "10.0.0.2");
    ADD("c", "three", "10.1.0.3");
    const struct dns_fixture_options o = {
        .domains = {"test", "10.in-addr.arpa"},
        .zones = {"two.node A 192.0.2.2\n", "1.0.0 PTR site.example.\n* PTR any.example.\n"}};
    dns_fixture_configure(&f, &o);
    assert_string_equal(reverse("10.0.0.1"), "site.example.");
    assert_string_equal(reverse("10.0.0.2"), "");
    assert_named("three", "10.1.0.3");
    assert_string_equal(reverse("10.1.0.4"), "any.example.");
}

static void reverse_zone_alone_has_no_targets(void **state)
{
    ADD("a", "app", "10.0.0.1");
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"10.in-addr.arpa"}});
    assert_string_equal(reverse("10.0.0.1"), "");
}

static void only_reverse_names_out_of_zone_go_to_the_forwarder(void **state)
{
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"t", "10.in-addr.arpa"}});
    ADD("a", "one", "10.0.0.1");
    ADD("b", "two", "192.0.2.1", .at = "192.0.2.2");
    static const struct {
        const char *name;
        uint16_t type;
        const char *start;
    } cases[] = {
        {"1.0.0.10.in-addr.arpa", DNS_PTR, "NOERROR aa ra\nan"},
        {"1.0.0.10.in-addr.arpa", DNS_TXT, "NOERROR aa ra\nns"},
        {"web.t", DNS_PTR, "NOERROR aa ra\nns"},
        {"1.2.0.192.in-addr.arpa", DNS_PTR, "forward partial ra\n"},
        {"1.2.0.192.in-addr.arpa", DNS_TXT, "forward partial ra\n"},
        {"2.2.0.192.in-addr.arpa", DNS_PTR, "forward ra\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct exchange x = {.query = {.name = cases[i].name, .type = cases[i].type},
                                   .out_of_zone = OUT_OF_ZONE_FORWARDED};
        assert_memory_equal(exchange_run(&f, &x).text, cases[i].start, strlen(cases[i].start));
    }
}

static const char *const few_names[] = {"a", "b", "c"};
static const char *const few_addresses[] = {"10.0.0.1", "10.0.0.2", "10.0.0.3"};

static void describe_hosts(struct buf *out)
{
    for (size_t k = 0; k < ARRAY_LEN(few_names); k++) {
        char name[32];
        snprintf(name, sizeof(name), "%s.node.test", few_names[k]);
        buf_printf(out, "%s,", answers(name, DNS_A));
        buf_printf(out, "%s;", reverse(few_addresses[k]));
    }
}

static void order_of_loading_does_not_matter(void **state)
{
    const char *const ids[] = {"i", "j", "k", "l", "m"};
    const char *const tokens[] = {"host-a", "shared", "other"};
    struct rng rng = {.state = 1};
    for (int round = 0; round < 100; round++) {
        struct instance_spec *specs[ARRAY_LEN(ids)];
        struct buf before = {0}, after = {0};
        for (size_t k = 0; k < ARRAY_LEN(ids); k++) {
            ADD(ids[k], few_names[rng_below(&rng, 3)], few_addresses[rng_below(&rng, 3)],
                .token = tokens[rng_below(&rng, 3)], .from = few_addresses[rng_below(&rng, 3)], .at = "172.17.0.2",
                .is_simultaneous = round % 2 == 0);
            specs[k] = spec_ref(registry_find(f.registry, "web", ids[k])->spec);
        }
        describe_hosts(&before);
        dns_fixture_fini(&f);
        start();
        for (uint32_t n = ARRAY_LEN(ids); n > 0; n--) {
            uint32_t k = rng_below(&rng, n);
            store(specs[k]);
            spec_unref(specs[k]);
            specs[k] = specs[n - 1];
        }
        describe_hosts(&after);
        assert_string_equal(buf_cstr(&before), buf_cstr(&after));
        buf_fini(&before);
        buf_fini(&after);
    }
}

static void work_per_host_does_not_grow_with_the_fleet(void **state)
{
    for (unsigned k = 0; k < 2000; k++) {
        char id[16], address[32];
        snprintf(id, sizeof(id), "h%u", k);
        snprintf(address, sizeof(address), "10.1.%u.%u", k / 250, k % 250 + 1);
        uint64_t before = publish_visits(f.publisher);
        dns_fixture_add(&f, "node", &(struct test_instance){.id = id + 1, .address = address});
        ADD(id, k < 1000 ? id : "clone", address);
        assert_in_range(publish_visits(f.publisher) - before, 1, 100);
    }
    assert_named("h999", "10.1.3.250");
    assert_named("clone", "10.1.4.1");
    ADD("invited", "clone", "10.0.0.1", .token = "host-clone");
    assert_named("clone", "10.0.0.1");
}

static void work_does_not_grow_with_the_source_addresses_of_one_host(void **state)
{
    for (unsigned k = 1; k <= 500; k++) {
        char id[16], from[32];
        snprintf(id, sizeof(id), "i%u", k);
        snprintf(from, sizeof(from), "2001:db8::%u", k);
        uint64_t before = publish_visits(f.publisher);
        ADD(id, "app", "10.0.0.1", .from = from);
        assert_in_range(publish_visits(f.publisher) - before, 1, 300);
    }
    assert_named("app", "10.0.0.1");
}

static void claim_that_ends_before_the_flush_changes_nothing(void **state)
{
    ADD("a", "app", "10.0.0.1");
    ADD("first", "app", "10.0.0.2", .token = "host-app");
    dns_fixture_remove(&f, "web", "first");
    assert_named("app", "10.0.0.1");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(name_lasts_as_long_as_any_instance),
        TEST(unusual_names_and_addresses),
        TEST(container_has_no_reverse_name),
        TEST(hosts_behind_one_address_have_their_own_names),
        TEST(name_in_use_passes_on_only_when_it_is_free),
        TEST(dead_host_yields_only_to_its_own_token),
        TEST(drained_host_yields_to_the_next_machine_at_its_address),
        TEST(client_cannot_name_the_address_of_another_host),
        TEST(only_its_own_host_has_the_name_and_address_of_a_server),
        TEST(service_called_node_keeps_its_names),
        TEST(host_precedes_a_service_only_in_a_domain_for_hosts),
        TEST(zone_files_come_first),
        TEST(reverse_zone_alone_has_no_targets),
        TEST(only_reverse_names_out_of_zone_go_to_the_forwarder),
        TEST(order_of_loading_does_not_matter),
        TEST(work_per_host_does_not_grow_with_the_fleet),
        TEST(work_does_not_grow_with_the_source_addresses_of_one_host),
        TEST(claim_that_ends_before_the_flush_changes_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
