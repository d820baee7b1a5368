/* Tests gRPC probes in cases that a real gRPC server cannot produce: no response, other protocols and local errors. The
 * other cases are in tests/system/control/health/test_grpc_checks.py. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/io/clock.h"
#include "tests/lib/fakes/grpc_target.h"
#include "tests/unit/control/health/probe_fixture.h"

struct fixture {
    struct probe_fixture probes;
    struct grpc_target *target;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    fixture_init(&f->probes, (struct prober_options){.ca_file = NULL});
    f->target = grpc_target_new(f->probes.loop);
    f->probes.spec->port = grpc_target_port(f->target);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    grpc_target_free(f->target);
    fixture_fini(&f->probes);
    free(f);
    return 0;
}

static const struct check_spec spec = {.type = CHECK_GRPC, .host = "", .path = ""};

static void unresponsive_server_times_out(void **state)
{
    struct fixture *f = *state;
    grpc_target_stop(f->target, true); /* The TCP handshake completes, but the server sends nothing. */
    struct check_spec s = spec;
    s.timeout_ms = 100;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 100ms");
    grpc_target_stop(f->target, false);
}

static void empty_response_is_critical(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, spec, CHECK_CRITICAL, "gRPC status 13: expected exactly one gRPC response message");
}

struct canned_server { /* Sends fixed bytes to the client that connects. */
    const char *bytes;
    size_t len;
    int fd;
};

static void on_accept(struct ev_loop *loop, ev_io *io, int events)
{
    struct canned_server *server = io->data;
    server->fd = accept(io->fd, NULL, NULL);
    assert_int_equal(write(server->fd, server->bytes, server->len), server->len);
}

static void expect_output_for(struct fixture *f, const char *bytes, size_t n, const char *output)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    struct check_spec s = spec;
    struct canned_server server = {bytes, n, -1};
    ev_io io;
    ev_io_init(&io, on_accept, socket(AF_INET, SOCK_STREAM, 0), EV_READ);
    io.data = &server;
    assert_int_equal(bind(io.fd, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(io.fd, 1), 0);
    assert_int_equal(getsockname(io.fd, (struct sockaddr *)&at, &len), 0);
    ev_io_start(f->probes.loop, &io);
    s.port = ntohs(at.sin_port);
    fixture_expect(&f->probes, s, CHECK_CRITICAL, output);
    ev_io_stop(f->probes.loop, &io);
    close(io.fd);
    close(server.fd);
}

static void http1_server_is_detected(void **state)
{
    static const char bytes[] = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
    expect_output_for(*state, bytes, sizeof(bytes) - 1, "the server does not support HTTP/2");
}

/* A server that is shutting down may send SETTINGS and GOAWAY in one segment. */
static void immediate_goaway_is_critical(void **state)
{
    static const char bytes[] = "\0\0\0\4\0\0\0\0\0"
                                "\0\0\10\7\0\0\0\0\0\0\0\0\0\0\0\0\0";
    expect_output_for(*state, bytes, sizeof(bytes) - 1, "the gRPC server is shutting down");
}

/* Running out of file descriptors locally must not mark an instance unhealthy. */
static void fd_exhaustion_gives_no_result(void **state)
{
    struct fixture *f = *state;
    struct rlimit files, none;
    /* Warm up, so that lazily opened descriptors exist before the limit is lowered. */
    fixture_expect(&f->probes, spec, CHECK_CRITICAL, "gRPC status 13: expected exactly one gRPC response message");
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    none = (struct rlimit){.rlim_cur = 0, .rlim_max = files.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    const struct fixture_result *r = fixture_probe(&f->probes, spec);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_string_equal(r->output, "too many open files");
    assert_int_equal(r->status, CHECK_NONE);
}

static void prober_free_cancels_probes(void **state)
{
    struct fixture *f = *state;
    unsigned before = fixture_open_fds();
    grpc_target_stop(f->target, true);
    for (int i = 0; i < 5; i++)
        fixture_start(&f->probes, spec);
    ev_run(f->probes.loop, EVRUN_NOWAIT);
    grpc_target_stop(f->target, false);
    prober_free(f->probes.prober);
    f->probes.prober = NULL;
    assert_int_equal(fixture_open_fds(), before);
    assert_int_equal(f->probes.n, 0);
}

static void handshake_and_response_are_timed_separately(void **state)
{
    struct fixture *f = *state;
    uint64_t start_ms = clock_mono_ms();
    const struct fixture_result *r = fixture_probe(&f->probes, spec);
    uint64_t elapsed_ms = clock_mono_ms() - start_ms;
    assert_in_range(r->round_trip_ms, 1, elapsed_ms + 1);
    assert_in_range(r->response_ms, 0, elapsed_ms + 1 - r->round_trip_ms);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(unresponsive_server_times_out),
        TEST(empty_response_is_critical),
        TEST(http1_server_is_detected),
        TEST(immediate_goaway_is_critical),
        TEST(fd_exhaustion_gives_no_result),
        TEST(prober_free_cancels_probes),
        TEST(handshake_and_response_are_timed_separately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
