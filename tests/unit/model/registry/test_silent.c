/* Tests what the registry reports about silent clients, how it treats replaced ones, and how long imported
 * instances and check tags outlast failures. The transcript tests/sim/registry/silent.txt has the timelines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "model/registry/host.h"
#include "model/registry/served.h"
#include "model/spec/attribute.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

#define SOON_SILENT "ttl=30s renew_timeout=10" /* Silent after 6 s. */
#define HEARD       "ttl=1h"
#define IMPORTED    "ttl=30s meta=consul-import=1 silent=probed check=tcp:// state=passing away=1s"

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

/* ── marking an instance as silent ── */

static void instance_is_marked_silent_at_60_percent_of_the_first_deadline(void **state)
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
        const char *section, *options, *result, *evidence;
    } rows[] = {
        {"", "", NULL, SILENT_PROBED},
        {"", "check=tcp://", "probe web a 0 passing", SILENT_CHECKED},
        {"check=tcp://", "", "probe web a 0 passing", SILENT_CHECKED},
        {"check=\"tcp:// tag=x\"", "", NULL, SILENT_UNPROBED},
        {"check=tcp://", "check=agent:health", "report web a passing ok check=1", SILENT_PROBED},
        {"", "check=agent:health", NULL, SILENT_UNPROBED},
        {"", "check=agent:udp:53", "report web a passing ok check=1", SILENT_UNPROBED},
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
        run("renew web a");
        assert_int_equal(instance("a")->spec->n_checks, n_checks);
    }
}

static void port_is_not_probed_if_the_checks_leave_no_room(void **state)
{
    enum { N = 32, LEN = CHECKS_TEXT_MAX / N };
    static char texts[N][LEN + 1];
    const char *checks[N];
    for (int k = 0; k < N; k++) {
        snprintf(texts[k], LEN + 1, "http://:80/%0*d tag=t%02d", LEN - (int)strlen("http://:80/ tag=t00"), 0, k);
        checks[k] = texts[k];
    }
    struct spec_input in = {.id = "a",
                            .address = "10.0.0.1",
                            .port = "80",
                            .lease_ms = 100000,
                            .holder = "a",
                            .keeper = "t@h1",
                            .checks = checks,
                            .n_checks = N};
    struct store_record rec = {.service = "web", .state = STATE_PASSING};
    assert_int_equal(spec_new(&in, &spec_default_limits, &rec.spec, NULL), 0);
    assert_int_equal(registry_restore(f.registry, &rec, f.now_ms, &f.effects), 0);
    spec_unref(rec.spec);
    effects_clear(&f.effects);
    run("at 61s");
    assert_true(instance("a")->has_passed);
    assert_string_equal(attribute_text(instance("a")->spec, ATTRIBUTE_SILENT), SILENT_UNPROBED);
}

/* ── hosts ── */

static void print_host(void *arg, const struct client_host *host)
{
    buf_printf(arg, "; %s %s %u", host->address, host->n_silent > 0 ? "silent" : "heard", host->n_instances);
}

/* Returns the counts of the hosts, followed by a report. */
static const char *hosts(void)
{
    struct silent_counts n = registry_silent_counts(f.registry);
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
    assert_string_equal(hosts(), "0 of 0; h1 heard 0");
    assert_string_equal(hosts(), "0 of 0");
}

static void host_that_loses_its_instances_counts_while_most_are_silent(void **state)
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
    assert_true(registry_silent_counts(f.registry).is_mass);
}

static void keeper_is_a_token_at_a_host(void **state)
{
    char token[KEEPER_MAX + 1];
    run("register web a 10.0.0.1 80 keeper=ci@example@h1");
    assert_string_equal(spec_keeper_token(instance("a")->spec, token), "ci@example");
    assert_string_equal(spec_keeper_host(instance("a")->spec), "h1");
}

/* ── staying and leaving ── */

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

static void silent_instance_outlasts_an_upgrade(void **state)
{
    run("restore web a 10.0.0.1 80 keeper=t@h1 silent=probed check=tcp:// state=passing away=1s " SOON_SILENT);
    registry_shorten(f.registry, "web", "a", 5000, f.now_ms, &f.effects);
    effects_clear(&f.effects);
    run("probe web a 0 passing");
    run("at 60s");
    assert_true(is_served("a"));
}

