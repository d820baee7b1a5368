/* Tests DNS responses in protection mode: which instances are served, their TTL, and the EDE text. The registry
 * scenarios in tests/sim/registry cover when protection starts and ends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture f;
static struct service_policy policy;

#define PROTECT_MS 20000 /* Value of the protect_time option. */

static int setup(void **state)
{
    policy =
        (struct service_policy){.ttl_s = 5, .max_answers = 8, .protect_threshold = 50, .protect_time_ms = PROTECT_MS};
    dns_fixture_init(&f, &(struct dns_fixture_options){.policy = policy});
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    return 0;
}

static void add(const char *id, uint32_t lease_ms, const char *tag, const char *check)
{
    char address[16];
    snprintf(address, sizeof(address), "10.0.0.%d", id[0] - 'a' + 1);
    dns_fixture_add(
        &f, "web",
        &(struct test_instance){.id = id, .address = address, .lease_ms = lease_ms, .tags = {tag}, .check = check});
}

/* Queries `name` and returns "<answer count> for <TTL>s: <EDE text>". The TTL and the EDE text are omitted if
 * absent. */
static const char *send_query(const char *name, uint16_t type)
{
    static char out[160];
    struct dns_name n;
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(dns_name_parse(name, &n, NULL), 0);
    size_t len = dns_fixture_lookup(&f, name, type), first = 12 + n.len + 4u;
    struct test_header h = test_header_parse(f.packet);
    int at = snprintf(out, sizeof(out), "%u", h.an);
    if (h.an > 0)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " for %us", wire_get32(f.packet + first + 6));
    for (size_t i = 12; i + 6 < len; i++) /* Find the trailing EDE: option code 15, length, info code, text. */
        if (wire_get16(f.packet + i) == 15 && i + 4u + wire_get16(f.packet + i + 2) == len)
            snprintf(out + at, sizeof(out) - (size_t)at, ": %.*s", (int)(len - i - 6), f.packet + i + 6);
    return out;
}

static void mass_expiry_triggers_protection(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, 10000, "v1", NULL);
    assert_string_equal(send_query("web.service.local", DNS_A), "5 for 5s");
    dns_fixture_advance(&f, 7000);
    assert_string_equal(send_query("web.service.local", DNS_A), "5 for 3s"); /* The remaining lease limits the TTL. */
    assert_string_equal(send_query("a.web.service.local", DNS_A), "1 for 3s");
    dns_fixture_advance(&f, 3100);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 0 passing, 5 served");
    assert_string_equal(send_query("v1.web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 0 passing, 5 served");
    assert_string_equal(send_query("a.web.service.local", DNS_A),
                        "1 for 5s"); /* An expired lease no longer limits the TTL. */
    assert_string_equal(send_query("web.service.local", DNS_TXT),
                        "0: protection mode: 5 registered, 0 passing, 5 served");
    dns_fixture_renew(&f, "web", "a");
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "5 for 5s: protection mode: 5 registered, 1 passing, 5 served");
    dns_fixture_advance(&f, PROTECT_MS - 2500); /* Instance a has expired again, and protection ends in 2.4 s. */
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "5 for 2s: protection mode: 5 registered, 0 passing, 5 served");
    dns_fixture_advance(&f, 2600);
    assert_string_equal(send_query("web.service.local", DNS_A), "0: 1 registered, 0 served");
}

/* One expired lease does not trigger protection, so the lost instance is left out of the service's responses. Its own
 * name resolves with the full TTL until it is removed. */
static void single_lost_instance_is_not_served(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, id[0] == 'a' ? 10000 : 0, NULL, NULL);
    dns_fixture_advance(&f, 7000);
    assert_string_equal(send_query("a.web.service.local", DNS_A), "1 for 3s");
    dns_fixture_advance(&f, 3100);
    assert_string_equal(send_query("web.service.local", DNS_A), "4 for 5s");
    assert_string_equal(send_query("a.web.service.local", DNS_A), "1 for 5s");
    dns_fixture_advance(&f, PROTECT_MS);
    assert_string_equal(send_query("a.web.service.local", DNS_A), "0");
}

/* After a lost instance renews, its new lease limits the TTL instead of its former removal time. */
static void renewed_instance_uses_new_lease(void **state)
{
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        add(id, id[0] == 'a' ? 10000 : 0, NULL, NULL);
    dns_fixture_advance(&f, 10100);
    assert_string_equal(send_query("a.web.service.local", DNS_A), "1 for 5s");
    dns_fixture_renew(&f, "web", "a");
    dns_fixture_advance(&f, 7000);
    assert_string_equal(send_query("a.web.service.local", DNS_A), "1 for 3s");
}

static void unprotected_instances_expire(void **state)
{
    policy.protect_threshold = 0;
    dns_fixture_policy(&f, &policy, NULL, 0);
    add("a", 10000, NULL, NULL);
    add("b", 10000, NULL, NULL);
    assert_string_equal(send_query("web.service.local", DNS_A), "2 for 5s");
    dns_fixture_advance(&f, 10100);
    assert_null(registry_service(f.registry, "web"));
    assert_string_equal(send_query("web.service.local", DNS_A), "0");
}

