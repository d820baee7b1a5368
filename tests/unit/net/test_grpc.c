/* Tests the gRPC client against a fake server that misbehaves on request (tests/lib/fakes/grpc_target.h). Unresponsive
 * etcd members are covered in tests/conformance. */
#include <arpa/inet.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "net/grpc_private.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/fakes/grpc_target.h"

#define HOLD_MAX    (1 << 20)
#define PATIENCE_MS 20000

struct fixture {
    struct ev_loop *loop;
    struct grpc_target *target;
    struct grpc *grpc;
    bool is_open, is_closed;
    char why[ERR_TEXT_MAX];
};

struct result {
    struct fixture *f;
    struct grpc_call *call;
    unsigned n_ends, n_messages;
    int status;
    bool is_unprocessed, frees, cancels;
    char why[ERR_TEXT_MAX], answer[64];
};

static void on_opened(void *arg)
{
    ((struct fixture *)arg)->is_open = true;
}

static void on_closed(void *arg, int code, const char *why)
{
    struct fixture *f = arg;
    f->is_closed = true;
    snprintf(f->why, sizeof(f->why), "%s", why);
}

static int begin(struct fixture *f, const char *host, uint16_t port, uint32_t open_ms)
{
    struct grpc_options o = {.loop = f->loop, .host = host, .port = port, .open_ms = open_ms, .hold_max = HOLD_MAX};
    f->is_open = f->is_closed = false;
    return grpc_new(&o, &(struct grpc_hooks){.arg = f, .opened = on_opened, .closed = on_closed}, &f->grpc);
}

static void run_until(struct fixture *f, const bool *is_there)
{
    while (!*is_there)
        ev_run(f->loop, EVRUN_ONCE);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    f->loop = ev_loop_new(0);
    f->target = grpc_target_new(f->loop);
    assert_int_equal(begin(f, "127.0.0.1", grpc_target_port(f->target), PATIENCE_MS), 0);
    run_until(f, &f->is_open);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    grpc_free(f->grpc);
    grpc_target_free(f->target);
    ev_loop_destroy(f->loop);
    free(f);
    return 0;
}

static void on_message(void *arg, const uint8_t *message, size_t len)
{
    struct result *r = arg;
    assert_true(len < sizeof(r->answer) && r->n_ends == 0);
    memcpy(r->answer, message, len);
    r->answer[len] = '\0';
    r->n_messages++;
    if (r->cancels)
        grpc_cancel(r->call);
    if (r->frees) {
        grpc_free(r->f->grpc);
        r->f->grpc = NULL;
    }
}

static void on_ended(void *arg, const struct grpc_end *end)
{
    struct result *r = arg;
    r->n_ends++;
    r->status = end->status;
    r->is_unprocessed = end->is_unprocessed;
    snprintf(r->why, sizeof(r->why), "%s", end->why);
    if (end->answer != NULL && end->len < sizeof(r->answer)) {
        memcpy(r->answer, end->answer, end->len);
        r->answer[end->len] = '\0';
    }
    if (r->frees) {
        grpc_free(r->f->grpc);
        r->f->grpc = NULL;
    }
}

static void call(struct fixture *f, const char *path, struct result *r)
{
    static const char message[] = "hello";
    struct grpc_request q = {.path = path,
                             .message = message,
                             .len = 5,
                             .timeout_ms = PATIENCE_MS,
                             .is_stream = strcmp(path, "/stream") == 0};
    r->f = f;
    r->call = grpc_call(f->grpc, &q, &(struct grpc_handler){.arg = r, .message = on_message, .ended = on_ended});
    assert_non_null(r->call);
    assert_int_equal(r->n_ends, 0);
}

static void await(struct fixture *f, const struct result *r)
{
    while (r->n_ends == 0)
        ev_run(f->loop, EVRUN_ONCE);
}

static void expect(struct fixture *f, const char *path, int status, const char *text)
{
    struct result r = {0};
    call(f, path, &r);
    await(f, &r);
    assert_int_equal(r.status, status);
    assert_string_equal(status == GRPC_OK ? r.answer : r.why, text);
    assert_false(r.is_unprocessed);
}

/* ── tests ── */

static void a_call_is_answered(void **state)
{
    expect(*state, "/echo", GRPC_OK, "hello");
    expect(*state, "/echo", GRPC_OK, "hello");
    assert_int_equal(grpc_target_connections(((struct fixture *)*state)->target), 1);
}

