/* Tests the etcd client without an etcd server: option validation and unreachable endpoints. The tests against real
 * members are in tests/conformance. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/io/clock.h"
#include "platform/etcd/io/client_private.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/fakes/grpc_target.h"

static struct ev_loop *loop;

static int open_client(const char *endpoint, const struct tls_files *tls, struct etcd **out, struct err *e)
{
    struct etcd_client_options o = {.loop = loop, .endpoints = &endpoint, .n_endpoints = 1, .tls = tls, .seed = 1};
    return etcd_client_new(&o, out, e);
}

struct call_result {
    unsigned n;
    int code;
    char reason[ERR_TEXT_MAX];
};

static void on_range(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct call_result *a = arg;
    a->n++;
    a->code = code;
    snprintf(a->reason, sizeof(a->reason), "%s", reason);
    assert_null(r);
}

static void on_ended(void *arg, int code, const char *reason)
{
    on_range(arg, code, reason, NULL);
}

static void on_events(void *arg, const struct etcd_header *h, const struct etcd_event *events, size_t n)
{
    fail();
}

static void read_key(struct etcd *e, uint32_t timeout_ms, struct call_result *a)
{
    memset(a, 0, sizeof(*a));
    e->vtable->range(e, &(struct etcd_range){.key = "a", .key_len = 1}, timeout_ms, on_range, a);
    assert_int_equal(a->n, 0);
}

static void await(const struct call_result *a)
{
    while (a->n == 0)
        ev_run(loop, EVRUN_ONCE);
    assert_int_equal(a->n, 1);
}

static void endpoint_syntax_is_validated(void **state)
{
    static const char *const valid[] = {"10.0.0.1:2379", "etcd-1", "etcd-1.example.org:2379", "[2001:db8::1]",
                                        "[::1]:1"};
    static const char *const invalid[] = {"",      "etcd-1:0",  "etcd-1:65536", "etcd-1:x",     "etcd-1:2379/v3", "::1",
                                          ":2379", "[::1]2379", "a b",          "ftp://etcd-1", "https://etcd-1"};
    struct etcd *client;
    struct err e;
    for (size_t i = 0; i < sizeof(valid) / sizeof(valid[0]); i++) {
        if (open_client(valid[i], NULL, &client, &e) != 0)
            fail_msg("%s", e.text);
        etcd_client_free(client);
    }
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        if (open_client(invalid[i], NULL, &client, &e) != ERR_BADARG || strstr(e.text, invalid[i]) == NULL)
            fail_msg("\"%s\" is taken", invalid[i]);
    struct etcd_client_options none = {.loop = loop};
    assert_int_equal(etcd_client_new(&none, &client, &e), ERR_BADARG);
}

static void expect_endpoint(const char *given, const char *expected)
{
    struct etcd *client;
    assert_int_equal(open_client(given, NULL, &client, NULL), 0);
    assert_string_equal(((struct etcd_client *)client)->endpoints[0].text, expected);
    etcd_client_free(client);
}

static void endpoint_is_named_by_host_and_port(void **state)
{
    expect_endpoint("etcd-1", "etcd-1:2379");
    expect_endpoint("[2001:db8::1]:1", "[2001:db8::1]:1");
}

/* Makes the first member fail while it is in use, long after it last had a leader. */
static void expect_backoff(struct etcd_client *c, uint32_t max_ms)
{
    struct etcd_endpoint *member = &c->endpoints[0];
    uint64_t before_ms = clock_mono_ms();
    c->current = member;
    member->healthy_ms = before_ms - 60000;
    etcd_endpoint_failed(member, "no leader");
    assert_in_range(member->retry_ms, before_ms + max_ms / 2, clock_mono_ms() + max_ms);
}

static void backoff_doubles_until_the_member_succeeds(void **state)
{
    static const char *const endpoints[] = {"127.0.0.1:1", "127.0.0.1:2"};
    static const uint32_t limits_ms[] = {100, 200, 400, 800, 1600, 2000, 2000};
    const struct etcd_client_options o = {.loop = loop, .endpoints = endpoints, .n_endpoints = 2, .seed = 1};
    struct etcd *client;
    assert_int_equal(etcd_client_new(&o, &client, NULL), 0);
    struct etcd_client *c = (struct etcd_client *)client;
    for (size_t i = 0; i < sizeof(limits_ms) / sizeof(limits_ms[0]); i++)
        expect_backoff(c, limits_ms[i]);
    etcd_endpoint_succeeded(&c->endpoints[0]);
    expect_backoff(c, 100);
    etcd_client_free(client);
}

