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

#define OURS       "0123456789abcdef0123456789abcdef"
#define THEIRS     "fedcba9876543210fedcba9876543210"
#define TIMEOUT_MS 60
#define LONG_MS    20000
#define ASKED_MAX  1000

static struct ev_loop *loop;
static struct loop_time now; /* Advanced only by the tests. Timer callbacks read it when they fire. */
static struct peers *peers;

/* State of the simulated peer. */
static int listener, far;
static char address[32], said[65536];
static size_t n_said;

static struct end {
    bool is_over;
    int code;
    uint32_t lease_ms;
    char text[ERR_TEXT_MAX];
} ends[ASKED_MAX];

static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, OURS) == 0;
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
    far = -1;
    n_said = 0;
    said[0] = 0;
    memset(ends, 0, sizeof(ends));
    return peers_new(&(struct peers_options){.loop = loop, .time = &now, .node = "a", .knows_token = knows_token},
                     &peers);
}

static int teardown(void **state)
{
    peers_free(peers);
    ev_loop_destroy(loop);
    close(listener);
    if (far >= 0)
        close(far);
    return 0;
}

static void on_done(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct end *end = arg;
    assert_false(end->is_over);
    *end = (struct end){.is_over = true, .code = code, .lease_ms = lease_ms};
    snprintf(end->text, sizeof(end->text), "%s", text);
}

static void ask(unsigned i, uint32_t timeout_ms)
{
    char id[16];
    snprintf(id, sizeof(id), "i%u", i);
    peers->vtable->ask(peers, &(struct peer_address){.node = "b", .address = address, .token = THEIRS},
                       &(struct peer_question){.service = "web", .id = id}, timeout_ms, on_done, &ends[i]);
    assert_false(ends[i].is_over); /* The callback must not run synchronously. */
}

/* Runs one event loop iteration, then lets the simulated peer accept a connection and read pending data. */
static void turn(void)
{
    peers_flush(peers);
    ev_run(loop, EVRUN_NOWAIT);
    if (far < 0)
        far = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    ssize_t n = far >= 0 ? recv(far, said + n_said, sizeof(said) - n_said - 1, 0) : 0;
    n_said += n > 0 ? (size_t)n : 0;
    said[n_said] = '\0';
}

static void wait_end(unsigned i)
{
    for (uint64_t end = clock_mono_ms() + LONG_MS; !ends[i].is_over && clock_mono_ms() < end;)
        turn();
    assert_true(ends[i].is_over);
}

static void wait_said(const char *text)
{
    for (uint64_t end = clock_mono_ms() + LONG_MS; strstr(said, text) == NULL && clock_mono_ms() < end;)
        turn();
    assert_non_null(strstr(said, text));
}

static void say(const char *text)
{
    assert_int_equal(send(far, text, strlen(text), 0), strlen(text));
}

/* Returns the request ID that was sent with the request for instance "i<i>". */
static unsigned number_of(unsigned i)
{
    char id[32];
    snprintf(id, sizeof(id), "\r\ni%u\r\n", i);
    wait_said(id);
    const char *at = strstr(said, id), *pass = NULL;
    for (const char *next = said; (next = strstr(next, "PASS\r\n$")) != NULL && next < at; next++)
        pass = next;
    assert_non_null(pass);
    return (unsigned)atoi(strchr(strchr(pass, '$'), '\n') + 1);
}

static void answer(unsigned number, const char *result)
{
    char text[128];
    snprintf(text, sizeof(text), "*2\r\n:%u\r\n%s\r\n", number, result);
    say(text);
}

#define WELCOME "$32\r\n" OURS "\r\n"

static void answers_come_in_any_order(void **state)
{
    for (unsigned i = 0; i < 500; i++)
        ask(i, LONG_MS);
    wait_said("\r\ni499\r\n");
    assert_ptr_equal(strstr(said, "*3\r\n$4\r\nNODE\r\n$1\r\na\r\n$32\r\n" THEIRS "\r\n*5\r\n$4\r\nPASS"), said);
    say(WELCOME);
    for (unsigned i = 500; i-- > 0;)
        answer(number_of(i), i % 2 == 0 ? ":30" : "-MOVED away");
    for (unsigned i = 0; i < 500; i++) {
        wait_end(i);
        assert_int_equal(ends[i].code, i % 2 == 0 ? 0 : ERR_MOVED);
        assert_int_equal(ends[i].lease_ms, i % 2 == 0 ? 30000 : 0);
    }
    struct peers_counts n;
    peers_counts(peers, &n);
    assert_int_equal(n.connected, 1);
    assert_int_equal(n.asked, 500);
    assert_int_equal(n.unanswered, 0);
}