static void only_a_new_claim_of_the_same_endpoint_ends_the_stay(void **state)
{
    static const struct {
        const char *before, *after; /* Registered before the last renewal, and after the client fell silent. */
        const char *sender;
        bool stays;
    } rows[] = {
        {"10.0.0.9 9", "10.0.0.1 97", "10.0.0.1", false},
        {"10.0.0.9 9", "10.0.0.1 97", "10.0.0.9", true},
        {"10.0.0.9 9", "10.0.0.1 97 holder=x", "10.0.0.1", false},
        {"10.0.0.9 9", "10.0.0.1 97 holder=a", "10.0.0.1", true},
        {"10.0.0.9 9", "10.0.0.1 98", "10.0.0.1", true},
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

static void lease_is_extended_in_steps_until_another_client_claims_the_port(void **state)
{
    keep("a", 1, "ttl=5s");
    run("at 4s");
    run("probe web a 0 passing");
    run("at 36s");
    assert_true(is_served("a"));
    run("register db x 10.0.0.1 97 ttl=0 by=\"t 10.0.0.1 resp\"");
    run("at 46s");
    assert_false(is_served("a"));
}

static void portless_instance_yields_to_a_confirmed_one_while_most_are_silent(void **state)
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
    assert_int_equal(instance("a")->verdict.state, STATE_PASSING);
}

static void lost_instance_does_not_count_for_its_host(void **state)
{
    keep("a", 1, "ttl=10s");
    run("at 7s");
    run("probe web a 0 critical \"connection refused\"");
    run("store failing");
    run("at 30s");
    assert_int_equal(instance("a")->verdict.state, STATE_LOST);
    assert_string_equal(hosts(), "0 of 0; h1 heard 0");
}

/* ── holders ── */

static void replaced_client_cannot_disturb_its_successor(void **state)
{
    keep("a", 1, HEARD);
    run("register web a 10.0.0.1 97 holder=next");
    assert_non_null(strstr(run("drain web a holder=a"), ": ok"));
    assert_non_null(strstr(run("deregister web a holder=a"), ": ok"));
    assert_non_null(strstr(run("renew web a holder=a"), "BLOCKED"));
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

/* ── imported instances and check tags ── */

/* Fails the first check of instance "a" every 2 s until the time. */
static void fail_until(unsigned end_s, const char *how)
{
    while (f.now_ms < end_s * 1000) {
        run("at %ums", (unsigned)f.now_ms + 2000);
        run("probe web a 0 critical %s", how);
    }
}

static void last_imported_instance_leaves_only_if_its_open_port_closes(void **state)
{
    run("restore web a 10.0.0.1 80 " IMPORTED);
    fail_until(60, "\"connection refused\"");
    assert_true(is_served("a"));
    run("probe web a 0 passing");
    run("probe web a 0 passing");
    fail_until(120, "timeout");
    assert_true(is_served("a"));
    fail_until(122, "\"connection refused\"");
    assert_false(is_served("a"));
}

static void imported_instance_stays_beside_another_until_its_probe_fails(void **state)
{
    run("restore web a 10.0.0.1 80 " IMPORTED);
    run("register web b 10.0.0.2 80 ttl=0");
    run("at 100s");
    assert_true(is_served("a"));
    fail_until(106, "timeout");
    assert_false(is_served("a"));
}

static bool is_primary(const char *id)
{
    return spec_has_check_tag(instance(id)->spec, "primary");
}

static void start_two_with_a_role_check(void)
{
    restart();
    run("register web a 10.0.0.1 80 ttl=0 check=\"http://:80/ tag=primary\"");
    run("register web b 10.0.0.2 80 ttl=0 check=\"http://:80/ tag=primary\"");
    run("probe web a 0 passing");
}

static void sole_holder_keeps_its_tag_through_timeouts_but_not_for_ever(void **state)
{
    start_two_with_a_role_check();
    fail_until(26, "timeout");
    assert_true(is_primary("a"));
    fail_until(32, "timeout");
    assert_false(is_primary("a"));
}

static void holder_loses_its_tag_by_an_answer_or_to_one_that_works(void **state)
{
    start_two_with_a_role_check();
    fail_until(6, "\"HTTP 503\"");
    assert_false(is_primary("a"));

    start_two_with_a_role_check();
    fail_until(10, "timeout");
    run("probe web b 0 passing");
    run("at 10100ms");
    assert_false(is_primary("a"));

    start_two_with_a_role_check();
    run("probe web b 0 passing");
    run("probe web a 0 passing");
    fail_until(6, "timeout");
    assert_false(is_primary("a"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(instance_is_marked_silent_at_60_percent_of_the_first_deadline),
        TEST(port_is_probed_only_if_that_adds_evidence),
        TEST(port_is_not_probed_if_the_checks_leave_no_room),
        TEST(host_is_reported_while_a_client_is_silent_and_once_more),
        TEST(host_that_loses_its_instances_counts_while_most_are_silent),
        TEST(keeper_is_a_token_at_a_host),
        TEST(silent_instance_leaves_when_its_token_is_revoked),
        TEST(silent_instance_outlasts_an_upgrade),
        TEST(only_a_new_claim_of_the_same_endpoint_ends_the_stay),
        TEST(lease_is_extended_in_steps_until_another_client_claims_the_port),
        TEST(portless_instance_yields_to_a_confirmed_one_while_most_are_silent),
        TEST(failing_tag_check_does_not_cast_doubt_on_the_instance),
        TEST(lost_instance_does_not_count_for_its_host),
        TEST(replaced_client_cannot_disturb_its_successor),
        TEST(holder_outlasts_a_registration_of_the_same_endpoint),
        TEST(restart_ends_the_drain_of_a_client_but_not_of_an_operator),
        TEST(last_imported_instance_leaves_only_if_its_open_port_closes),
        TEST(imported_instance_stays_beside_another_until_its_probe_fails),
        TEST(sole_holder_keeps_its_tag_through_timeouts_but_not_for_ever),
        TEST(holder_loses_its_tag_by_an_answer_or_to_one_that_works),
    };
    return cmocka_run_group_tests_name("silent", tests, NULL, NULL);
}
