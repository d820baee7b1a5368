/* Tests HTTP, HTTPS and TCP probes against small servers on the loopback interface. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "control/health/io/lookups.h"
#include "tests/lib/fakes/http_target.h"
#include "tests/unit/control/health/probe_fixture.h"
#include "base/array.h"
#include "platform/net/curl_loop.h"

struct fixture {
    struct probe_fixture probes;
    struct http_target *target;
    unsigned n_threads; /* before the test */
};

static unsigned count_threads(void)
{
    struct stat tasks;
    assert_int_equal(stat("/proc/self/task", &tasks), 0);
    return (unsigned)tasks.st_nlink - 2;
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    fixture_init(&f->probes, (struct prober_options){.ca_file = NULL});
    f->target = http_target_new(f->probes.loop, AF_INET);
    f->probes.spec->port = http_target_port(f->target);
    f->n_threads = count_threads();
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    http_target_free(f->target);
    fixture_fini(&f->probes);
    while (count_threads() > f->n_threads) /* Lookup threads would confuse the leak check and the next test. */
        sched_yield();
    free(f);
    return 0;
}

static struct check_spec http(const char *path)
{
    return (struct check_spec){.type = CHECK_HTTP, .host = "", .path = path};
}

static struct check_spec adaptive(const char *path)
{
    struct check_spec s = http(path);
    s.is_adaptive = true;
    return s;
}

/* Runs the first probe of an adaptive check, and waits until the concurrency test has replaced its connection. */
static void keep_a_connection(struct fixture *f, const struct http_target *target)
{
    fixture_expect(&f->probes, adaptive("/ok"), CHECK_PASSING, "HTTP 200");
    while (http_target_requests(target) < 2)
        ev_run(f->probes.loop, EVRUN_ONCE);
    for (int i = 0; i < 10; i++) /* The response is already in the socket's buffer. */
        ev_run(f->probes.loop, EVRUN_NOWAIT);
}

static struct check_spec tcp(uint16_t port)
{
    return (struct check_spec){.type = CHECK_TCP, .host = "", .path = "", .port = port};
}

/* Returns a TCP check that waits for a response. */
static struct check_spec exchange(void)
{
    static char strings[CHECK_STRINGS_MAX];
    struct check_spec s;
    struct err e;
    assert_int_equal(check_spec_parse("tcp:// match=PONG", strings, &s, &e), 0);
    return s;
}

/* Returns a port on 127.0.0.1 that has no listener. */
static uint16_t closed_port(struct fixture *f)
{
    struct http_target *t = http_target_new(f->probes.loop, AF_INET);
    uint16_t port = http_target_port(t);
    http_target_free(t);
    return port;
}

static void http_200_passes(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
}

static void http_request_matches_documentation(void **state)
{
    struct fixture *f = *state;
    setenv("http_proxy", "http://127.0.0.1:1", 1); /* Probes must ignore the proxy. */
    fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
    unsetenv("http_proxy");
    char expected[128];
    snprintf(expected, sizeof(expected), "GET /ok HTTP/1.1\r\nHost: 127.0.0.1:%u\r\nUser-Agent: rollcall/%s\r\n",
             f->probes.spec->port, PACKAGE_VERSION);
    assert_memory_equal(http_target_last(f->target), expected, strlen(expected));
}

static void http_other_status_is_critical(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, http("/500"), CHECK_CRITICAL, "HTTP 500, expected 2xx");
}

static void http_expected_status_is_configurable(void **state)
{
    struct fixture *f = *state;
    struct check_spec s = http("/204");
    s.text = "http:// expect=204";
    fixture_expect(&f->probes, s, CHECK_PASSING, "HTTP 204");
    s = http("/ok");
    s.text = "http:// expect=204";
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "HTTP 200, expected 204");
}

static void http_redirect_is_not_followed(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, http("/301"), CHECK_CRITICAL, "HTTP 301, expected 2xx (add redirects=3 to follow it)");
    assert_int_equal(http_target_requests(f->target), 1);
}

