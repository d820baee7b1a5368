/* Tests WATCH and SUBSCRIBE: snapshots, change streams, resumption, the reporting of missed changes, and the underlying
 * change log. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/c/protocol_fixture.h"

static struct protocol_fixture f;

static int setup(void **state)
{
    protocol_fixture_init(&f, NULL);
    return 0;
}

static int teardown(void **state)
{
    protocol_fixture_fini(&f);
    return 0;
}

#define expect(text, reply) assert_string_equal(protocol_exchange(&f, text), reply)

#define CHANGE_FIELDS(revision, kind, service, id, old, new)                                                           \
    "$8\r\nrevision\r\n:" revision "\r\n$4\r\nkind\r\n" kind "$7\r\nservice\r\n" service "$2\r\nid\r\n$1\r\n" id       \
    "\r\n"                                                                                                             \
    "$3\r\nold\r\n" old "$3\r\nnew\r\n" new "$7\r\naddress\r\n$8\r\n10.0.0.5\r\n$4\r\nport\r\n:80\r\n"                 \
                                            "$7\r\ntime_us\r\n:1700000000000000\r\n"
#define SNAPSHOT(revision, service, id)                                                                                \
    "*3\r\n$8\r\nsnapshot\r\n:" revision "\r\n*18\r\n" CHANGE_FIELDS(revision, PRESENT, service, id, NONE, PASSING)
#define CHANGE(revision, kind, service, id, old, new)                                                                  \
    "*3\r\n$6\r\nchange\r\n:" revision "\r\n*24\r\n" CHANGE_FIELDS(revision, kind, service, id, old, new)
#define STATES(n)                     "$6\r\nstates\r\n*2\r\n" PASSING ":" n "\r\n"
#define COUNTS(n)                     "$10\r\nregistered\r\n:" n "\r\n$6\r\nserved\r\n:" n "\r\n" STATES(n)
#define NO_COUNTS                     "$10\r\nregistered\r\n:0\r\n$6\r\nserved\r\n:0\r\n$6\r\nstates\r\n*0\r\n"
#define ADDED_TO_WEB(revision, id, n) CHANGE(revision, REGISTERED, WEB, id, NONE, PASSING) COUNTS(n)
#define LIVE(revision)                "*2\r\n$4\r\nlive\r\n:" revision "\r\n"
#define WEB                           "$3\r\nweb\r\n"
#define PRESENT                       "$7\r\npresent\r\n"
#define REGISTERED                    "$10\r\nregistered\r\n"
#define DEREGISTERED                  "$12\r\nderegistered\r\n"
#define NONE                          "$4\r\nnone\r\n"
#define PASSING                       "$7\r\npassing\r\n"
#define REPLY(id, revision)           "*3\r\n$1\r\n" id "\r\n:30\r\n:" revision "\r\n"

static void watch_begins_with_snapshot(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a\nREGISTER db 10.0.0.5 80 ID b\n", REPLY("a", "1001") REPLY("b", "1002"));
    expect("WATCH\n", "+OK\r\n" SNAPSHOT("1001", WEB, "a") SNAPSHOT("1002", "$2\r\ndb\r\n", "b") LIVE("1002"));
    expect("REGISTER web 10.0.0.5 80 ID c\n", REPLY("c", "1003") ADDED_TO_WEB("1003", "c", "2"));
    expect("RENEW web c\n", ":30\r\n");
    expect("DEREGISTER web c\n", ":1\r\n" CHANGE("1004", DEREGISTERED, WEB, "c", PASSING, NONE) COUNTS("1"));
}

static void watch_filters_by_service(void **state)
{
    expect("REGISTER my_web 10.0.0.5 80 ID a\nREGISTER db 10.0.0.5 80 ID b\n", REPLY("a", "1001") REPLY("b", "1002"));
    expect("WATCH MY-WEB\n", "+OK\r\n" SNAPSHOT("1001", "$6\r\nmy_web\r\n", "a") LIVE("1002"));
    expect("DEREGISTER db b\n", ":1\r\n");
    expect("DEREGISTER my-web a\n",
           ":1\r\n" CHANGE("1004", DEREGISTERED, "$6\r\nmy_web\r\n", "a", PASSING, NONE) NO_COUNTS);
    expect("WATCH nobody\n", "+OK\r\n" LIVE("1004"));
}

/* The counts in a change describe the service at the time the frame is written. */
static void watch_resumes_from_revision(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a\nREGISTER web 10.0.0.5 80 ID b\n", REPLY("a", "1001") REPLY("b", "1002"));
    expect("WATCH FROM 1001\n", "+OK\r\n" ADDED_TO_WEB("1002", "b", "2") LIVE("1002"));
    expect("WATCH web FROM 1002\n", "+OK\r\n" LIVE("1002"));
    expect("WATCH web FROM 1000\n",
           "+OK\r\n" ADDED_TO_WEB("1001", "a", "2") ADDED_TO_WEB("1002", "b", "2") LIVE("1002"));
}

