/* Tests which queries fail over to another cluster and which are answered locally. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "answer/db/failover.h"
#include "tests/lib/c/scene.h"

#define DC2 22
#define DC3 33

static struct scene s;
static const uint8_t client[4] = {10, 2, 0, 9}; /* Source address of all queries. */

static void begin_with(const struct scene_options *o, enum on_empty on_empty)
{
    struct service_policy policy = {.ttl_s = 7, .max_answers = 8, .on_empty = on_empty};
    struct service_section web = {.name = "web", .policy = policy};
    web.policy.failover[0] = DC2;
    scene_init(&s, o);
    scene_policy(&s, &policy, &web, 1);
    assert_int_equal(scene_flush(&s), 0);
}

static void begin(const struct scene_options *o)
{
    begin_with(o, ON_EMPTY_NODATA);
}

static int finish(void **state)
{
    scene_fini(&s);
    return 0;
}

/* Submits a query and returns its destination: the ID of a failover cluster, 1 if it is forwarded as out of zone, or 0
 * if it is answered locally. */
static uint64_t asks(const char *name, uint16_t type, bool no_rd)
{
    uint8_t query[512];
    struct elsewhere e;
    size_t len =
        scene_query(s.packet, &(struct scene_query){.name = name, .type = type, .no_rd = no_rd, .has_edns = true});
    struct answer_item item = {
        .packet = s.packet, .len = len, .cap = DNS_UDP_MAX, .client = {.address = client, .len = 4}};
    const struct answer_request rq = {.now_ms = s.now_ms + SCENE_LAG_MS};
    memcpy(query, s.packet, len);
    answer_batch(answers_reader(s.answers, 0), &rq, &item, 1);
    scene_ask_again(&s, answers_reader(s.answers, 0), &rq, &item, query, len);
    assert_true((item.outside != 0) == (item.len == 0));
    if (item.outside == 0)
        return 0;
    assert_int_equal(item.outside, len);
    assert_memory_equal(s.packet, query, len);
    if (item.elsewhere == NULL)
        return 1;
    memcpy(&e, item.elsewhere, sizeof(e));
    assert_int_equal(e.apex_len, 15);
    assert_int_equal(e.clusters[1], 0);
    return e.clusters[0];
}

static void a_service_with_nobody_is_asked_for_elsewhere(void **state)
{
    begin(&(struct scene_options){.failover = DC3});
    static const char *const names[] = {"web.service.local", "_web._tcp.service.local", "v1.web.service.local",
                                        "_v1._web._tcp.service.local", "_http._tcp.web.service.local"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        assert_int_equal(asks(names[i], DNS_SRV, false), DC2);
        /* Queries without RD, which other clusters send, never fail over. */
        assert_int_equal(asks(names[i], DNS_SRV, true), 0);
    }
    assert_int_equal(asks("web.service.local", DNS_A, false), DC2);
    assert_int_equal(asks("web.service.local", DNS_AAAA, false), DC2);
    assert_int_equal(asks("web.service.local", DNS_TXT, false), 0);
    /* A local NXDOMAIN would be wrong if another cluster has this tag, so every query type fails over. */
    assert_int_equal(asks("v1.web.service.local", DNS_TXT, false), DC2);
    scene_add(&s, "web", &(struct scene_instance){.id = "a1", .address = "10.0.0.1"});
    assert_int_equal(scene_flush(&s), 0);
    /* The service now has an instance, but it lacks the tag and the named port, so those names still fail over. */
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        assert_int_equal(asks(names[i], DNS_SRV, false), i < 2 ? 0 : DC2);
    /* No failover: a healthy instance exists, even though it has no IPv6 address. */
    assert_int_equal(asks("web.service.local", DNS_AAAA, false), 0);
    scene_drain(&s, "web", "a1", false);
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("web.service.local", DNS_A, false), DC2);
    /* The name of a specific local instance never fails over. */
    assert_int_equal(asks("a1.web.service.local", DNS_AAAA, false), 0);
}