/* Returns the verdict of a check with these options on a response that begins with "HTTP/1.1 " and `rest`. */
static enum check_status evaluate(struct fixture *f, const char *options, const char *rest)
{
    static char strings[CHECK_STRINGS_MAX];
    char check[128], response[256];
    struct check_spec spec;
    struct err e;
    snprintf(check, sizeof(check), "http:///given interval=1m timeout=20s %s", options);
    snprintf(response, sizeof(response), "HTTP/1.1 %s", rest);
    assert_int_equal(check_spec_parse(check, strings, &spec, &e), 0);
    http_target_give(f->target, response);
    return fixture_probe(&f->probes, spec)->status;
}

static void http_redirect_goes_to_the_location_of_the_final_header(void **state)
{
    static const struct {
        const char *response;
        enum check_status status;
    } rows[] = {
        {"302 Found\r\nlocation: \t/ok \r\n\r\n", CHECK_PASSING},
        {"302 Found\r\nLocation: /500\r\n\r\n", CHECK_CRITICAL},
        {"103 Hints\r\nLocation: /500\r\n\r\nHTTP/1.1 302 Found\r\nLocation:/ok\r\n\r\n", CHECK_PASSING},
        {"302 Found\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nLocation: /ok\r\n\r\n", CHECK_CRITICAL},
        {"201 Created\r\nLocation: /500\r\n\r\n", CHECK_PASSING},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        assert_int_equal(evaluate(*state, "redirects=1", rows[i].response), rows[i].status);
}

static void http_429_is_a_warning_unless_the_check_decides_otherwise(void **state)
{
    static const char response[] = "429 Too Many Requests\r\n\r\n";
    assert_int_equal(evaluate(*state, "", response), CHECK_WARNING);
    assert_int_equal(evaluate(*state, "warn=503", response), CHECK_WARNING);
    assert_int_equal(evaluate(*state, "expect=200", response), CHECK_CRITICAL);
    assert_int_equal(evaluate(*state, "mode=consul expect=200", response), CHECK_WARNING);
    assert_int_equal(evaluate(*state, "mode=consul expect=429", response), CHECK_PASSING);
    assert_int_equal(evaluate(*state, "mode=consul warn=503", response), CHECK_CRITICAL);
}

static void round_trip_is_measured_only_if_the_target_responds(void **state)
{
    struct fixture *f = *state;
    assert_int_not_equal(fixture_probe(&f->probes, adaptive("/ok"))->round_trip_ms, 0);
    assert_int_equal(fixture_probe(&f->probes, http("/empty"))->round_trip_ms, 0);
}

static void http_slow_response_times_out(void **state)
{
    struct fixture *f = *state;
    struct check_spec s = http("/slow");
    s.timeout_ms = 100;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 100ms");
}

static void http_invalid_response_is_critical(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, http("/reset"), CHECK_CRITICAL, "connection reset by peer");
    fixture_expect(&f->probes, http("/empty"), CHECK_CRITICAL, "connection closed without a response");
    /* The wording of these errors depends on the version of libcurl. */
    const struct fixture_result *r = fixture_probe(&f->probes, http("/half"));
    assert_true(r->status == CHECK_CRITICAL && strstr(r->output, "198") != NULL);
    r = fixture_probe(&f->probes, http("/noise"));
    assert_true(r->status == CHECK_CRITICAL && strstr(r->output, "HTTP/0.9") != NULL);
}

static void http_refused_connection_is_critical(void **state)
{
    struct fixture *f = *state;
    struct check_spec s = http("/ok");
    s.port = closed_port(f);
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "connection refused");
}

static void http_endless_body_passes_on_status(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, http("/huge"), CHECK_PASSING, "HTTP 200");
}

static void http_connections_are_reused(void **state)
{
    struct fixture *f = *state;
    keep_a_connection(f, f->target);
    for (int i = 0; i < 5; i++)
        fixture_expect(&f->probes, adaptive(i % 2 ? "/500" : "/ok"), i % 2 ? CHECK_CRITICAL : CHECK_PASSING,
                       i % 2 ? "HTTP 500, expected 2xx" : "HTTP 200");
    assert_int_equal(http_target_requests(f->target), 2 + 5);
    assert_int_equal(http_target_connections(f->target), 2);
}

