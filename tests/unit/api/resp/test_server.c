/* Tests the size limit of a reply. Commands stream their long replies, so HELLO gets a very long version instead. */
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "api/resp/io/server_private.h"
#include "tests/lib/c/protocol_fixture.h"

struct fixture {
    struct protocol_fixture parts;
    struct ev_loop *loop;
    struct main_loop *main_loop;
    struct protocol_server *server;
    int listener, client;
    char version[PROTOCOL_REPLY_MAX + 128 * 1024];
};

static void end_iteration(void *arg)
{
    struct fixture *f = arg;
    protocol_server_flush(f->server);
}

static uint64_t never(void *arg)
{
    return UINT64_MAX;
}

static void start_server(struct fixture *f)
{
    struct alerting alerting = {.tracker = f->parts.alert_events};
    const struct protocol_module_deps deps = {
        .loop = f->loop,
        .main_loop = f->main_loop,
        .time = &f->parts.time,
        .core = f->parts.core,
        .alerting = &alerting,
    };
    f->server = protocol_server_new(&deps, NULL);
    protocol_server_configure(f->server, 10, &f->parts.options);
    f->server->shared.version = f->version;
}

static void connect_client(struct fixture *f)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    f->listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(f->listener, 10), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)&at, &len), 0);
    protocol_server_listen(f->server, f->listener);
    f->client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(f->client, (struct sockaddr *)&at, len), 0);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    const struct main_loop_callbacks callbacks = {.arg = f, .end = end_iteration, .next_ms = never};
    protocol_fixture_init(&f->parts, NULL);
    f->loop = ev_loop_new(0);
    f->main_loop = main_loop_new(f->loop, &callbacks);
    start_server(f);
    connect_client(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    protocol_server_free(f->server);
    main_loop_free(f->main_loop);
    ev_loop_destroy(f->loop);
    protocol_fixture_fini(&f->parts);
    close(f->listener);
    close(f->client);
    free(f);
    return 0;
}

/* Sends `requests`, and checks that the replies begin with `expected`. */
static void assert_replies(struct fixture *f, const char *requests, const char *expected)
{
    char replies[128] = "";
    assert_int_equal(send(f->client, requests, strlen(requests), 0), strlen(requests));
    while (strlen(replies) < strlen(expected)) {
        ev_run(f->loop, EVRUN_NOWAIT);
        ssize_t n = recv(f->client, replies + strlen(replies), strlen(expected) - strlen(replies), MSG_DONTWAIT);
        assert_true(n > 0 || (n < 0 && errno == EAGAIN));
    }
    assert_string_equal(replies, expected);
}

static void reply_below_the_limit_is_sent(void **state)
{
    struct fixture *f = *state;
    memset(f->version, 'x', PROTOCOL_REPLY_MAX - 1024);
    assert_replies(f, "HELLO\n", "*");
}

static void reply_over_the_limit_is_replaced_by_an_error(void **state)
{
    struct fixture *f = *state;
    memset(f->version, 'x', sizeof(f->version) - 1);
    assert_replies(f, "HELLO\nPING\n", "-LIMIT the reply exceeds the output buffer limit of 32 MiB\r\n+PONG\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(reply_below_the_limit_is_sent, setup, teardown),
        cmocka_unit_test_setup_teardown(reply_over_the_limit_is_replaced_by_an_error, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
