/* Tests DNS responses in protection mode: which instances are served, their TTL, and the EDE text. The registry
 * scenarios in tests/sim/registry cover when protection starts and ends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/scene.h"

static struct scene scene;
static struct service_policy policy;

#define TIME_MS 20000 /* Value of the protect_time option. */

static int begin(void **state)
{
    policy = (struct service_policy){.ttl_s = 5, .max_answers = 8, .protect_threshold = 50, .protect_time_ms = TIME_MS};
    scene_init(&scene, &(struct scene_options){.policy = policy});
    return 0;
}

static int end(void **state)
{
    scene_fini(&scene);
    return 0;
}

static void add(const char *id, uint32_t lease_ms, const char *tag, const char *check)
{
    char address[16];
    snprintf(address, sizeof(address), "10.0.0.%d", id[0] - 'a' + 1);
    scene_add(
        &scene, "web",
        &(struct scene_instance){.id = id, .address = address, .lease_ms = lease_ms, .tags = {tag}, .check = check});
}

/* Queries `name` and returns "<answer count> for <TTL>s: <EDE text>". The TTL and the EDE text are omitted if
 * absent. */
static const char *ask(const char *name, uint16_t type)
{
    static char out[160];
    struct dns_name n;
    assert_int_equal(scene_flush(&scene), 0);
    assert_int_equal(dns_name_parse(name, &n, NULL), 0);
    size_t len = scene_ask(&scene, name, type), first = 12 + n.len + 4u;
    struct scene_header h = scene_header(scene.packet);
    int at = snprintf(out, sizeof(out), "%u", h.an);
    if (h.an > 0)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " for %us", wire_get32(scene.packet + first + 6));
    for (size_t i = 12; i + 6 < len; i++) /* Find the trailing EDE: option code 15, length, info code, text. */
        if (wire_get16(scene.packet + i) == 15 && i + 4u + wire_get16(scene.packet + i + 2) == len)
            snprintf(out + at, sizeof(out) - (size_t)at, ": %.*s", (int)(len - i - 6), scene.packet + i + 6);
    return out;
}

static void leases_that_end_at_once(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, 10000, "v1", NULL);
    assert_string_equal(ask("web.service.local", DNS_A), "5 for 5s");
    scene_advance(&scene, 7000);
    assert_string_equal(ask("web.service.local", DNS_A), "5 for 3s"); /* The remaining lease limits the TTL. */
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 3s");
    scene_advance(&scene, 3100);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 0 passing, 5 served");
    assert_string_equal(ask("v1.web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 0 passing, 5 served");
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 5s"); /* An expired lease no longer limits the TTL. */
    assert_string_equal(ask("web.service.local", DNS_TXT), "0: protection mode: 5 registered, 0 passing, 5 served");
    scene_renew(&scene, "web", "a");
    assert_string_equal(ask("web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 1 passing, 5 served");
    scene_advance(&scene, TIME_MS - 2500); /* Instance a has expired again, and protection ends in 2.4 s. */
    assert_string_equal(ask("web.service.local", DNS_A),
                        "5 for 2s: protection mode: 5 registered, 0 passing, 5 served");
    scene_advance(&scene, 2600);
    assert_string_equal(ask("web.service.local", DNS_A), "0: 1 registered, 0 served");
}

/* One expired lease does not trigger protection, so the lost instance is left out of the service's responses. Its own
 * name resolves with the full TTL until it is removed. */
static void a_lost_one_is_not_served(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, id[0] == 'a' ? 10000 : 0, NULL, NULL);
    scene_advance(&scene, 7000);
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 3s");
    scene_advance(&scene, 3100);
    assert_string_equal(ask("web.service.local", DNS_A), "4 for 5s");
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 5s");
    scene_advance(&scene, TIME_MS);
    assert_string_equal(ask("a.web.service.local", DNS_A), "0");
}

/* After a lost instance renews, its new lease limits the TTL instead of its former removal time. */
static void one_that_comes_back_has_its_lease(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, id[0] == 'a' ? 10000 : 0, NULL, NULL);
    scene_advance(&scene, 10100);
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 5s");
    scene_renew(&scene, "web", "a");
    scene_advance(&scene, 7000);
    assert_string_equal(ask("a.web.service.local", DNS_A), "1 for 3s");
}

static void without_a_guard_they_vanish(void **state)
{
    policy.protect_threshold = 0;
    scene_policy(&scene, &policy, NULL, 0);
    add("a", 10000, NULL, NULL);
    add("b", 10000, NULL, NULL);
    assert_string_equal(ask("web.service.local", DNS_A), "2 for 5s");
    scene_advance(&scene, 10100);
    assert_null(registry_service(scene.registry, "web"));
    assert_string_equal(ask("web.service.local", DNS_A), "0");
}