/* A watch cannot resume from a revision that predates the change log or belongs to another run of the server. */
static void unknown_revision_gets_snapshot(void **state)
{
    expect("REGISTER web 10.0.0.5 80 ID a\n", REPLY("a", "1001"));
    const char *snapshot = "+OK\r\n*2\r\n$5\r\nreset\r\n:0\r\n" SNAPSHOT("1001", WEB, "a") LIVE("1001");
    expect("WATCH FROM 999\n", snapshot);
    expect("WATCH FROM 1002\n", snapshot);
    expect("WATCH FROM 1001\n", "+OK\r\n" LIVE("1001"));
}

/* Streams the alert events that EVENTS lists, optionally resuming after an event number. */
static void watch_streams_alert_events(void **state)
{
    (void)protocol_exchange(
        &f, "REGISTER web 10.0.0.5 80 ID a CHECK \"ttl 15s\"\nREPORT web a PASSING\nREPORT web a CRITICAL\n");
    const char *frames = protocol_exchange(&f, "WATCH * EVENTS\n");
    assert_ptr_equal(strstr(frames, "+OK\r\n*3\r\n$5\r\nevent\r\n:2007\r\n*22\r\n"), frames);
    assert_non_null(strstr(frames, "$5\r\nevent\r\n:2008\r\n"));
    assert_non_null(strstr(frames, "*2\r\n$4\r\nlive\r\n:2008\r\n"));
    expect("REGISTER db 10.0.0.5 80 ID b\n", REPLY("b", "1004"));
    frames = protocol_exchange(&f, "REPORT web a PASSING\n");
    assert_non_null(strstr(frames, "$7\r\npassing\r\n"));
    assert_non_null(strstr(frames, "$10\r\nservice_up\r\n"));
    expect("WATCH db EVENTS\n", "+OK\r\n*2\r\n$4\r\nlive\r\n:2012\r\n");
    expect("WATCH * EVENTS FROM 2012\n", "+OK\r\n*2\r\n$4\r\nlive\r\n:2012\r\n");
    expect("WATCH web CHANGES FROM 1\n", "-BADARG argument 2 (\"CHANGES\") must be EVENTS or AUDIT\r\n");
}

static void resp3_uses_push_frames(void **state)
{
    (void)protocol_exchange(&f, "HELLO 3\n");
    expect("WATCH\n", "+OK\r\n>2\r\n$4\r\nlive\r\n:1000\r\n");
    expect("SUBSCRIBE web\n", "-BADARG cannot subscribe while WATCH is active; use another connection\r\n");
    assert_non_null(strstr(protocol_exchange(&f, "RESET\nHELLO 3\n"), "+RESET"));
    expect("SUBSCRIBE web\n", ">3\r\n$9\r\nsubscribe\r\n$3\r\nweb\r\n:1\r\n");
    expect("PING\n", "+PONG\r\n");
}

#define JSON_A                                                                                                         \
    "{\"revision\":1001,\"kind\":\"registered\",\"service\":\"web\",\"id\":\"a\",\"old\":\"none\",\"new\":"            \
    "\"passing\","                                                                                                     \
    "\"address\":\"10.0.0.5\",\"port\":80,\"time_us\":1700000000000000,\"registered\":1,\"served\":1,\"states\":{"     \
    "\"passing\":1}}"

