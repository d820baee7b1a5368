/* Tests requests to a peer node, which the test simulates on a local socket: out-of-order replies, timeouts and
 * authentication failures. */
#include "config.h" /* _GNU_SOURCE */

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "cluster/io/peers.h"

#define LOCAL_TOKEN "0123456789abcdef0123456789abcdef"
#define PEER_TOKEN  "fedcba9876543210fedcba9876543210"
#define TIMEOUT_MS  60
#define LONG_MS     20000
#define N_RESULTS   1000

static struct ev_loop *loop;
static struct loop_time now; /* Advanced only by the tests. Timer callbacks read it when they fire. */
static struct peers *peers;

/* State of the simulated peer. */
static int listener, peer_fd;
static char address[32], received[65536];
static size_t n_received;

static struct request_result {
    bool is_done;
    int code;
    uint32_t lease_ms;
    char text[ERR_TEXT_MAX];
} results[N_RESULTS];

static struct tls *no_tls(void *arg)
{
    return NULL;
}

static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, LOCAL_TOKEN) == 0;
}

static int setup(void **state)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    loop = ev_loop_new(EVFLAG_AUTO);
    now.mono_ms = 1000000;
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(listener, 8), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%u", ntohs(at.sin_port));
    peer_fd = -1;
    n_received = 0;
    received[0] = 0;
    memset(results, 0, sizeof(results));
    return peers_new(
        &(struct peers_options){.tls = no_tls, .loop = loop, .time = &now, .node = "a", .verify_token = knows_token},
        &peers);
}

static int teardown(void **state)
{
    peers_free(peers);
    ev_loop_destroy(loop);
    close(listener);
    if (peer_fd >= 0)
        close(peer_fd);
    return 0;
}

static void on_done(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct request_result *result = arg;
    assert_false(result->is_done);
    *result = (struct request_result){.is_done = true, .code = code, .lease_ms = lease_ms};
    snprintf(result->text, sizeof(result->text), "%s", text);
}

static void send_request(unsigned i, uint32_t timeout_ms)
{
    char id[16];
    snprintf(id, sizeof(id), "i%u", i);
    peers->vtable->request(peers, &(struct peer_address){.node = "b", .address = address, .token = PEER_TOKEN},
                           &(struct proxy_request){.service = "web", .id = id}, timeout_ms, on_done, &results[i]);
    assert_false(results[i].is_done); /* The callback must not run synchronously. */
}

/* Runs one event loop iteration, then lets the simulated peer accept a connection and read pending data. */
static void tick(void)
{
    peers_flush(peers);
    ev_run(loop, EVRUN_NOWAIT);
    if (peer_fd < 0)
        peer_fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    ssize_t n = peer_fd >= 0 ? recv(peer_fd, received + n_received, sizeof(received) - n_received - 1, 0) : 0;
    n_received += n > 0 ? (size_t)n : 0;
    received[n_received] = '\0';
}

static void wait_done(unsigned i)
{
    for (uint64_t deadline_ms = clock_mono_ms() + LONG_MS; !results[i].is_done && clock_mono_ms() < deadline_ms;)
        tick();
    assert_true(results[i].is_done);
}

static void wait_received(const char *text)
{
    for (uint64_t deadline_ms = clock_mono_ms() + LONG_MS;
         strstr(received, text) == NULL && clock_mono_ms() < deadline_ms;)
        tick();
    assert_non_null(strstr(received, text));
}

static void send_raw(const char *text)
{
    assert_int_equal(send(peer_fd, text, strlen(text), 0), strlen(text));
}

/* Returns the request ID that was sent with the request for instance "i<i>". */
static unsigned request_id_of(unsigned i)
{
    char id[32];
    snprintf(id, sizeof(id), "\r\ni%u\r\n", i);
    wait_received(id);
    const char *at = strstr(received, id), *command = NULL;
    for (const char *next = received; (next = strstr(next, "PEER\r\n$")) != NULL && next < at; next++)
        command = next;
    assert_non_null(command);
    return (unsigned)atoi(strchr(strchr(command, '$'), '\n') + 1);
}

static void send_reply(unsigned request_id, const char *result)
{
    char text[128];
    snprintf(text, sizeof(text), "*2\r\n:%u\r\n%s\r\n", request_id, result);
    send_raw(text);
}

#define HANDSHAKE_REPLY "$32\r\n" LOCAL_TOKEN "\r\n"

