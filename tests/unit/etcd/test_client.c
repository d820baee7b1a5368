/* Tests the etcd client without an etcd server: option validation, unreachable endpoints and allocation failures. The
 * tests against real members are in tests/conformance. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/buf.h"
#include "etcd/io/client.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/fakes/grpc_target.h"

static struct ev_loop *loop;

static int open_one(const char *endpoint, const struct tls_files *tls, struct etcd **out, struct err *e)
{
    struct etcd_client_options o = {.loop = loop, .endpoints = &endpoint, .n_endpoints = 1, .tls = tls, .seed = 1};
    return etcd_client_new(&o, out, e);
}

struct answer {
    unsigned n;
    int code;
    char why[ERR_TEXT_MAX];
};

static void on_range(void *arg, int code, const char *why, const struct etcd_range_result *r)
{
    struct answer *a = arg;
    a->n++;
    a->code = code;
    snprintf(a->why, sizeof(a->why), "%s", why);
    assert_null(r);
}

static void on_ended(void *arg, int code, const char *why)
{
    on_range(arg, code, why, NULL);
}

static void on_events(void *arg, const struct etcd_header *h, const struct etcd_event *events, size_t n)
{
    fail();
}

static void read_key(struct etcd *e, uint32_t timeout_ms, struct answer *a)
{
    memset(a, 0, sizeof(*a));
    e->vtable->range(e, &(struct etcd_range){.key = "a", .key_len = 1}, timeout_ms, on_range, a);
    assert_int_equal(a->n, 0);
}

static void await(const struct answer *a)
{
    while (a->n == 0)
        ev_run(loop, EVRUN_ONCE);
    assert_int_equal(a->n, 1);
}

static void endpoints_are_addresses_and_names(void **state)
{
    static const char *const right[] = {"10.0.0.1:2379", "etcd-1", "http://etcd-1.example.org:2379", "[2001:db8::1]",
                                        "[::1]:1"};
    static const char *const wrong[] = {"",    "etcd-1:0",  "etcd-1:65536", "etcd-1:x",     "etcd-1:2379/v3",
                                        "::1", "[::1]2379", "a b",          "ftp://etcd-1", "https://etcd-1"};
    struct etcd *client;
    struct err e;
    for (size_t i = 0; i < sizeof(right) / sizeof(right[0]); i++) {
        if (open_one(right[i], NULL, &client, &e) != 0)
            fail_msg("%s", e.text);
        etcd_client_free(client);
    }
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        if (open_one(wrong[i], NULL, &client, &e) != ERR_BADARG || strstr(e.text, wrong[i]) == NULL)
            fail_msg("\"%s\" is taken", wrong[i]);
    assert_int_equal(open_one("http://etcd-1", &(struct tls_files){.is_insecure = true}, &client, &e), ERR_BADARG);
    struct etcd_client_options none = {.loop = loop};
    assert_int_equal(etcd_client_new(&none, &client, &e), ERR_BADARG);
}

static void who_waits_in_vain_learns_why(void **state)
{
    struct etcd *client;
    struct answer a;
    assert_int_equal(open_one("127.0.0.1:1", NULL, &client, NULL), 0);
    /* On a busy host the call may time out before the connection is refused, so retry with longer timeouts. */
    for (uint32_t ms = 300; ms < 20000; ms *= 2) {
        read_key(client, ms, &a);
        await(&a);
        assert_int_equal(a.code, ERR_UNAVAILABLE);
        if (strcmp(a.why, "127.0.0.1:1: connection refused") == 0)
            break;
    }
    assert_string_equal(a.why, "127.0.0.1:1: connection refused");
    etcd_client_free(client);
}

static void on_status(void *arg, int code, const char *why, const struct etcd_status *s)
{
    assert_string_equal(s->endpoint, "127.0.0.1:1");
    on_range(arg, code, why, NULL);
}

static void a_silent_member_is_named(void **state)
{
    struct etcd *client;
    struct answer a = {0};
    assert_int_equal(open_one("127.0.0.1:1", NULL, &client, NULL), 0);
    client->vtable->status(client, 0, 20000, on_status, &a);
    await(&a);
    assert_int_equal(a.code, ERR_UNAVAILABLE);
    assert_string_equal(a.why, "connection refused");
    etcd_client_free(client);
}

