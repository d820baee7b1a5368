/* Tests what the registry reports about silent clients, how it treats replaced ones, and how patient it is with
 * failing checks. The transcripts silence*.txt in tests/sim/registry specify the timelines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "model/registry/health/fail_fast.h"
#include "model/registry/served.h"
#include "model/spec/attribute.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

#define SOON_SILENT "ttl=30s renew_timeout=10" /* Silent after 6 s. */
#define HEARD       "ttl=1h"
#define IMPORTED    "ttl=30s meta=consul-import=1 keeper=consul silent=probed check=tcp:// state=passing away=1s"

static struct registry_fixture f;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    registry_fixture_init(&f);
    return 0;
}

static int teardown(void **state)
{
    registry_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void restart(void)
{
    registry_fixture_fini(&f);
    registry_fixture_init(&f);
}

/* Runs a command of the fixture and returns its output. */
PRINTF_LIKE(1, 2) static const char *run(const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    buf_reset(&f.out);
    registry_fixture_command(&f, line);
    return buf_cstr(&f.out);
}

/* Registers an instance of "web", as the agent on a host does. The port is the code of the ID's first letter. */
static void keep(const char *id, unsigned host, const char *options)
{
    run("register web %s 10.0.0.%u %d holder=%s keeper=t@h%u %s", id, host, id[0], id, host, options);
}

static const struct instance *instance(const char *id)
{
    const struct instance *i = registry_find(f.registry, "web", id);
    assert_non_null(i);
    return i;
}

static bool is_served(const char *id)
{
    const struct instance *i = registry_find(f.registry, "web", id);
    return i != NULL && instance_is_served(i);
}

/* Returns how long failures of the instance's first check must last. */
static uint32_t patience_ms(const char *id, enum failure_kind kind)
{
    return instance_patience_ms(instance(id), &instance(id)->checks->specs[0], kind);
}

/* ── the beginning of a silence ── */

static void silence_begins_at_60_percent_of_the_first_deadline(void **state)
{
    keep("a", 1, "ttl=100s");
    keep("b", 1, "ttl=100s renew_timeout=200");
    keep("c", 1, "ttl=200s renew_timeout=100");
    keep("drained", 1, "ttl=100s");
    run("drain web drained");
    run("at 59900ms");
    assert_false(instance("a")->is_silent || instance("b")->is_silent || instance("c")->is_silent);
    run("at 60100ms");
    assert_true(instance("a")->is_silent && instance("b")->is_silent && instance("c")->is_silent);
    assert_false(instance("drained")->is_silent);
}

static void port_is_probed_only_if_that_adds_evidence(void **state)
{
    static const struct {
        const char *section, *options, *result, *evidence, *reason;
    } rows[] = {
        {"", "", NULL, SILENT_PROBED, "its port does not respond"},
        {"", "check=tcp://", "probe web a 0 passing", SILENT_CHECKED, "it stays while its checks pass"},
        {"check=tcp://", "", "probe web a 0 passing", SILENT_CHECKED, "it stays while its checks pass"},
        {"check=\"tcp:// tag=x\"", "", NULL, SILENT_UNPROBED, "the server cannot probe it"},
        {"check=tcp://", "check=agent:health", "report web a passing ok check=1", SILENT_PROBED, "its port"},
        {"", "check=agent:health", NULL, SILENT_UNPROBED, "the server cannot probe it"},
        {"", "check=agent:udp:53", "report web a passing ok check=1", SILENT_UNPROBED, "the server cannot probe it"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        restart();
        run("section web %s", rows[i].section);
        run("register web a 10.0.0.1 80 holder=a keeper=t@h1 " SOON_SILENT " %s", rows[i].options);
        size_t n_checks = instance("a")->spec->n_checks;
        if (rows[i].result != NULL)
            run("%s", rows[i].result);
        run("at 7s");
        assert_string_equal(attribute_text(instance("a")->spec, ATTRIBUTE_SILENT), rows[i].evidence);
        assert_non_null(strstr(instance_silence_reason(instance("a")), rows[i].reason));
        run("renew web a");
        assert_int_equal(instance("a")->spec->n_checks, n_checks);
    }
}

/* ── hosts ── */

static void print_host(void *arg, const char *host, bool is_silent, uint32_t n_instances)
{
    buf_printf(arg, "; %s %s %u", host, is_silent ? "silent" : "heard", n_instances);
}

/* Returns the counts of the hosts, followed by a report. */
static const char *hosts(void)
{
    struct silence_counts n = registry_silence_counts(f.registry);
    buf_reset(&f.out);
    buf_printf(&f.out, "%u of %u%s", n.n_silent, n.n_hosts, n.is_mass ? ", mass" : "");
    registry_report_hosts(f.registry, print_host, &f.out);
    return buf_cstr(&f.out);
}

static void host_is_reported_while_a_client_is_silent_and_once_more(void **state)
{
    assert_string_equal(hosts(), "0 of 0");
    keep("a", 1, SOON_SILENT);
    keep("b", 1, HEARD);
    assert_string_equal(hosts(), "0 of 1; h1 heard 2");
    assert_string_equal(hosts(), "0 of 1");
    run("at 7s");
    assert_string_equal(hosts(), "0 of 1; h1 silent 2");
    run("drain web b");
    assert_string_equal(hosts(), "1 of 1; h1 silent 1");
    run("renew web a");
    assert_string_equal(hosts(), "0 of 1; h1 heard 1");
    assert_string_equal(hosts(), "0 of 1");
    run("host 10.0.0.1");
    long live = heap_live();
    assert_string_equal(hosts(), "0 of 0; h1 heard 0");
    assert_int_equal(heap_live(), live - 1);
    assert_string_equal(hosts(), "0 of 0");
}

static void host_that_loses_its_instances_counts_until_the_mass_silence_ends(void **state)
{
    keep("a", 1, SOON_SILENT);
    keep("b", 2, SOON_SILENT);
    keep("c", 3, HEARD);
    hosts();
    run("at 7s");
    run("deregister web a");
    assert_string_equal(hosts(), "2 of 3, mass; h2 silent 1");
    run("deregister web c");
    assert_string_equal(hosts(), "2 of 2, mass; h2 silent 1; h3 heard 0");
    run("deregister web b");
    assert_string_equal(hosts(), "2 of 2; h1 heard 0; h2 heard 0");
    assert_string_equal(hosts(), "0 of 0");
    keep("a", 1, SOON_SILENT);
    keep("b", 2, SOON_SILENT);
    run("at 14s");
    assert_true(registry_silence_counts(f.registry).is_mass);
}

static void keeper_is_a_token_at_a_host(void **state)
{
    char token[KEEPER_MAX + 1];
    run("register web a 10.0.0.1 80 keeper=ci@example@h1");
    assert_string_equal(spec_keeper_token(instance("a")->spec, token), "ci@example");
    assert_string_equal(spec_keeper_host(instance("a")->spec), "h1");
}

/* ── staying and leaving ── */

static void assert_reason(const char *id, const char *reason)
{
    assert_string_equal(instance_silence_reason(instance(id)), reason);
}

static void reason_says_whether_the_instance_stays(void **state)
{
    keep("a", 1, SOON_SILENT);
    run("at 7s");
    assert_reason("a", "its client is silent, and its port does not respond; it is about to leave");
    run("probe web a 0 passing");
    assert_reason("a", "its client is silent; it stays because its port is open and it cannot be spared");
    run("register web b 10.0.0.2 80 ttl=0");
    assert_reason("a", "its client is silent; it is about to leave, because other instances can replace it");
    run("restore db c 10.0.0.3 80 ttl=30s keeper=t@h3 silent=probed check=tcp:// state=passing away=1s");
    assert_reason("a", "its client is silent; it stays because its port is open and most hosts are silent");
    run("probe web a 0 critical timeout");
    assert_reason("a",
                  "its client is silent, like most, and its port does not respond; it stays if nothing better is left");
}

static void failed_instances_count_against_sparing_a_silent_one(void **state)
{
    keep("a", 1, SOON_SILENT);
    run("register web b 10.0.0.2 80 ttl=0");
    run("register web c 10.0.0.3 80 ttl=0 check=\"ttl 1d\"");
    run("report web c passing");
    run("report web c critical");
    run("at 7s");
    run("probe web a 0 passing");
    run("at 45s");
    assert_true(is_served("a"));
}

static bool may_write(void *arg, const struct registrant *registrant, const char *service)
{
    assert_string_equal(registrant->name, "t");
    assert_string_equal(service, "web");
    return *(const bool *)arg;
}

static void silent_instance_leaves_when_its_token_is_revoked(void **state)
{
    bool is_allowed = true;
    registry_set_rights(f.registry, may_write, &is_allowed);
    keep("a", 1, "ttl=10s");
    run("at 7s");
    run("probe web a 0 passing");
    run("at 21s");
    assert_true(is_served("a"));
    is_allowed = false;
    run("at 31s");
    assert_false(is_served("a"));
}

static void only_a_new_claim_of_the_same_endpoint_ends_the_stay(void **state)
{
    static const struct {
        const char *before, *after; /* Registered before the last renewal, and during the silence. */
        const char *sender;
        bool stays;
    } rows[] = {
        {"10.0.0.9 9", "10.0.0.1 97", "10.0.0.1", false},
        {"10.0.0.9 9", "10.0.0.1 97", "10.0.0.9", true},
        {"10.0.0.9 9", "10.0.0.1 97 holder=x", "10.0.0.1", false},
        {"10.0.0.9 9", "10.0.0.1 97 holder=a", "10.0.0.1", true},
        {"10.0.0.9 9", "10.0.0.1 98", "10.0.0.1", true},
        {"10.0.0.9 9", "10.0.0.1 4193", "10.0.0.1", true},
        {"10.0.0.9 9", "10.0.0.2 97", "10.0.0.2", true},
        {"10.0.0.1 97", "10.0.0.1 97 weight=2", "10.0.0.1", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        restart();
        keep("a", 1, "ttl=10s");
        run("at 1s");
        run("register db x %s ttl=0", rows[i].before);
        run("renew web a");
        run("at 8s");
        run("probe web a 0 passing");
        run("at 25s");
        run("register db x %s ttl=0 by=\"t %s resp\"", rows[i].after, rows[i].sender);
        run("at 45s");
        if (is_served("a") != rows[i].stays)
            fail_msg("row %zu", i);
    }
}

static void unreachable_instance_stays_unless_another_node_confirms_one(void **state)
{
    static const struct {
        const char *other;
        bool stays;
    } rows[] = {
        {"silent=probed check=tcp:// state=passing", false},
        {"silent=probed check=tcp:// state=warning", true},
        {"silent=unprobed state=passing", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        restart();
        run("shared");
        run("resume");
        run("replicate web b 10.0.0.2 80 owner=north ttl=30s keeper=t@h2 %s", rows[i].other);
        keep("a", 1, SOON_SILENT);
        run("at 7s");
        run("probe web a 0 critical timeout");
        run("at 45s");
        if (is_served("a") != rows[i].stays)
            fail_msg("row %zu", i);
    }
}

static void other_cluster_is_better_than_an_unconfirmed_instance(void **state)
{
    f.policy.failover[0] = 1;
    run("options slice=1000");
    keep("a", 1, SOON_SILENT);
    keep("b", 2, SOON_SILENT);
    run("at 7s");
    run("probe web a 0 critical timeout");
    run("at 45s");
    assert_false(is_served("a"));
    assert_true(is_served("b")); /* It still waits for its first probe. */
}

static void lease_is_extended_in_steps_until_another_client_claims_the_port(void **state)
{
    keep("a", 1, "ttl=5s");
    run("at 4s");
    run("probe web a 0 passing");
    assert_non_null(strstr(run("at 36s"), "lease of web/a ends at 45."));
    run("register db x 10.0.0.1 97 ttl=0 by=\"t 10.0.0.1 resp\"");
    run("at 46s");
    assert_false(is_served("a"));
}

static void portless_instance_yields_to_a_confirmed_one_in_a_mass_silence(void **state)
{
    run("register web a 10.0.0.1 0 holder=a keeper=t@h1 " SOON_SILENT);
    keep("b", 2, SOON_SILENT);
    run("at 7s");
    run("probe web b 0 passing");
    run("at 45s");
    assert_false(is_served("a"));
    assert_true(is_served("b"));
}

static void failing_tag_check_does_not_cast_doubt_on_the_instance(void **state)
{
    keep("a", 1, SOON_SILENT " check=\"http://:80/ tag=primary\"");
    run("at 7s");
    run("probe web a 0 critical");
    assert_int_equal(instance("a")->state, STATE_PASSING);
    assert_int_equal(patience_ms("a", FAILURE_ERROR), 0);
}

static void lost_instance_does_not_count_for_its_host(void **state)
{
    run("section web protect=50 time=1h");
    keep("a", 1, "ttl=10s");
    run("at 7s");
    run("probe web a 0 critical \"connection refused\"");
    run("at 30s");
    assert_int_equal(instance("a")->state, STATE_LOST);
    assert_string_equal(hosts(), "0 of 0; h1 heard 0");
}

/* ── holders ── */

static void replaced_client_cannot_disturb_its_successor(void **state)
{
    keep("a", 1, HEARD);
    run("register web a 10.0.0.1 97 holder=next");
    assert_non_null(strstr(run("drain web a holder=a"), ": ok"));
    assert_non_null(strstr(run("deregister web a holder=a"), ": ok"));
    assert_non_null(strstr(run("renew web a holder=a"), "another client has registered the id"));
    assert_true(is_served("a"));
}

static void holder_outlasts_a_registration_of_the_same_endpoint(void **state)
{
    keep("a", 1, HEARD);
    run("register web a 10.0.0.1 97 weight=2");
    assert_string_equal(attribute_text(instance("a")->spec, ATTRIBUTE_HOLDER), "a");
    run("register web a 10.0.0.1 98");
    assert_null(attribute_text(instance("a")->spec, ATTRIBUTE_HOLDER));
}

static void restart_ends_the_drain_of_a_client_but_not_of_an_operator(void **state)
{
    keep("a", 1, HEARD);
    assert_null(strstr(run("drain web a holder=a"), "safe in")); /* Clients have nowhere else to go. */
    keep("a", 1, HEARD);
    assert_true(is_served("a"));
    assert_non_null(strstr(run("drain web a"), "safe in"));
    run("drain web a holder=a");
    keep("a", 1, HEARD);
    assert_false(is_served("a"));
    run("undrain web a");
    keep("b", 2, HEARD " check=tcp://");
    assert_non_null(strstr(run("drain web a holder=a"), "safe in")); /* The other instance is about to start. */
}

/* ── patience ── */

static void last_imported_instance_leaves_only_if_its_open_port_closes(void **state)
{
    run("restore web a 10.0.0.1 80 " IMPORTED);
    assert_reason("a", SILENT_CONSUL_REASON);
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), UINT32_MAX);
    run("probe web a 0 passing");
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), CHECK_PATIENCE_MS);
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), UINT32_MAX);
    run("register web b 10.0.0.2 80 ttl=0");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
    run("at 100s");
    assert_true(is_served("a")); /* Although the service could spare it. */
}