static void silence_ends_all_and_is_remembered(void **state)
{
    ask(0, TIMEOUT_MS);
    ask(1, LONG_MS);
    wait_said("i1");
    now.mono_ms += TIMEOUT_MS;
    wait_end(0);
    wait_end(1);
    assert_int_equal(ends[0].code, ERR_UNAVAILABLE);
    assert_string_equal(ends[0].text, "the node that owns the lease is unreachable");
    close(far);
    far = -1;
    ask(2, LONG_MS);
    wait_end(2);
    assert_int_equal(ends[2].code, ERR_UNAVAILABLE);
    assert_int_equal(far, -1); /* No connection is attempted during the backoff. */
    now.mono_ms += 1000;
    ask(3, LONG_MS);
    wait_said("i3");
}

static void one_that_is_late_ends_alone(void **state)
{
    ask(0, TIMEOUT_MS);
    wait_said("i0");
    say(WELCOME);
    unsigned late = number_of(0);
    ask(1, LONG_MS);
    answer(number_of(1), ":5");
    wait_end(1);
    assert_false(ends[0].is_over);
    now.mono_ms += TIMEOUT_MS;
    wait_end(0);
    assert_int_equal(ends[0].code, ERR_UNAVAILABLE);
    ask(2, LONG_MS); /* Reuses the slot of the timed-out request, with a new request ID. */
    assert_int_not_equal(number_of(2), late);
    answer(late, ":30");
    answer(number_of(2), ":7");
    wait_end(2);
    assert_int_equal(ends[2].lease_ms, 7000);
}

static void numbers_that_were_not_asked_are_ignored(void **state)
{
    ask(0, LONG_MS);
    wait_said("i0");
    say(WELCOME);
    unsigned number = number_of(0);
    for (unsigned i = 0; i < 100; i++)
        answer(number + 1 + i, ":1");
    answer(0xffffff, ":1");
    answer(number, ":9");
    wait_end(0);
    assert_int_equal(ends[0].lease_ms, 9000);
    answer(number, ":9"); /* A duplicate reply is ignored. */
    ask(1, LONG_MS);
    answer(number_of(1), ":8");
    wait_end(1);
    assert_int_equal(ends[1].lease_ms, 8000);
}

static void a_stranger_is_not_believed(void **state)
{
    static const char *const welcomes[] = {"$32\r\n" THEIRS "\r\n", "-NOAUTH who?\r\n", "+OK\r\n",
                                           "*2\r\n:0\r\n:30\r\n"};
    for (unsigned i = 0; i < sizeof(welcomes) / sizeof(welcomes[0]); i++) {
        ask(i, LONG_MS);
        wait_said("PASS");
        say(welcomes[i]);
        wait_end(i);
        assert_int_equal(ends[i].code, ERR_UNAVAILABLE);
        (void)teardown(state);
        struct end kept[4];
        memcpy(kept, ends, sizeof(kept));
        (void)setup(state);
        memcpy(ends, kept, sizeof(kept));
    }
}

static void a_broken_connection_ends_what_was_asked(void **state)
{
    ask(0, LONG_MS);
    wait_said("i0");
    say(WELCOME);
    close(far);
    far = -1;
    wait_end(0);
    assert_int_equal(ends[0].code, ERR_UNAVAILABLE);
}

int main(void)
{
#define ROW(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(answers_come_in_any_order),   ROW(silence_ends_all_and_is_remembered),
        ROW(one_that_is_late_ends_alone), ROW(numbers_that_were_not_asked_are_ignored),
        ROW(a_stranger_is_not_believed),  ROW(a_broken_connection_ends_what_was_asked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
