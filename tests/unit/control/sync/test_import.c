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

#include "control/sync/import.h"
#include "tests/lib/fakes/etcd_model.h"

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
    (void)snprintf(c.keys, sizeof(c.keys), "%s", where + c.is_names);
    return c;
}

/* Parses a key and its value. Returns a summary such as "web/a 10.0.0.5 8080 w1 p0 #eu text=hi", or the error
 * message. */
static const char *parse_key(const char *form, const char *where, const char *key, const char *value)
{
    static char out[512];
    const struct config_import c = import_of(form, where);
    const struct dns_name domain = domain_of("service.local");
    const struct etcd_kv kv = {.key = key, .key_len = strlen(key), .value = value, .value_len = strlen(value)};
    struct import_instance i;
    struct err e;
    size_t n;
    struct import_source *sources = import_sources(&c, 1, &domain, 1, &n);
    assert_true(n > 0);
    int rc = import_read(&sources[0], &kv, &i, &e);
    free(sources);
    if (rc != 0) {
        (void)snprintf(out, sizeof(out), "%s%s", rc == ERR_NOTFOUND ? "no instance: " : "", e.text);
        return out;
    }
    assert_string_equal(spec_author(i.spec), AUTHOR_ADMIN);
    char address[ADDRESS_TEXT_MAX];
    int at = snprintf(out, sizeof(out), "%s/%s %s %d w%d p%d", i.service, i.spec->id, spec_address(i.spec, address),
                      i.spec->port, i.spec->weight, i.spec->priority);
    for (size_t k = 0; k < i.spec->n_tags; k++)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " #%s", i.spec->more->tags[k]);
    for (size_t k = 0; k < i.spec->n_meta; k++)
        at += snprintf(out + at, sizeof(out) - (size_t)at, " %s=%s", i.spec->more->meta[k].key,
                       i.spec->more->meta[k].value);
    spec_unref(i.spec);
    return out;
}

