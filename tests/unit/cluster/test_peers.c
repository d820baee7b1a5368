/* Tests requests to a peer node, which the test simulates on a local socket: out-of-order replies, timeouts and
 * authentication failures. */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "cluster/io/peers.h"
#include "model/registry/check.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/fakes/log.h"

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

/* Connection attempts are counted, and fail with connect_error unless it is 0. */
static unsigned n_connects;
static int connect_error;
static int last_socket;

int __real_connect(int fd, const struct sockaddr *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len)
{
    n_connects++;
    last_socket = fd;
    if (connect_error == 0)
        return __real_connect(fd, to, len);
    errno = connect_error;
    return -1;
}

static long n_blocks_before;

static struct tls *no_tls(void *arg)
{
    return NULL;
}

static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, LOCAL_TOKEN) == 0;
}

static void start_listening(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(listener, 8), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%u", ntohs(at.sin_port));
}

static int setup(void **state)
{
    loop = ev_loop_new(EVFLAG_AUTO);
    now.mono_ms = 1000000;
    start_listening();
    peer_fd = -1;
    n_received = 0;
    received[0] = 0;
    memset(results, 0, sizeof(results));
    fake_log_reset();
    n_connects = 0;
    connect_error = 0;
    n_blocks_before = heap_live();
    peers = peers_new(
        &(struct peers_options){.tls = no_tls, .loop = loop, .time = &now, .node = "a", .verify_token = knows_token});
    return 0;
}

static int teardown(void **state)
{
    peers_free(peers);
    assert_int_equal(heap_live(), n_blocks_before);
    assert_false(ev_run(loop, EVRUN_NOWAIT)); /* No watcher is left. */
    if (n_connects > 0 && last_socket != peer_fd)
        assert_int_equal(fcntl(last_socket, F_GETFD), -1);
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

static void assert_counts(uint64_t connected, uint64_t requests, uint64_t failed)
{
    struct peers_counts n;
    peers_counts(peers, &n);
    assert_int_equal(n.connected, connected);
    assert_int_equal(n.requests, requests);
    assert_int_equal(n.failed, failed);
}

static void wait_disconnected(void)
{
    struct peers_counts n = {.connected = 1};
    for (uint64_t deadline_ms = clock_mono_ms() + LONG_MS; n.connected > 0 && clock_mono_ms() < deadline_ms;) {
        tick();
        peers_counts(peers, &n);
    }
    assert_int_equal(n.connected, 0);
}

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
    assert_counts(1, 500, 0);
    assert_string_equal(results[1].text, "away");
    assert_logged("");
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
    assert_logged("node_unreachable; ");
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
    static const char *const handshakes[] = {"$32\r\n" PEER_TOKEN "\r\n",
                                             "-NOAUTH invalid token\r\n",
                                             "+OK\r\n",
                                             "*2\r\n:0\r\n:30\r\n",
                                             HANDSHAKE_REPLY HANDSHAKE_REPLY,
                                             "-BADARG unknown peer protocol version \"1\"\r\n"};
    static const char *const reasons[] = {"did not return this node's",
                                          "rejected the handshake: invalid token",
                                          "malformed reply",
                                          "did not return this node's",
                                          "second handshake reply",
                                          "rejected the handshake: unknown peer protocol version"};
    for (unsigned i = 0; i < sizeof(handshakes) / sizeof(handshakes[0]); i++) {
        send_request(i, LONG_MS);
        wait_received("PEER");
        send_raw(handshakes[i]);
        wait_done(i);
        assert_int_equal(results[i].code, ERR_UNAVAILABLE);
        assert_true(fake_log_has(reasons[i]));
        (void)teardown(state);
        struct request_result saved[8];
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
    assert_logged("node_unreachable; ");
    assert_counts(0, 1, 1);
}

/* Sends a request and returns its code. The peer does not take part. */
static int exchange(const struct peer_address *to, enum peer_kind kind)
{
    const struct proxy_request q = {.kind = kind, .service = "", .id = "", .from = "a"};
    results[0].is_done = false;
    peers->vtable->request(peers, to, &q, TIMEOUT_MS, on_done, &results[0]);
    wait_done(0);
    return results[0].code;
}

#define PEER_B (&(struct peer_address){"b", address, PEER_TOKEN})

/* Connects, authenticates and completes one request. */
static void open_connection(unsigned i)
{
    send_request(i, LONG_MS);
    unsigned request_id = request_id_of(i);
    send_raw(HANDSHAKE_REPLY);
    send_reply(request_id, ":30");
    wait_done(i);
    assert_int_equal(results[i].code, 0);
}

static void hang_up(void)
{
    close(peer_fd);
    peer_fd = -1;
}

static void only_pings_learn_that_the_host_is_unreachable(void **state)
{
    static const int errors[] = {ETIMEDOUT, EHOSTUNREACH, ENETUNREACH};
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        connect_error = errors[i];
        assert_int_equal(exchange(PEER_B, PEER_PING), ERR_IO);
        assert_int_equal(exchange(PEER_B, PEER_LEASE), ERR_UNAVAILABLE);
    }
    connect_error = ECONNREFUSED;
    assert_int_equal(exchange(PEER_B, PEER_PING), ERR_UNAVAILABLE);
    assert_int_equal(n_connects, 4); /* Only the pings connect during the backoff. */
    assert_counts(0, 3, 3);          /* They are not counted. */
}