static void failures_say_what_they_are(void **state)
{
    expect(*state, "/error", GRPC_UNAVAILABLE, "out of A");
    expect(*state, "/http", GRPC_UNAVAILABLE, "HTTP 502");
    expect(*state, "/plain", GRPC_INTERNAL, "missing grpc-status: not a gRPC server");
    expect(*state, "/packed", GRPC_INTERNAL, "expected exactly one gRPC response message");
    expect(*state, "/two", GRPC_INTERNAL, "expected exactly one gRPC response message");
    expect(*state, "/echo", GRPC_OK, "hello"); /* The connection is still usable. */
}

static void an_answer_without_end_is_cut(void **state)
{
    expect(*state, "/endless", GRPC_RESOURCE_EXHAUSTED, "the gRPC response is too large");
    expect(*state, "/echo", GRPC_OK, "hello");
    /* The bytes buffered for the first failed call no longer count against the limit. */
    expect(*state, "/endless", GRPC_RESOURCE_EXHAUSTED, "the gRPC response is too large");
}

static void a_refused_call_was_not_processed(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    call(f, "/refuse", &r);
    await(f, &r);
    assert_int_equal(r.status, GRPC_UNAVAILABLE);
    assert_true(r.is_unprocessed);
}

static void a_server_that_goes_says_what_it_has_seen(void **state)
{
    struct fixture *f = *state;
    struct result seen = {0}, unseen = {0};
    call(f, "/never", &seen);
    call(f, "/goaway", &unseen);
    await(f, &unseen);
    assert_true(unseen.status == GRPC_UNAVAILABLE && unseen.is_unprocessed);
    assert_false(grpc_is_ready(f->grpc));
    assert_true(seen.n_ends == 0 && !f->is_closed);
}

static void a_lost_connection_ends_its_calls(void **state)
{
    struct fixture *f = *state;
    struct result waits = {0}, r = {0};
    call(f, "/never", &waits);
    call(f, "/drop", &r);
    run_until(f, &f->is_closed);
    assert_true(r.n_ends == 1 && r.status == GRPC_UNAVAILABLE && !r.is_unprocessed);
    assert_true(waits.n_ends == 1 && waits.status == GRPC_UNAVAILABLE && !waits.is_unprocessed);
    assert_string_equal(f->why, "connection closed by peer");
}

static void a_deadline_ends_a_call(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    struct grpc_request q = {.path = "/never", .timeout_ms = 30};
    assert_non_null(grpc_call(f->grpc, &q, &(struct grpc_handler){.arg = &r, .ended = on_ended}));
    await(f, &r);
    assert_int_equal(r.status, GRPC_DEADLINE_EXCEEDED);
    expect(f, "/echo", GRPC_OK, "hello");
    assert_int_equal(grpc_target_cancelled(f->target), 1);
}

static void a_stream_tells_message_by_message(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    call(f, "/stream", &r);
    while (r.n_messages < 3)
        ev_run(f->loop, EVRUN_ONCE);
    assert_string_equal(r.answer, "ccc");
    grpc_cancel(r.call);
    expect(f, "/echo", GRPC_OK, "hello");
    assert_true(r.n_ends == 0 && grpc_target_cancelled(f->target) == 1);
}

/* HTTP/2 stream IDs cannot be reused, so the connection must close when they run out. */
static void a_connection_without_numbers_ends(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    expect(f, "/echo", GRPC_OK, "hello");
    assert_int_equal(nghttp2_session_set_next_stream_id(f->grpc->h2, INT32_MAX), 0);
    call(f, "/echo", &r);
    assert_false(grpc_is_ready(f->grpc));
    run_until(f, &f->is_closed);
    assert_int_equal(r.n_ends, 1);
}

static void handlers_may_do_what_they_like(void **state)
{
    struct fixture *f = *state;
    struct result cancels = {.cancels = true}, frees = {.frees = true}, never = {0};
    call(f, "/stream", &cancels);
    expect(f, "/echo", GRPC_OK, "hello");
    assert_int_equal(cancels.n_messages, 1);
    call(f, "/never", &never);
    call(f, "/stream", &frees);
    while (f->grpc != NULL)
        ev_run(f->loop, EVRUN_ONCE);
    assert_true(frees.n_messages == 1 && frees.n_ends == 0 && never.n_ends == 0 && !f->is_closed);
    assert_int_equal(begin(f, "localhost", grpc_target_port(f->target), PATIENCE_MS), 0);
    run_until(f, &f->is_open);
    frees = (struct result){.frees = true};
    call(f, "/echo", &frees);
    await(f, &frees);
    assert_string_equal(frees.answer, "hello");
}