static void http_with_fixed_timing_keeps_no_connection(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 3; i++)
        fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
    assert_int_equal(http_target_requests(f->target), 3);
    assert_int_equal(http_target_connections(f->target), 3);
}

/* A target always maps to the same libcurl shard, which keeps the connection open. */
static void http_connections_to_many_targets_are_reused(void **state)
{
    struct fixture *f = *state;
    static struct http_target *targets[25]; /* After a failure, a reported leak would prevent the retry. */
    for (int i = 0; i < 25; i++)
        targets[i] = http_target_new(f->probes.loop, AF_INET);
    for (int i = 0; i < 25; i++) {
        f->probes.spec->port = http_target_port(targets[i]);
        keep_a_connection(f, targets[i]);
    }
    for (int i = 0; i < 25; i++) {
        f->probes.spec->port = http_target_port(targets[i]);
        fixture_expect(&f->probes, adaptive("/ok"), CHECK_PASSING, "HTTP 200");
    }
    for (int i = 0; i < 25; i++) {
        assert_int_equal(http_target_requests(targets[i]), 3);
        assert_int_equal(http_target_connections(targets[i]), 2);
        http_target_free(targets[i]);
    }
}

/* The server may close a keep-alive connection at any time. That must not fail the health check. */
static void http_closed_connection_is_reopened(void **state)
{
    struct fixture *f = *state;
    keep_a_connection(f, f->target);
    for (int i = 0; i < 3; i++)
        fixture_expect(&f->probes, adaptive("/close"), CHECK_PASSING, "HTTP 200");
    assert_true(http_target_connections(f->target) >= 2 + 2); /* New connections may be tested too. */
}

/* Each new connection would need a test, which is a further request. */
static void http_concurrency_tests_are_limited(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 30; i++)
        fixture_expect(&f->probes, adaptive("/close"), CHECK_PASSING, "HTTP 200");
    assert_in_range(http_target_requests(f->target), 30, 30 + 3);
}

static void http_probes_run_concurrently(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 40; i++)
        fixture_start(&f->probes, http("/ok"));
    fixture_wait(&f->probes, 40);
    for (unsigned i = 0; i < 40; i++)
        assert_string_equal(f->probes.results[i].output, "HTTP 200");
}

static void http_over_ipv6(void **state)
{
    struct fixture *f = *state;
    struct http_target *t6 = http_target_new(f->probes.loop, AF_INET6);
    if (t6 == NULL)
        skip();
    f->probes.spec->has_v4 = false;
    f->probes.spec->has_v6 = true;
    f->probes.more.v6[15] = 1;
    f->probes.spec->port = http_target_port(t6);
    fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
    fixture_expect(&f->probes, tcp(0), CHECK_PASSING, "connected");
    struct check_spec s = http("/ok"); /* Now set the IPv6 address in the check itself. */
    s.host = "::1";
    fixture_expect(&f->probes, s, CHECK_PASSING, "HTTP 200");
    http_target_free(t6);
}

static void tcp_connects(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, tcp(0), CHECK_PASSING, "connected");
    /* The HTTP probe needs a connection of its own, which is the only one that the target sees. */
    fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
    assert_int_equal(http_target_connections(f->target), 1);
    fixture_expect(&f->probes, tcp(closed_port(f)), CHECK_CRITICAL, "connection refused");
}

