/* Tests what a server adds to a registration. This node is n1 at 10.0.0.1, and its peer is n2 at 10.0.0.2. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/core/registration.h"
#include "tests/lib/c/dns_fixture.h"

#define COMPLETE(...) complete((struct spec_input){.id = "a", .port = "80", __VA_ARGS__})

static struct dns_fixture f;
static struct node_list nodes;
static struct buf own_addresses;
static const struct node_info peer = {.name = "n2", .host = "10.0.0.2", .is_live = true};
static const struct node_info self = {.name = "n1", .host = "10.0.0.1", .is_live = true, .next = &peer};

static const struct node_info *find_node(const struct node_list *list, const char *name)
{
    for (const struct node_info *node = &self; node != NULL; node = node->next)
        if (strcmp(node->name, name) == 0)
            return node;
    return NULL;
}

static int setup(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
    buf_init(&own_addresses, 0);
    buf_puts(&own_addresses, ",10.0.0.1,");
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    buf_fini(&own_addresses);
    return 0;
}

static void join_cluster(void)
{
    nodes = (struct node_list){.self = &self, .find = find_node};
    registry_set_nodes(f.registry, &nodes);
    registry_set_host(f.registry, self.name, &own_addresses, 0);
}

/* Returns the node of the new spec or "none", followed by its flags. Returns the message if it is refused. */
static const char *complete(struct spec_input in)
{
    static char text[64];
    static struct err e;
    struct instance_spec *spec;
    if (registration_spec_new(f.registry, "web", &in, &spec, &e) != 0)
        return e.text;
    const char *node = attribute_text(spec, ATTRIBUTE_NODE);
    snprintf(text, sizeof(text), "%s%s%s", node != NULL ? node : "none", spec_is_bound(spec) ? " bound" : "",
             attribute_count(spec, ATTRIBUTE_OWN_ADDRESS) > 0 ? " own" : "");
    spec_unref(spec);
    return text;
}

static void standalone_server_infers_no_node(void **state)
{
    assert_string_equal(COMPLETE(.address = "10.0.0.1", .is_from_agent = true), "none");
    assert_string_equal(COMPLETE(.address = "10.0.0.1", .node = "n1", .bound = ATTRIBUTE_FLAG_SET), "n1 bound");
}

static void node_is_inferred_unless_it_is_given(void **state)
{
    join_cluster();
    assert_string_equal(COMPLETE(.address = "10.0.0.1"), "n1 bound own");
    assert_string_equal(COMPLETE(.address = "10.0.0.9"), "none");
    assert_string_equal(COMPLETE(.address = "10.0.0.9", .is_from_agent = true), "n1");
    assert_string_equal(COMPLETE(.address = "10.0.0.1", .node = "n2"), "n2");
    assert_string_equal(COMPLETE(.address = "10.0.0.1", .node = ""), "none");
}

static void bound_instance_follows_the_address_of_the_given_node(void **state)
{
    join_cluster();
    assert_string_equal(COMPLETE(.address = "10.0.0.2", .node = "n2", .bound = ATTRIBUTE_FLAG_SET), "n2 bound own");
    assert_string_equal(COMPLETE(.address = "10.0.0.1", .node = "n2", .bound = ATTRIBUTE_FLAG_SET), "n2 bound");
    assert_string_equal(COMPLETE(.address = "10.0.0.2", .node = "n3", .bound = ATTRIBUTE_FLAG_SET), "n3 bound");
}

static void invalid_registration_is_refused(void **state)
{
    join_cluster();
    assert_non_null(strstr(COMPLETE(.address = "not an address"), "invalid address"));
}

static void first_instance_of_a_service_gets_the_region_of_the_server(void **state)
{
    static const struct config_region regions[] = {{.name = "eu"}, {.name = "us"}};
    const struct dns_fixture_options o = {.regions = {.regions = regions, .n = 2, .local = "eu"}};
    dns_fixture_configure(&f, &o);
    struct spec_input in = {.address = "10.0.0.9", .port = "80"};
    struct instance_spec *spec;
    assert_int_equal(registration_spec_new(f.registry, "web", &in, &spec, NULL), 0);
    assert_string_equal(attribute_text(spec, ATTRIBUTE_REGION), "eu");
    spec_unref(spec);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(standalone_server_infers_no_node),
        TEST(node_is_inferred_unless_it_is_given),
        TEST(bound_instance_follows_the_address_of_the_given_node),
        TEST(invalid_registration_is_refused),
        TEST(first_instance_of_a_service_gets_the_region_of_the_server),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