static void protection_deadline_limits_ttl(void **state)
{
    add("a", 0, NULL, "ttl 1h");
    add("b", 0, NULL, "ttl 1h");
    add("c", 0, NULL, "ttl 1h"); /* This instance never passes, so protection never serves it. */
    dns_fixture_report(&f, "web", "a", CHECK_PASSING);
    dns_fixture_report(&f, "web", "b", CHECK_PASSING);
    dns_fixture_report(&f, "web", "a", CHECK_CRITICAL);
    dns_fixture_report(&f, "web", "c", CHECK_CRITICAL);
    /* One healthy instance of two meets the 50% threshold. */
    assert_string_equal(send_query("web.service.local", DNS_A), "1 for 5s");
    dns_fixture_report(&f, "web", "b", CHECK_CRITICAL);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "2 for 5s: protection mode: 3 registered, 0 passing, 2 served");
    dns_fixture_drain(&f, "web", "a", false);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "1 for 5s: protection mode: 3 registered, 0 passing, 1 served");
    dns_fixture_drain(&f, "web", "a", true);
    dns_fixture_advance(&f, PROTECT_MS - 2500);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "2 for 2s: protection mode: 3 registered, 0 passing, 2 served");
    dns_fixture_report(&f, "web", "b", CHECK_PASSING);
    assert_string_equal(send_query("web.service.local", DNS_A), "1 for 5s");
}

/* Protection applies to the service as a whole, and tag and port names follow it. A name whose instances are all
 * healthy is answered normally. */
static void tags_follow_service_protection(void **state)
{
    add("a", 0, "blue", "ttl 1h");
    add("b", 0, "blue", "ttl 1h");
    add("c", 0, "green", NULL);
    add("d", 0, "green", NULL);
    add("e", 0, "green", "ttl 1h");
    for (char id[] = "a"; id[0] <= 'e'; id[0]++)
        if (id[0] < 'c' || id[0] == 'e')
            dns_fixture_report(&f, "web", id, CHECK_PASSING);
    dns_fixture_report(&f, "web", "a", CHECK_CRITICAL);
    dns_fixture_report(&f, "web", "b", CHECK_CRITICAL);
    /* No protection, because 3 of the service's 5 instances are healthy. */
    assert_string_equal(send_query("blue.web.service.local", DNS_A), "0: 2 registered, 0 served");
    dns_fixture_report(&f, "web", "e", CHECK_CRITICAL);
    assert_string_equal(send_query("blue.web.service.local", DNS_A),
                        "2 for 5s: protection mode: 2 registered, 0 passing, 2 served");
    assert_string_equal(send_query("green.web.service.local", DNS_SRV),
                        "3 for 5s: protection mode: 3 registered, 2 passing, 3 served");
    dns_fixture_remove(&f, "web", "e");
    /* Protection has ended, because 2 of 4 instances are healthy. */
    assert_string_equal(send_query("green.web.service.local", DNS_A), "2 for 5s");
    assert_string_equal(send_query("blue.web.service.local", DNS_A), "0: 2 registered, 0 served");
}

static void drained_and_removed_instances_are_not_served(void **state)
{
    for (char id[] = "a"; id[0] <= 'c'; id[0]++)
        add(id, 10000, NULL, NULL);
    dns_fixture_advance(&f, 10100);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "3 for 5s: protection mode: 3 registered, 0 passing, 3 served");
    dns_fixture_drain(&f, "web", "a", false);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "2 for 5s: protection mode: 2 registered, 0 passing, 2 served");
    dns_fixture_remove(&f, "web", "b");
    dns_fixture_remove(&f, "web", "c");
    assert_string_equal(send_query("web.service.local", DNS_A), "0");
}

/* on_empty = all applies only once protection has ended. It serves all instances, even those that protection
 * excludes. */
static void on_empty_applies_after_protection(void **state)
{
    policy.on_empty = ON_EMPTY_ALL;
    dns_fixture_policy(&f, &policy, NULL, 0);
    add("a", 0, NULL, "ttl 1h");
    add("b", 0, NULL, "ttl 1h");
    dns_fixture_report(&f, "web", "a", CHECK_PASSING);
    dns_fixture_report(&f, "web", "a", CHECK_CRITICAL);
    assert_string_equal(send_query("web.service.local", DNS_A),
                        "1 for 5s: protection mode: 2 registered, 0 passing, 1 served");
    dns_fixture_advance(&f, PROTECT_MS + 100);
    assert_string_equal(send_query("web.service.local", DNS_A), "2 for 5s: 2 registered, 0 served");
}

static void pick_honours_protection(void **state)
{
    struct publish_pick pick;
    struct err e;
    add("a", 10000, NULL, NULL);
    dns_fixture_advance(&f, 10100);
    assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web"}, &pick, &e), 0);
    assert_string_equal(pick.instance->spec->id, "a");
    dns_fixture_advance(&f, PROTECT_MS - 1000);
    policy.protect_threshold = 0; /* Disabling protection by a reload removes the lost instance. */
    dns_fixture_policy(&f, &policy, NULL, 0);
    dns_fixture_advance(&f, 100);
    assert_int_equal(publish_pick(f.publisher, &(struct pick_request){.service = "web"}, &pick, &e), ERR_NOTFOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(mass_expiry_triggers_protection, setup, teardown),
        cmocka_unit_test_setup_teardown(single_lost_instance_is_not_served, setup, teardown),
        cmocka_unit_test_setup_teardown(renewed_instance_uses_new_lease, setup, teardown),
        cmocka_unit_test_setup_teardown(unprotected_instances_expire, setup, teardown),
        cmocka_unit_test_setup_teardown(protection_deadline_limits_ttl, setup, teardown),
        cmocka_unit_test_setup_teardown(tags_follow_service_protection, setup, teardown),
        cmocka_unit_test_setup_teardown(drained_and_removed_instances_are_not_served, setup, teardown),
        cmocka_unit_test_setup_teardown(on_empty_applies_after_protection, setup, teardown),
        cmocka_unit_test_setup_teardown(pick_honours_protection, setup, teardown),
    };
    return cmocka_run_group_tests_name("guard", tests, NULL, NULL);
}