/* A listener with a full backlog ignores SYN packets, like a host behind a firewall. */
static void tcp_dropped_syn_times_out(void **state)
{
    struct fixture *f = *state;
    int fd = socket(AF_INET, SOCK_STREAM, 0), full[2];
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    assert_int_equal(bind(fd, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(listen(fd, 0), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&at, &len), 0);
    for (int i = 0; i < 2; i++) {
        full[i] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        (void)connect(full[i], (struct sockaddr *)&at, sizeof(at));
    }
    struct check_spec s = tcp(ntohs(at.sin_port));
    s.timeout_ms = 100;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 100ms");
    /* A connect timeout ends these probes long before the fixture gives up. */
    f->probes.connect_timeout_ms = 50;
    s.timeout_ms = 600000;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 10m");
    s.type = CHECK_HTTP;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout while connecting");
    s.type = CHECK_GRPC;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout while connecting");
    close(full[0]);
    close(full[1]);
    close(fd);
}

/* The first SYN is dropped, and its retransmission after a second is accepted but never served. */
static void late_connection_gets_the_whole_timeout(void **state)
{
    struct fixture *f = *state;
    int fd = socket(AF_INET, SOCK_STREAM, 0), filler = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    assert_int_equal(bind(fd, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(listen(fd, 0), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&at, &len), 0);
    assert_int_equal(connect(filler, (struct sockaddr *)&at, sizeof(at)), 0);
    struct check_spec checks[] = {http("/"), {.type = CHECK_GRPC, .path = "/"}, exchange()};
    ev_tstamp start = ev_time();
    for (size_t i = 0; i < ARRAY_LEN(checks); i++) {
        checks[i].port = ntohs(at.sin_port);
        checks[i].timeout_ms = 2000;
        checks[i].is_adaptive = true;
        fixture_start(&f->probes, checks[i]);
    }
    while (ev_time() - start < 0.5) /* The last iteration ends with the first test of the connection. */
        ev_run(f->probes.loop, EVRUN_ONCE);
    assert_int_equal(listen(fd, 8), 0);
    while (f->probes.n == 0)
        ev_run(f->probes.loop, EVRUN_ONCE);
    assert_true(ev_time() - start > 2.9);
    close(filler);
    close(fd);
}

static void connect_timeout_does_not_limit_the_response(void **state)
{
    struct fixture *f = *state;
    struct check_spec s = http("/slow");
    s.timeout_ms = 300;
    f->probes.connect_timeout_ms = 50;
    ev_tstamp start = ev_time();
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 300ms");
    assert_true(ev_time() - start > 0.25);
}

static void closed_connection_is_reported(void **state)
{
    struct fixture *f = *state;
    keep_a_connection(f, f->target);
    fixture_expect(&f->probes, adaptive("/ok"), CHECK_PASSING, "HTTP 200");
    fixture_expect(&f->probes, tcp(0), CHECK_PASSING, "connected");
    assert_int_equal(f->probes.n_closed, 0);
    assert_int_equal(f->probes.reported_cost, PROBE_COST_CONNECTION);
    http_target_free(f->target);
    f->target = http_target_new(f->probes.loop, AF_INET);
    fixture_wait_closed(&f->probes);
}

/* Running out of file descriptors locally must not mark an instance unhealthy. */
static void fd_exhaustion_gives_no_result(void **state)
{
    struct fixture *f = *state;
    /* Warm up, so that lazily opened descriptors exist before the limit is lowered. */
    fixture_expect(&f->probes, tcp(0), CHECK_PASSING, "connected");
    /* libcurl keeps the errno of this probe in the handle that the next one reuses. */
    fixture_expect(&f->probes, tcp(closed_port(f)), CHECK_CRITICAL, "connection refused");
    struct rlimit files, none;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    none = (struct rlimit){.rlim_cur = 0, .rlim_max = files.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    const struct fixture_result *r = fixture_probe(&f->probes, tcp(0));
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_string_equal(r->output, "too many open files");
    assert_int_equal(r->status, CHECK_NONE);

    fixture_start(&f->probes, exchange());
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    fixture_wait(&f->probes, 1);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    assert_int_equal(f->probes.results[f->probes.n - 1].status, CHECK_NONE);
}

static void prober_free_cancels_probes(void **state)
{
    struct fixture *f = *state;
    fixture_start(&f->probes, http("/slow"));
    fixture_start(&f->probes, http("/huge"));
    fixture_start(&f->probes, tcp(0));
    ev_run(f->probes.loop, EVRUN_NOWAIT);
    /* Teardown frees the running probes; the sanitizers catch errors. */
}

/* ── host names: a fake getaddrinfo() knows only loopback and here.test; slow.test blocks until released ── */

static _Atomic unsigned n_lookups; /* of here.test */
static sem_t may_answer;

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **out)
{
    if (strstr(node, ".test") != NULL && (hints->ai_flags & AI_NUMERICHOST) != 0)
        return EAI_NONAME;
    if (strcmp(node, "here.test") == 0)
        n_lookups++;
    if (strcmp(node, "slow.test") == 0)
        sem_wait(&may_answer);
    struct {
        struct addrinfo info;
        union {
            struct sockaddr_in v4;
            struct sockaddr_in6 v6;
        } at;
    } * one;
    bool is_v6 = strcmp(node, "::1") == 0;
    if (!is_v6 && strcmp(node, "127.0.0.1") != 0 && strcmp(node, "here.test") != 0)
        return EAI_NONAME;
    uint16_t port = htons((uint16_t)atoi(service));
    one = calloc(1, sizeof(*one));
    if (is_v6)
        one->at.v6 = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_addr = in6addr_loopback, .sin6_port = port};
    else
        one->at.v4 =
            (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = port};
    one->info = (struct addrinfo){.ai_family = one->at.v4.sin_family,
                                  .ai_socktype = SOCK_STREAM,
                                  .ai_addrlen = is_v6 ? sizeof(one->at.v6) : sizeof(one->at.v4),
                                  .ai_addr = (struct sockaddr *)&one->at};
    *out = &one->info;
    return 0;
}

void freeaddrinfo(struct addrinfo *info)
{
    free(info);
}

static struct check_spec with_host(struct check_spec s, const char *host)
{
    s.host = host;
    return s;
}

static void host_names_are_resolved(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, with_host(http("/ok"), "here.test"), CHECK_PASSING, "HTTP 200");
    assert_non_null(strstr(http_target_last(f->target), "\r\nHost: here.test:"));
    fixture_expect(&f->probes, with_host(tcp(0), "here.test"), CHECK_PASSING, "connected");
    fixture_expect(&f->probes, with_host(tcp(0), "nowhere.test"), CHECK_CRITICAL, "cannot resolve nowhere.test");
}

