/* Tests the export of instances to etcd: the key and value formats, and how the keys follow instance changes, a change
 * of the writing node and etcd outages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "control/sync/export.h"
#include "tests/lib/c/registry_fixture.h"
#include "tests/lib/fakes/etcd_model.h"

#define TTL_S   60
#define WRITERS 2
#define SEEDS   40

struct writer {
    struct vtimer tick;
    struct etcd *etcd;
    struct export *export;
    bool is_writer;
    char last_report[256];
};

static struct fixture {
    struct vtime time;
    struct registry_fixture world;
    struct etcd_model *etcd;
    struct etcd *other; /* The etcd connection of an unrelated program. */
    struct writer writers[WRITERS];
    struct import_source *sources;
    size_t n_sources;
} fixture;

/* ── fixture ── */

static void on_change(const struct registry_change *change)
{
    for (size_t i = 0; i < WRITERS; i++) {
        export_change(fixture.writers[i].export, change);
        vtimer_arm(&fixture.writers[i].tick, 0);
    }
}

static void on_report(void *arg, const char *reason)
{
    struct writer *w = arg;
    (void)snprintf(w->last_report, sizeof(w->last_report), "%s", reason != NULL ? reason : "well");
}

static void on_wake(void *arg)
{
    vtimer_arm(&((struct writer *)arg)->tick, 0);
}

static void on_tick(struct vtimer *t)
{
    struct writer *w = CONTAINER_OF(t, struct writer, tick);
    uint64_t now_ms = fixture.time.now_us / 1000;
    export_tick(w->export, w->is_writer, now_ms);
    uint64_t next_ms = export_next_ms(w->export);
    if (next_ms != UINT64_MAX && !vtimer_is_armed(&w->tick))
        vtimer_arm(&w->tick, next_ms > now_ms ? (next_ms - now_ms) * 1000 : 1000);
}

static void run(uint64_t ms)
{
    uint64_t end_us = fixture.time.now_us + ms * 1000;
    while (vtime_step(&fixture.time, end_us))
        ;
}

static void set_writer(size_t writer, bool is_writer)
{
    fixture.writers[writer].is_writer = is_writer;
    vtimer_arm(&fixture.writers[writer].tick, 0);
}

static void add_sources(const char *form, const char *where)
{
    struct dns_name domain;
    struct config_import c = {.form = strcmp(form, "skydns") == 0      ? IMPORT_SKYDNS
                                      : strcmp(form, "endpoints") == 0 ? IMPORT_ENDPOINTS
                                                                       : IMPORT_PLAIN,
                              .is_names = where[0] == '='};
    (void)snprintf(c.keys, sizeof(c.keys), "%s", where + c.is_names);
    assert_int_equal(dns_name_parse("service.local", &domain, NULL), 0);
    free(fixture.sources);
    fixture.sources = import_sources(&c, 1, &domain, 1, &fixture.n_sources);
}

static void start(uint64_t seed, const char *form, const char *where)
{
    fixture = (struct fixture){.n_sources = 0};
    add_sources(form, where);
    registry_fixture_init(&fixture.world);
    fixture.world.change = on_change;
    vtime_init(&fixture.time);
    fixture.etcd = etcd_model_new(&fixture.time, 3, seed);
    fixture.other = etcd_model_connect(fixture.etcd, NULL);
    for (size_t i = 0; i < WRITERS; i++) {
        struct writer *w = &fixture.writers[i];
        const struct export_sink sink = {.arg = w, .report = on_report, .wake = on_wake};
        const struct export_options o = {
            .sources = fixture.sources, .n_sources = fixture.n_sources, .ttl_s = TTL_S, .seed = seed};
        vtimer_init(&w->tick, &fixture.time, NULL, on_tick);
        w->etcd = etcd_model_connect(fixture.etcd, NULL);
        w->export = export_new(&o, &sink, fixture.world.registry, w->etcd);
        export_show_text(w->export, true);
    }
    set_writer(0, true);
}

static void stop(void)
{
    for (size_t i = 0; i < WRITERS; i++) {
        etcd_model_shutdown(
            fixture.writers[i].etcd); /* This completes pending calls, so it must precede export_free(). */
        vtimer_disarm(&fixture.writers[i].tick);
        export_free(fixture.writers[i].export);
        etcd_model_disconnect(fixture.writers[i].etcd);
    }
    etcd_model_shutdown(fixture.other);
    etcd_model_disconnect(fixture.other);
    etcd_model_free(fixture.etcd);
    registry_fixture_fini(&fixture.world);
    vtime_fini(&fixture.time);
    free(fixture.sources);
    fixture.sources = NULL;
}