static void timeouts_are_excused_only_in_a_mass_silence(void **state)
{
    keep("a", 1, SOON_SILENT);
    run("at 7s");
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), UINT32_MAX); /* The port was never open. */
    run("probe web a 0 passing");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), CHECK_PATIENCE_MS);
    run("restore db c 10.0.0.3 80 ttl=30s keeper=t@h3 silent=probed check=tcp:// state=passing away=1s");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), UINT32_MAX);
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), CHECK_PATIENCE_MS);
    run("register web b 10.0.0.2 80 ttl=0");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
}

static void last_instance_with_a_tag_gets_the_full_timeout(void **state)
{
    run("register web a 10.0.0.1 80 ttl=0 check=tcp:// tag=\"no name\" tag=Blue");
    run("register web b 10.0.0.2 80 ttl=0 tag=green");
    const struct check_spec *check = &instance("a")->checks->specs[0];
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0); /* It is not served yet. */
    assert_int_equal(instance_retry_timeout_ms(instance("a"), check), CHECK_DEFAULT_TIMEOUT_MS);
    run("probe web a 0 passing");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), CHECK_DEFAULT_TIMEOUT_MS);
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), 0);
    assert_int_equal(instance_retry_timeout_ms(instance("a"), check), CHECK_DEFAULT_TIMEOUT_MS);
    run("register web c 10.0.0.3 80 ttl=0 tag=green tag=blue");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
    assert_int_equal(instance_retry_timeout_ms(instance("a"), check), CHECK_SHORT_TIMEOUT_MS);
    run("register web d 10.0.0.4 80 ttl=0");
    run("store holding");
    run("drain web c");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), CHECK_DEFAULT_TIMEOUT_MS);
    run("drain web b");
    assert_int_equal(patience_ms("a", FAILURE_ERROR), CHECK_PATIENCE_MS);
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), 0);
    run("drain web d");
    assert_int_equal(patience_ms("a", FAILURE_REFUSED), CHECK_PATIENCE_MS);
}