static void connection_that_is_never_accepted_means_unreachable(void **state)
{
    const struct proxy_request ping = {.kind = PEER_PING, .service = "", .id = "", .from = "a"};
    int other = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in at;
    socklen_t len = sizeof(at);
    /* Linux drops the SYNs for a listener whose backlog is full. */
    assert_int_equal(listen(listener, 0), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    assert_int_equal(__real_connect(other, (struct sockaddr *)&at, len), 0);
    assert_int_equal(poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, LONG_MS), 1);
    peers->vtable->request(peers, PEER_B, &ping, TIMEOUT_MS, on_done, &results[0]);
    now.mono_ms += TIMEOUT_MS;
    peers_flush(peers);
    while (!results[0].is_done)
        ev_run(loop, EVRUN_ONCE);
    assert_int_equal(results[0].code, ERR_IO);
    assert_logged("node_unreachable; ");
    close(other);
}

/* Sends a ping that the peer leaves unanswered for a second. */
static void miss_ping(void)
{
    const struct proxy_request ping = {.kind = PEER_PING, .service = "", .id = "", .from = "a"};
    results[0].is_done = false;
    n_received = received[0] = 0;
    peers->vtable->request(peers, PEER_B, &ping, TIMEOUT_MS, on_done, &results[0]);
    wait_received("PING");
    now.mono_ms += 1000;
    wait_done(0);
    assert_int_equal(results[0].code, ERR_UNAVAILABLE);
}

static void busy_peer_gets_four_seconds_for_the_handshake_of_a_ping(void **state)
{
    for (int i = 0; i < 3; i++) {
        miss_ping();
        assert_int_equal(exchange(PEER_B, PEER_LEASE), ERR_UNAVAILABLE); /* It must not arrive late. */
    }
    assert_logged("");
    miss_ping();
    assert_logged("node_unreachable; ");
    assert_int_equal(n_connects, 1);
}

static void failure_and_recovery_are_logged_once(void **state)
{
    close(listener);
    assert_int_equal(exchange(PEER_B, PEER_PING), ERR_UNAVAILABLE);
    assert_int_equal(exchange(PEER_B, PEER_PING), ERR_UNAVAILABLE);
    assert_logged("node_unreachable; ");

    start_listening(); /* A new address ends the backoff. */
    fake_log_reset();
    open_connection(1);
    assert_logged("node_connected; ");
    send_request(2, LONG_MS);
    wait_received("i2");
    hang_up();
    wait_done(2);
    assert_true(fake_log_has("node_unreachable"));
}

static void successful_ping_ends_the_backoff(void **state)
{
    const struct proxy_request ping = {.kind = PEER_PING, .service = "", .id = "i1", .from = "a"};
    connect_error = ECONNREFUSED;
    assert_int_equal(exchange(PEER_B, PEER_LEASE), ERR_UNAVAILABLE);
    connect_error = 0;
    peers->vtable->request(peers, PEER_B, &ping, LONG_MS, on_done, &results[1]);
    unsigned request_id = request_id_of(1);
    send_raw(HANDSHAKE_REPLY);
    send_reply(request_id, ":0");
    wait_done(1);
    hang_up();
    wait_disconnected();
    open_connection(2);
}

static void idle_connection_may_close(void **state)
{
    open_connection(0);
    assert_counts(1, 1, 0);
    hang_up();
    wait_disconnected();
    open_connection(1); /* There is no backoff. */
    assert_logged("");
}

static void new_process_gets_a_new_connection(void **state)
{
    open_connection(0);
    send_request(1, LONG_MS);
    peers->vtable->request(peers, &(struct peer_address){"b", address, "new-token"},
                           &(struct proxy_request){.service = "web", .id = "i2"}, LONG_MS, on_done, &results[2]);
    wait_done(1);
    assert_int_equal(results[1].code, ERR_UNAVAILABLE);
    hang_up();
    wait_received("new-token");
    assert_false(results[2].is_done);
}

static void each_peer_has_its_own_connection_and_backoff(void **state)
{
    const struct peer_address c = {"c", "127.0.0.1:9", PEER_TOKEN};
    open_connection(1);
    connect_error = ECONNREFUSED;
    assert_int_equal(exchange(&c, PEER_LEASE), ERR_UNAVAILABLE);
    now.mono_ms += 999;
    send_request(2, LONG_MS);
    send_reply(request_id_of(2), ":1");
    wait_done(2);
    assert_int_equal(exchange(&c, PEER_LEASE), ERR_UNAVAILABLE);
    assert_int_equal(n_connects, 2);

    long n_blocks = heap_live();
    now.mono_ms += 1;
    send_request(3, LONG_MS);
    assert_true(heap_live() < n_blocks); /* The failed peer is forgotten after its backoff. */
}

