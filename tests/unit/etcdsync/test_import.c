/* Tests the import of other programs' etcd keys: how keys are parsed, and how the instances follow key changes and etcd
 * outages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcdsync/import.h"
#include "tests/lib/fakes/etcd_model.h"

static const struct description_limits limits = {.tags = 8, .meta = 8, .ports = 8, .checks = 8, .meta_bytes = 1000};

/* ── key and value parsing ── */

static struct dns_name domain_of(const char *text)
{
    struct dns_name d;
    assert_int_equal(dns_name_parse(text, &d, NULL), 0);
    return d;
}

static struct config_import import_of(const char *form, const char *where)
{
    struct config_import c = {.form = strcmp(form, "skydns") == 0      ? IMPORT_SKYDNS
                                      : strcmp(form, "endpoints") == 0 ? IMPORT_ENDPOINTS
                                                                       : IMPORT_PLAIN,
                              .is_names = where[0] == '='};
    (void)snprintf(c.where, sizeof(c.where), "%s", where + c.is_names);
    return c;
}

/* Parses a key and its value. Returns a summary such as "web/a 10.0.0.5 8080 w1 p0 #eu text=hi", or the error
 * message. */
static const char *said(const char *form, const char *where, const char *key, const char *value)
{
    static char out[512];
    const struct config_import c = import_of(form, where);
    const struct dns_name domain = domain_of("service.local");
    const struct etcd_kv kv = {.key = key, .key_len = strlen(key), .value = value, .value_len = strlen(value)};
    struct import_source *sources;
    struct import_instance i;
    struct err e;
    size_t n;
    assert_int_equal(import_sources(&c, 1, &domain, 1, &sources, &n), 0);
    assert_true(n > 0);
    int rc = import_read(&sources[0], &limits, &kv, &i, &e);
    free(sources);
    if (rc != 0) {
        (void)snprintf(out, sizeof(out), "%s%s", rc == ERR_NOTFOUND ? "nobody: " : "", e.text);
        return out;
    }
    char address[ADDRESS_TEXT_MAX];
    int at = snprintf(out, sizeof(out), "%s/%s %s %d w%d p%d", i.service, i.desc->id,
                      description_address(i.desc, address), i.desc->port, i.desc->weight, i.desc->priority);
    for (size_t k = 0; k < i.desc->n_tags; k++)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " #%s", i.desc->more->tags[k]);
    for (size_t k = 0; k < i.desc->n_meta; k++)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " %s=%s", i.desc->more->meta[k].key,
                       i.desc->more->meta[k].value);
    description_unref(i.desc);
    return out;
}

