/* Tests to which instances a virtual address leads, and with which weights. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/publish/virtual.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

#define ADD(...) dns_fixture_add(&f, "web", &(struct test_instance){__VA_ARGS__})

static struct config_virtual of_web[] = {
    {.at = {.address = {198, 18, 0, 4}, .port = 80}, .service = "web", .tag = "blue", .name = "virtual.blue.web"},
    {.at = {.address = {198, 18, 0, 8}, .port = 80}, .service = "web", .name = "virtual.web"},
    {.at = {.address = {198, 18, 0, 7}, .port = 80}, .service = "web", .name = "virtual.web"},
};
static struct config_virtual of_others[] = {
    {.at = {.address = {198, 18, 0, 6}, .port = 80}, .service = "zoo", .name = "virtual.zoo"},
    {.at = {.address = {198, 18, 0, 5}, .port = 80}, .service = "my-db", .name = "virtual.my_db"},
};
static const struct config_service services[] = {
    {.name = "zoo", .virtuals = &of_others[0], .n_virtuals = 1},
    {.name = "web", .virtuals = of_web, .n_virtuals = 3},
    {.name = "plain"},
    {.name = "my_db", .virtuals = &of_others[1], .n_virtuals = 1},
};
static const struct config_region regions[] = {
    {.name = "eu", .subnets = {{.address = {10, 1}, .prefix_len = 16}}, .n_subnets = 1},
    {.name = "us", .subnets = {{.address = {10, 2}, .prefix_len = 16}}, .n_subnets = 1},
};
static const struct dns_fixture_options options = {
    .services = services, .n_services = 4, .regions = {.regions = regions, .n = 2, .threshold = 70}};

static const struct config_virtual whole = {.service = "web"};
static const struct config_virtual over_v6 = {.service = "web", .at.is_v6 = true};
static const struct config_virtual blue = {.service = "web", .tag = "blue"};
static const struct config_virtual first_half = {.service = "web", .part = VIRTUAL_FIRST_HALF};
static const struct config_virtual second_half = {.service = "web", .part = VIRTUAL_SECOND_HALF};
static const uint8_t in_eu[4] = {10, 1, 9, 9};
static const uint8_t in_us[4] = {10, 2, 9, 9};

static struct dns_fixture f;
static struct buf text;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    dns_fixture_init(&f, &options);
    buf_init(&text, 0);
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    buf_fini(&text);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

/* Lists the targets with their shares in percent. `client` is an IPv4 address, or NULL. */
static const char *targets(const struct config_virtual *v, const uint8_t *client)
{
    struct virtual_targets t = {.n = 1, .n_unusable = 1};
    publish_virtual_targets(f.publisher, v, client, client != NULL ? 4 : 0, &t);
    uint64_t total = 0;
    for (size_t i = 0; i < t.n; i++)
        total += t.items[i].weight;
    buf_reset(&text);
    for (size_t i = 0; i < t.n; i++) {
        char at[IP_ENDPOINT_TEXT_MAX];
        unsigned percent = (unsigned)((100 * t.items[i].weight + total / 2) / total);
        buf_printf(&text, "%s=%u ", ip_endpoint_text(&t.items[i].at, at), percent);
    }
    if (t.n_unusable > 0)
        buf_printf(&text, "(%u unusable)", t.n_unusable);
    free(t.items);
    return buf_cstr(&text);
}

/* Lists the last bytes of the service's virtual addresses. */
static const char *addresses_of(const char *service)
{
    size_t n = 99;
    const struct config_virtual *v = publish_virtuals(f.publisher, service, &n);
    buf_reset(&text);
    for (size_t i = 0; i < n; i++)
        buf_printf(&text, "%u", v[i].at.address[3]);
    return buf_cstr(&text);
}

static void addresses_are_sorted_and_found_by_any_spelling(void **state)
{
    char overlong[4 * SERVICE_NAME_MAX] = "";
    memset(overlong, 'x', sizeof(overlong) - 1);
    assert_string_equal(addresses_of(NULL), "57846");
    assert_string_equal(addresses_of("WEB"), "784");
    assert_string_equal(addresses_of("My_DB"), "5");
    assert_string_equal(addresses_of("zoo"), "6");
    assert_string_equal(addresses_of("plain"), "");
    assert_string_equal(addresses_of(overlong), "");

    const struct dns_fixture_options only_web = {.services = &services[1], .n_services = 1};
    dns_fixture_configure(&f, &only_web);
    assert_string_equal(addresses_of("web"), "784");
    assert_string_equal(addresses_of("zoo"), "");
}