static void timeout_reports_connection_error(void **state)
{
    struct etcd *client;
    struct call_result a;
    assert_int_equal(open_client("127.0.0.1:1", NULL, &client, NULL), 0);
    /* On a busy host the call may time out before the connection is refused, so retry with longer timeouts. */
    for (uint32_t ms = 300; ms < 20000; ms *= 2) {
        read_key(client, ms, &a);
        await(&a);
        assert_int_equal(a.code, ERR_UNAVAILABLE);
        if (strcmp(a.reason, "127.0.0.1:1: connection refused") == 0)
            break;
    }
    assert_string_equal(a.reason, "127.0.0.1:1: connection refused");
    etcd_client_free(client);
}

static void on_status(void *arg, int code, const char *reason, const struct etcd_status *s)
{
    assert_string_equal(s->endpoint, "127.0.0.1:1");
    on_range(arg, code, reason, NULL);
}

static void status_names_unreachable_member(void **state)
{
    struct etcd *client;
    struct call_result a = {0};
    assert_int_equal(open_client("127.0.0.1:1", NULL, &client, NULL), 0);
    client->vtable->status(client, 0, 20000, on_status, &a);
    await(&a);
    assert_int_equal(a.code, ERR_UNAVAILABLE);
    assert_string_equal(a.reason, "connection refused");
    etcd_client_free(client);
}

static void free_does_not_run_callbacks(void **state)
{
    struct etcd *client;
    struct call_result a, b = {0};
    long live = heap_live();
    assert_int_equal(open_client("127.0.0.1:1", NULL, &client, NULL), 0);
    read_key(client, 5000, &a);
    struct etcd_watch w = {.key = "a", .key_len = 1};
    assert_non_null(client->vtable->watch(client, &w, &(struct etcd_watch_handler){&b, on_events, on_ended}));
    ev_run(loop, EVRUN_ONCE);
    etcd_client_free(client);
    ev_run(loop, EVRUN_NOWAIT);
    assert_true(a.n == 0 && b.n == 0);
    assert_int_equal(heap_live(), live);
}

static void oversized_transaction_is_not_encoded(void **state)
{
    static char value[1 << 20];
    struct etcd_op puts[64];
    struct arena arena = {0};
    struct etcd_bytes message;
    for (size_t i = 0; i < ARRAY_LEN(puts); i++)
        puts[i] = (struct etcd_op){.type = ETCD_PUT, .value = value, .value_len = sizeof(value)};
    const struct etcd_txn txn = {.then = puts, .n_then = ARRAY_LEN(puts)};
    assert_int_equal(etcd_encode_txn(&arena, &txn, &message), ERR_SPACE);
    arena_fini(&arena);
}

/* ── watch events from a fake gRPC server ── */

static void add_number(struct buf *m, unsigned field, unsigned n)
{
    buf_putc(m, (char)(field << 3));
    buf_putc(m, (char)n); /* A one-byte varint, so n must be below 128. */
}

static void add_submessage(struct buf *m, unsigned field, struct buf *part)
{
    buf_putc(m, (char)(field << 3 | 2));
    buf_putc(m, (char)part->len);
    buf_append(m, part->data, part->len);
    buf_reset(part);
}

/* Queues a WatchResponse with one event for each revision from `from` to `to`. If the range is empty, the response
 * confirms the creation of the watch instead. */
static void queue_events(struct grpc_target *t, unsigned from, unsigned to)
{
    struct buf m, event, kv;
    buf_init(&m, 0);
    buf_init(&event, 0);
    buf_init(&kv, 0);
    if (from > to)
        add_number(&m, 3, 1);
    for (unsigned i = from; i <= to; i++) {
        add_number(&kv, 3, i);
        add_submessage(&event, 2, &kv);
        add_submessage(&m, 11, &event);
    }
    grpc_target_add_message(t, m.data, m.len);
    buf_fini(&m);
    buf_fini(&event);
    buf_fini(&kv);
}