static int setup(void **state)
{
    (void)state;
    start(1, "plain", "/svc");
    run(100);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    stop();
    return 0;
}

static void command(const char *line)
{
    registry_fixture_command(&fixture.world, line);
    run(10);
}

static void on_written(void *arg, int code, const char *reason, const struct etcd_txn_result *r)
{
    (void)arg, (void)reason, (void)r;
    assert_int_equal(code, 0);
}

static void on_granted(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    (void)reason, (void)ttl_s;
    assert_int_equal(code, 0);
    *(int64_t *)arg = lease;
}

/* Writes a key as an unrelated etcd client. Deletes the key if `value` is NULL. */
static void put_with_lease(const char *key, const char *value, int64_t lease)
{
    const struct etcd_op op = {.type = value != NULL ? ETCD_PUT : ETCD_DELETE,
                               .key = key,
                               .key_len = strlen(key),
                               .value = value,
                               .value_len = value != NULL ? strlen(value) : 0,
                               .lease = lease};
    fixture.other->vtable->txn(fixture.other, &(struct etcd_txn){.then = &op, .n_then = 1}, 1000, on_written, NULL);
    run(5);
}

static void put(const char *key, const char *value)
{
    put_with_lease(key, value, 0);
}

/* Returns all keys and values in etcd, formatted as "/svc/web/rollcall-a=10.0.0.1:80 ...". */
static const char *etcd_contents(void)
{
    static char out[65536];
    const struct etcd_store *s = etcd_model_store(fixture.etcd);
    size_t at = 0;
    out[0] = '\0';
    for (size_t i = 0; i < s->n_keys; i++) {
        const struct etcd_change *c = &s->log[s->keys[i].last - 1];
        if (!c->is_delete)
            at += (size_t)snprintf(out + at, sizeof(out) - at, "%s%.*s=%.*s", at > 0 ? " " : "", (int)c->kv.key_len,
                                   c->kv.key, (int)c->kv.value_len, c->kv.value);
    }
    return out;
}

static size_t n_deletes(void)
{
    const struct etcd_store *s = etcd_model_store(fixture.etcd);
    size_t n = 0;
    for (size_t i = 0; i < s->n; i++)
        n += s->log[i].is_delete;
    return n;
}

static struct export_counts counts(size_t writer)
{
    struct export_counts n;
    export_counts(fixture.writers[writer].export, &n);
    return n;
}

/* ── key and value formats ── */

/* Runs the registration command `instance` on a new fixture and returns the exported "key=value". */
static const char *export_one(const char *form, const char *where, const char *instance)
{
    static char out[1024];
    start(1, form, where);
    command(instance);
    run(100);
    (void)snprintf(out, sizeof(out), "%s", etcd_contents());
    stop();
    return out;
}

static void test_key_formats(void **state)
{
    (void)state;
    assert_string_equal(export_one("plain", "/svc", "register User_Service A-1 10.0.0.5 80"),
                        "/svc/User_Service/rollcall-a-1=10.0.0.5:80");
    assert_string_equal(export_one("plain", "/svc/", "register web a 2001:db8::5 80"),
                        "/svc/web/rollcall-a=[2001:db8::5]:80");
    assert_string_equal(export_one("plain", "/svc", "register web a 10.0.0.5,2001:db8::5 80"),
                        "/svc/web/rollcall-a=10.0.0.5:80");
    assert_string_equal(export_one("plain", "/svc", "register web a 2001:db8::5 0"), "/svc/web/rollcall-a=2001:db8::5");
    assert_string_equal(export_one("plain", "=api|user_service", "register User-Service a 10.0.0.5 80"),
                        "user_service/rollcall-a=10.0.0.5:80");
    assert_string_equal(export_one("plain", "=api|user_service", "register web a 10.0.0.5 80"), "");
    assert_string_equal(export_one("endpoints", "services", "register web a 10.0.0.5 80 meta=zone=eu"),
                        "services/web/rollcall-a={\"Op\":0,\"Addr\":\"10.0.0.5:80\",\"Metadata\":null}");
    assert_string_equal(export_one("skydns", "/skydns", "register User_Service a 10.0.0.5 80"),
                        "/skydns/local/service/user_service/rollcall-a="
                        "{\"host\":\"10.0.0.5\",\"port\":80,\"priority\":10,\"weight\":100,\"ttl\":5}");
    assert_string_equal(
        export_one("skydns", "/skydns", "register web a 2001:db8::5 0 weight=3 priority=2 meta=text=a\\b"),
        "/skydns/local/service/web/rollcall-a="
        "{\"host\":\"2001:db8::5\",\"priority\":12,\"weight\":300,\"ttl\":5,\"text\":\"a\\\\b\"}");
}