static void pubsub_messages_match_redis(void **state)
{
    expect("SUBSCRIBE web *\n",
           "*3\r\n$9\r\nsubscribe\r\n$3\r\nweb\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\n*\r\n:2\r\n");
    expect("PSUBSCRIBE w*\n", "*3\r\n$10\r\npsubscribe\r\n$2\r\nw*\r\n:3\r\n");
    expect("SUBSCRIBE web\n", "*3\r\n$9\r\nsubscribe\r\n$3\r\nweb\r\n:3\r\n");
    expect("REGISTER web 10.0.0.5 80 ID a\n",
           REPLY("a", "1001") "*3\r\n$7\r\nmessage\r\n$3\r\nweb\r\n$198\r\n" JSON_A
                              "\r\n*3\r\n$7\r\nmessage\r\n$1\r\n*\r\n$198\r\n" JSON_A
                              "\r\n*4\r\n$8\r\npmessage\r\n$2\r\nw*\r\n$3\r\nweb\r\n$198\r\n" JSON_A "\r\n");
    expect("PING\nPING x\n", "*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\nx\r\n");
    expect("WATCH\n",
           "-BADARG cannot WATCH on a connection with subscriptions; use another connection, or UNSUBSCRIBE first\r\n");
    expect("UNSUBSCRIBE nosuch\n", "*3\r\n$11\r\nunsubscribe\r\n$6\r\nnosuch\r\n:3\r\n");
    expect("UNSUBSCRIBE web\n", "*3\r\n$11\r\nunsubscribe\r\n$3\r\nweb\r\n:2\r\n");
    expect("UNSUBSCRIBE\n", "*3\r\n$11\r\nunsubscribe\r\n$1\r\n*\r\n:1\r\n");
    expect("PUNSUBSCRIBE\n", "*3\r\n$12\r\npunsubscribe\r\n$2\r\nw*\r\n:0\r\n");
    expect("UNSUBSCRIBE\n", "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n");
    expect("PING\n", "+PONG\r\n");
    expect("DEREGISTER web a\n", ":1\r\n");
}

static void subscriptions_are_limited(void **state)
{
    char line[64];

    for (int i = 0; i < WATCH_CHANNELS_MAX; i++) {
        (void)snprintf(line, sizeof(line), "SUBSCRIBE s%d\n", i);
        assert_non_null(strstr(protocol_exchange(&f, line), "subscribe"));
    }
    expect("SUBSCRIBE other\n", "-LIMIT too many subscriptions: at most 256 per connection\r\n");
}

/* ── slow consumers ── */

static size_t count(const char *text, const char *part)
{
    size_t n = 0;

    for (const char *at = text; (at = strstr(at, part)) != NULL; at++)
        n++;
    return n;
}

static void populate(int n)
{
    char line[96];

    for (int i = 0; i < n; i++) {
        (void)snprintf(line, sizeof(line), "REGISTER s%d 10.0.0.5 80 ID i%d\n", i / 3, i);
        assert_int_equal(protocol_exchange(&f, line)[0], '*');
    }
}

static enum watch_result pump(struct watch *watch, size_t budget)
{
    struct resp_writer out = {.out = &f.out};

    return watch_pump(watch, &f.server, &f.client.access, &out, budget);
}

/* A snapshot is written in chunks. By the "live" marker, the client has received every instance. */
static void snapshot_is_written_in_chunks(void **state)
{
    struct watch *watch;
    enum watch_result r;
    int chunks = 0;

    populate(30);
    watch = watch_new(&f.server, &f.client.access, NULL, NULL);
    buf_reset(&f.out);
    while ((r = pump(watch, 200)) == WATCH_MORE)
        chunks++;
    assert_int_equal(r, WATCH_CURRENT);
    assert_true(chunks >= 10);
    assert_int_equal(count(buf_cstr(&f.out), "snapshot"), 30);
    assert_int_equal(count(buf_cstr(&f.out), "live"), 1);
    watch_free(watch);
}

static void snapshot_survives_removal_at_cursor(void **state)
{
    struct watch *watch;
    struct buf seen;

    populate(9);
    watch = watch_new(&f.server, &f.client.access, NULL, NULL);
    buf_reset(&f.out);
    assert_int_equal(pump(watch, 900), WATCH_MORE); /* Writes service s0 and part of s1. */
    buf_init(&seen, 0);
    buf_append(&seen, f.out.data, f.out.len);
    /* Remove the instance at the snapshot's cursor, and with it the whole service. */
    (void)protocol_exchange(&f, "DEREGISTER s1 i3\nDEREGISTER s1 i4\nDEREGISTER s1 i5\n");
    buf_reset(&f.out);
    while (pump(watch, 500) == WATCH_MORE)
        ;
    buf_append(&seen, f.out.data, f.out.len);
    for (int i = 0; i < 9; i++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "$2\r\ni%d\r\n", i);
        if (i < 3 || i > 5)
            assert_int_equal(count(buf_cstr(&seen), id), 1);
    }
    assert_int_equal(count(buf_cstr(&seen), DEREGISTERED), 3);
    assert_int_equal(count(buf_cstr(&seen), "live"), 1);
    buf_fini(&seen);
    watch_free(watch);
}

static void slow_consumer_gets_watch_lost(void **state)
{
    struct watch *watch;
    uint64_t from = registry_revision(f.registry);

    populate(PROTOCOL_FIXTURE_HISTORY); /* fills the log */
    watch = watch_new(&f.server, &f.client.access, NULL, &from);
    buf_reset(&f.out);
    assert_int_equal(pump(watch, 1), WATCH_MORE); /* Writes one change. */
    populate(2);                                  /* These are only renewals, which log no change. */
    assert_int_equal(pump(watch, 1), WATCH_MORE);
    (void)protocol_exchange(&f, "DEREGISTER s0 i0\nDEREGISTER s0 i1\nDEREGISTER s0 i2\n");
    assert_int_equal(pump(watch, 1), WATCH_LOST);
    watch_free(watch);
}