static void services_that_nobody_knows_have_the_default(void **state)
{
    begin(&(struct scene_options){.failover = DC3});
    assert_int_equal(asks("db.service.local", DNS_A, false), DC3);
    assert_int_equal(asks("_db._tcp.service.local", DNS_SRV, false), DC3);
    assert_int_equal(asks("db.service.local", DNS_A, true), 0);
    /* Names produced by a resolver's search list do not fail over. */
    assert_int_equal(asks("www.example.service.local", DNS_A, false), 0);
    assert_int_equal(scene_configure(&s, &(struct scene_options){0}), 0);
    assert_int_equal(asks("db.service.local", DNS_A, false), 0);
}

static void an_alias_goes_where_its_service_goes(void **state)
{
    begin(&(struct scene_options){.failover = DC3, .zones = {"www CNAME web\nold CNAME db\nfar CNAME www.example.\n"}});
    assert_int_equal(asks("www.service.local", DNS_A, false), DC2);
    assert_int_equal(asks("old.service.local", DNS_A, false), DC3);
    assert_int_equal(asks("old.service.local", DNS_A, true), 0);
    assert_int_equal(asks("far.service.local", DNS_A, false), 0);
    scene_add(&s, "web", &(struct scene_instance){.id = "a1", .address = "10.0.0.1"});
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("www.service.local", DNS_A, false), 0);
    assert_int_equal(scene_header(s.packet).an, 2);
}

static void others_come_before_all_that_are_registered(void **state)
{
    begin_with(&(struct scene_options){0}, ON_EMPTY_ALL);
    scene_add(&s, "web", &(struct scene_instance){.id = "a1", .address = "10.0.0.1"});
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("web.service.local", DNS_A, false), 0);
    scene_drain(&s, "web", "a1", false);
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("web.service.local", DNS_A, false), DC2);
    assert_int_equal(asks("web.service.local", DNS_A, true), 0);
    assert_int_equal(scene_header(s.packet).an, 1);
}

/* An instance in any region of the local cluster is preferred to another cluster. */
static void regions_of_this_cluster_come_before_others(void **state)
{
    struct config_region regions[] = {
        {.name = "east"}, {.name = "west", .subnets = {{.prefix_len = 8, .address = {10}}}, .n_subnets = 1}};
    begin(&(struct scene_options){.failover = DC3, .regions = {.regions = regions, .n = 2, .threshold = 70}});
    assert_int_equal(asks("web.service.local", DNS_A, false), DC2); /* No region has an instance yet. */
    scene_add(&s, "web", &(struct scene_instance){.id = "a1", .address = "192.0.2.1", .region = "east"});
    assert_int_equal(scene_flush(&s), 0);
    /* The client is in region "west" and gets the instance in "east". */
    assert_int_equal(asks("web.service.local", DNS_A, false), 0);
    assert_int_equal(scene_header(s.packet).an, 1);
    assert_int_equal(asks("web.service.local", DNS_AAAA, false), 0);
    assert_int_equal(asks("v1.web.service.local", DNS_A, false), DC2);
    scene_drain(&s, "web", "a1", false);
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("web.service.local", DNS_A, false), DC2);
}

static void a_part_of_the_domain_may_be_another_clusters(void **state)
{
    begin(&(struct scene_options){.cluster = "dc2.service.local"});
    scene_add(&s, "dc2", &(struct scene_instance){.id = "a1", .address = "10.0.0.1", .tags = {"v1"}});
    assert_int_equal(scene_flush(&s), 0);
    static const char *const names[] = {"dc2.service.local", "web.dc2.service.local", "v1.dc2.service.local",
                                        "a1.dc2.service.local"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        assert_int_equal(asks(names[i], DNS_A, true), 1);
    assert_int_equal(asks("xdc2.service.local", DNS_A, false), 0);
    assert_int_equal(scene_configure(&s, &(struct scene_options){0}), 0);
    assert_int_equal(scene_flush(&s), 0);
    assert_int_equal(asks("dc2.service.local", DNS_A, false), 0);
    assert_int_equal(scene_header(s.packet).an, 1);
}

#define TEST(name) cmocka_unit_test_teardown(name, finish)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_service_with_nobody_is_asked_for_elsewhere), TEST(services_that_nobody_knows_have_the_default),
        TEST(an_alias_goes_where_its_service_goes),         TEST(others_come_before_all_that_are_registered),
        TEST(regions_of_this_cluster_come_before_others),   TEST(a_part_of_the_domain_may_be_another_clusters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