/* CoreDNS would truncate priority 65540 to 4, which would make the least preferred instance the most preferred. */
static void test_priority_is_clamped(void **state)
{
    (void)state;
    assert_non_null(
        strstr(export_one("skydns", "/skydns", "register web a 10.0.0.5 80 priority=65530"), "\"priority\":65535,"));
}

/* CoreDNS uses the last component of the key as a DNS label, so it is limited to 63 bytes. */
static void test_long_id_is_shortened(void **state)
{
    (void)state;
    const char *key = export_one(
        "plain", "/svc", "register web aaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffggg 10.0.0.5 80");
    assert_int_equal(strcspn(key, "="), strlen("/svc/web/") + 63);
    assert_memory_equal(key, "/svc/web/rollcall-aaaaaaaaabbbbbbbbbbccccccccccdddddddd-", 56);
}

static void test_exported_keys_are_not_imported(void **state)
{
    (void)state;
    static const struct {
        const char *form, *where, *key;
        int rc;
    } rows[] = {{"plain", "/svc", "/svc/web/rollcall-a", ERR_NOTFOUND},
                {"plain", "=web", "web/rollcall-a", ERR_NOTFOUND},
                {"plain", "/", "/svc/web/rollcall-a", ERR_NOTFOUND},
                {"endpoints", "/svc", "/svc/web/rollcall-a", ERR_NOTFOUND},
                {"skydns", "/s", "/s/local/service/web/rollcall-a", ERR_NOTFOUND},
                {"plain", "/svc", "/svc/rollcall-web", 0},
                {"plain", "/svc", "/svc/web/a-rollcall-a", 0},
                {"plain", "/svc", "/svc/web/rollcall-a/b", 0}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct import_instance out = {.spec = NULL};
        struct err e;
        const struct etcd_kv kv = {
            .key = rows[i].key, .key_len = strlen(rows[i].key), .value = "10.0.0.5:80", .value_len = 11};
        add_sources(rows[i].form, rows[i].where);
        assert_int_equal(import_read(&fixture.sources[0], &kv, &out, &e), rows[i].rc);
        spec_unref(out.spec);
    }
    free(fixture.sources);
    fixture.sources = NULL;
}

/* ── synchronization ── */

static void test_keys_follow_instances(void **state)
{
    (void)state;
    command("register web a 10.0.0.1 80");
    command("register web b 10.0.0.2 80");
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-a=10.0.0.1:80 /svc/web/rollcall-b=10.0.0.2:80");
    command("register web a 10.0.0.3 80");
    command("drain web b");
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-a=10.0.0.3:80");
    command("undrain web b");
    command("deregister web a");
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-b=10.0.0.2:80");
    command("reserve web"); /* A static DNS name hides the service. */
    run(10);
    assert_string_equal(etcd_contents(), "");
    assert_int_equal(counts(0).keys, 0);
}

static void test_imported_instances_are_not_exported(void **state)
{
    (void)state;
    command("add-static web a 10.0.0.1 80 file=etcd:/other/web/a");
    command("add-static web b 10.0.0.2 80 file=web.conf");
    command("register web c 10.0.0.3 80 meta=etcd-key=/other/web/c imported=yes");
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-b=10.0.0.2:80");
}

static void test_writes_are_batched(void **state)
{
    (void)state;
    char line[64];
    set_writer(0, false);
    run(10);
    for (int i = 0; i < 5000; i++) {
        (void)snprintf(line, sizeof(line), "register web i%d 10.0.0.1 80", i);
        registry_fixture_command(&fixture.world, line);
    }
    uint64_t before = etcd_model_call_count(fixture.writers[0].etcd);
    set_writer(0, true);
    run(1000);
    assert_int_equal(counts(0).keys, 5000);
    assert_int_equal(counts(0).pending, 0);
    assert_int_equal(counts(0).writes, 5000);
    assert_in_range(etcd_model_call_count(fixture.writers[0].etcd) - before, 50, 70);
    run(200000); /* The periodic verification finds nothing to rewrite. */
    assert_int_equal(counts(0).writes, 5000);
}