/* ── change log ── */

static struct effect change_of(struct service *s, struct instance *i, uint64_t revision)
{
    return (struct effect){
        .type = EFFECT_CHANGE,
        .u.change = {.kind = CHANGE_STATE, .service = s, .instance = i, .new_spec = i->spec, .revision = revision}};
}

/* Records a change of `service`. */
static void record(struct changelog *c, const char *service, uint64_t revision)
{
    struct spec_input in = {.address = "10.0.0.5", .port = "80"};
    struct instance i = {0};
    struct service s = {.name = service};

    assert_int_equal(spec_new(&in, &spec_default_limits, &i.spec, NULL), 0);
    struct effect x = change_of(&s, &i, revision);
    changelog_record(c, &x, 1);
    assert_int_equal(i.spec->refs, 1); /* The log must not keep a spec, which can be large. */
    spec_unref(i.spec);
}

static bool has_name(const void *name, const char *service)
{
    return strcmp(name, service) == 0;
}

static bool has_dropped(const struct changelog *c, const char *service, uint64_t after)
{
    return changelog_has_dropped(c, after, has_name, service);
}

static void changelog_keeps_newest_changes(void **state)
{
    struct changelog *c;

    c = changelog_new(4, 100);
    assert_null(changelog_after(c, 0));
    assert_false(has_dropped(c, "web", 100));
    assert_true(has_dropped(c, "web", 99));
    for (uint64_t revision = 102; revision <= 120; revision += 2)
        record(c, "Web", revision);
    for (uint64_t after = 0; after < 125; after++) {
        const struct change *found = changelog_after(c, after);
        uint64_t expected = after < 114 ? 114 : after / 2 * 2 + 2;
        assert_int_equal(has_dropped(c, "web", after), after < 112);
        assert_int_equal(has_dropped(c, "db", after), after < 100);
        if (after >= 120)
            assert_null(found);
        else
            assert_int_equal(found->revision, expected);
    }
    assert_int_equal(changelog_complete_after(c), 112);
    assert_int_equal(changelog_before(c, 3), 114);
    assert_int_equal(changelog_before(c, 4), 0);
    changelog_reset(c, 130);
    assert_null(changelog_after(c, 0));
    assert_false(has_dropped(c, "db", 130));
    assert_true(has_dropped(c, "db", 129));
    changelog_free(c);
}

/* With more services than the log tracks, a reader may be sent a needless snapshot, but never misses a change. */
static void every_dropped_change_is_reported(void **state)
{
    struct changelog *c;
    char service[16];

    c = changelog_new(16, 0);
    for (unsigned revision = 1; revision <= 2000; revision++) {
        (void)snprintf(service, sizeof(service), "s%u", revision % 700);
        record(c, service, revision);
    }
    for (unsigned revision = 1; revision <= 2000; revision++) {
        bool is_kept = changelog_after(c, revision - 1)->revision == revision;
        (void)snprintf(service, sizeof(service), "s%u", revision % 700);
        assert_true(is_kept || has_dropped(c, service, revision - 1));
        assert_true(is_kept || revision <= 2000 - 16);
    }
    changelog_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(watch_begins_with_snapshot, setup, teardown),
        cmocka_unit_test_setup_teardown(watch_filters_by_service, setup, teardown),
        cmocka_unit_test_setup_teardown(watch_resumes_from_revision, setup, teardown),
        cmocka_unit_test_setup_teardown(unknown_revision_gets_snapshot, setup, teardown),
        cmocka_unit_test_setup_teardown(watch_streams_alert_events, setup, teardown),
        cmocka_unit_test_setup_teardown(resp3_uses_push_frames, setup, teardown),
        cmocka_unit_test_setup_teardown(pubsub_messages_match_redis, setup, teardown),
        cmocka_unit_test_setup_teardown(subscriptions_are_limited, setup, teardown),
        cmocka_unit_test_setup_teardown(snapshot_is_written_in_chunks, setup, teardown),
        cmocka_unit_test_setup_teardown(snapshot_survives_removal_at_cursor, setup, teardown),
        cmocka_unit_test_setup_teardown(slow_consumer_gets_watch_lost, setup, teardown),
        cmocka_unit_test_setup_teardown(changelog_keeps_newest_changes, setup, teardown),
        cmocka_unit_test(every_dropped_change_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
