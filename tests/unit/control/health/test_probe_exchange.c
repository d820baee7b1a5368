/* Tests the probes that send a body and look for a match, on virtual time. The dial and the stream are fakes, and a
 * socket pair carries the datagrams. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "control/health/io/lookups.h"
#include "control/health/io/probe_exchange.h"
#include "platform/net/dial.h"
#include "platform/net/tls.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/virtual_timers.h"

#define TIMEOUT_MS 2000
#define MISMATCH   "critical: the response does not match"
#define MATCH      "passing: response received"

static struct {
    struct probe_exchange *prober;
    struct lookups lookups;
    struct check_spec check;
    char check_strings[CHECK_STRINGS_MAX];
    struct probe_job job;
    struct probe_target target;
    struct probe_result result;
    char outcome[128]; /* "" until the probe is done */
    enum probe_cost cost;
    long n_blocks; /* allocated before the test */
    ev_io *io;     /* the active watcher */
    int fds[2];    /* the probe's socket and the target's */
    struct {
        dial_done_fn *done;
        void *arg;
        char host[64];
        uint32_t timeout_ms;
        bool is_running, is_resolving, is_udp, has_filter;
    } dial;
    struct {
        const char *input; /* NULL once the target has closed the connection */
        char output[64], name[64];
        size_t room; /* for output */
        struct tls_files files;
        bool wants_write, is_refreshed;
    } stream;
} f;

/* ── fakes ── */

void __wrap_ev_io_start(struct ev_loop *loop, ev_io *io);
void __wrap_ev_io_stop(struct ev_loop *loop, ev_io *io);

void __wrap_ev_io_start(struct ev_loop *loop, ev_io *io)
{
    assert_null(f.io);
    f.io = io;
}

void __wrap_ev_io_stop(struct ev_loop *loop, ev_io *io)
{
    f.io = NULL;
}

/* These functions take the place of dial.c and tls.c. Their objects are allocated so that a leak shows. */

int dial_start(struct ev_loop *loop, const char *host, uint16_t port, uint32_t timeout_ms, dial_done_fn *done,
               void *arg, struct dial **out)
{
    if (port == 0)
        return ERR_IO;
    memset(&f.dial, 0, sizeof(f.dial));
    CSTR_COPY(f.dial.host, host);
    f.dial.timeout_ms = timeout_ms;
    f.dial.done = done;
    f.dial.arg = arg;
    f.dial.is_running = true;
    *out = (struct dial *)&f.dial;
    return 0;
}

void dial_use_udp(struct dial *d)
{
    f.dial.is_udp = true;
}

void dial_set_filter(struct dial *d, dial_filter_fn *filter, const void *arg)
{
    f.dial.has_filter = filter == target_filter;
}

void dial_cancel(struct dial *d)
{
    assert_int_equal(d != NULL, f.dial.is_running);
    f.dial.is_running = false;
}

bool dial_is_resolving(const struct dial *d)
{
    assert_non_null(d);
    return f.dial.is_resolving;
}

int tls_new(const struct tls_files *files, struct tls **out, struct err *e)
{
    f.stream.files = *files;
    *out = malloc(1);
    return *out != NULL ? 0 : err_set(e, ERR_BADARG, "bad CA file");
}

void tls_free(struct tls *t)
{
    free(t);
}

void tls_refresh(struct tls *t)
{
    f.stream.is_refreshed = true;
}

int tls_open(struct tls *t, int fd, const char *name, struct tls_conn **out)
{
    CSTR_COPY(f.stream.name, name);
    *out = malloc(1);
    return *out != NULL ? 0 : ERR_NOMEM;
}

void tls_close(struct tls_conn *c)
{
    free(c);
}

bool tls_wants_write(const struct tls_conn *c)
{
    return f.stream.wants_write;
}

ssize_t transport_read(int fd, struct tls_conn *c, void *to, size_t cap, struct err *e)
{
    if (f.stream.input == NULL)
        return err_set(e, ERR_MORE, "closed");
    size_t len = strnlen(f.stream.input, cap);
    memcpy(to, f.stream.input, len);
    f.stream.input += len;
    return (ssize_t)len;
}

