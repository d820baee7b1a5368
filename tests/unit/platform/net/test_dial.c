/* Tests how a dial ends, with a faked resolver and with failures injected into socket and connect. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/array.h"
#include "platform/net/dial.h"

#define HOUR_MS 3600000

static struct ev_loop *loop;
static sem_t slow_lookup; /* The lookup of "slow.test" waits for it. */
static int socket_errno;  /* If not 0, socket fails with it. */
static int connect_errno; /* The same for connect. With EINPROGRESS, the attempt never ends. */
static int idle_pipe[2];  /* Its reading end never becomes writable. */

static struct dial_outcome {
    bool is_done;
    int fd;
    int os_errno;
    char reason[256];
} outcome;

int __real_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
    if ((hints->ai_flags & AI_NUMERICHOST) != 0)
        return __real_getaddrinfo(host, port, hints, out);
    if (strcmp(host, "slow.test") == 0)
        sem_wait(&slow_lookup);
    return EAI_NONAME;
}

int __real_socket(int family, int type, int protocol);
int __wrap_socket(int family, int type, int protocol);
int __wrap_socket(int family, int type, int protocol)
{
    if (socket_errno == 0)
        return __real_socket(family, type, protocol);
    errno = socket_errno;
    return -1;
}

int __real_connect(int fd, const struct sockaddr *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len)
{
    if (connect_errno == 0)
        return __real_connect(fd, to, len);
    assert_int_equal(dup2(idle_pipe[0], fd), fd);
    errno = connect_errno;
    return -1;
}

static int set_up(void **state)
{
    socket_errno = 0;
    connect_errno = 0;
    loop = ev_loop_new(0);
    return pipe(idle_pipe);
}

static int tear_down(void **state)
{
    ev_loop_destroy(loop);
    close(idle_pipe[0]);
    return close(idle_pipe[1]);
}

static void on_done(void *arg, int fd, int os_errno, const char *reason)
{
    outcome = (struct dial_outcome){.is_done = true, .fd = fd, .os_errno = os_errno};
    snprintf(outcome.reason, sizeof(outcome.reason), "%s", reason);
}

static struct dial *start(const char *host, uint16_t port, uint32_t timeout_ms)
{
    struct dial *d;
    outcome.is_done = false;
    assert_int_equal(dial_start(loop, host, port, timeout_ms, on_done, NULL, &d), 0);
    return d;
}

static void expect_failure(int code, int os_errno, const char *reason)
{
    ev_run(loop, 0);
    assert_true(outcome.is_done);
    assert_int_equal(outcome.fd, code);
    assert_int_equal(outcome.os_errno, os_errno);
    assert_string_equal(outcome.reason, reason);
}

/* Returns a socket on a free loopback port, which refuses connections until it listens. */
static int bind_target(uint16_t *port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    *port = ntohs(address.sin_port);
    return fd;
}

/* Waits for the connection, and closes it. Returns whether that resets it. */
static bool closes_with_reset(void)
{
    struct linger linger;
    socklen_t len = sizeof(linger);
    ev_run(loop, 0);
    assert_true(outcome.is_done);
    assert_string_equal(outcome.reason, "");
    assert_int_equal(getsockopt(outcome.fd, SOL_SOCKET, SO_LINGER, &linger, &len), 0);
    close(outcome.fd);
    return linger.l_onoff != 0;
}

static void only_a_hidden_connection_ends_with_a_reset(void **state)
{
    uint16_t port;
    int target = bind_target(&port);
    assert_int_equal(listen(target, 8), 0);
    start("127.0.0.1", port, HOUR_MS);
    assert_false(closes_with_reset());
    dial_hide(start("127.0.0.1", port, HOUR_MS));
    assert_true(closes_with_reset());
    close(target);
}

static void closed_port_is_unavailable(void **state)
{
    uint16_t port;
    int target = bind_target(&port);
    start("127.0.0.1", port, HOUR_MS);
    expect_failure(ERR_UNAVAILABLE, ECONNREFUSED, "connection refused");
    close(target);
}

static void lack_of_local_resources_is_not_blamed_on_the_target(void **state)
{
    static const int shortages[] = {ENFILE, ENOMEM, ENOBUFS, EADDRNOTAVAIL};
    for (size_t i = 0; i < ARRAY_LEN(shortages); i++) {
        connect_errno = shortages[i];
        start("127.0.0.1", 1, HOUR_MS);
        expect_failure(ERR_LIMIT, shortages[i], strerror(shortages[i]));
    }
    socket_errno = EMFILE;
    start("127.0.0.1", 1, HOUR_MS);
    expect_failure(ERR_LIMIT, EMFILE, "too many open files");
}

static void network_errors_have_lower_case_reasons(void **state)
{
    static const struct {
        int os_errno;
        const char *reason;
    } rows[] = {{ECONNRESET, "connection reset by peer"},
                {EHOSTUNREACH, "no route to host"},
                {ENETUNREACH, "network is unreachable"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        connect_errno = rows[i].os_errno;
        start("127.0.0.1", 1, HOUR_MS);
        expect_failure(ERR_UNAVAILABLE, rows[i].os_errno, rows[i].reason);
    }
}

static void attempt_lasts_until_the_timeout(void **state)
{
    connect_errno = EINPROGRESS;
    struct dial *patient = start("127.0.0.1", 1, HOUR_MS);
    start("127.0.0.1", 1, 1);
    while (!outcome.is_done)
        ev_run(loop, EVRUN_ONCE);
    assert_true(ev_run(loop, EVRUN_NOWAIT)); /* The other dial is still active. */
    dial_cancel(patient);
    expect_failure(ERR_UNAVAILABLE, ETIMEDOUT, "request timed out");
}

static const char *deny(const void *arg, const struct sockaddr *to)
{
    return "not allowed";
}

static void filtered_address_has_no_errno(void **state)
{
    dial_set_filter(start("127.0.0.1", 1, HOUR_MS), deny, NULL);
    expect_failure(ERR_UNAVAILABLE, 0, "not allowed");
}

static void unknown_name_is_unreachable(void **state)
{
    char reason[128];
    snprintf(reason, sizeof(reason), "cannot resolve unknown.test: %s", gai_strerror(EAI_NONAME));
    start("unknown.test", 1, HOUR_MS);
    expect_failure(ERR_UNAVAILABLE, EHOSTUNREACH, reason);
}

static void timeout_covers_the_lookup(void **state)
{
    assert_int_equal(sem_init(&slow_lookup, 0, 0), 0);
    start("slow.test", 1, 1);
    expect_failure(ERR_UNAVAILABLE, EHOSTUNREACH, "timeout while resolving the host name");
    sem_post(&slow_lookup);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(timeout_covers_the_lookup),
        TEST(unknown_name_is_unreachable),
        TEST(only_a_hidden_connection_ends_with_a_reset),
        TEST(closed_port_is_unavailable),
        TEST(lack_of_local_resources_is_not_blamed_on_the_target),
        TEST(network_errors_have_lower_case_reasons),
        TEST(attempt_lasts_until_the_timeout),
        TEST(filtered_address_has_no_errno),
    };
    return cmocka_run_group_tests_name("dial", tests, NULL, NULL);
}
