/* Tests what the inventory makes of its sources' instances and of the results of their checks, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>
#include <string.h>

#include "agent/inventory.h"
#include "tests/lib/c/sample_result.h"

struct fixture {
    struct inventory *inventory;
    struct source *source;
    struct manifest *manifest;
    uint64_t now_ms;
};

static unsigned n_status_changes;

static void count_status(const char *service, const struct instance_spec *registered, size_t check,
                         const struct check_state *state)
{
    n_status_changes++;
}

static void note_rejection(const struct source_instance *instance, const char *reason)
{
    function_called();
}

static const struct inventory_options options = {
    .host_name = "app1", .on_status = count_status, .on_rejected = note_rejection};

static int setup(void **state)
{
    static struct fixture f;
    f = (struct fixture){.now_ms = 1000};
    n_status_changes = 0;
    f.inventory = inventory_new(&options, f.now_ms);
    f.source = inventory_add_source(f.inventory);
    inventory_set_address(f.inventory, "10.0.0.1", "");
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    manifest_free(f->manifest);
    inventory_free(f->inventory);
    return 0;
}

/* Puts the instance "a" of the service "web", with the other members of `in`. `check` may be NULL. */
static int put(struct source *s, const char *key, const char *address, const char *check, struct source_instance in)
{
    const struct spec_input input = {
        .id = "a", .address = address, .port = "80", .checks = &check, .n_checks = check != NULL};
    struct err e;
    assert_int_equal(spec_new(&input, &spec_default_limits, &in.spec, &e), 0);
    in.service = "web";
    if (in.origin == NULL)
        in.origin = "container c";
    int rc = source_put(s, key, &in, 1, &e);
    spec_unref(in.spec);
    return rc;
}

static const struct source_instance plain = {.service = NULL};

static const struct manifest *manifest(struct fixture *f)
{
    manifest_free(f->manifest);
    f->manifest = inventory_manifest(f->inventory);
    assert_false(inventory_has_changed(f->inventory));
    return f->manifest;
}

static const struct manifest_item *only_item(struct fixture *f)
{
    assert_int_equal(manifest(f)->n, 1);
    return &f->manifest->items[0];
}

/* Advances the time to the next probe, and returns it. */
static struct probe_job next_probe(struct fixture *f)
{
    struct inventory_probe p;
    for (uint64_t end_ms = f->now_ms + 60000; !inventory_due(f->inventory, f->now_ms, &p); f->now_ms += 10)
        assert_true(f->now_ms < end_ms);
    return p.job;
}

static void run_probe(struct fixture *f, enum check_status status, const char *output)
{
    uint64_t probe = next_probe(f).probe;
    const struct probe_result result = sample_result(status, output);
    inventory_done(f->inventory, probe, &result, f->now_ms);
}

static void confined_checks_reach_only_the_instance(void **state)
{
    static const struct {
        const char *address, *check_address, *check;
        bool is_allowed;
    } rows[] = {
        {"10.0.0.2", NULL, "http://:80/", true},
        {"10.0.0.2", NULL, "tcp://10.0.0.2:81", true},
        {SOURCE_HOST_ADDRESS, NULL, "tcp://:80", true},
        {"db.example.com", "172.17.0.2", "tcp://172.17.0.2:80", true},
        {"db.example.com", NULL, "tcp://:80", false},
        {"10.0.0.2", "172.17.0.2", "tcp://10.0.0.2:80", false},
        {"10.0.0.2", NULL, "tcp://localhost:80", false},
        {"10.0.0.2", NULL, "http://:80/ redirects=1", false},
        {"10.0.0.2", NULL, "http://:80/ mode=consul", false}, /* Consul follows redirects. */
        {"10.0.0.2", NULL, "script:x", false},
        {"10.0.0.2", NULL, "ttl 1s", false},
        {"10.0.0.2", NULL, "agent:x", false},
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct source_instance in = {.is_confined = true, .check_address = rows[i].check_address};
        assert_int_equal(put(f->source, "k", rows[i].address, rows[i].check, in), rows[i].is_allowed ? 0 : ERR_BADARG);
    }
    assert_string_equal(only_item(f)->spec->more->checks[0].text, "agent:tcp://172.17.0.2:80");
}

static void checks_go_to_the_check_address(void **state)
{
    struct fixture *f = *state;
    char address[ADDRESS_TEXT_MAX];
    const struct source_instance in = {.check_address = "172.17.0.2"};
    assert_int_equal(put(f->source, "k", SOURCE_HOST_ADDRESS, "grpc:///shop", in), 0);
    struct probe_job job = next_probe(f);
    assert_string_equal(spec_address(job.spec, address), "172.17.0.2");
    assert_int_equal(job.spec->port, 80);
    assert_string_equal(spec_address(only_item(f)->spec, address), "10.0.0.1");
    assert_int_equal(only_item(f)->spec->port, 80);
    assert_string_equal(only_item(f)->spec->more->checks[0].text, "agent:grpc:///shop");
}