ssize_t transport_write(int fd, struct tls_conn *c, const void *from, size_t len, struct err *e)
{
    if (f.stream.input == NULL)
        return err_set(e, ERR_MORE, "closed");
    len = MIN(len, f.stream.room);
    memcpy(f.stream.output + strlen(f.stream.output), from, len);
    f.stream.room -= len;
    return (ssize_t)len;
}

static void on_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    assert_string_equal(f.outcome, "");
    f.result = *result;
    snprintf(f.outcome, sizeof(f.outcome), "%s: %s", check_status_name(result->status), result->summary);
}

static void on_cost(void *arg, uint64_t probe, enum probe_cost cost)
{
    f.cost = cost;
}

/* ── fixture ── */

static const struct prober_options options = {
    .ca_file = "ca.pem", .lookups = &f.lookups, .done = on_done, .cost = on_cost};

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.n_blocks = heap_live();
    f.fds[0] = f.fds[1] = -1;
    f.job.check_spec = &f.check;
    f.target = (struct probe_target){.host = "10.0.0.1", .port = 80};
    virtual_timers_reset(1000);
    return probe_exchange_new(&options, &f.prober);
}

static void expect_all_released(void)
{
    assert_false(f.dial.is_running);
    assert_null(f.io);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    assert_int_equal(fcntl(f.fds[0], F_GETFD), -1);
    if (f.fds[1] >= 0)
        close(f.fds[1]);
    f.fds[0] = f.fds[1] = -1;
}

static int teardown(void **state)
{
    probe_exchange_free(f.prober);
    expect_all_released();
    assert_string_equal(f.outcome, "");
    assert_int_equal(heap_live(), f.n_blocks);
    return 0;
}

static void start(const char *check)
{
    struct err e;
    assert_int_equal(check_spec_parse(check, f.check_strings, &f.check, &e), 0);
    f.check.timeout_ms = TIMEOUT_MS;
    memset(&f.stream, 0, sizeof(f.stream));
    assert_int_equal(probe_exchange_start(f.prober, &f.job, &f.target, &e), 0);
    assert_true(f.dial.has_filter);
}

static void end_dial(int fd, int os_errno)
{
    f.dial.is_running = false;
    f.dial.done(f.dial.arg, fd, os_errno, "no connection");
}

static void connect_after(uint64_t ms)
{
    virtual_timers_advance(ms);
    assert_int_equal(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, f.fds), 0);
    end_dial(f.fds[0], 0);
}

/* Reports the socket as ready for `events`, which the probe must be waiting for. */
static void ready(int events, const char *input)
{
    assert_non_null(f.io);
    assert_int_equal(f.io->events & (EV_READ | EV_WRITE), events);
    f.stream.input = input;
    f.io->cb(NULL, f.io, events);
}

static void expect(const char *outcome)
{
    assert_string_equal(f.outcome, outcome);
    f.outcome[0] = '\0';
    expect_all_released();
}

static void expect_after(uint64_t ms, const char *outcome)
{
    virtual_timers_advance(ms - 1);
    assert_string_equal(f.outcome, "");
    virtual_timers_advance(1);
    expect(outcome);
}

/* ── tests ── */

static void body_and_match_may_come_in_parts(void **state)
{
    start("tcp:// body=PING match=PONG");
    connect_after(30);
    f.stream.room = 1;
    ready(EV_WRITE, "");
    f.stream.room = 2;
    ready(EV_WRITE, "");
    f.stream.room = 9;
    ready(EV_WRITE, "");
    assert_string_equal(f.stream.output, "PING");
    assert_int_equal(f.stream.room, 8);
    ready(EV_READ, "++++++PON");
    virtual_timers_advance(7);
    ready(EV_READ, "G");
    expect(MATCH);
    assert_int_equal(f.result.round_trip_ms, 31);
    assert_int_equal(f.result.response_ms, 7);
    assert_int_equal(f.cost, PROBE_COST_CONNECTION);
}

