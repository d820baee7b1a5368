/* Tests the timeout of HTTP connections and the rejection of requests, with real sockets on virtual time. */
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "api/http/io/server.h"
#include "tests/lib/c/http_fixture.h"
#include "tests/unit/platform/config/config_fixture.h"

#define REQUEST_START "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n"

struct fixture {
    struct http_fixture http;
    struct config *config;
    struct ev_loop *loop;
    struct main_loop *main_loop;
    struct httpd *httpd;
    int listener, client;
};

static void end_iteration(void *arg)
{
    struct fixture *f = arg;
    httpd_flush(f->httpd);
}

static uint64_t never(void *arg)
{
    return UINT64_MAX;
}

static struct httpd_counts counts(const struct fixture *f)
{
    struct httpd_counts n;
    httpd_counts(f->httpd, &n);
    return n;
}

static void start_server(struct fixture *f)
{
    static const struct sockets no_sockets;
    static const struct cluster_role role = {.is_leader = true};
    struct alerting alerting = {.tracker = f->http.alert_events};
    const struct http_module_deps deps = {
        .loop = f->loop,
        .main_loop = f->main_loop,
        .time = &f->http.time,
        .role = &role,
        .sockets = &no_sockets,
        .core = f->http.core,
        .alerting = &alerting,
        .node_name = "n1",
        .node_address = "127.0.0.1",
    };
    assert_int_equal(httpd_new(&deps, &f->httpd, NULL), 0);
    httpd_configure(f->httpd, &(struct module_settings){.config = f->config, .limits.http_clients = 10});
}

static void connect_client(struct fixture *f)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    f->listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(f->listener, 10), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)&at, &len), 0);
    httpd_listen(f->httpd, f->listener, false);
    f->client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(f->client, (struct sockaddr *)&at, len), 0);
    while (counts(f).open == 0)
        ev_run(f->loop, EVRUN_NOWAIT);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    const struct main_loop_callbacks callbacks = {.arg = f, .end = end_iteration, .next_ms = never};
    http_fixture_init(&f->http, NULL);
    f->config = config_accept("");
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
    httpd_free(f->httpd);
    main_loop_free(f->main_loop);
    ev_loop_destroy(f->loop);
    config_free(f->config);
    http_fixture_fini(&f->http);
    close(f->listener);
    close(f->client);
    free(f);
    return 0;
}

/* Sends `text`, and then lets `ms` of virtual time pass. */
static void send_and_wait(struct fixture *f, const char *text, uint64_t ms)
{
    assert_int_equal(send(f->client, text, strlen(text), MSG_NOSIGNAL), strlen(text));
    for (int i = 0; i < 3; i++)
        ev_run(f->loop, EVRUN_NOWAIT);
    http_advance(&f->http, ms);
    for (int i = 0; i < 3; i++)
        ev_run(f->loop, EVRUN_NOWAIT);
}

static void trickling_request_times_out_after_a_minute(void **state)
{
    struct fixture *f = *state;
    char byte;
    send_and_wait(f, REQUEST_START, 20000);
    send_and_wait(f, "X", 20000);
    send_and_wait(f, "X", 19000);
    assert_int_equal(counts(f).open, 1);
    send_and_wait(f, "X", 2000);
    assert_int_equal(counts(f).timed_out, 1);
    assert_int_equal(counts(f).open, 0);
    assert_true(recv(f->client, &byte, 1, 0) <= 0);
}

static void complete_request_restarts_the_timeout(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 3; i++)
        send_and_wait(f, REQUEST_START "\r\n", 59000);
    assert_int_equal(counts(f).requests, 3);
    assert_int_equal(counts(f).open, 1);
    send_and_wait(f, "", 2000);
    assert_int_equal(counts(f).open, 0);
}

/* Sends a request, and runs the server until the response contains `part`. */
static void expect_response(struct fixture *f, const char *request, const char *part)
{
    char response[2048] = "";
    assert_int_equal(send(f->client, request, strlen(request), MSG_NOSIGNAL), strlen(request));
    for (size_t len = 0; strstr(response, part) == NULL; len = strlen(response)) {
        ev_run(f->loop, EVRUN_NOWAIT);
        ssize_t n = recv(f->client, response + len, sizeof(response) - len - 1, MSG_DONTWAIT);
        if (n == 0 || (n < 0 && errno != EAGAIN))
            fail_msg("no %s in %s", part, response);
    }
}

#define LAST_HEADERS "Host: x\r\nConnection: close\r\n\r\n"

static void body_of_the_maximum_size_is_accepted(void **state)
{
    expect_response(*state, "PUT /v1/txn HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 524288\r\n" LAST_HEADERS,
                    "HTTP/1.1 100 ");
}

static void larger_body_is_refused_before_it_is_sent(void **state)
{
    expect_response(*state, "PUT /v1/txn HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 524289\r\n" LAST_HEADERS,
                    "the request body exceeds 524288 bytes");
}

static void invalid_encoding_is_explained(void **state)
{
    expect_response(*state, "GET /v1/services?a=%zz HTTP/1.1\r\n" LAST_HEADERS, "invalid request path or % encoding");
}

static void unknown_method_is_not_allowed(void **state)
{
    expect_response(*state, "PATCH /v1/services HTTP/1.1\r\n" LAST_HEADERS, "method PATCH not allowed");
}

static void browser_cannot_write_with_get(void **state)
{
    expect_response(*state, "GET /v1/agent/check/pass/a HTTP/1.1\r\nUser-Agent: Mozilla/5.0\r\n" LAST_HEADERS,
                    "cross-origin write requests are not allowed");
}

static void other_client_may_write_with_get(void **state)
{
    expect_response(*state, "GET /v1/agent/check/pass/a HTTP/1.1\r\nUser-Agent: curl/8\r\n" LAST_HEADERS,
                    "does not have associated TTL");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(trickling_request_times_out_after_a_minute, setup, teardown),
        cmocka_unit_test_setup_teardown(complete_request_restarts_the_timeout, setup, teardown),
        cmocka_unit_test_setup_teardown(body_of_the_maximum_size_is_accepted, setup, teardown),
        cmocka_unit_test_setup_teardown(larger_body_is_refused_before_it_is_sent, setup, teardown),
        cmocka_unit_test_setup_teardown(invalid_encoding_is_explained, setup, teardown),
        cmocka_unit_test_setup_teardown(unknown_method_is_not_allowed, setup, teardown),
        cmocka_unit_test_setup_teardown(browser_cannot_write_with_get, setup, teardown),
        cmocka_unit_test_setup_teardown(other_client_may_write_with_get, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