static void an_initial_status_is_left_to_the_server(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://[::1]:80 initial=passing", plain), 0);
    assert_string_equal(only_item(f)->spec->more->checks[0].text, "agent:tcp://[::1]:80 initial=passing");
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_NONE);
    assert_true(only_item(f)->awaits_result);
    run_probe(f, CHECK_PASSING, "connected");
    assert_true(inventory_has_changed(f->inventory));
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_PASSING);
    assert_false(only_item(f)->awaits_result);
}

static void results_outlast_a_put_and_only_news_are_changes(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80 fall=2", plain), 0);
    run_probe(f, CHECK_PASSING, "connected");
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80 fall=2", plain), 0);
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_PASSING);
    run_probe(f, CHECK_PASSING, "connected");
    assert_false(inventory_has_changed(f->inventory));
    run_probe(f, CHECK_CRITICAL, "refused");
    assert_true(inventory_has_changed(f->inventory));
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_PASSING);
    assert_string_equal(only_item(f)->reports[0].output, "refused");
    run_probe(f, CHECK_CRITICAL, "refused");
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_CRITICAL);
    assert_int_equal(n_status_changes, 2);
}

static void a_removed_instance_is_not_probed(void **state)
{
    struct fixture *f = *state;
    struct inventory_probe p;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80", plain), 0);
    uint64_t probe = next_probe(f).probe;
    source_remove(f->source, "k");
    inventory_done(f->inventory, probe, &(struct probe_result){.status = CHECK_PASSING, .summary = ""}, f->now_ms);
    assert_false(inventory_due(f->inventory, f->now_ms + 60000, &p));
    assert_int_equal(inventory_next_ms(f->inventory), UINT64_MAX);
    assert_int_equal(manifest(f)->n, 0);
}

static void health_that_becomes_unknown_is_critical(void **state)
{
    struct fixture *f = *state;
    struct source_instance in = {.has_health = true};
    assert_int_equal(put(f->source, "k", "10.0.0.2", "ttl 1m", in), 0);
    assert_true(only_item(f)->awaits_result);
    assert_int_equal(only_item(f)->reports[1].stated.status, CHECK_NONE);
    in.health = CHECK_PASSING;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "ttl 1m", in), 0);
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_NONE);
    assert_int_equal(only_item(f)->reports[1].stated.status, CHECK_PASSING);
    assert_false(only_item(f)->awaits_result);
    in.health = CHECK_NONE;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "ttl 1m", in), 0);
    assert_int_equal(only_item(f)->reports[1].stated.status, CHECK_CRITICAL);
}

static void the_source_text_is_printable(void **state)
{
    struct fixture *f = *state;
    const struct source_instance in = {.origin = "file \xc3\xa4~\x7f\n.json", .is_draining = true, .is_starting = true};
    assert_int_equal(put(f->source, "k", "10.0.0.2", NULL, in), 0);
    assert_true(only_item(f)->is_draining);
    assert_true(only_item(f)->is_starting);
    assert_string_equal(attribute_text(only_item(f)->spec, ATTRIBUTE_SOURCE), "file ??~??.json on app1");
}

static void a_listing_removes_and_moves_only_its_own_instances(void **state)
{
    struct fixture *f = *state;
    struct source *other = inventory_add_source(f->inventory);
    assert_int_equal(put(f->source, "k", "10.0.0.2", NULL, plain), 0);
    source_begin_listing(f->source);
    assert_int_equal(put(other, "k", "10.0.0.2", NULL, plain), ERR_BLOCKED);
    assert_int_equal(put(f->source, "moved", "10.0.0.2", NULL, plain), 0);
    source_end_listing(f->source);
    assert_false(manifest(f)->is_complete);
    source_end_listing(f->source);
    assert_false(inventory_has_changed(f->inventory));
    source_end_listing(other);
    assert_true(inventory_has_changed(f->inventory));
    assert_true(manifest(f)->is_complete);
    assert_int_equal(f->manifest->n, 1);
    source_begin_listing(f->source);
    source_end_listing(f->source);
    assert_int_equal(manifest(f)->n, 0);
}

static void a_crash_is_listed_until_the_instance_returns(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", NULL, plain), 0);
    uint64_t key = spec_key("web", manifest(f)->items[0].spec->id);
    source_remove_crashed(f->source, "k");
    source_remove_crashed(f->source, "unknown");
    assert_int_equal(manifest(f)->n, 0);
    assert_true(manifest_crashes_contain(&f->manifest->crashes, key));
    const struct manifest_crash *crash = &manifest(f)->crashes.ring[0];
    assert_int_equal(spec_key(crash->service, crash->spec->id), key);
    assert_int_equal(put(f->source, "k", "10.0.0.2", NULL, plain), 0);
    assert_false(manifest_crashes_contain(&manifest(f)->crashes, key));
}

static void only_the_oldest_crash_is_forgotten(void **state)
{
    struct manifest_crashes crashes = {.n_added = 0};
    struct instance_spec *spec;
    char service[16];
    const struct spec_input input = {.id = "a", .address = "10.0.0.1", .port = "80"};
    assert_int_equal(spec_new(&input, &spec_default_limits, &spec, NULL), 0);
    for (int i = 0; i <= MANIFEST_CRASHES_MAX; i++) {
        snprintf(service, sizeof(service), "s%d", i);
        manifest_crashes_add(&crashes, service, spec);
    }
    for (int i = 0; i <= MANIFEST_CRASHES_MAX; i++) {
        snprintf(service, sizeof(service), "s%d", i);
        assert_int_equal(manifest_crashes_contain(&crashes, spec_key(service, "a")), i > 0);
    }
    manifest_crashes_fini(&crashes);
    spec_unref(spec);
}