static void invalid_addresses_are_unreachable(void **state)
{
    char long_text[200] = "";
    memset(long_text, 'x', sizeof(long_text) - 1);
    assert_int_equal(exchange(&(struct peer_address){"b", long_text, PEER_TOKEN}, PEER_PING), ERR_UNAVAILABLE);
    assert_int_equal(exchange(&(struct peer_address){"b", address, PEER_TOKEN "0"}, PEER_PING), ERR_UNAVAILABLE);
    assert_logged("");
    assert_int_equal(exchange(&(struct peer_address){"c", "unix:/run/x", PEER_TOKEN}, PEER_PING), ERR_UNAVAILABLE);
    assert_true(fake_log_has("is a Unix socket"));
    assert_int_equal(exchange(&(struct peer_address){"d", "nonsense", PEER_TOKEN}, PEER_PING), ERR_UNAVAILABLE);
    assert_true(fake_log_has("nonsense"));
    assert_int_equal(n_connects, 0);
}

static void on_counted(void *count, int code, uint32_t lease_ms, const char *text)
{
    assert_int_equal(code, ERR_UNAVAILABLE);
    *(unsigned *)count += 1;
}

static void pending_requests_are_limited(void **state)
{
    const struct proxy_request q = {.service = "", .id = ""};
    unsigned n_failed = 0;
    for (unsigned round = 0; round < 2; round++) { /* The second round needs the slots of the first. */
        open_connection(round);
        n_failed = 0;
        for (unsigned i = 0; i < PEERS_REQUESTS_MAX - 8192 + 3; i++)
            peers->vtable->request(peers, PEER_B, &q, LONG_MS, on_counted, &n_failed);
        ev_run(loop, EVRUN_NOWAIT);
        assert_int_equal(n_failed, 3);
        hang_up();
        while (n_failed < PEERS_REQUESTS_MAX - 8192 + 3)
            ev_run(loop, EVRUN_ONCE);
        now.mono_ms += 1000;
    }
}

/* The requests that fit are sent completely and in order, as fast as the peer reads them. */
static void buffered_output_is_limited(void **state)
{
    static char note[64 * 1024];
    static char input[64 * 1024];
    const struct proxy_request q = {.service = "", .id = "", .report = {.status = CHECK_PASSING, .note = note}};
    const size_t n_fitting = PEERS_OUTPUT_MAX / sizeof(note) - 1;
    unsigned n_failed = 0;
    size_t n_note_bytes = 0;
    memset(note, 'x', sizeof(note) - 1);
    open_connection(0);
    for (unsigned i = 0; i < n_fitting + 2; i++)
        peers->vtable->request(peers, PEER_B, &q, LONG_MS, on_counted, &n_failed);
    send_request(1, LONG_MS);
    peers_flush(peers);
    bool has_last_byte = false;
    for (uint64_t deadline_ms = clock_mono_ms() + LONG_MS; !has_last_byte && clock_mono_ms() < deadline_ms;) {
        ev_run(loop, EVRUN_NOWAIT);
        ssize_t n = recv(peer_fd, input, sizeof(input), 0);
        for (ssize_t i = 0; i < n; i++) {
            n_note_bytes += input[i] == 'x';
            has_last_byte |= input[i] == 'w'; /* of "web" */
        }
    }
    assert_int_equal(n_failed, 2);
    assert_int_equal(n_note_bytes, n_fitting * strlen(note));
    assert_false(results[1].is_done);
}

static void earlier_deadline_moves_the_timer(void **state)
{
    const struct proxy_request q = {.service = "", .id = ""};
    open_connection(1);
    send_request(2, 10 * LONG_MS);
    peers_flush(peers);
    now.mono_ms += 1;
    peers->vtable->request(peers, &(struct peer_address){"c", address, PEER_TOKEN}, &q, 1, on_done, &results[0]);
    peers_flush(peers);
    now.mono_ms += 1;
    wait_done(0);
    assert_false(results[2].is_done);
}

int main(void)
{
#define ROW(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(replies_may_arrive_out_of_order),
        ROW(unresponsive_peer_fails_all_and_backs_off),
        ROW(slow_request_times_out_individually),
        ROW(unknown_request_ids_are_ignored),
        ROW(unauthenticated_peer_is_rejected),
        ROW(disconnect_fails_pending_requests),
        ROW(only_pings_learn_that_the_host_is_unreachable),
        ROW(connection_that_is_never_accepted_means_unreachable),
        ROW(busy_peer_gets_four_seconds_for_the_handshake_of_a_ping),
        ROW(failure_and_recovery_are_logged_once),
        ROW(successful_ping_ends_the_backoff),
        ROW(idle_connection_may_close),
        ROW(new_process_gets_a_new_connection),
        ROW(each_peer_has_its_own_connection_and_backoff),
        ROW(invalid_addresses_are_unreachable),
        ROW(pending_requests_are_limited),
        ROW(buffered_output_is_limited),
        ROW(earlier_deadline_moves_the_timer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