static void served_instances_share_by_weight(void **state)
{
    assert_string_equal(targets(&whole, NULL), "");
    ADD(.id = "a", .address = "10.0.0.1", .weight = 3);
    assert_string_equal(targets(&blue, NULL), "");
    ADD(.id = "b", .address = "10.0.0.2", .check = "ttl 1d");
    ADD(.id = "c", .address = "10.0.0.3", .port = 81, .tags = {"blue"});
    assert_string_equal(targets(&whole, NULL), "10.0.0.1:80=75 10.0.0.3:81=25 ");
    assert_string_equal(targets(&blue, NULL), "10.0.0.3:81=100 ");
    dns_fixture_remove(&f, "web", "a");
    dns_fixture_remove(&f, "web", "c");
    assert_string_equal(targets(&whole, NULL), "");
}

static void empty_name_falls_back_on_all_if_configured(void **state)
{
    dns_fixture_policy(&f, &(struct service_policy){.ttl_s = 5, .on_empty = ON_EMPTY_ALL}, NULL, 0);
    ADD(.id = "a", .address = "10.0.0.1", .check = "ttl 1d");
    assert_string_equal(targets(&whole, NULL), "10.0.0.1:80=100 ");
    ADD(.id = "b", .address = "10.0.0.2");
    assert_string_equal(targets(&whole, NULL), "10.0.0.2:80=100 ");
}

static void standby_is_a_target_only_without_a_usable_primary(void **state)
{
    ADD(.id = "a", .address = "10.0.0.1", .priority = 2);
    ADD(.id = "b", .address = "10.0.0.2", .priority = 1);
    ADD(.id = "c", .address = "10.0.0.3,fd00::3", .priority = 3);
    assert_string_equal(targets(&whole, NULL), "10.0.0.2:80=100 ");
    assert_string_equal(targets(&over_v6, NULL), "[fd00::3]:80=100 (2 unusable)");
}

static void special_and_virtual_addresses_are_never_targets(void **state)
{
    ADD(.id = "a", .address = "127.0.0.1");
    ADD(.id = "b", .address = "169.254.169.254");
    ADD(.id = "c", .address = "198.18.0.5");
    ADD(.id = "d", .address = "198.18.0.6");
    ADD(.id = "e", .address = "198.18.0.4");
    assert_string_equal(targets(&whole, NULL), "(5 unusable)");
}

static void addresses_of_a_host_name_share_its_weight(void **state)
{
    static const uint8_t found[3][4] = {{10, 0, 1, 1}, {10, 0, 1, 2}, {127, 0, 0, 1}};
    ADD(.id = "a", .address = "10.0.0.1");
    ADD(.id = "b", .address = "pool.example.com", .weight = 3);
    assert_string_equal(targets(&whole, NULL), "10.0.0.1:80=100 ");
    dns_fixture_resolve(&f, "web", "b", &(struct address_set){.v4 = found, .n_v4 = 3});
    assert_string_equal(targets(&whole, NULL), "10.0.0.1:80=33 10.0.1.1:80=33 10.0.1.2:80=33 ");
}

static void equal_instances_form_disjoint_halves(void **state)
{
    ADD(.id = "a", .address = "10.0.0.1");
    assert_string_equal(targets(&first_half, NULL), "10.0.0.1:80=100 ");
    assert_string_equal(targets(&second_half, NULL), "10.0.0.1:80=100 ");
    ADD(.id = "b", .address = "10.0.0.2");
    assert_string_equal(targets(&first_half, NULL), "10.0.0.1:80=100 ");
    assert_string_equal(targets(&second_half, NULL), "10.0.0.2:80=100 ");
    ADD(.id = "c", .address = "10.0.0.3");
    ADD(.id = "standby", .address = "10.0.0.4", .priority = 1);
    assert_string_equal(targets(&first_half, NULL), "10.0.0.1:80=100 ");
    assert_string_equal(targets(&second_half, NULL), "10.0.0.2:80=50 10.0.0.3:80=50 ");
}

static void canary_keeps_its_share_across_the_halves(void **state)
{
    ADD(.id = "a", .address = "10.0.0.1", .weight = 9);
    ADD(.id = "canary", .address = "10.0.0.2", .weight = 1);
    assert_string_equal(targets(&first_half, NULL), "10.0.0.1:80=100 ");
    assert_string_equal(targets(&second_half, NULL), "10.0.0.1:80=80 10.0.0.2:80=20 ");
}