static void replies_may_arrive_out_of_order(void **state)
{
    for (unsigned i = 0; i < 500; i++)
        send_request(i, LONG_MS);
    wait_received("\r\ni499\r\n");
    assert_ptr_equal(
        strstr(received, "*4\r\n$4\r\nNODE\r\n$1\r\n1\r\n$1\r\na\r\n$32\r\n" PEER_TOKEN "\r\n*5\r\n$4\r\nPEER"),
        received);
    send_raw(HANDSHAKE_REPLY);
    for (unsigned i = 500; i-- > 0;)
        send_reply(request_id_of(i), i % 2 == 0 ? ":30" : "-MOVED away");
    for (unsigned i = 0; i < 500; i++) {
        wait_done(i);
        assert_int_equal(results[i].code, i % 2 == 0 ? 0 : ERR_MOVED);
        assert_int_equal(results[i].lease_ms, i % 2 == 0 ? 30000 : 0);
    }
    struct peers_counts n;
    peers_counts(peers, &n);
    assert_int_equal(n.connected, 1);
    assert_int_equal(n.requests, 500);
    assert_int_equal(n.failed, 0);
}

static void unresponsive_peer_fails_all_and_backs_off(void **state)
{
    send_request(0, TIMEOUT_MS);
    send_request(1, LONG_MS);
    wait_received("i1");
    now.mono_ms += TIMEOUT_MS;
    wait_done(0);
    wait_done(1);
    assert_int_equal(results[0].code, ERR_UNAVAILABLE);
    assert_string_equal(results[0].text, "the node that owns the lease is unreachable");
    close(peer_fd);
    peer_fd = -1;
    send_request(2, LONG_MS);
    wait_done(2);
    assert_int_equal(results[2].code, ERR_UNAVAILABLE);
    assert_int_equal(peer_fd, -1); /* No connection is attempted during the backoff. */
    now.mono_ms += 1000;
    send_request(3, LONG_MS);
    wait_received("i3");
}

static void slow_request_times_out_individually(void **state)
{
    send_request(0, TIMEOUT_MS);
    wait_received("i0");
    send_raw(HANDSHAKE_REPLY);
    unsigned late = request_id_of(0);
    send_request(1, LONG_MS);
    send_reply(request_id_of(1), ":5");
    wait_done(1);
    assert_false(results[0].is_done);
    now.mono_ms += TIMEOUT_MS;
    wait_done(0);
    assert_int_equal(results[0].code, ERR_UNAVAILABLE);
    send_request(2, LONG_MS); /* Reuses the slot of the timed-out request, with a new request ID. */
    assert_int_not_equal(request_id_of(2), late);
    send_reply(late, ":30");
    send_reply(request_id_of(2), ":7");
    wait_done(2);
    assert_int_equal(results[2].lease_ms, 7000);
}

static void unknown_request_ids_are_ignored(void **state)
{
    send_request(0, LONG_MS);
    wait_received("i0");
    send_raw(HANDSHAKE_REPLY);
    unsigned request_id = request_id_of(0);
    for (unsigned i = 0; i < 100; i++)
        send_reply(request_id + 1 + i, ":1");
    send_reply(0xffffff, ":1");
    send_reply(request_id, ":9");
    wait_done(0);
    assert_int_equal(results[0].lease_ms, 9000);
    send_reply(request_id, ":9"); /* A duplicate reply is ignored. */
    send_request(1, LONG_MS);
    send_reply(request_id_of(1), ":8");
    wait_done(1);
    assert_int_equal(results[1].lease_ms, 8000);
}

static void unauthenticated_peer_is_rejected(void **state)
{
    static const char *const handshakes[] = {"$32\r\n" PEER_TOKEN "\r\n", "-NOAUTH who?\r\n", "+OK\r\n",
                                             "*2\r\n:0\r\n:30\r\n"};
    for (unsigned i = 0; i < sizeof(handshakes) / sizeof(handshakes[0]); i++) {
        send_request(i, LONG_MS);
        wait_received("PEER");
        send_raw(handshakes[i]);
        wait_done(i);
        assert_int_equal(results[i].code, ERR_UNAVAILABLE);
        (void)teardown(state);
        struct request_result saved[4];
        memcpy(saved, results, sizeof(saved));
        (void)setup(state);
        memcpy(results, saved, sizeof(saved));
    }
}

static void disconnect_fails_pending_requests(void **state)
{
    send_request(0, LONG_MS);
    wait_received("i0");
    send_raw(HANDSHAKE_REPLY);
    close(peer_fd);
    peer_fd = -1;
    wait_done(0);
    assert_int_equal(results[0].code, ERR_UNAVAILABLE);
}

int main(void)
{
#define ROW(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(replies_may_arrive_out_of_order),     ROW(unresponsive_peer_fails_all_and_backs_off),
        ROW(slow_request_times_out_individually), ROW(unknown_request_ids_are_ignored),
        ROW(unauthenticated_peer_is_rejected),    ROW(disconnect_fails_pending_requests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