/* The guard sees no new socket if libcurl reuses the connection of a more privileged check. */
static void denied_probe_sends_nothing_on_an_open_connection(void **state)
{
    struct fixture *f = *state;
    keep_a_connection(f, f->target);
    f->probes.spec->is_by_admin = false;
    const struct fixture_result *r = fixture_probe(&f->probes, adaptive("/ok"));
    assert_non_null(strstr(r->output, "denied: "));
    assert_int_equal(r->status, CHECK_CRITICAL);
    fixture_expect(&f->probes, with_host(http("/ok"), "here.test"), CHECK_CRITICAL, r->output);
    assert_int_equal(http_target_requests(f->target), 2);
}

static void host_names_are_cached(void **state)
{
    struct fixture *f = *state;
    n_lookups = 0;
    for (unsigned i = 0; i < 3; i++)
        fixture_expect(&f->probes, with_host(tcp(0), "here.test"), CHECK_PASSING, "connected");
    assert_int_equal(n_lookups, 1);
}

static void localhost_needs_no_resolver(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, with_host(http("/ok"), "localhost"), CHECK_PASSING, "HTTP 200");
    fixture_expect(&f->probes, with_host(http("/ok"), "web.LOCALHOST"), CHECK_PASSING, "HTTP 200");
}

/* An unresponsive name server must not block the event loop. The probe times out while the resolver thread is still
 * running. */
static void slow_resolver_does_not_block(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(sem_init(&may_answer, 0, 0), 0);
    struct check_spec s = with_host(http("/ok"), "slow.test");
    s.timeout_ms = 100;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 100ms");
    assert_int_equal(count_threads(), f->n_threads + 1);
    sem_post(&may_answer);
}

static void on_transfer_done(void *arg, CURL *easy, CURLcode code)
{
    *(int *)arg = (int)code;
}