static void probe_without_match_passes_once_it_has_sent_its_body(void **state)
{
    start("tcp:// body=PING");
    connect_after(0);
    f.stream.room = 4;
    ready(EV_WRITE, "");
    expect("passing: connected");
    start("tcp:// body=PING");
    connect_after(0);
    ready(EV_WRITE, NULL);
    expect("critical: closed");
}

static void end_of_a_stream_is_a_mismatch_only_after_a_response(void **state)
{
    for (int has_response = 0; has_response <= 1; has_response++) {
        start("tcp:// match=PONG");
        connect_after(0);
        ready(EV_WRITE, has_response ? "P" : "");
        ready(EV_READ, NULL);
        expect(has_response ? MISMATCH : "critical: closed");
        start("tcp:// match=PONG");
        connect_after(0);
        ready(EV_WRITE, has_response ? "P" : "");
        expect_after(TIMEOUT_MS, has_response ? MISMATCH : "critical: timeout after 2s");
    }
}

static void match_must_be_within_64_kib(void **state)
{
    static char response[64 * 1024 + 2];
    for (size_t excess = 0; excess <= 1; excess++) {
        memset(response, '+', sizeof(response));
        strcpy(response + 64 * 1024 - 2 + excess, "OK");
        start("tcp:// match=OK");
        connect_after(0);
        ready(EV_WRITE, "+");
        ready(EV_READ, response + 1);
        for (int i = 0; i < 3; i++)
            ready(EV_READ, f.stream.input);
        expect(excess == 0 ? MATCH : MISMATCH);
    }
}

static void tls_decides_what_the_probe_waits_for(void **state)
{
    start("tls:// body=PING match=PONG sni=example.com");
    connect_after(0);
    assert_string_equal(f.stream.name, "example.com");
    assert_string_equal(f.stream.files.ca, "ca.pem");
    assert_true(f.stream.files.is_probe && f.stream.files.is_resp && !f.stream.files.is_insecure);
    assert_int_equal(f.cost, PROBE_COST_HANDSHAKE);
    ready(EV_WRITE, "");
    f.stream.room = 4;
    f.stream.wants_write = true;
    ready(EV_READ, "");
    ready(EV_WRITE, "PONG");
    expect(MATCH);

    start("tls:// match=PONG");
    connect_after(0);
    assert_string_equal(f.stream.name, "10.0.0.1");
    assert_true(f.stream.is_refreshed);
    assert_null(f.stream.files.ca); /* It is not loaded again. */
    expect_after(TIMEOUT_MS, "critical: timeout after 2s");
    start("tls:// match=PONG insecure=yes");
    connect_after(0);
    assert_true(f.stream.files.is_insecure);
}

static void only_an_adaptive_check_gets_its_whole_timeout_after_connecting(void **state)
{
    for (int is_adaptive = 0; is_adaptive <= 1; is_adaptive++) {
        start("tcp:// match=PONG");
        f.check.is_adaptive = is_adaptive;
        connect_after(500);
        expect_after(is_adaptive ? TIMEOUT_MS : TIMEOUT_MS - 500, "critical: timeout after 2s");
        assert_int_equal(f.result.timeout, TIMEOUT_RESPONSE);
    }
}

static void failure_to_connect_is_classified(void **state)
{
    start("tcp:// match=PONG");
    assert_int_equal(f.dial.timeout_ms, TIMEOUT_MS + 500);
    expect_after(TIMEOUT_MS, "critical: timeout while connecting");
    assert_int_equal(f.result.round_trip_ms, 0);
    f.job.connect_timeout_ms = 300;
    start("tcp:// match=PONG");
    assert_int_equal(f.dial.timeout_ms, 300);
    end_dial(ERR_UNAVAILABLE, ETIMEDOUT);
    expect("critical: timeout while connecting");
    assert_int_equal(f.result.timeout, TIMEOUT_CONNECT);

    f.target = (struct probe_target){.host = "localhost", .instance = "10.0.0.2", .port = 80, .replaces_loopback = 1};
    start("tcp:// match=PONG");
    end_dial(ERR_LIMIT, EMFILE);
    expect("none: no connection (probed 10.0.0.2 instead of localhost)");
}