/* The suffix must not change between versions, or an upgrade would replace every instance. */
static void ids_follow_the_address_of_the_host(void **state)
{
    struct fixture *f = *state;
    char address[ADDRESS_TEXT_MAX];
    assert_int_equal(put(f->source, "k", SOURCE_HOST_ADDRESS, NULL, plain), 0);
    assert_string_equal(only_item(f)->spec->id, "a-yk8rdsax");
    inventory_set_address(f->inventory, "10.0.0.9", "");
    assert_string_not_equal(only_item(f)->spec->id, "a-yk8rdsax");
    assert_string_equal(spec_address(only_item(f)->spec, address), "10.0.0.9");
}

static void errors_are_reported_before_and_after_the_address_is_known(void **state)
{
    const struct source_instance bad = {.check_address = "not an address"};
    struct inventory *v = inventory_new(&options, 0);
    struct source *s = inventory_add_source(v);
    assert_int_equal(put(s, "k", SOURCE_HOST_ADDRESS, "tcp://:80", bad), ERR_BADARG);
    assert_int_equal(put(s, "k", SOURCE_HOST_ADDRESS, "tcp://:80", plain), 0);
    assert_int_equal(inventory_next_ms(v), UINT64_MAX);
    expect_function_call(note_rejection);
    inventory_set_address(v, "not an address", "");
    inventory_free(v);
}

static void a_failure_is_reported_with_its_kind_and_duration(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80", plain), 0);
    unsigned failing_s = 0;
    run_probe(f, CHECK_CRITICAL, "connection refused");
    while (failing_s < 10) {
        manifest(f);
        run_probe(f, CHECK_CRITICAL, "connection refused");
        bool has_changed = inventory_has_changed(f->inventory);
        const struct check_report *report = &only_item(f)->reports[0].stated;
        assert_int_equal(report->failure, FAILURE_REFUSED);
        assert_int_equal(report->public_len, strlen("connection refused"));
        assert_true(report->is_provisional);
        assert_int_equal(has_changed, report->failing_s != failing_s);
        assert_true(f->now_ms < 60000);
        failing_s = report->failing_s;
    }
}

static void a_recovering_check_reports_its_latest_failure(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80 fall=1 rise=3", plain), 0);
    run_probe(f, CHECK_PASSING, "connected");
    run_probe(f, CHECK_CRITICAL, "connection refused");
    run_probe(f, CHECK_PASSING, "connected");
    assert_int_equal(only_item(f)->reports[0].stated.failure, FAILURE_REFUSED);
    assert_false(only_item(f)->reports[0].stated.is_provisional);
}

static void a_rate_limited_tag_check_reports_a_provisional_warning(void **state)
{
    struct fixture *f = *state;
    const struct probe_result limited = {.status = CHECK_WARNING, .is_rate_limited = true, .summary = "HTTP 429"};
    assert_int_equal(put(f->source, "k", "10.0.0.2", "http://:80/ tag=primary", plain), 0);
    run_probe(f, CHECK_PASSING, "HTTP 200");
    uint64_t probe = next_probe(f).probe;
    inventory_done(f->inventory, probe, &limited, f->now_ms);
    assert_int_equal(only_item(f)->reports[0].stated.status, CHECK_WARNING);
    assert_true(only_item(f)->reports[0].stated.is_provisional);
}

static void a_result_does_not_stand_in_for_the_health_of_the_source(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(put(f->source, "k", "10.0.0.2", "tcp://:80", (struct source_instance){.has_health = true}), 0);
    run_probe(f, CHECK_PASSING, "connected");
    assert_int_equal(only_item(f)->reports[0].stated.failure, FAILURE_NONE);
    assert_true(only_item(f)->awaits_result);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(confined_checks_reach_only_the_instance),
        TEST(checks_go_to_the_check_address),
        TEST(an_initial_status_is_left_to_the_server),
        TEST(results_outlast_a_put_and_only_news_are_changes),
        TEST(a_removed_instance_is_not_probed),
        TEST(health_that_becomes_unknown_is_critical),
        TEST(the_source_text_is_printable),
        TEST(a_listing_removes_and_moves_only_its_own_instances),
        TEST(a_crash_is_listed_until_the_instance_returns),
        cmocka_unit_test(only_the_oldest_crash_is_forgotten),
        TEST(ids_follow_the_address_of_the_host),
        cmocka_unit_test(errors_are_reported_before_and_after_the_address_is_known),
        TEST(a_failure_is_reported_with_its_kind_and_duration),
        TEST(a_recovering_check_reports_its_latest_failure),
        TEST(a_rate_limited_tag_check_reports_a_provisional_warning),
        TEST(a_result_does_not_stand_in_for_the_health_of_the_source),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