static void a_deadline_bounds_the_ttl_of_failed_checks(void **state)
{
    add("a", 0, NULL, "ttl 1h");
    add("b", 0, NULL, "ttl 1h");
    add("c", 0, NULL, "ttl 1h"); /* This instance never passes, so protection never serves it. */
    scene_report(&scene, "web", "a", CHECK_PASSING);
    scene_report(&scene, "web", "b", CHECK_PASSING);
    scene_report(&scene, "web", "a", CHECK_CRITICAL);
    scene_report(&scene, "web", "c", CHECK_CRITICAL);
    /* One healthy instance of two meets the 50% threshold. */
    assert_string_equal(ask("web.service.local", DNS_A), "1 for 5s");
    scene_report(&scene, "web", "b", CHECK_CRITICAL);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "2 for 5s: protection mode: 3 registered, 0 passing, 2 served");
    scene_drain(&scene, "web", "a", false);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "1 for 5s: protection mode: 3 registered, 0 passing, 1 served");
    scene_drain(&scene, "web", "a", true);
    scene_advance(&scene, TIME_MS - 2500);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "2 for 2s: protection mode: 3 registered, 0 passing, 2 served");
    scene_report(&scene, "web", "b", CHECK_PASSING);
    assert_string_equal(ask("web.service.local", DNS_A), "1 for 5s");
}

/* Protection applies to the service as a whole, and tag and port names follow it. A name whose instances are all
 * healthy is answered normally. */
static void a_tag_follows_its_service(void **state)
{
    add("a", 0, "blue", "ttl 1h");
    add("b", 0, "blue", "ttl 1h");
    add("c", 0, "green", NULL);
    add("d", 0, "green", NULL);
    add("e", 0, "green", "ttl 1h");
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        if (id[0] < 'c' || id[0] == 'e')
            scene_report(&scene, "web", id, CHECK_PASSING);
    scene_report(&scene, "web", "a", CHECK_CRITICAL);
    scene_report(&scene, "web", "b", CHECK_CRITICAL);
    /* No protection, because 3 of the service's 5 instances are healthy. */
    assert_string_equal(ask("blue.web.service.local", DNS_A), "0: 2 registered, 0 served");
    scene_report(&scene, "web", "e", CHECK_CRITICAL);
    assert_string_equal(ask("blue.web.service.local", DNS_A),
                        "2 for 5s: protection mode: 2 registered, 0 passing, 2 served");
    assert_string_equal(ask("green.web.service.local", DNS_SRV),
                        "3 for 5s: protection mode: 3 registered, 2 passing, 3 served");
    scene_remove(&scene, "web", "e");
    /* Protection has ended, because 2 of 4 instances are healthy. */
    assert_string_equal(ask("green.web.service.local", DNS_A), "2 for 5s");
    assert_string_equal(ask("blue.web.service.local", DNS_A), "0: 2 registered, 0 served");
}

static void who_leaves_is_not_served(void **state)
{
    for (char id[] = "a"; id[0] <= 'c'; id[0]++)
        add(id, 10000, NULL, NULL);
    scene_advance(&scene, 10100);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "3 for 5s: protection mode: 3 registered, 0 passing, 3 served");
    scene_drain(&scene, "web", "a", false);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "2 for 5s: protection mode: 2 registered, 0 passing, 2 served");
    scene_remove(&scene, "web", "b");
    scene_remove(&scene, "web", "c");
    assert_string_equal(ask("web.service.local", DNS_A), "0");
}

/* on_empty = all applies only once protection has ended. It serves all instances, even those that protection
 * excludes. */
static void on_empty_after_the_guard(void **state)
{
    policy.on_empty = ON_EMPTY_ALL;
    scene_policy(&scene, &policy, NULL, 0);
    add("a", 0, NULL, "ttl 1h");
    add("b", 0, NULL, "ttl 1h");
    scene_report(&scene, "web", "a", CHECK_PASSING);
    scene_report(&scene, "web", "a", CHECK_CRITICAL);
    assert_string_equal(ask("web.service.local", DNS_A),
                        "1 for 5s: protection mode: 2 registered, 0 passing, 1 served");
    scene_advance(&scene, TIME_MS + 100);
    assert_string_equal(ask("web.service.local", DNS_A), "2 for 5s: 2 registered, 0 served");
}

static void a_pick_follows_the_guard(void **state)
{
    struct publish_pick pick;
    struct err e;
    add("a", 10000, NULL, NULL);
    scene_advance(&scene, 10100);
    assert_int_equal(publish_pick(scene.publisher, &(struct publish_wanted){.service = "web"}, &pick, &e), 0);
    assert_string_equal(pick.instance->desc->id, "a");
    scene_advance(&scene, TIME_MS - 1000);
    policy.protect_threshold = 0; /* Disabling protection by a reload removes the lost instance. */
    scene_policy(&scene, &policy, NULL, 0);
    scene_advance(&scene, 100);
    assert_int_equal(publish_pick(scene.publisher, &(struct publish_wanted){.service = "web"}, &pick, &e),
                     ERR_NOTFOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(leases_that_end_at_once, begin, end),
        cmocka_unit_test_setup_teardown(a_lost_one_is_not_served, begin, end),
        cmocka_unit_test_setup_teardown(one_that_comes_back_has_its_lease, begin, end),
        cmocka_unit_test_setup_teardown(without_a_guard_they_vanish, begin, end),
        cmocka_unit_test_setup_teardown(a_deadline_bounds_the_ttl_of_failed_checks, begin, end),
        cmocka_unit_test_setup_teardown(a_tag_follows_its_service, begin, end),
        cmocka_unit_test_setup_teardown(who_leaves_is_not_served, begin, end),
        cmocka_unit_test_setup_teardown(on_empty_after_the_guard, begin, end),
        cmocka_unit_test_setup_teardown(a_pick_follows_the_guard, begin, end),
    };
    return cmocka_run_group_tests_name("guard", tests, NULL, NULL);
}
