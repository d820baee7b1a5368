/* Tests which request the client sends to keep an instance registered. */
#include "config.h" /* _GNU_SOURCE */

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "cli/keepalive.h"

/* Accepts one connection and answers its HELLO. Replaces the listening socket in *arg with the connection. */
static void *accept_and_greet(void *arg)
{
    static const char hello[] = "%1\r\n+rollcall_protocol\r\n:1\r\n";
    int *fd = arg;
    char request[64];
    *fd = accept(*fd, NULL, NULL);
    if (recv(*fd, request, sizeof(request), 0) > 0)
        (void)!write(*fd, hello, strlen(hello));
    return NULL;
}

/* Connects the client to a temporary Unix socket at `address` and returns the server's end of the connection. */
static int connect_client(struct keepalive *k, struct sockaddr_un *address)
{
    struct err e = {.code = 0};
    char directory[] = "/tmp/rollcall-XXXXXX";
    pthread_t server;
    assert_non_null(mkdtemp(directory));
    snprintf(address->sun_path, sizeof(address->sun_path), "%s/socket", directory);
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    int fd = listener;
    assert_int_equal(bind(listener, (struct sockaddr *)address, sizeof(*address)), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(pthread_create(&server, NULL, accept_and_greet, &fd), 0);
    assert_int_equal(client_open(&k->client, &e), 0);
    assert_int_equal(pthread_join(server, NULL), 0);
    close(listener);
    unlink(address->sun_path);
    rmdir(directory);
    return fd;
}

/* Queues `reply`, runs the next step immediately and asserts that the client sent `command`. */
static void assert_step(struct keepalive *k, int fd, const char *command, const char *reply)
{
    char request[256] = "";
    assert_int_equal(write(fd, reply, strlen(reply)), strlen(reply));
    k->next_ms = 0;
    int status = keepalive_step(k);
    assert_true(recv(fd, request, sizeof(request) - 1, MSG_DONTWAIT) > 0);
    assert_non_null(strstr(request, command));
    assert_int_equal(status, CLI_OK);
}

/* A lease of 30 s is renewed at the same interval at which a permanent instance is registered again. */
static void test_only_permanent_instances_register_again(void **state)
{
    static const struct registration r = {.service = "web", .address = "192.0.2.1", .port = "80"};
    for (int lease_s = 0; lease_s <= 45; lease_s += 15) {
        struct sockaddr_un address = {.sun_family = AF_UNIX};
        struct cli cli = {.client = {.server = address.sun_path, .timeout_ms = 10000, .interrupt_fd = -1}};
        struct keepalive k;
        char registered[64];
        keepalive_init(&k, &cli, &r, stderr);
        int fd = connect_client(&k, &address);
        snprintf(registered, sizeof(registered), "*3\r\n$1\r\na\r\n:%d\r\n:1\r\n", lease_s);
        assert_step(&k, fd, "REGISTER", registered);
        assert_step(&k, fd, lease_s > 0 ? "RENEW" : "REGISTER", lease_s > 0 ? ":1\r\n" : registered);
        client_close(&k.client);
        close(fd);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_permanent_instances_register_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
