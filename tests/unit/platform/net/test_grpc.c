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

#include "platform/net/grpc_private.h"
#include "tests/lib/fakes/grpc_target.h"

#define BUFFERED_MAX (1 << 20)
#define TIMEOUT_MS   20000

struct fixture {
    struct ev_loop *loop;
    struct grpc_target *target;
    struct grpc *grpc;
    bool is_open, is_closed;
    char reason[ERR_TEXT_MAX];
};

struct result {
    struct fixture *f;
    struct grpc_call *call;
    unsigned n_ends, n_messages;
    int status;
    bool is_unprocessed, frees, cancels;
    char reason[ERR_TEXT_MAX], response[64];
};

static void on_opened(void *arg)
{
    ((struct fixture *)arg)->is_open = true;
}

static void on_closed(void *arg, int code, const char *reason)
{
    struct fixture *f = arg;
    f->is_closed = true;
    snprintf(f->reason, sizeof(f->reason), "%s", reason);
}

static int open_client(struct fixture *f, const char *host, uint16_t port, uint32_t open_ms)
{
    struct grpc_options o = {
        .loop = f->loop, .host = host, .port = port, .open_ms = open_ms, .buffer_max = BUFFERED_MAX};
    f->is_open = f->is_closed = false;
    return grpc_new(&o, &(struct grpc_callbacks){.arg = f, .opened = on_opened, .closed = on_closed}, &f->grpc);
}

static void run_until(struct fixture *f, const bool *condition)
{
    while (!*condition && !f->is_closed)
        ev_run(f->loop, EVRUN_ONCE);
    if (!*condition)
        fail_msg("the connection was closed: %s", f->reason);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    f->loop = ev_loop_new(0);
    f->target = grpc_target_new(f->loop);
    assert_int_equal(open_client(f, "127.0.0.1", grpc_target_port(f->target), TIMEOUT_MS), 0);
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
    assert_true(len < sizeof(r->response) && r->n_ends == 0);
    memcpy(r->response, message, len);
    r->response[len] = '\0';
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
    snprintf(r->reason, sizeof(r->reason), "%s", end->reason);
    if (end->response != NULL && end->len < sizeof(r->response)) {
        memcpy(r->response, end->response, end->len);
        r->response[end->len] = '\0';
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
                             .timeout_ms = TIMEOUT_MS,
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
    assert_string_equal(status == GRPC_OK ? r.response : r.reason, text);
    assert_false(r.is_unprocessed);
}

/* ── tests ── */

static void calls_share_one_connection(void **state)
{
    expect(*state, "/echo", GRPC_OK, "hello");
    expect(*state, "/echo", GRPC_OK, "hello");
    assert_int_equal(grpc_target_connections(((struct fixture *)*state)->target), 1);
}

static void failures_report_status_and_reason(void **state)
{
    expect(*state, "/error", GRPC_UNAVAILABLE, "out of A");
    expect(*state, "/http", GRPC_UNAVAILABLE, "HTTP 502");
    expect(*state, "/plain", GRPC_INTERNAL, "missing grpc-status: not a gRPC server");
    expect(*state, "/packed", GRPC_INTERNAL, "expected exactly one gRPC response message");
    expect(*state, "/two", GRPC_INTERNAL, "expected exactly one gRPC response message");
    expect(*state, "/echo", GRPC_OK, "hello"); /* The connection is still usable. */
}

static void oversized_response_is_aborted(void **state)
{
    expect(*state, "/endless", GRPC_RESOURCE_EXHAUSTED, "the gRPC response is too large");
    expect(*state, "/echo", GRPC_OK, "hello");
    /* The bytes buffered for the first failed call no longer count against the limit. */
    expect(*state, "/endless", GRPC_RESOURCE_EXHAUSTED, "the gRPC response is too large");
}

static void refused_stream_is_unprocessed(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    call(f, "/refuse", &r);
    await(f, &r);
    assert_int_equal(r.status, GRPC_UNAVAILABLE);
    assert_true(r.is_unprocessed);
}

static void goaway_marks_later_calls_unprocessed(void **state)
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

static void connection_loss_fails_pending_calls(void **state)
{
    struct fixture *f = *state;
    struct result pending = {0}, r = {0};
    call(f, "/never", &pending);
    call(f, "/drop", &r);
    run_until(f, &f->is_closed);
    assert_true(r.n_ends == 1 && r.status == GRPC_UNAVAILABLE && !r.is_unprocessed);
    assert_true(pending.n_ends == 1 && pending.status == GRPC_UNAVAILABLE && !pending.is_unprocessed);
    assert_string_equal(f->reason, "connection closed by peer");
}

static void deadline_cancels_call(void **state)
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

static void stream_delivers_each_message(void **state)
{
    struct fixture *f = *state;
    struct result r = {0};
    call(f, "/stream", &r);
    while (r.n_messages < 3)
        ev_run(f->loop, EVRUN_ONCE);
    assert_string_equal(r.response, "ccc");
    grpc_cancel(r.call);
    expect(f, "/echo", GRPC_OK, "hello");
    assert_true(r.n_ends == 0 && grpc_target_cancelled(f->target) == 1);
}

/* HTTP/2 stream IDs cannot be reused, so the connection must close when they run out. */
static void stream_id_exhaustion_closes_connection(void **state)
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

static void callbacks_may_cancel_and_free(void **state)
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
    assert_int_equal(open_client(f, "localhost", grpc_target_port(f->target), TIMEOUT_MS), 0);
    run_until(f, &f->is_open);
    frees = (struct result){.frees = true};
    call(f, "/echo", &frees);
    await(f, &frees);
    assert_string_equal(frees.response, "hello");
}