static void who_cannot_be_reached_is_closed(void **state)
{
    struct fixture *f = *state;
    uint16_t port = grpc_target_port(f->target);
    grpc_free(f->grpc);
    assert_int_equal(begin(f, "no-such-host.invalid", port, PATIENCE_MS), 0);
    run_until(f, &f->is_closed);
    assert_non_null(strstr(f->why, "resolve"));
    grpc_free(f->grpc);
    grpc_target_stop(f->target, true);
    /* The TCP handshake completes, but the server sends nothing. */
    assert_int_equal(begin(f, "127.0.0.1", port, 200), 0);
    run_until(f, &f->is_closed);
    assert_string_equal(f->why, "request timed out");
    grpc_target_stop(f->target, false);
}

#define FLOOD        (8 << 20)
#define TURN_AT_MOST (1 << 20)

/* Server thread: sends SETTINGS, then a flood of frames of an unknown type, which flow control does not limit. */
static void *flood(void *arg)
{
    static const uint8_t greeting[9] = {0, 0, 0, NGHTTP2_SETTINGS}, unknown[9] = {0, 0, 0, 0xee};
    static uint8_t frames[FLOOD / sizeof(unknown) * sizeof(unknown)];
    for (size_t at = 0; at < sizeof(frames); at += sizeof(unknown))
        memcpy(frames + at, unknown, sizeof(unknown));
    int fd = accept(*(int *)arg, NULL, NULL);
    bool is_sent = send(fd, greeting, sizeof(greeting), 0) == sizeof(greeting) &&
                   send(fd, frames, sizeof(frames), MSG_NOSIGNAL) == sizeof(frames);
    close(fd);
    return is_sent ? arg : NULL;
}

static void a_server_that_never_stops_leaves_turns_to_others(void **state)
{
    struct fixture *f = *state;
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(a);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    pthread_t thread;
    void *sent;
    assert_true(bind(listener, (struct sockaddr *)&a, len) == 0 && listen(listener, 1) == 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&a, &len), 0);
    assert_int_equal(pthread_create(&thread, NULL, flood, &listener), 0);
    grpc_free(f->grpc);
    assert_int_equal(begin(f, "127.0.0.1", ntohs(a.sin_port), PATIENCE_MS), 0);
    unsigned turns = 0;
    for (; !f->is_closed; turns++)
        ev_run(f->loop, EVRUN_ONCE);
    pthread_join(thread, &sent);
    close(listener);
    assert_non_null(sent);
    assert_true(turns >= FLOOD / TURN_AT_MOST);
}

static void out_of_memory_is_an_end_like_any_other(void **state)
{
    struct fixture *f = *state;
    grpc_free(f->grpc);
    f->grpc = NULL;
    for (unsigned n = 0;; n++) {
        struct result r = {0};
        long live = heap_live();
        heap_fail_at(n);
        int rc = begin(f, "127.0.0.1", grpc_target_port(f->target), PATIENCE_MS);
        bool has_failed = heap_reset();
        if (rc != 0) {
            assert_int_equal(rc, ERR_NOMEM);
            assert_int_equal(heap_live(), live);
            f->grpc = NULL;
            continue;
        }
        assert_false(has_failed);
        run_until(f, &f->is_open);
        struct grpc_request q = {.path = "/echo", .timeout_ms = PATIENCE_MS};
        heap_fail_at(0);
        assert_null(grpc_call(f->grpc, &q, &(struct grpc_handler){.arg = &r, .ended = on_ended}));
        heap_reset();
        expect(f, "/echo", GRPC_OK, "hello");
        return;
    }
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_call_is_answered),
        TEST(failures_say_what_they_are),
        TEST(an_answer_without_end_is_cut),
        TEST(a_refused_call_was_not_processed),
        TEST(a_server_that_goes_says_what_it_has_seen),
        TEST(a_lost_connection_ends_its_calls),
        TEST(a_deadline_ends_a_call),
        TEST(a_stream_tells_message_by_message),
        TEST(a_connection_without_numbers_ends),
        TEST(handlers_may_do_what_they_like),
        TEST(who_cannot_be_reached_is_closed),
        TEST(a_server_that_never_stops_leaves_turns_to_others),
        TEST(out_of_memory_is_an_end_like_any_other),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