struct watch_log {
    int64_t revisions[16];
    size_t n;
    struct call_result end;
};

static void on_watch_events(void *arg, const struct etcd_header *h, const struct etcd_event *events, size_t n)
{
    struct watch_log *received = arg;
    for (size_t i = 0; i < n; i++)
        received->revisions[received->n++] = events[i].kv.mod_revision;
}

static void on_watch_ended(void *arg, int code, const char *reason)
{
    on_ended(&((struct watch_log *)arg)->end, code, reason);
}

/* etcd 3.4 may resend old revisions after a member has caught up from a snapshot. */
static void watch_skips_duplicate_revisions(void **state)
{
    struct grpc_target *t = grpc_target_new(loop);
    struct etcd *client;
    struct watch_log received = {.n = 0};
    char endpoint[32];
    snprintf(endpoint, sizeof(endpoint), "127.0.0.1:%u", grpc_target_port(t));
    queue_events(t, 1, 0);
    queue_events(t, 3, 6);
    queue_events(t, 5, 6);
    queue_events(t, 5, 8);
    grpc_target_add_message(t, "\xff", 1); /* A malformed message, which ends the watch. */
    assert_int_equal(open_client(endpoint, NULL, &client, NULL), 0);
    struct etcd_watch w = {.key = "a", .key_len = 1, .from = 4};
    assert_non_null(
        client->vtable->watch(client, &w, &(struct etcd_watch_handler){&received, on_watch_events, on_watch_ended}));
    await(&received.end);
    assert_int_equal(received.end.code, ERR_UNAVAILABLE);
    assert_int_equal(received.n, 5);
    for (size_t i = 0; i < received.n; i++)
        assert_int_equal(received.revisions[i], 4 + i);
    etcd_client_free(client);
    grpc_target_free(t);
}

/* ── a user without the role root ── */

struct status_result {
    struct call_result call;
    struct etcd_status status;
};

static void on_restricted_status(void *arg, int code, const char *reason, const struct etcd_status *s)
{
    struct status_result *result = arg;
    result->status = *s;
    on_range(&result->call, code, reason, NULL);
}

/* Returns has_no_space of a member that denies the calls below `denied`, and has one alarm of the type `alarm`. */
static bool is_restricted_member_full(const char *denied, uint8_t alarm)
{
    const uint8_t alarms[] = {2 << 3 | 2, 2, 2 << 3, alarm};
    struct grpc_target *t = grpc_target_new(loop);
    struct etcd *client;
    struct status_result result = {.call.n = 0};
    char endpoint[32];
    snprintf(endpoint, sizeof(endpoint), "127.0.0.1:%u", grpc_target_port(t));
    grpc_target_deny(t, denied);
    grpc_target_add_message(t, alarms, sizeof(alarms));
    assert_int_equal(open_client(endpoint, NULL, &client, NULL), 0);
    client->vtable->status(client, 0, 20000, on_restricted_status, &result);
    await(&result.call);
    assert_int_equal(result.call.code, 0);
    assert_true(result.status.is_restricted);
    assert_string_equal(result.status.endpoint, endpoint);
    etcd_client_free(client);
    grpc_target_free(t);
    return result.status.has_no_space;
}

static void denied_status_falls_back_to_alarms(void **state)
{
    enum { NOSPACE = 1, CORRUPT = 2 };
    assert_true(is_restricted_member_full("/etcdserverpb.Maintenance/Status", NOSPACE));
    assert_false(is_restricted_member_full("/etcdserverpb.Maintenance/Status", CORRUPT));
    assert_false(is_restricted_member_full("/etcdserverpb.Maintenance/", NOSPACE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(endpoint_is_named_by_host_and_port),
        cmocka_unit_test(backoff_doubles_until_the_member_succeeds),
        cmocka_unit_test(endpoint_syntax_is_validated),
        cmocka_unit_test(timeout_reports_connection_error),
        cmocka_unit_test(status_names_unreachable_member),
        cmocka_unit_test(free_does_not_run_callbacks),
        cmocka_unit_test(oversized_transaction_is_not_encoded),
        cmocka_unit_test(watch_skips_duplicate_revisions),
        cmocka_unit_test(denied_status_falls_back_to_alarms),
    };
    loop = ev_loop_new(0);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    ev_loop_destroy(loop);
    return failed;
}
