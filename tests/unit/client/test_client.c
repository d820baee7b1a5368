/* Tests how a long-lived connection follows the server's feature level. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/io/clock.h"
#include "client/client.h"

#define HELLO_1_0 "%1\r\n+rollcall_protocol\r\n:1\r\n"
#define HELLO_1_1 "%2\r\n+rollcall_protocol\r\n:1\r\n+feature_level\r\n:1\r\n"

static const struct client_options options = {.server = "a,b,c", .timeout_ms = 10000, .interrupt_fd = -1};

/* Implements reply_source.read on the descriptor in *arg. */
static int read_socket(void *arg, void *out, size_t cap, struct err *e)
{
    ssize_t n = read(*(int *)arg, out, cap);
    return n > 0 ? (int)n : err_set(e, ERR_IO, "closed");
}

/* Connects the client to a socket pair, and returns the server's end. */
static int connect_client(struct client *c)
{
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    client_init(c, &options);
    c->fd = fds[0];
    reply_source_init(&c->source, read_socket, &c->fd);
    return fds[1];
}

/* Queues `reply`, and asks for a feature after the latest HELLO has become too old. */
static bool may_use_later(struct client *c, int server, const char *reply)
{
    assert_int_equal(write(server, reply, strlen(reply)), strlen(reply));
    c->hello_ms = clock_mono_ms() - CLIENT_FEATURES_MS;
    return client_may_use(c, FEATURE_REPORT_FAILURE);
}

static void level_rises_and_falls(void **state)
{
    struct client c;
    int server = connect_client(&c);
    assert_false(may_use_later(&c, server, HELLO_1_0));
    assert_true(may_use_later(&c, server, HELLO_1_1));
    assert_true(client_may_use(&c, FEATURE_REPORT_FAILURE)); /* A recent HELLO is not repeated. */
    assert_false(may_use_later(&c, server, HELLO_1_0));
    client_close(&c);
    close(server);
}

static void failed_hello_fails_the_next_request_and_skips_no_server(void **state)
{
    struct client c;
    struct reply reply;
    struct err e;
    int server = connect_client(&c);
    assert_true(may_use_later(&c, server, HELLO_1_1));
    assert_false(may_use_later(&c, server, "invalid\r\n"));
    assert_int_equal(client_call(&c, (const char *const[]){"PING"}, 1, &reply, &e), ERR_IO);
    assert_string_equal(e.text, "rollcalld at a: connection lost");
    assert_int_equal(c.server_index, 1);
    close(server);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(level_rises_and_falls),
        cmocka_unit_test(failed_hello_fails_the_next_request_and_skips_no_server),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