static void test_plain_keys(void **state)
{
    (void)state;
    assert_string_equal(said("plain", "/svc", "/svc/web", "10.0.0.5:8080"), "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(said("plain", "/svc/", "/svc/web/a", "10.0.0.5:8080\n"), "web/a 10.0.0.5 8080 w1 p0");
    assert_string_equal(said("plain", "/svc", "/svc/web/10.0.0.5:8080", "10.0.0.5:8080"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(said("plain", "/svc", "/svc/web/a/b", "[2001:db8::5]:80"), "web/a-b 2001:db8::5 80 w1 p0");
    assert_string_equal(said("plain", "/svc", "/svc/web/-", "2001:db8::5"),
                        "web/2001-db8-0-0-0-0-0-5-0 2001:db8::5 0 w1 p0");
    assert_string_equal(said("plain", "/svc", "/svc/web/a", ""),
                        "invalid value: expected host:port, such as 10.0.0.5:8080");
    assert_string_equal(said("plain", "/svc", "/svc/we b/a", "10.0.0.5:8080"),
                        "invalid service \"we b\": expected 1 to 62 letters, digits, '-' and '_', beginning and ending "
                        "with a letter or digit");
    assert_string_equal(said("plain", "/svc", "/svc/web/a", "10.0.0.5:x"),
                        "invalid port \"x\": expected a number from 0 to 65535");
}

/* The import never requests keys outside its prefix, but a proxy in front of etcd might return them anyway. */
static void test_keys_of_others(void **state)
{
    (void)state;
    static const char *const keys[] = {"", "/", "/svc", "/svd/web/a"};
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        assert_string_equal(said("plain", "/svc", keys[i], "10.0.0.5:1"),
                            "nobody: the key is outside the import source");
    assert_string_equal(said("plain", "=web", "we", "10.0.0.5:1"), "nobody: the key is outside the import source");
}

static void test_names_as_keys(void **state)
{
    (void)state;
    const char *names = "=user_service|web";
    assert_string_equal(said("plain", names, "user_service", "10.0.0.5:1"), "user_service/10-0-0-5-1 10.0.0.5 1 w1 p0");
    assert_string_equal(said("plain", names, "user_service/a", "10.0.0.5:1"), "user_service/a 10.0.0.5 1 w1 p0");
    assert_string_equal(said("plain", names, "user_service-2", "10.0.0.5:1"),
                        "nobody: the key is outside the import source");
}

static void test_skydns_keys(void **state)
{
    (void)state;
    const char *key = "/skydns/local/service/web/eu/x1";
    assert_string_equal(
        said("skydns", "/skydns", key, "{\"host\":\"10.0.0.5\",\"port\":8080,\"priority\":5,\"weight\":50,\"ttl\":9}"),
        "web/eu-x1 10.0.0.5 8080 w50 p5 #eu");
    assert_string_equal(
        said("skydns", "/skydns/", "/skydns/local/service/web", "{\"host\":\"10.0.0.5\",\"text\":\"hi\"}"),
        "web/10-0-0-5-0 10.0.0.5 0 w1 p0 text=hi");
    assert_string_equal(said("skydns", "/skydns", key, "{\"text\":\"heritage=external-dns\"}"),
                        "nobody: the SkyDNS record has no \"host\"");
    assert_string_equal(said("skydns", "/skydns", key, "10.0.0.5"),
                        "invalid value \"10.0.0.5\": expected a JSON object");
    assert_string_equal(said("skydns", "/skydns", key, "{\"host\":\"10.0.0.5\",\"port\":\"http\"}"),
                        "invalid port \"http\": expected a number from 0 to 65535");
    assert_string_equal(said("skydns", "/skydns", key, "{\"host\":\"10.0.0.5\",\"port\":80.5}"),
                        "invalid port \"80.5\": expected a number from 0 to 65535");
    assert_string_equal(said("skydns", "/skydns", key, "{\"host\":{\"ip\":\"10.0.0.5\"}}"),
                        "invalid address \"{\"ip\": \"10.0.0.5\"}\": expected an IPv4 address, an IPv6 address, both "
                        "as v4,v6, or a host name");
}

static void test_endpoints(void **state)
{
    (void)state;
    const char *key = "/services/web/10.0.0.5:8080";
    assert_string_equal(said("endpoints", "/services", key, "{\"Op\":0,\"Addr\":\"10.0.0.5:8080\",\"Metadata\":null}"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(said("endpoints", "/services", key,
                             "{\"Addr\":\"10.0.0.5:8080\",\"Metadata\":{\"zone\":\"eu\",\"n\":7,\"x\":[]}}"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0 zone=eu n=7");
    assert_string_equal(said("endpoints", "/services", key, "{}"),
                        "missing \"Addr\": expected a value such as {\"Addr\": \"10.0.0.5:8080\"}");
}

/* ── synchronization ── */

struct rig {
    struct vtime time;
    struct vtimer turn;
    struct etcd_model *etcd;
    struct etcd *reader, *writer;
    struct import *import;
    char story[4096];
    const char *refused; /* Name of a service that the fake registry rejects, or NULL. */
};

static struct rig rig;

static void add(const char *what, const struct import_instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    size_t at = strlen(rig.story);
    (void)snprintf(rig.story + at, sizeof(rig.story) - at, "%s%s%s/%s%s%s", at > 0 ? ", " : "", what, i->service,
                   i->desc->id, what[0] == '+' ? "=" : "", what[0] == '+' ? description_address(i->desc, address) : "");
}

static int on_place(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    (void)arg;
    assert_non_null(key);
    if (rig.refused != NULL && strcmp(i->service, rig.refused) == 0)
        return err_set(e, ERR_LIMIT, "too many");
    add("+", i);
    return 0;
}

static int on_take(void *arg, const struct import_instance *i)
{
    (void)arg;
    add("-", i);
    return 0;
}

static void on_tell(void *arg, const char *key, const char *why)
{
    (void)arg;
    size_t at = strlen(rig.story);
    (void)snprintf(rig.story + at, sizeof(rig.story) - at, "%s%s: %s", at > 0 ? ", " : "", key != NULL ? key : "etcd",
                   why != NULL ? why : "well");
}

static void on_wake(void *arg)
{
    (void)arg;
    vtimer_arm(&rig.turn, 0);
}

static void on_turn(struct vtimer *t)
{
    (void)t;
    uint64_t now_ms = rig.time.now_us / 1000;
    import_turn(rig.import, now_ms);
    uint64_t next_ms = import_next_ms(rig.import);
    if (next_ms != UINT64_MAX && !vtimer_is_armed(&rig.turn))
        vtimer_arm(&rig.turn, next_ms > now_ms ? (next_ms - now_ms) * 1000 : 1000);
}

static void run(uint64_t ms)
{
    uint64_t end_us = rig.time.now_us + ms * 1000;
    while (vtime_step(&rig.time, end_us))
        ;
}

static void on_written(void *arg, int code, const char *why, const struct etcd_txn_result *r)
{
    (void)arg, (void)why, (void)r;
    assert_int_equal(code, 0);
}

/* Writes a key to etcd, or deletes it if `value` is NULL. */
static void put(const char *key, const char *value)
{
    const struct etcd_op op = {.type = value != NULL ? ETCD_PUT : ETCD_DELETE,
                               .key = key,
                               .key_len = strlen(key),
                               .value = value,
                               .value_len = value != NULL ? strlen(value) : 0};
    const struct etcd_txn txn = {.then = &op, .n_then = 1};
    rig.writer->vtable->txn(rig.writer, &txn, 1000, on_written, NULL);
    run(5);
}

static void expect(const char *story, int line)
{
    if (strcmp(rig.story, story) != 0)
        fail_msg("line %d: \"%s\" in place of \"%s\"", line, rig.story, story);
    rig.story[0] = '\0';
}
#define assert_story(story) expect(story, __LINE__)

static void start(const char *form, const char *where)
{
    const struct import_sink sink = {.place = on_place, .take = on_take, .tell = on_tell, .wake = on_wake};
    const struct config_import c = import_of(form, where);
    const struct dns_name domain = domain_of("service.local");
    struct import_source *sources;
    struct import_options o = {.limits = limits, .seed = 1};
    assert_int_equal(import_sources(&c, 1, &domain, 1, &sources, &o.n_sources), 0);
    o.sources = sources;
    assert_int_equal(import_new(&o, &sink, rig.reader, &rig.import), 0);
    free(sources);
    vtimer_arm(&rig.turn, 0);
    run(50);
}

static int setup(void **state)
{
    (void)state;
    rig = (struct rig){.refused = NULL};
    vtime_init(&rig.time);
    vtimer_init(&rig.turn, &rig.time, NULL, on_turn);
    rig.etcd = etcd_model_new(&rig.time, 3, 1);
    rig.reader = etcd_model_connect(rig.etcd, NULL);
    rig.writer = etcd_model_connect(rig.etcd, NULL);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    struct etcd *clients[] = {rig.reader, rig.writer};
    vtimer_disarm(&rig.turn);
    for (size_t i = 0; i < 2; i++)
        etcd_model_end(clients[i]); /* This completes pending calls, so it must precede import_free(). */
    vtimer_disarm(&rig.turn);
    import_free(rig.import);
    for (size_t i = 0; i < 2; i++)
        etcd_model_disconnect(clients[i]);
    etcd_model_free(rig.etcd);
    vtime_fini(&rig.time);
    return 0;
}

static void test_instances_follow_keys(void **state)
{
    (void)state;
    put("/svc/web/a", "10.0.0.1:80");
    put("/other/web/b", "10.0.0.2:80");
    start("plain", "/svc");
    assert_story("+web/a=10.0.0.1");
    put("/svc/web/b", "10.0.0.2:80");
    put("/svc/web/a", "10.0.0.3:80");
    assert_story("+web/b=10.0.0.2, +web/a=10.0.0.3");
    put("/svc/web/a", NULL);
    assert_story("-web/a");
}

static void test_bad_value_is_told_once(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    put("/svc/web/a", "10.0.0.1:x");
    assert_story("+web/a=10.0.0.1, -web/a, /svc/web/a: invalid port \"x\": expected a number from 0 to 65535");
    put("/svc/web/a", "10.0.0.1:x");
    put("/svc/web/a", "10.0.0.2:y"); /* Same error, different value (as if it contained a timestamp). */
    assert_story("");
    put("/svc/web/a", "10.0.0:80");
    assert_story("/svc/web/a: invalid address \"10.0.0\": expected an IPv4 address, an IPv6 address, both as v4,v6, or "
                 "a host name");
    put("/svc/web/a", "10.0.0.1:80");
    assert_story("+web/a=10.0.0.1");
    put("/svc/web/a", "10.0.0.2:y");
    assert_story("-web/a, /svc/web/a: invalid port \"y\": expected a number from 0 to 65535");
}

static void test_second_key_of_an_instance_waits(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a-1", "10.0.0.1:80");
    put("/svc/WEB/A_1", "10.0.0.2:80");
    assert_story("+web/a-1=10.0.0.1, /svc/WEB/A_1: instance \"A-1\" of service \"WEB\" is already imported from the "
                 "key /svc/web/a-1");
    put("/svc/web/a-1", NULL);
    run(2000);
    assert_story("-web/a-1, +WEB/A-1=10.0.0.2");
}

static void test_refused_is_tried_again(void **state)
{
    (void)state;
    rig.refused = "web";
    start("plain", "/svc");
    put("/svc/db/a", "10.0.0.1:80");
    put("/svc/web/a", "10.0.0.2:80");
    assert_story("+db/a=10.0.0.1, /svc/web/a: too many");
    rig.refused = NULL;
    put("/svc/db/a", NULL);
    run(2000);
    assert_story("-db/a, +web/a=10.0.0.2");
}

static void test_etcd_away_changes_nothing(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    put("/svc/web/b", "10.0.0.2:80");
    assert_story("+web/a=10.0.0.1, +web/b=10.0.0.2");
    etcd_model_cut(rig.reader, true, true);
    put("/svc/web/a", NULL);
    run(120000);
    assert_non_null(strstr(rig.story, "etcd: "));
    assert_null(strchr(rig.story, '-'));
    rig.story[0] = '\0';
    etcd_model_cut(rig.reader, false, false);
    run(120000);
    assert_non_null(strstr(rig.story, "-web/a"));
    assert_null(strstr(rig.story, "web/b"));
}

static void test_restored_etcd_is_read_again(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    uint64_t then_us = rig.time.now_us;
    put("/svc/web/b", "10.0.0.2:80");
    rig.story[0] = '\0';
    etcd_model_restore(rig.etcd, then_us);
    run(10000);
    assert_non_null(strstr(rig.story, "-web/b"));
    assert_null(strstr(rig.story, "web/a"));
}

static void test_dropped_history_is_read_again(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    etcd_model_cut(rig.reader, true, true);
    run(30000);
    put("/svc/web/a", NULL);
    for (int i = 0; i < 10; i++)
        put("/other", "x");
    etcd_model_compact(rig.etcd, 1);
    etcd_model_cut(rig.reader, false, false);
    run(60000);
    assert_non_null(strstr(rig.story, "-web/a"));
}

static void test_lost_event_is_found(void **state)
{
    (void)state;
    start("plain", "/svc");
    etcd_model_faults(rig.etcd)->skip_permille = 1000;
    put("/svc/web/a", "10.0.0.1:80");
    etcd_model_faults(rig.etcd)->skip_permille = 0;
    assert_story("");
    run(70000);
    assert_story("+web/a=10.0.0.1");
}

static void test_pages(void **state)
{
    (void)state;
    char key[32];
    for (int i = 0; i < 10100; i++) {
        (void)snprintf(key, sizeof(key), "/svc/web/%d", i);
        put(key, "10.0.0.1:80");
    }
    rig.refused = "web"; /* Reject the instances; only the key count matters here. */
    start("plain", "/svc");
    struct import_counts n;
    import_counts(rig.import, &n);
    assert_int_equal(n.keys, 10100);
    assert_true(n.is_complete);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plain_keys),
        cmocka_unit_test(test_keys_of_others),
        cmocka_unit_test(test_names_as_keys),
        cmocka_unit_test(test_skydns_keys),
        cmocka_unit_test(test_endpoints),
        cmocka_unit_test_setup_teardown(test_instances_follow_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(test_bad_value_is_told_once, setup, teardown),
        cmocka_unit_test_setup_teardown(test_second_key_of_an_instance_waits, setup, teardown),
        cmocka_unit_test_setup_teardown(test_refused_is_tried_again, setup, teardown),
        cmocka_unit_test_setup_teardown(test_etcd_away_changes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(test_restored_etcd_is_read_again, setup, teardown),
        cmocka_unit_test_setup_teardown(test_dropped_history_is_read_again, setup, teardown),
        cmocka_unit_test_setup_teardown(test_lost_event_is_found, setup, teardown),
        cmocka_unit_test_setup_teardown(test_pages, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