static void test_new_writer_takes_over_keys(void **state)
{
    (void)state;
    command("register web a 10.0.0.1 80");
    command("register web b 10.0.0.2 80");
    set_writer(0, false);
    run(1000);
    command("deregister web b"); /* Neither node is exporting at this point. */
    set_writer(1, true);
    run(1000);
    assert_int_equal(n_deletes(), 0);
    run(2 * TTL_S * 1000);
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-a=10.0.0.1:80");
    assert_int_equal(n_deletes(), 1); /* The key of b expired with the previous writer's lease. */
    set_writer(1, false);
    run(2 * TTL_S * 1000);
    assert_string_equal(etcd_contents(), "");
}

/* Moving the keys to the new writer's lease takes longer than the TTL of the old lease. No key may expire. */
static void test_slow_takeover_loses_no_keys(void **state)
{
    (void)state;
    char line[64];
    for (int i = 0; i < 5000; i++) {
        (void)snprintf(line, sizeof(line), "register web i%d 10.0.0.1 80", i);
        registry_fixture_command(&fixture.world, line);
    }
    run(1000);
    assert_int_equal(counts(0).writes, 5000);
    set_writer(0, false);
    etcd_model_faults(fixture.etcd)->delay_us = 1000000;
    set_writer(1, true);
    run(TTL_S * 1000);
    assert_in_range(counts(1).pending, 1000, 5000);
    run(5 * TTL_S * 1000);
    assert_int_equal(counts(1).pending, 0);
    assert_int_equal(n_deletes(), 0);
}

static void test_key_does_not_wait_behind_another_service(void **state)
{
    (void)state;
    char line[64];
    for (int i = 0; i < 2000; i++) {
        (void)snprintf(line, sizeof(line), "register greedy i%d 10.0.0.1 80", i);
        registry_fixture_command(&fixture.world, line);
    }
    registry_fixture_command(&fixture.world, "register web a 10.0.0.1 80");
    while (counts(0).writes == 0)
        run(1);
    assert_true(counts(0).pending > 1000);
    assert_non_null(strstr(etcd_contents(), "/svc/web/rollcall-a"));
    while (counts(0).writes < 2001) /* No call may be in flight at the end. */
        run(100);
}

static void test_export_recovers_from_outage(void **state)
{
    (void)state;
    command("register web a 10.0.0.1 80");
    command("register web b 10.0.0.2 80");
    etcd_model_partition(fixture.writers[0].etcd, true, true);
    command("deregister web a");
    run(2 * TTL_S * 1000);
    assert_string_equal(etcd_contents(), "");
    assert_true(counts(0).failures > 0);
    assert_string_not_equal(fixture.writers[0].last_report, "well");
    etcd_model_partition(fixture.writers[0].etcd, false, false);
    run(15000);
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-b=10.0.0.2:80");
    assert_string_equal(fixture.writers[0].last_report, "well");
}

static void test_keys_of_other_writers_are_preserved(void **state)
{
    (void)state;
    int64_t lease = 0;
    fixture.other->vtable->grant(fixture.other, 1000, 1000, on_granted, &lease);
    put("/svc/web/mine", "10.0.0.9:1");
    command("register web a 10.0.0.1 80");
    command("register web b 10.0.0.2 80");
    put("/svc/web/rollcall-a", NULL);
    put_with_lease("/svc/web/rollcall-b", "10.0.0.7:1", lease); /* Another registry exports the same instance. */
    run(130000);
    assert_string_equal(etcd_contents(),
                        "/svc/web/mine=10.0.0.9:1 /svc/web/rollcall-a=10.0.0.1:80 /svc/web/rollcall-b=10.0.0.7:1");
    command("deregister web a");
    command("deregister web b");
    assert_string_equal(etcd_contents(), "/svc/web/mine=10.0.0.9:1 /svc/web/rollcall-b=10.0.0.7:1");
}

/* If one of our keys is overwritten without a lease, the export reclaims it. Otherwise it would never expire. */
static void test_key_without_lease_is_reclaimed(void **state)
{
    (void)state;
    command("register web a 10.0.0.1 80");
    put("/svc/web/rollcall-a", "6.6.6.6:1");
    run(130000);
    assert_string_equal(etcd_contents(), "/svc/web/rollcall-a=10.0.0.1:80");
    put("/svc/web/rollcall-a", "6.6.6.6:1");
    command("deregister web a");
    assert_string_equal(etcd_contents(), "");
}