static void connect_failure_reports_reason(void **state)
{
    struct fixture *f = *state;
    uint16_t port = grpc_target_port(f->target);
    grpc_free(f->grpc);
    /* The resolver rejects an empty label without sending a query. */
    assert_int_equal(open_client(f, "no-such-host..invalid", port, TIMEOUT_MS), 0);
    run_until(f, &f->is_closed);
    assert_non_null(strstr(f->reason, "resolve"));
    grpc_free(f->grpc);
    grpc_target_stop(f->target, true);
    /* The TCP handshake completes, but the server sends nothing. */
    assert_int_equal(open_client(f, "127.0.0.1", port, 200), 0);
    run_until(f, &f->is_closed);
    assert_string_equal(f->reason, "request timed out");
    grpc_target_stop(f->target, false);
}

#define FLOOD                   (8 << 20)
#define BYTES_PER_ITERATION_MAX (1 << 20)

/* Server thread: sends SETTINGS, then a flood of frames of an unknown type, which flow control does not limit. */
static void *flood(void *arg)
{
    static const uint8_t settings[9] = {0, 0, 0, NGHTTP2_SETTINGS}, unknown[9] = {0, 0, 0, 0xee};
    static uint8_t frames[FLOOD / sizeof(unknown) * sizeof(unknown)];
    for (size_t at = 0; at < sizeof(frames); at += sizeof(unknown))
        memcpy(frames + at, unknown, sizeof(unknown));
    int fd = accept(*(int *)arg, NULL, NULL);
    bool is_sent = send(fd, settings, sizeof(settings), 0) == sizeof(settings) &&
                   send(fd, frames, sizeof(frames), MSG_NOSIGNAL) == sizeof(frames);
    close(fd);
    return is_sent ? arg : NULL;
}

static void flood_does_not_starve_event_loop(void **state)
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
    assert_int_equal(open_client(f, "127.0.0.1", ntohs(a.sin_port), TIMEOUT_MS), 0);
    unsigned iterations = 0;
    for (; !f->is_closed; iterations++)
        ev_run(f->loop, EVRUN_ONCE);
    pthread_join(thread, &sent);
    close(listener);
    assert_non_null(sent);
    assert_true(iterations >= FLOOD / BYTES_PER_ITERATION_MAX);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(calls_share_one_connection),
        TEST(failures_report_status_and_reason),
        TEST(oversized_response_is_aborted),
        TEST(refused_stream_is_unprocessed),
        TEST(goaway_marks_later_calls_unprocessed),
        TEST(connection_loss_fails_pending_calls),
        TEST(deadline_cancels_call),
        TEST(stream_delivers_each_message),
        TEST(stream_id_exhaustion_closes_connection),
        TEST(callbacks_may_cancel_and_free),
        TEST(connect_failure_reports_reason),
        TEST(flood_does_not_starve_event_loop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