/* Notifiers name their host only in the URL. Cancelling their transfer must not wait for the resolver either. */
static void transfers_look_up_the_host_of_their_url(void **state)
{
    static const struct {
        const char *host;
        int code; /* or -1 if the lookup hangs */
    } rows[] = {{"here.test", CURLE_OK}, {"nowhere.test", CURLE_COULDNT_RESOLVE_HOST}, {"slow.test", -1}};
    struct fixture *f = *state;
    assert_int_equal(sem_init(&may_answer, 0, 0), 0);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        int code = -1;
        char url[64];
        struct curl_loop *transfers;
        assert_int_equal(curl_loop_new(f->probes.loop, 1, on_transfer_done, &code, &transfers), 0);
        CURL *easy = curl_easy_init();
        snprintf(url, sizeof(url), "http://%s:%u/ok", rows[i].host, http_target_port(f->target));
        curl_easy_setopt(easy, CURLOPT_URL, url);
        curl_easy_setopt(easy, CURLOPT_PROXY, "");
        curl_easy_setopt(easy, CURLOPT_CONNECT_ONLY, 1L);
        assert_int_equal(curl_loop_add(transfers, easy), 0);
        ev_run(f->probes.loop, EVRUN_NOWAIT);
        while (code == -1 && rows[i].code != -1)
            ev_run(f->probes.loop, EVRUN_ONCE);
        assert_int_equal(code, rows[i].code);
        if (code == -1)
            curl_loop_remove(transfers, easy);
        curl_easy_cleanup(easy);
        curl_loop_free(transfers);
    }
    sem_post(&may_answer);
}

/* The number of hung lookups is limited. Reaching the limit affects neither IP addresses nor other services. */
static void hung_lookups_are_limited(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(sem_init(&may_answer, 0, 0), 0);
    struct check_spec s = with_host(http("/ok"), "slow.test");
    s.timeout_ms = 1;
    struct check_spec other = with_host(exchange(), "slow.test");
    other.timeout_ms = 1;
    assert_int_equal(fixture_probe(&f->probes, other)->kind, FAILURE_TIMEOUT);
    for (unsigned i = 1; i < LOOKUPS_ABANDONED_MAX; i++) {
        f->probes.n = f->probes.last_probe = 0;
        fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 1ms");
    }
    struct err e;
    struct probe_job job = {.check_spec = &s, .spec = f->probes.spec, .service = "web"};
    assert_int_equal(prober_start(f->probes.prober, &job, &e), ERR_LIMIT);
    job.service = "other";
    s.text = "";
    assert_int_equal(prober_start(f->probes.prober, &job, &e), 0);
    fixture_wait(&f->probes, 1);
    sem_post(&may_answer);
    fixture_expect(&f->probes, http("/ok"), CHECK_PASSING, "HTTP 200");
    for (unsigned i = 0; i < LOOKUPS_ABANDONED_MAX; i++)
        sem_post(&may_answer);
}

/* ── https ── */

struct tls_server {
    char dir[32], cert[48], key[48];
    pid_t pid;
    uint16_t port;
};

static bool run(const char *command)
{
    int rc = system(command);
    return rc == 0;
}

/* Starts `openssl s_server` with a self-signed certificate for 127.0.0.1. Returns false on failure. */
static bool tls_start(struct tls_server *s)
{
    strcpy(s->dir, "/tmp/rollcall-test-XXXXXX");
    assert_non_null(mkdtemp(s->dir));
    snprintf(s->cert, sizeof(s->cert), "%s/cert", s->dir);
    snprintf(s->key, sizeof(s->key), "%s/key", s->dir);
    char command[512];
    snprintf(command, sizeof(command),
             "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=test "
             "-addext subjectAltName=IP:127.0.0.1 -keyout %s -out %s 2>/dev/null",
             s->key, s->cert);
    int out[2];
    if (!run(command) || pipe(out) != 0)
        return false;
    s->pid = fork();
    if (s->pid == 0) {
        dup2(out[1], STDOUT_FILENO);
        dup2(open("/dev/null", O_WRONLY), STDERR_FILENO);
        execlp("openssl", "openssl", "s_server", "-accept", "127.0.0.1:0", "-cert", s->cert, "-key", s->key, "-www",
               (char *)NULL);
        _exit(127);
    }
    close(out[1]);
    FILE *lines = fdopen(out[0], "r");
    char line[256];
    unsigned port = 0;
    while (fgets(line, sizeof(line), lines) != NULL)
        if (sscanf(line, "ACCEPT 127.0.0.1:%u", &port) == 1)
            break;
    fclose(lines);
    s->port = (uint16_t)port;
    return port != 0;
}