static void failed_instances_reduce_the_margin_unless_a_refusal_can_fail_over(void **state)
{
    run("register web a 10.0.0.1 80 ttl=0 check=tcp://");
    run("probe web a 0 passing");
    assert_false(instance_may_fail_fast(instance("a"), FAILURE_REFUSED));
    f.policy.failover[0] = 1;
    run("options slice=1000");
    assert_true(instance_may_fail_fast(instance("a"), FAILURE_REFUSED));
    run("register web b 10.0.0.2 80 ttl=0");
    run("register web c 10.0.0.3 80 ttl=0 check=\"ttl 1d\"");
    assert_true(instance_may_fail_fast(instance("a"), FAILURE_TIMEOUT));
    run("report web c passing");
    run("report web c critical");
    assert_false(instance_may_fail_fast(instance("a"), FAILURE_TIMEOUT));
    assert_true(instance_may_store_failure(instance("c"), FAILURE_TIMEOUT));
}

static void instance_has_failed_fast_if_all_its_failed_health_checks_have(void **state)
{
    enum failure_kind kind = FAILURE_NONE;
    run("register web a 10.0.0.1 80 ttl=0 check=\"http://:80/ tag=x\" check=tcp:// check=\"tcp://:81 fall=1\"");
    run("register web b 10.0.0.2 80 ttl=0");
    run("probe web a 0 critical");
    run("probe web a 1 passing");
    run("probe web a 2 passing");
    assert_false(instance_has_failed_fast(instance("a"), f.now_ms, &kind));
    for (int i = 1; i <= 3; i++) {
        run("at %ds", 3 * i);
        run("probe web a 1 critical timeout");
    }
    assert_true(instance_has_failed_fast(instance("a"), f.now_ms, &kind));
    assert_int_equal(kind, FAILURE_TIMEOUT);
    run("probe web a 1 critical \"connection refused\"");
    assert_true(instance_has_failed_fast(instance("a"), f.now_ms, &kind));
    assert_int_equal(kind, FAILURE_REFUSED);
    run("probe web a 2 critical");
    assert_false(instance_has_failed_fast(instance("a"), f.now_ms, &kind));
}