static void client_gets_the_instances_and_addresses_of_its_region(void **state)
{
    ADD(.id = "eu", .address = "10.1.0.1", .region_addresses = {{"us", "192.0.2.1"}});
    assert_string_equal(targets(&whole, in_us), "192.0.2.1:80=100 ");
    ADD(.id = "us", .address = "10.2.0.1");
    assert_string_equal(targets(&whole, in_eu), "10.1.0.1:80=100 ");
    assert_string_equal(targets(&whole, in_us), "10.2.0.1:80=100 ");
    assert_string_equal(targets(&whole, NULL), "10.1.0.1:80=50 10.2.0.1:80=50 ");
    ADD(.id = "everywhere", .address = "10.0.0.1");
    assert_string_equal(targets(&whole, in_us), "10.2.0.1:80=50 10.0.0.1:80=50 ");
}

static void region_without_a_usable_address_uses_the_others(void **state)
{
    ADD(.id = "eu", .address = "10.1.0.1");
    ADD(.id = "us", .address = "10.2.0.1,fd00::2");
    assert_string_equal(targets(&over_v6, in_eu), "[fd00::2]:80=100 (1 unusable)");
}

/* A quarter of the region's weight is left, and the threshold is 70 %. It keeps 23 of the 64 slots, as in DNS. */
static void failing_region_spills_over(void **state)
{
    ADD(.id = "eu", .address = "10.1.0.1", .weight = 4);
    ADD(.id = "failing", .address = "10.1.0.2", .weight = 12, .check = "ttl 1d");
    ADD(.id = "standby", .address = "10.2.0.9", .weight = 5, .priority = 1);
    ADD(.id = "small", .address = "10.2.0.1", .weight = 10);
    ADD(.id = "large", .address = "10.2.0.2", .weight = 30);
    dns_fixture_report(&f, "web", "failing", CHECK_PASSING);
    assert_int_equal(dns_fixture_flush(&f), 0);
    dns_fixture_report(&f, "web", "failing", CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_string_equal(targets(&whole, in_eu), "10.1.0.1:80=36 10.2.0.1:80=16 10.2.0.2:80=48 ");
}

static void instance_without_a_region_gets_a_part_of_each_share(void **state)
{
    ADD(.id = "everywhere", .address = "10.0.0.1", .weight = 2);
    ADD(.id = "failing", .address = "10.1.0.2", .weight = 9, .check = "ttl 1d");
    ADD(.id = "us", .address = "10.2.0.1", .weight = 18);
    dns_fixture_report(&f, "web", "failing", CHECK_PASSING);
    assert_int_equal(dns_fixture_flush(&f), 0);
    dns_fixture_report(&f, "web", "failing", CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&f), 0);
    /* 9 of the 64 slots stay in the region, and it has a tenth of the others. */
    assert_string_equal(targets(&whole, in_eu), "10.0.0.1:80=23 10.2.0.1:80=77 ");
}

static void number_of_targets_is_limited(void **state)
{
    static uint8_t found[6000][4];
    for (size_t i = 0; i < ARRAY_LEN(found); i++)
        memcpy(found[i], (uint8_t[]){10, 9, (uint8_t)(i / 256), (uint8_t)i}, 4);
    ADD(.id = "a", .address = "pool.example.com");
    ADD(.id = "b", .address = "10.0.0.1");
    dns_fixture_resolve(&f, "web", "a",
                        &(struct address_set){.v4 = (const uint8_t(*)[4])found, .n_v4 = ARRAY_LEN(found)});
    struct virtual_targets t;
    publish_virtual_targets(f.publisher, &whole, NULL, 0, &t);
    assert_int_equal(t.n, 5000);
    assert_int_equal(t.n_unusable, 0);
    free(t.items);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(addresses_are_sorted_and_found_by_any_spelling),
        TEST(served_instances_share_by_weight),
        TEST(empty_name_falls_back_on_all_if_configured),
        TEST(standby_is_a_target_only_without_a_usable_primary),
        TEST(special_and_virtual_addresses_are_never_targets),
        TEST(addresses_of_a_host_name_share_its_weight),
        TEST(equal_instances_form_disjoint_halves),
        TEST(canary_keeps_its_share_across_the_halves),
        TEST(client_gets_the_instances_and_addresses_of_its_region),
        TEST(region_without_a_usable_address_uses_the_others),
        TEST(failing_region_spills_over),
        TEST(instance_without_a_region_gets_a_part_of_each_share),
        TEST(number_of_targets_is_limited),
    };
    return cmocka_run_group_tests_name("publish_virtual", tests, NULL, NULL);
}