static void tls_stop(struct tls_server *s)
{
    if (s->pid > 0) {
        kill(s->pid, SIGKILL);
        waitpid(s->pid, NULL, 0);
    }
    unlink(s->cert);
    unlink(s->key);
    rmdir(s->dir);
}

static void https_verifies_the_certificate(void **state)
{
    struct tls_server server = {.pid = 0};
    if (!tls_start(&server)) {
        tls_stop(&server);
        skip(); /* The openssl program is not available. */
    }
    struct check_spec s = {.type = CHECK_HTTPS, .host = "", .path = "/"};
    struct probe_fixture without_ca, with_ca;
    fixture_init(&without_ca, (struct prober_options){.ca_file = NULL});
    without_ca.spec->port = server.port;
    const struct fixture_result *r = fixture_probe(&without_ca, s);
    assert_int_equal(r->status, CHECK_CRITICAL);
    assert_non_null(strstr(r->output, "signed certificate")); /* "self-signed", or "self signed" */
    struct check_spec insecure = s;
    insecure.is_insecure = true;
    fixture_expect(&without_ca, insecure, CHECK_PASSING, "HTTP 200");
    r = fixture_probe(&without_ca, s); /* Must not reuse the unverified connection. */
    assert_int_equal(r->status, CHECK_CRITICAL);
    fixture_fini(&without_ca);

    fixture_init(&with_ca, (struct prober_options){.ca_file = server.cert});
    with_ca.spec->port = server.port;
    fixture_expect(&with_ca, s, CHECK_PASSING, "HTTP 200");
    assert_int_equal(with_ca.reported_cost, PROBE_COST_HANDSHAKE);
    /* The certificate is trusted, but the host name does not match. */
    r = fixture_probe(&with_ca, with_host(s, "here.test"));
    assert_int_equal(r->status, CHECK_CRITICAL);
    assert_non_null(strstr(r->output, "here.test"));
    fixture_fini(&with_ca);
    tls_stop(&server);
}

static void missing_ca_file_is_rejected(void **state)
{
    struct prober_options o = {.ca_file = "/nowhere/ca.pem"};
    struct prober *p;
    struct err e;
    assert_int_equal(prober_new(&o, &p, &e), ERR_BADARG);
    assert_string_equal(e.text, "[health] ca_file /nowhere/ca.pem: No such file or directory");
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(http_200_passes),
        TEST(http_request_matches_documentation),
        TEST(http_other_status_is_critical),
        TEST(http_expected_status_is_configurable),
        TEST(http_redirect_is_not_followed),
        TEST(http_redirect_goes_to_the_location_of_the_final_header),
        TEST(http_429_is_a_warning_unless_the_check_decides_otherwise),
        TEST(round_trip_is_measured_only_if_the_target_responds),
        TEST(http_slow_response_times_out),
        TEST(http_invalid_response_is_critical),
        TEST(http_refused_connection_is_critical),
        TEST(http_endless_body_passes_on_status),
        TEST(http_connections_are_reused),
        TEST(http_with_fixed_timing_keeps_no_connection),
        TEST(http_connections_to_many_targets_are_reused),
        TEST(http_closed_connection_is_reopened),
        TEST(http_concurrency_tests_are_limited),
        TEST(http_probes_run_concurrently),
        TEST(http_over_ipv6),
        TEST(tcp_connects),
        TEST(tcp_dropped_syn_times_out),
        TEST(late_connection_gets_the_whole_timeout),
        TEST(connect_timeout_does_not_limit_the_response),
        TEST(closed_connection_is_reported),
        TEST(fd_exhaustion_gives_no_result),
        TEST(prober_free_cancels_probes),
        TEST(host_names_are_resolved),
        TEST(slow_resolver_does_not_block),
        TEST(denied_probe_sends_nothing_on_an_open_connection),
        TEST(host_names_are_cached),
        TEST(localhost_needs_no_resolver),
        TEST(transfers_look_up_the_host_of_their_url),
        TEST(hung_lookups_are_limited),
        cmocka_unit_test(https_verifies_the_certificate),
        cmocka_unit_test(missing_ca_file_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