static void test_plain_keys(void **state)
{
    (void)state;
    assert_string_equal(parse_key("plain", "/svc", "/svc/web", "10.0.0.5:8080"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(parse_key("plain", "/svc/", "/svc/web/a", "10.0.0.5:8080\n"), "web/a 10.0.0.5 8080 w1 p0");
    assert_string_equal(parse_key("plain", "/svc", "/svc/web/10.0.0.5:8080", "10.0.0.5:8080"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(parse_key("plain", "/svc", "/svc/web/a/b", "[2001:db8::5]:80"), "web/a-b 2001:db8::5 80 w1 p0");
    assert_string_equal(parse_key("plain", "/svc", "/svc/web/-", "2001:db8::5"),
                        "web/2001-db8-0-0-0-0-0-5-0 2001:db8::5 0 w1 p0");
    assert_string_equal(parse_key("plain", "/svc", "/svc/web/a", ""),
                        "invalid value: expected host:port, such as 10.0.0.5:8080");
    assert_string_equal(
        parse_key("plain", "/svc", "/svc/we b/a", "10.0.0.5:8080"),
        "invalid service \"we b\": expected 1 to 62 letters, digits, '-', '_' and '.', beginning and ending "
        "with a letter or digit");
    assert_string_equal(parse_key("plain", "/svc", "/svc/web/a", "10.0.0.5:x"),
                        "invalid port \"x\": expected a number from 0 to 65535");
}

/* The import never requests keys outside its prefix, but a proxy in front of etcd might return them anyway. */
static void test_keys_outside_prefix_are_ignored(void **state)
{
    (void)state;
    static const char *const keys[] = {"", "/", "/svc", "/svd/web/a"};
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        assert_string_equal(parse_key("plain", "/svc", keys[i], "10.0.0.5:1"),
                            "no instance: the key is outside the import source");
    assert_string_equal(parse_key("plain", "=web", "we", "10.0.0.5:1"),
                        "no instance: the key is outside the import source");
}

static void test_names_as_keys(void **state)
{
    (void)state;
    const char *names = "=user_service|web";
    assert_string_equal(parse_key("plain", names, "user_service", "10.0.0.5:1"),
                        "user_service/10-0-0-5-1 10.0.0.5 1 w1 p0");
    assert_string_equal(parse_key("plain", names, "user_service/a", "10.0.0.5:1"), "user_service/a 10.0.0.5 1 w1 p0");
    assert_string_equal(parse_key("plain", names, "user_service-2", "10.0.0.5:1"),
                        "no instance: the key is outside the import source");
}

static void test_skydns_keys(void **state)
{
    (void)state;
    const char *key = "/skydns/local/service/web/eu/x1";
    assert_string_equal(parse_key("skydns", "/skydns", key,
                                  "{\"host\":\"10.0.0.5\",\"port\":8080,\"priority\":5,\"weight\":50,\"ttl\":9}"),
                        "web/eu-x1 10.0.0.5 8080 w50 p5 #eu #x1.eu");
    assert_string_equal(
        parse_key("skydns", "/skydns/", "/skydns/local/service/web", "{\"host\":\"10.0.0.5\",\"text\":\"hi\"}"),
        "web/10-0-0-5-0 10.0.0.5 0 w1 p0 text=hi");
    assert_string_equal(parse_key("skydns", "/skydns", key, "{\"text\":\"heritage=external-dns\"}"),
                        "the SkyDNS record has no \"host\"; use a zone file for text-only records");
    assert_string_equal(parse_key("skydns", "/skydns", key, "10.0.0.5"),
                        "invalid value \"10.0.0.5\": expected a JSON object");
    assert_string_equal(parse_key("skydns", "/skydns", key, "{\"host\":\"10.0.0.5\",\"port\":\"http\"}"),
                        "invalid port \"http\": expected a number from 0 to 65535");
    assert_string_equal(parse_key("skydns", "/skydns", key, "{\"host\":\"10.0.0.5\",\"port\":80.5}"),
                        "invalid port \"80.5\": expected a number from 0 to 65535");
    assert_string_equal(parse_key("skydns", "/skydns", key, "{\"host\":{\"ip\":\"10.0.0.5\"}}"),
                        "invalid address \"{\"ip\": \"10.0.0.5\"}\": expected an IPv4 address, an IPv6 address, both "
                        "as v4,v6, or a host name");
}

static void test_endpoints(void **state)
{
    (void)state;
    const char *key = "/services/web/10.0.0.5:8080";
    assert_string_equal(
        parse_key("endpoints", "/services", key, "{\"Op\":0,\"Addr\":\"10.0.0.5:8080\",\"Metadata\":null}"),
        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0");
    assert_string_equal(parse_key("endpoints", "/services", key,
                                  "{\"Addr\":\"10.0.0.5:8080\",\"Metadata\":{\"zone\":\"eu\",\"n\":7,\"x\":[]}}"),
                        "web/10-0-0-5-8080 10.0.0.5 8080 w1 p0 zone=eu n=7");
    assert_string_equal(parse_key("endpoints", "/services", key, "{}"),
                        "missing \"Addr\": expected a value such as {\"Addr\": \"10.0.0.5:8080\"}");
}

/* ── synchronization ── */

struct fixture {
    struct vtime time;
    struct vtimer tick;
    struct etcd_model *etcd;
    struct etcd *reader, *writer;
    struct import *import;
    char trace[4096];
    const char *rejected; /* Name of a service that the fake registry rejects, or NULL. */
    bool is_paused;
};

static struct fixture fixture;

static void trace_change(const char *sign, const struct import_instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    size_t at = strlen(fixture.trace);
    (void)snprintf(fixture.trace + at, sizeof(fixture.trace) - at, "%s%s%s/%s%s%s", at > 0 ? ", " : "", sign,
                   i->service, i->spec->id, sign[0] == '+' ? "=" : "",
                   sign[0] == '+' ? spec_address(i->spec, address) : "");
}

static int on_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    (void)arg;
    assert_non_null(key);
    if (fixture.rejected != NULL && strcmp(i->service, fixture.rejected) == 0)
        return err_set(e, ERR_LIMIT, "too many");
    trace_change("+", i);
    return 0;
}

static void on_remove(void *arg, const struct import_instance *i)
{
    (void)arg;
    trace_change("-", i);
}

static bool is_paused(void *arg)
{
    return fixture.is_paused;
}

static void on_report(void *arg, const char *key, const char *reason)
{
    (void)arg;
    size_t at = strlen(fixture.trace);
    (void)snprintf(fixture.trace + at, sizeof(fixture.trace) - at, "%s%s: %s", at > 0 ? ", " : "",
                   key != NULL ? key : "etcd", reason != NULL ? reason : "well");
}

static void on_wake(void *arg)
{
    (void)arg;
    vtimer_arm(&fixture.tick, 0);
}

static void on_tick(struct vtimer *t)
{
    (void)t;
    uint64_t now_ms = fixture.time.now_us / 1000;
    import_tick(fixture.import, now_ms);
    uint64_t next_ms = import_next_ms(fixture.import);
    if (next_ms != UINT64_MAX && !vtimer_is_armed(&fixture.tick))
        vtimer_arm(&fixture.tick, next_ms > now_ms ? (next_ms - now_ms) * 1000 : 1000);
}

static void run(uint64_t ms)
{
    uint64_t end_us = fixture.time.now_us + ms * 1000;
    while (vtime_step(&fixture.time, end_us))
        ;
}

static void on_written(void *arg, int code, const char *reason, const struct etcd_txn_result *r)
{
    (void)arg, (void)reason, (void)r;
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
    fixture.writer->vtable->txn(fixture.writer, &txn, 1000, on_written, NULL);
    run(5);
}

static void expect(const char *trace, int line)
{
    if (strcmp(fixture.trace, trace) != 0)
        fail_msg("line %d: \"%s\" in place of \"%s\"", line, fixture.trace, trace);
    fixture.trace[0] = '\0';
}
#define assert_changes(trace) expect(trace, __LINE__)

static void start(const char *form, const char *where)
{
    const struct import_sink sink = {
        .add = on_add, .withdraw = on_remove, .report = on_report, .wake = on_wake, .is_paused = is_paused};
    const struct config_import c = import_of(form, where);
    const struct dns_name domain = domain_of("service.local");
    struct import_options o = {.seed = 1};
    struct import_source *sources = import_sources(&c, 1, &domain, 1, &o.n_sources);
    o.sources = sources;
    fixture.import = import_new(&o, &sink, fixture.reader);
    free(sources);
    vtimer_arm(&fixture.tick, 0);
    run(50);
}

static int setup(void **state)
{
    (void)state;
    fixture = (struct fixture){.rejected = NULL};
    vtime_init(&fixture.time);
    vtimer_init(&fixture.tick, &fixture.time, NULL, on_tick);
    fixture.etcd = etcd_model_new(&fixture.time, 3, 1);
    fixture.reader = etcd_model_connect(fixture.etcd, NULL);
    fixture.writer = etcd_model_connect(fixture.etcd, NULL);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    struct etcd *clients[] = {fixture.reader, fixture.writer};
    vtimer_disarm(&fixture.tick);
    for (size_t i = 0; i < 2; i++)
        etcd_model_shutdown(clients[i]); /* This completes pending calls, so it must precede import_free(). */
    vtimer_disarm(&fixture.tick);
    import_free(fixture.import);
    for (size_t i = 0; i < 2; i++)
        etcd_model_disconnect(clients[i]);
    etcd_model_free(fixture.etcd);
    vtime_fini(&fixture.time);
    return 0;
}

static void test_instances_follow_keys(void **state)
{
    (void)state;
    put("/svc/web/a", "10.0.0.1:80");
    put("/other/web/b", "10.0.0.2:80");
    start("plain", "/svc");
    assert_changes("+web/a=10.0.0.1");
    put("/svc/web/b", "10.0.0.2:80");
    put("/svc/web/a", "10.0.0.3:80");
    assert_changes("+web/b=10.0.0.2, +web/a=10.0.0.3");
    put("/svc/web/a", NULL);
    assert_changes("-web/a");
}

static void test_changes_during_a_pause_are_applied_afterwards(void **state)
{
    put("/svc/db/a", "10.0.0.1:80");
    put("/svc/web/a", "10.0.0.2:80");
    fixture.rejected = "db";
    start("plain", "/svc");
    put("/svc/web/a", NULL); /* This schedules a retry of db/a. */
    assert_changes("/svc/db/a: too many, +web/a=10.0.0.2, -web/a");
    fixture.rejected = NULL;
    fixture.is_paused = true;
    put("/svc/web/b", "10.0.0.3:80");
    run(5000);
    assert_changes("");
    fixture.is_paused = false;
    run(2000);
    assert_non_null(import_find(fixture.import, "db", "a"));
    assert_non_null(import_find(fixture.import, "web", "b"));
}

static void test_invalid_value_is_reported_once(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    put("/svc/web/a", "10.0.0.1:x");
    assert_changes("+web/a=10.0.0.1, -web/a, /svc/web/a: invalid port \"x\": expected a number from 0 to 65535");
    put("/svc/web/a", "10.0.0.1:x");
    put("/svc/web/a", "10.0.0.2:y"); /* Same error, different value (as if it contained a timestamp). */
    assert_changes("");
    put("/svc/web/a", "10.0.0:80");
    assert_changes(
        "/svc/web/a: invalid address \"10.0.0\": expected an IPv4 address, an IPv6 address, both as v4,v6, or "
        "a host name");
    put("/svc/web/a", "10.0.0.1:80");
    assert_changes("+web/a=10.0.0.1");
    put("/svc/web/a", "10.0.0.2:y");
    assert_changes("-web/a, /svc/web/a: invalid port \"y\": expected a number from 0 to 65535");
}

static void test_duplicate_key_applies_after_first_is_deleted(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a-1", "10.0.0.1:80");
    put("/svc/WEB/A_1", "10.0.0.2:80");
    assert_changes("+web/a-1=10.0.0.1, /svc/WEB/A_1: instance \"A-1\" of service \"WEB\" is already imported from the "
                   "key /svc/web/a-1");
    put("/svc/web/a-1", NULL);
    run(2000);
    assert_changes("-web/a-1, +WEB/A-1=10.0.0.2");
}

static void test_rejected_instance_is_retried(void **state)
{
    (void)state;
    fixture.rejected = "web";
    start("plain", "/svc");
    put("/svc/db/a", "10.0.0.1:80");
    put("/svc/web/a", "10.0.0.2:80");
    assert_changes("+db/a=10.0.0.1, /svc/web/a: too many");
    fixture.rejected = NULL;
    put("/svc/db/a", NULL);
    run(2000);
    assert_changes("-db/a, +web/a=10.0.0.2");
}

static void test_outage_keeps_instances(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    put("/svc/web/b", "10.0.0.2:80");
    assert_changes("+web/a=10.0.0.1, +web/b=10.0.0.2");
    etcd_model_partition(fixture.reader, true, true);
    put("/svc/web/a", NULL);
    run(120000);
    assert_non_null(strstr(fixture.trace, "etcd: "));
    assert_null(strchr(fixture.trace, '-'));
    fixture.trace[0] = '\0';
    etcd_model_partition(fixture.reader, false, false);
    run(120000);
    assert_non_null(strstr(fixture.trace, "-web/a"));
    assert_null(strstr(fixture.trace, "web/b"));
}

static void test_restore_triggers_resync(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    uint64_t backup_us = fixture.time.now_us;
    put("/svc/web/b", "10.0.0.2:80");
    fixture.trace[0] = '\0';
    etcd_model_restore(fixture.etcd, backup_us);
    run(10000);
    assert_non_null(strstr(fixture.trace, "-web/b"));
    assert_null(strstr(fixture.trace, "web/a"));
}

static void test_compaction_triggers_resync(void **state)
{
    (void)state;
    start("plain", "/svc");
    put("/svc/web/a", "10.0.0.1:80");
    etcd_model_partition(fixture.reader, true, true);
    run(30000);
    put("/svc/web/a", NULL);
    for (int i = 0; i < 10; i++)
        put("/other", "x");
    etcd_model_compact(fixture.etcd, 1);
    etcd_model_partition(fixture.reader, false, false);
    run(60000);
    assert_non_null(strstr(fixture.trace, "-web/a"));
}

static void test_lost_event_is_detected(void **state)
{
    (void)state;
    start("plain", "/svc");
    etcd_model_faults(fixture.etcd)->skip_permille = 1000;
    put("/svc/web/a", "10.0.0.1:80");
    etcd_model_faults(fixture.etcd)->skip_permille = 0;
    assert_changes("");
    run(70000);
    assert_changes("+web/a=10.0.0.1");
}

static void test_large_range_is_paginated(void **state)
{
    (void)state;
    char key[32];
    for (int i = 0; i < 10100; i++) {
        (void)snprintf(key, sizeof(key), "/svc/web/%d", i);
        put(key, "10.0.0.1:80");
    }
    fixture.rejected = "web"; /* Reject the instances; only the key count matters here. */
    start("plain", "/svc");
    struct import_counts n;
    import_counts(fixture.import, &n);
    assert_int_equal(n.keys, 10100);
    assert_true(n.is_complete);
}

/* ── responses that are too large ── */

/* Wraps the reader's calls, so that they fail as those of the real client do when its buffer is full. */
static struct {
    const struct etcd_vtable *model;
    struct etcd_vtable vtable;
    int64_t revision; /* The revision whose events are too large. */
    int64_t page_max; /* The most keys that fit in a response. */
    etcd_range_done *done;
    struct etcd_watch_handler handler;
    struct etcd_watcher *watcher;
} limited;

static void on_large_page(void *arg, int code, const char *reason, const struct etcd_range_result *page)
{
    limited.done(arg, ERR_SPACE, "too large", NULL);
}

static void limited_range(struct etcd *e, const struct etcd_range *r, uint32_t ms, etcd_range_done *done, void *arg)
{
    limited.done = done;
    if (r->limit > limited.page_max)
        done = on_large_page;
    limited.model->range(e, r, ms, done, arg);
}

static void on_limited_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    bool is_too_large = events[0].kv.mod_revision == limited.revision;
    if (!is_too_large) {
        limited.handler.events(arg, header, events, n);
        return;
    }
    limited.model->cancel(limited.watcher);
    limited.handler.ended(arg, ERR_SPACE, "too large");
}

static struct etcd_watcher *limited_watch(struct etcd *e, const struct etcd_watch *w,
                                          const struct etcd_watch_handler *h)
{
    const struct etcd_watch_handler wrapper = {.arg = h->arg, .events = on_limited_events, .ended = h->ended};
    limited.handler = *h;
    limited.watcher = limited.model->watch(e, w, &wrapper);
    return limited.watcher;
}

static void limit_responses(int64_t revision, int64_t page_max)
{
    limited.model = fixture.reader->vtable;
    limited.vtable = *limited.model;
    limited.vtable.range = limited_range;
    limited.vtable.watch = limited_watch;
    limited.revision = revision;
    limited.page_max = page_max;
    fixture.reader->vtable = &limited.vtable;
}

/* The number of keys stays the same, so an audit would find nothing. */
static void test_large_watch_response_triggers_resync(void **state)
{
    put("/svc/web/a", "10.0.0.1:80");
    limit_responses(etcd_model_store(fixture.etcd)->revision + 1, INT64_MAX);
    start("plain", "/svc");
    assert_changes("+web/a=10.0.0.1");
    put("/svc/web/a", "10.0.0.2:80");
    run(2000);
    assert_changes("etcd: too large, etcd: well, +web/a=10.0.0.2");
    put("/svc/web/a", NULL);
    assert_changes("-web/a");
}

static void test_large_page_is_read_in_smaller_ones(void **state)
{
    put("/svc/web/a", "10.0.0.1:80");
    limit_responses(0, 42); /* 64 MiB hold this many values of 1.5 MiB. */
    start("plain", "/svc");
    run(5000);
    assert_changes("etcd: too large, etcd: well, +web/a=10.0.0.1");
}

/* Returns the IDs of the instances of `service` at an address and a port as a sorted string of letters. */
static const char *ids_at(const char *service, const char *address, const char *port)
{
    static char ids[27];
    bool is_found[26] = {false};
    struct instance_spec *spec;
    assert_int_equal(
        spec_new(&(struct spec_input){.address = address, .port = port}, &spec_default_limits, &spec, NULL), 0);
    const struct import_instance *i = NULL;
    while ((i = import_each_at(fixture.import, service, spec, i)) != NULL) {
        assert_false(is_found[i->spec->id[0] - 'a']);
        is_found[i->spec->id[0] - 'a'] = true;
    }
    for (i = import_each(fixture.import, NULL); i != NULL; i = import_each(fixture.import, i))
        if (label_equal(i->service, service))
            assert_int_equal(import_is_same_endpoint(i->spec, spec), is_found[i->spec->id[0] - 'a']);
    spec_unref(spec);
    size_t n = 0;
    for (int k = 0; k < 26; k++)
        if (is_found[k])
            ids[n++] = (char)('a' + k);
    ids[n] = '\0';
    return ids;
}

static void test_instances_are_found_by_endpoint(void **state)
{
    put("/svc/web/a", "10.0.0.1:80");
    put("/svc/web/b", "10.0.0.1:80");
    put("/svc/web/c", "10.0.0.1:80");
    put("/svc/web/d", "10.0.0.1:81");
    put("/svc/web/e", "Web.example:80");
    put("/svc/db/f", "10.0.0.1:80");
    start("plain", "/svc");
    assert_string_equal(ids_at("WEB", "10.0.0.1", "80"), "abc");
    assert_string_equal(ids_at("web", "web.EXAMPLE", "80"), "e");
    assert_string_equal(ids_at("web", "10.0.0.2", "80"), "");
    put("/svc/web/a", NULL);
    put("/svc/web/b", "10.0.0.1:81");
    assert_string_equal(ids_at("web", "10.0.0.1", "80"), "c");
    assert_string_equal(ids_at("web", "10.0.0.1", "81"), "bd");
    put("/svc/web/b", "10.0.0.1:81\n");
    put("/svc/web/b", NULL);
    assert_string_equal(ids_at("web", "10.0.0.1", "80"), "c");
    assert_string_equal(ids_at("web", "10.0.0.1", "81"), "d");
}

static void test_long_key_is_reported_and_skipped(void **state)
{
    char key[IMPORT_KEY_MAX + 2] = "/svc/web/";
    memset(key + strlen(key), 'x', IMPORT_KEY_MAX + 1 - strlen(key));
    start("plain", "/svc");
    put(key, "10.0.0.1:80");
    assert_non_null(strstr(fixture.trace, "xxx: the key is too long"));
    assert_null(import_each(fixture.import, NULL));
}

static void test_excess_metadata_is_left_out(void **state)
{
    char value[512] = "{\"Addr\":\"10.0.0.5:80\",\"Metadata\":{\"k0\":1";
    for (int k = 1; k < 34; k++)
        sprintf(value + strlen(value), ",\"k%d\":1", k);
    strcat(value, "}}");
    start("endpoints", "/svc");
    put("/svc/web/a", value);
    assert_changes("+web/a=10.0.0.5");
    assert_int_equal(import_each(fixture.import, NULL)->spec->n_meta, 32);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plain_keys),
        cmocka_unit_test(test_keys_outside_prefix_are_ignored),
        cmocka_unit_test(test_names_as_keys),
        cmocka_unit_test(test_skydns_keys),
        cmocka_unit_test(test_endpoints),
        cmocka_unit_test_setup_teardown(test_instances_follow_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(test_changes_during_a_pause_are_applied_afterwards, setup, teardown),
        cmocka_unit_test_setup_teardown(test_invalid_value_is_reported_once, setup, teardown),
        cmocka_unit_test_setup_teardown(test_duplicate_key_applies_after_first_is_deleted, setup, teardown),
        cmocka_unit_test_setup_teardown(test_rejected_instance_is_retried, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage_keeps_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(test_restore_triggers_resync, setup, teardown),
        cmocka_unit_test_setup_teardown(test_compaction_triggers_resync, setup, teardown),
        cmocka_unit_test_setup_teardown(test_lost_event_is_detected, setup, teardown),
        cmocka_unit_test_setup_teardown(test_large_range_is_paginated, setup, teardown),
        cmocka_unit_test_setup_teardown(test_large_watch_response_triggers_resync, setup, teardown),
        cmocka_unit_test_setup_teardown(test_large_page_is_read_in_smaller_ones, setup, teardown),
        cmocka_unit_test_setup_teardown(test_instances_are_found_by_endpoint, setup, teardown),
        cmocka_unit_test_setup_teardown(test_long_key_is_reported_and_skipped, setup, teardown),
        cmocka_unit_test_setup_teardown(test_excess_metadata_is_left_out, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