static void hung_lookup_is_recorded(void **state)
{
    CSTR_COPY(f.target.host, "localhost");
    f.job.connect_timeout_ms = 300;
    start("tcp:// match=PONG");
    assert_string_equal(f.dial.host, "localhost");
    assert_false(f.dial.is_udp);
    assert_true(f.dial.timeout_ms > TIMEOUT_MS);
    f.dial.is_resolving = true;
    expect_after(TIMEOUT_MS, "critical: timeout while resolving the host name");
    assert_int_equal(f.lookups.next, 1);
}

static void udp_target_gets_the_whole_timeout_and_need_not_respond(void **state)
{
    CSTR_COPY(f.target.host, "localhost");
    start("udp://");
    assert_string_equal(f.dial.host, "127.0.0.1");
    assert_true(f.dial.is_udp && f.dial.timeout_ms == UINT32_MAX);
    f.check.is_adaptive = false;
    connect_after(TIMEOUT_MS + 1);
    ready(EV_READ, ""); /* without a datagram */
    expect_after(TIMEOUT_MS, "passing: no response");
    CSTR_COPY(f.target.host, "10.0.0.1");
    start("udp:// match=PONG");
    assert_string_equal(f.dial.host, "10.0.0.1");
    connect_after(0);
    expect_after(TIMEOUT_MS, "critical: no response");
}

static void first_datagram_decides(void **state)
{
    for (int is_right = 0; is_right <= 1; is_right++) {
        char body[8] = "";
        start("udp:// body=PING match=PONG");
        connect_after(0);
        assert_int_equal(recv(f.fds[1], body, sizeof(body) - 1, 0), 4);
        assert_string_equal(body, "PING");
        assert_int_equal(send(f.fds[1], "PONG", is_right ? 4 : 0, 0), is_right ? 4 : 0);
        ready(EV_READ, "");
        expect(is_right ? MATCH : MISMATCH);
    }
}

static void datagram_that_cannot_be_sent_fails(void **state)
{
    start("udp://");
    assert_int_equal(socketpair(AF_UNIX, SOCK_DGRAM, 0, f.fds), 0);
    close(f.fds[1]);
    f.fds[1] = -1;
    end_dial(f.fds[0], 0);
    expect("critical: connection refused");
}

static void local_failure_gives_no_verdict(void **state)
{
    static const char *const outcomes[] = {"none: bad CA file", "none: out of memory"};
    for (unsigned n = 0; n < 2; n++) {
        start("tls:// match=PONG");
        heap_fail_at(n);
        connect_after(0);
        expect(outcomes[n]);
    }
    start("tcp:// match=PONG");
    connect_after(0);
    heap_fail_at(0);
    ready(EV_WRITE, "PONG");
    expect("none: out of memory");

    struct err e;
    heap_fail_at(0);
    assert_int_equal(probe_exchange_start(f.prober, &f.job, &f.target, &e), ERR_NOMEM);
    f.target.port = 0;
    assert_int_equal(probe_exchange_start(f.prober, &f.job, &f.target, &e), ERR_IO);
    for (unsigned n = 0; n < 2; n++) {
        struct probe_exchange *other = NULL;
        heap_fail_at(n);
        assert_int_equal(probe_exchange_new(&options, &other), ERR_NOMEM);
        probe_exchange_free(other);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(body_and_match_may_come_in_parts),
        TEST(probe_without_match_passes_once_it_has_sent_its_body),
        TEST(end_of_a_stream_is_a_mismatch_only_after_a_response),
        TEST(match_must_be_within_64_kib),
        TEST(tls_decides_what_the_probe_waits_for),
        TEST(only_an_adaptive_check_gets_its_whole_timeout_after_connecting),
        TEST(failure_to_connect_is_classified),
        TEST(hung_lookup_is_recorded),
        TEST(udp_target_gets_the_whole_timeout_and_need_not_respond),
        TEST(first_datagram_decides),
        TEST(datagram_that_cannot_be_sent_fails),
        TEST(local_failure_gives_no_verdict),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
