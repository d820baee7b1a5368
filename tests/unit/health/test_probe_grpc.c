/* Tests gRPC probes in cases that a real gRPC server cannot produce: no response, other protocols and local errors. The
 * other cases are in tests/system/health/test_grpc_checks.py. */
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

#include "tests/lib/fakes/grpc_target.h"
#include "tests/unit/health/probe_bench.h"

struct fixture {
    struct probe_bench bench;
    struct grpc_target *target;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    bench_init(&f->bench, (struct prober_options){.ca_file = NULL});
    f->target = grpc_target_new(f->bench.loop);
    f->bench.desc->port = grpc_target_port(f->target);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    grpc_target_free(f->target);
    bench_fini(&f->bench);
    free(f);
    return 0;
}

static const struct check_spec spec = {.type = CHECK_GRPC, .host = "", .path = ""};

static void silence_is_a_timeout(void **state)
{
    struct fixture *f = *state;
    grpc_target_stop(f->target, true); /* The TCP handshake completes, but the server sends nothing. */
    struct check_spec s = spec;
    s.timeout_ms = 100;
    bench_expect(&f->bench, s, CHECK_CRITICAL, "timeout after 100ms");
    grpc_target_stop(f->target, false);
}

static void an_empty_answer_is_no_health(void **state)
{
    struct fixture *f = *state;
    bench_expect(&f->bench, spec, CHECK_CRITICAL, "expected exactly one gRPC response message");
}

struct guest { /* Sends fixed bytes to the client that connects. */
    const char *words;
    size_t len;
    int fd;
};

static void on_guest(struct ev_loop *loop, ev_io *io, int events)
{
    struct guest *g = io->data;
    g->fd = accept(io->fd, NULL, NULL);
    assert_int_equal(write(g->fd, g->words, g->len), g->len);
}

static void expect_of_guest(struct fixture *f, const char *words, size_t n, const char *output)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    struct check_spec s = spec;
    struct guest guest = {words, n, -1};
    ev_io io;
    ev_io_init(&io, on_guest, socket(AF_INET, SOCK_STREAM, 0), EV_READ);
    io.data = &guest;
    assert_int_equal(bind(io.fd, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(io.fd, 1), 0);
    assert_int_equal(getsockname(io.fd, (struct sockaddr *)&at, &len), 0);
    ev_io_start(f->bench.loop, &io);
    s.port = ntohs(at.sin_port);
    bench_expect(&f->bench, s, CHECK_CRITICAL, output);
    ev_io_stop(f->bench.loop, &io);
    close(io.fd);
    close(guest.fd);
}

static void a_web_server_is_told_apart(void **state)
{
    static const char words[] = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
    expect_of_guest(*state, words, sizeof(words) - 1, "the server does not support HTTP/2");
}

/* A server that is shutting down may send SETTINGS and GOAWAY in one segment. */
static void a_greeting_may_be_a_goodbye(void **state)
{
    static const char words[] = "\0\0\0\4\0\0\0\0\0"
                                "\0\0\10\7\0\0\0\0\0\0\0\0\0\0\0\0\0";
    expect_of_guest(*state, words, sizeof(words) - 1, "the gRPC server is shutting down");
}

/* Running out of file descriptors locally must not mark an instance unhealthy. */
static void no_descriptors_is_no_result(void **state)
{
    struct fixture *f = *state;
    struct rlimit files, none;
    /* Warm up, so that lazily opened descriptors exist before the limit is lowered. */
    bench_expect(&f->bench, spec, CHECK_CRITICAL, "expected exactly one gRPC response message");
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    none = (struct rlimit){.rlim_cur = 0, .rlim_max = files.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    const struct bench_result *r = bench_probe(&f->bench, spec);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_string_equal(r->output, "too many open files");
    assert_int_equal(r->status, CHECK_NONE);
}

static void the_end_of_the_prober_cancels(void **state)
{
    struct fixture *f = *state;
    unsigned before = bench_open_fds();
    grpc_target_stop(f->target, true);
    for (int i = 0; i < 5; i++)
        bench_start(&f->bench, spec);
    ev_run(f->bench.loop, EVRUN_NOWAIT);
    grpc_target_stop(f->target, false);
    prober_free(f->bench.prober);
    f->bench.prober = NULL;
    assert_int_equal(bench_open_fds(), before);
    assert_int_equal(f->bench.n, 0);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(silence_is_a_timeout),        TEST(an_empty_answer_is_no_health), TEST(a_web_server_is_told_apart),
        TEST(a_greeting_may_be_a_goodbye), TEST(no_descriptors_is_no_result),  TEST(the_end_of_the_prober_cancels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