static void the_end_of_the_client_is_silent(void **state)
{
    struct etcd *client;
    struct answer a, b = {0};
    long live = heap_live();
    assert_int_equal(open_one("127.0.0.1:1", NULL, &client, NULL), 0);
    read_key(client, 5000, &a);
    struct etcd_watch w = {.key = "a", .key_len = 1};
    assert_non_null(client->vtable->watch(client, &w, &(struct etcd_watch_handler){&b, on_events, on_ended}));
    ev_run(loop, EVRUN_ONCE);
    etcd_client_free(client);
    ev_run(loop, EVRUN_NOWAIT);
    assert_true(a.n == 0 && b.n == 0);
    assert_int_equal(heap_live(), live);
}

static void a_call_that_finds_no_memory_is_told(void **state)
{
    struct etcd *client;
    struct answer a;
    struct etcd_watch w = {.key = "a", .key_len = 1};
    long live = heap_live();
    for (unsigned n = 0;; n++) {
        heap_fail_at(n);
        int rc = open_one("127.0.0.1:1", NULL, &client, NULL);
        if (!heap_reset())
            break;
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(heap_live(), live);
    }
    heap_fail_from(0);
    read_key(client, 5000, &a);
    assert_null(client->vtable->watch(client, &w, &(struct etcd_watch_handler){&a, on_events, on_ended}));
    heap_reset();
    await(&a);
    assert_int_equal(a.code, ERR_UNAVAILABLE);
    assert_string_equal(a.why, "out of memory");
    etcd_client_free(client);
}

/* ── watch events from a fake gRPC server ── */

static void add_number(struct buf *m, unsigned field, unsigned n)
{
    buf_putc(m, (char)(field << 3));
    buf_putc(m, (char)n); /* A one-byte varint, so n must be below 128. */
}

static void add_part(struct buf *m, unsigned field, struct buf *part)
{
    buf_putc(m, (char)(field << 3 | 2));
    buf_putc(m, (char)part->len);
    buf_append(m, part->data, part->len);
    buf_reset(part);
}

/* Queues a WatchResponse with one event for each revision from `from` to `to`. If the range is empty, the response
 * confirms the creation of the watch instead. */
static void tell_events(struct grpc_target *t, unsigned from, unsigned to)
{
    struct buf m, event, kv;
    buf_init(&m, 0);
    buf_init(&event, 0);
    buf_init(&kv, 0);
    if (from > to)
        add_number(&m, 3, 1);
    for (unsigned i = from; i <= to; i++) {
        add_number(&kv, 3, i);
        add_part(&event, 2, &kv);
        add_part(&m, 11, &event);
    }
    grpc_target_tell(t, m.data, m.len);
    buf_fini(&m);
    buf_fini(&event);
    buf_fini(&kv);
}

struct news {
    int64_t revisions[16];
    size_t n;
    struct answer end;
};

static void on_news(void *arg, const struct etcd_header *h, const struct etcd_event *events, size_t n)
{
    struct news *news = arg;
    for (size_t i = 0; i < n; i++)
        news->revisions[news->n++] = events[i].kv.mod_revision;
}

static void on_news_ended(void *arg, int code, const char *why)
{
    on_ended(&((struct news *)arg)->end, code, why);
}

/* etcd 3.4 may resend old revisions after a member has caught up from a snapshot. */
static void nothing_is_told_twice(void **state)
{
    struct grpc_target *t = grpc_target_new(loop);
    struct etcd *client;
    struct news news = {.n = 0};
    char endpoint[32];
    snprintf(endpoint, sizeof(endpoint), "127.0.0.1:%u", grpc_target_port(t));
    tell_events(t, 1, 0);
    tell_events(t, 3, 6);
    tell_events(t, 5, 6);
    tell_events(t, 5, 8);
    grpc_target_tell(t, "\xff", 1); /* A malformed message, which ends the watch. */
    assert_int_equal(open_one(endpoint, NULL, &client, NULL), 0);
    struct etcd_watch w = {.key = "a", .key_len = 1, .from = 4};
    assert_non_null(client->vtable->watch(client, &w, &(struct etcd_watch_handler){&news, on_news, on_news_ended}));
    await(&news.end);
    assert_int_equal(news.end.code, ERR_UNAVAILABLE);
    assert_int_equal(news.n, 5);
    for (size_t i = 0; i < news.n; i++)
        assert_int_equal(news.revisions[i], 4 + i);
    etcd_client_free(client);
    grpc_target_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(endpoints_are_addresses_and_names),
        cmocka_unit_test(who_waits_in_vain_learns_why),
        cmocka_unit_test(a_silent_member_is_named),
        cmocka_unit_test(the_end_of_the_client_is_silent),
        cmocka_unit_test(a_call_that_finds_no_memory_is_told),
        cmocka_unit_test(nothing_is_told_twice),
    };
    loop = ev_loop_new(0);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    ev_loop_destroy(loop);
    return failed;
}