static void test_verification_is_batched(void **state)
{
    (void)state;
    char line[64];
    for (int i = 0; i < 100; i++) {
        (void)snprintf(line, sizeof(line), "register web i%d 10.0.0.1 80", i);
        command(line);
        run(500);
    }
    run(120000);
    uint64_t before = etcd_model_call_count(fixture.writers[0].etcd);
    run(600000);
    /* About 30 of the requests are lease renewals. */
    assert_in_range(etcd_model_call_count(fixture.writers[0].etcd) - before, 10 + 30, 2 * 10 + 32);
}

/* Asserts that each instance has its key in etcd and, if `is_exact` is set, that there are no other keys. */
static void assert_exported(uint64_t seed, bool is_exact)
{
    char line[64], expected[4096] = "";
    for (unsigned id = 0; id < 10; id++) {
        (void)snprintf(line, sizeof(line), "%u", id);
        const struct service *s = registry_service(fixture.world.registry, "web");
        const struct instance *i = s != NULL ? registry_instance(s, line) : NULL;
        size_t at = strlen(expected);
        if (i != NULL)
            (void)snprintf(expected + at, sizeof(expected) - at, "%s/svc/web/rollcall-%u=10.0.0.1:%u",
                           at > 0 ? " " : "", id, i->spec->port);
        if (strstr(etcd_contents(), expected + at + (at > 0)) == NULL)
            fail_msg("seed %u: no \"%s\" in \"%s\"", (unsigned)seed, expected + at, etcd_contents());
    }
    if (is_exact && strcmp(etcd_contents(), expected) != 0)
        fail_msg("seed %u: \"%s\" in place of \"%s\"", (unsigned)seed, etcd_contents(), expected);
}

/* Makes random changes while messages are delayed or lost and the writer changes. Once the faults stop, all keys must
 * appear within 30 s, and obsolete keys must eventually disappear. */
static void run_with_faults(uint64_t seed)
{
    char line[64];
    struct rng r = {.state = seed};
    start(seed, "plain", "/svc");
    for (int i = 0; i < 400; i++) {
        *etcd_model_faults(fixture.etcd) =
            (struct etcd_faults){.delay_us = 5000, .late_permille = 100, .late_us = 8000000, .lost_permille = 50};
        unsigned id = (unsigned)rng_below(&r, 10), port = 1 + (unsigned)rng_below(&r, 9);
        if (rng_chance(&r, 500))
            (void)snprintf(line, sizeof(line), "register web %u 10.0.0.1 %u", id, port);
        else
            (void)snprintf(line, sizeof(line), "deregister web %u", id);
        registry_fixture_command(&fixture.world, line);
        if (rng_chance(&r, 20)) {
            bool is_first = fixture.writers[0].is_writer;
            set_writer(0, !is_first);
            set_writer(1, is_first);
        }
        run(rng_below(&r, 1000));
    }
    *etcd_model_faults(fixture.etcd) = (struct etcd_faults){.delay_us = 5000};
    run(30000);
    assert_exported(seed, false);
    run(4 * TTL_S * 1000);
    assert_exported(seed, true);
    stop();
}

static void test_export_converges_after_faults(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        run_with_faults(seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_key_formats),
        cmocka_unit_test(test_priority_is_clamped),
        cmocka_unit_test(test_long_id_is_shortened),
        cmocka_unit_test(test_exported_keys_are_not_imported),
        cmocka_unit_test_setup_teardown(test_keys_follow_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(test_imported_instances_are_not_exported, setup, teardown),
        cmocka_unit_test_setup_teardown(test_writes_are_batched, setup, teardown),
        cmocka_unit_test_setup_teardown(test_new_writer_takes_over_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(test_slow_takeover_loses_no_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(test_export_recovers_from_outage, setup, teardown),
        cmocka_unit_test_setup_teardown(test_keys_of_other_writers_are_preserved, setup, teardown),
        cmocka_unit_test_setup_teardown(test_key_without_lease_is_reclaimed, setup, teardown),
        cmocka_unit_test_setup_teardown(test_verification_is_batched, setup, teardown),
        cmocka_unit_test(test_export_converges_after_faults),
        cmocka_unit_test_setup_teardown(test_key_does_not_wait_behind_another_service, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