static void pending_write_that_keeps_a_tag_leaves_its_holder_a_substitute(void **state)
{
    static const char *const tags[] = {"tag=blue", "check=\"http://:81/ tag=blue\""};
    for (size_t i = 0; i < ARRAY_LEN(tags); i++) {
        restart();
        run("register web a 10.0.0.1 80 ttl=0 check=tcp:// tag=blue");
        run("register web b 10.0.0.2 80 ttl=0 check=\"http://:80/ tag=x\" %s", tags[i]);
        run("probe web a 0 passing");
        run("probe web b 1 passing");
        run("store holding");
        run("probe web b 0 passing");
        assert_int_equal(f.n_ops, 1);
        assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
    }
}

static void tag_check_waits_only_for_a_timeout_of_the_last_holder(void **state)
{
    run("register web a 10.0.0.1 80 ttl=0 check=\"http://:80/ tag=primary\"");
    run("register web b 10.0.0.2 80 ttl=0 check=\"http://:80/ tag=primary fall=1\"");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
    run("probe web a 0 passing");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), CHECK_DEFAULT_TIMEOUT_MS);
    assert_int_equal(patience_ms("a", FAILURE_ERROR), 0);
    run("probe web b 0 passing");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), 0);
    run("store holding");
    run("probe web b 0 critical");
    assert_int_equal(patience_ms("a", FAILURE_TIMEOUT), CHECK_DEFAULT_TIMEOUT_MS);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(silence_begins_at_60_percent_of_the_first_deadline),
        TEST(port_is_probed_only_if_that_adds_evidence),
        TEST(host_is_reported_while_a_client_is_silent_and_once_more),
        TEST(host_that_loses_its_instances_counts_until_the_mass_silence_ends),
        TEST(keeper_is_a_token_at_a_host),
        TEST(reason_says_whether_the_instance_stays),
        TEST(failed_instances_count_against_sparing_a_silent_one),
        TEST(silent_instance_leaves_when_its_token_is_revoked),
        TEST(only_a_new_claim_of_the_same_endpoint_ends_the_stay),
        TEST(unreachable_instance_stays_unless_another_node_confirms_one),
        TEST(other_cluster_is_better_than_an_unconfirmed_instance),
        TEST(lease_is_extended_in_steps_until_another_client_claims_the_port),
        TEST(portless_instance_yields_to_a_confirmed_one_in_a_mass_silence),
        TEST(failing_tag_check_does_not_cast_doubt_on_the_instance),
        TEST(lost_instance_does_not_count_for_its_host),
        TEST(replaced_client_cannot_disturb_its_successor),
        TEST(holder_outlasts_a_registration_of_the_same_endpoint),
        TEST(restart_ends_the_drain_of_a_client_but_not_of_an_operator),
        TEST(last_imported_instance_leaves_only_if_its_open_port_closes),
        TEST(timeouts_are_excused_only_in_a_mass_silence),
        TEST(last_instance_with_a_tag_gets_the_full_timeout),
        TEST(failed_instances_reduce_the_margin_unless_a_refusal_can_fail_over),
        TEST(instance_has_failed_fast_if_all_its_failed_health_checks_have),
        TEST(pending_write_that_keeps_a_tag_leaves_its_holder_a_substitute),
        TEST(tag_check_waits_only_for_a_timeout_of_the_last_holder),
    };
    return cmocka_run_group_tests_name("silence", tests, NULL, NULL);
}
