/* Tests DNS over TCP in a single thread, so that each test controls what happens between a query and its response. */
#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "nameserver/workers/tcp_private.h"
#include "tests/lib/c/dns_fixture.h"

#define LARGE 60000 /* Size of a large forwarded response, in bytes. */

static struct query_ring disabled_log;

struct fixture {
    struct dns_fixture dns;
    struct ev_loop *loop;
    struct forwarder *forwarder;
    struct acl acl;
    struct forward_acl forward_acl;
    struct io_counters counters;
    struct tcp *tcp;
    int listener, client;
    uint8_t response[DNS_TCP_MAX];
};

static const struct tcp_options options = {.clients = 10, .clients_per_address = 10};

static int setup(void **state)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    struct fixture *f = calloc(1, sizeof(*f));
    dns_fixture_init(&f->dns, &(struct dns_fixture_options){0});
    dns_fixture_add(&f->dns, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    assert_int_equal(dns_fixture_flush(&f->dns), 0);
    f->loop = ev_loop_new(0);
    f->acl.allows_all = true;
    f->forwarder = forwarder_new(f->loop, answer_db_reader(f->dns.answer_db, 0), &disabled_log, 8, 1);
    const struct tcp_deps deps = {.log = &disabled_log,
                                  .loop = f->loop,
                                  .reader = answer_db_reader(f->dns.answer_db, 0),
                                  .acl = &f->acl,
                                  .out_of_zone = &f->forward_acl,
                                  .forwarder = f->forwarder,
                                  .counters = &f->counters};
    f->tcp = tcp_new(&deps, &options, 1);
    f->listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(f->listener, 10), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)&at, &len), 0);
    tcp_listen(f->tcp, f->listener);
    f->client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(f->client, (struct sockaddr *)&at, len), 0);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    tcp_free(f->tcp);
    forwarder_free(f->forwarder);
    ev_loop_destroy(f->loop);
    dns_fixture_fini(&f->dns);
    close(f->listener);
    close(f->client);
    free(f);
    return 0;
}

static void send_query(struct fixture *f, const char *name)
{
    uint8_t frame[2 + 512];
    size_t len = test_query_encode(frame + 2, &(struct test_query){.name = name, .type = DNS_A});
    wire_put16(frame, (uint16_t)len);
    assert_int_equal(send(f->client, frame, 2 + len, 0), 2 + len);
}

/* Runs the event loop until the client is connected. Returns the server side of the connection. */
static struct tcp_conn *wait_connected(struct fixture *f)
{
    while (f->counters.tcp_open == 0)
        ev_run(f->loop, EVRUN_ONCE);
    return CONTAINER_OF(f->tcp->conns.next, struct tcp_conn, link);
}

/* Reads exactly `len` bytes. Returns false if the server has closed the connection. */
static bool read_exact(struct fixture *f, uint8_t *to, size_t len)
{
    for (size_t at = 0; at < len;) {
        ev_run(f->loop, EVRUN_NOWAIT);
        ssize_t n = recv(f->client, to + at, len - at, MSG_DONTWAIT);
        if (n == 0)
            return false;
        assert_true(n > 0 || errno == EAGAIN);
        at += n > 0 ? (size_t)n : 0;
    }
    return true;
}

/* Reads the next response and returns its length, or 0 if the server has closed the connection. */
static size_t receive(struct fixture *f)
{
    uint8_t head[2];
    if (!read_exact(f, head, sizeof(head)))
        return 0;
    assert_true(read_exact(f, f->response, wire_get16(head)));
    return wire_get16(head);
}

static void assert_found(struct fixture *f)
{
    assert_true(receive(f) > 0);
    assert_int_equal(test_header_parse(f->response).flags & DNS_RCODE_MASK, DNS_NOERROR);
    assert_int_equal(test_header_parse(f->response).an, 1);
}

static void query_follows_backlog_of_forwarded_responses(void **state)
{
    static uint8_t large[LARGE];
    struct fixture *f = *state;
    size_t n = 0;
    struct tcp_conn *c = wait_connected(f);
    send_query(f, "a.web.service.local");
    for (; c->out == NULL; n++)
        c->forward_client.on_response(&c->forward_client, large, sizeof(large));
    while (n-- > 0)
        assert_int_equal(receive(f), sizeof(large));
    assert_found(f);
}

/* During a graceful upgrade, a connection closes after its next queries are answered. */
static void draining_connection_closes_after_its_queries(void **state)
{
    struct fixture *f = *state;
    wait_connected(f);
    f->tcp->is_draining = true;
    send_query(f, "a.web.service.local");
    assert_found(f);
    assert_int_equal(receive(f), 0);
}

static void slow_reader_uses_bounded_memory(void **state)
{
    struct fixture *f = *state;
    uint8_t frames[100 * 64];
    size_t len = 2 + test_query_encode(frames + 2, &(struct test_query){.name = "nobody.service.local", .type = DNS_A});
    wire_put16(frames, (uint16_t)(len - 2));
    for (size_t i = 1; i < 100; i++)
        memcpy(frames + i * len, frames, len);
    const struct tcp_conn *c = wait_connected(f);
    size_t sent = 0;
    for (ssize_t n = 1; n > 0 || c->out == NULL; sent += n > 0 ? (size_t)n : 0) {
        ev_run(f->loop, EVRUN_NOWAIT);
        n = send(f->client, frames + sent % len, 99 * len, MSG_DONTWAIT);
    }
    assert_in_range(c->in_len + c->out_len, 1, 3 * TCP_CHUNK);
    uint64_t answered = counter_get(&f->counters.tcp_queries);
    assert_in_range(answered * receive(f), 1, 1 << 20);
    for (size_t i = 1; i < sent / len; i++)
        assert_true(receive(f) > 0);
}

/* Lets `ms` pass for the connection, and runs the idle timer. */
static void age(struct fixture *f, struct tcp_conn *c, uint64_t ms)
{
    c->active_ms -= ms;
    ev_invoke(f->loop, &f->tcp->idle_timer, EV_TIMER);
}

static void idle_connection_is_closed_after_ten_seconds(void **state)
{
    struct fixture *f = *state;
    struct tcp_conn *c = wait_connected(f);
    assert_true(ev_is_active(&f->tcp->idle_timer));
    age(f, c, 7000);
    assert_int_equal(counter_get(&f->counters.tcp_open), 1);
    assert_true(ev_timer_remaining(f->loop, &f->tcp->idle_timer) < 3.1);
    age(f, c, 3000);
    assert_int_equal(counter_get(&f->counters.tcp_closed_idle), 1);
    assert_int_equal(receive(f), 0);
}

static void complete_query_restarts_the_idle_timeout(void **state)
{
    struct fixture *f = *state;
    struct tcp_conn *c = wait_connected(f);
    for (int i = 0; i < 3; i++) {
        age(f, c, 7000);
        send_query(f, "a.web.service.local");
        assert_found(f);
    }
}

static void incomplete_message_does_not_restart_the_idle_timeout(void **state)
{
    static const uint8_t start_of_message[] = {0, 40, 1, 2, 3};
    struct fixture *f = *state;
    struct tcp_conn *c = wait_connected(f);
    age(f, c, 7000);
    assert_int_equal(send(f->client, start_of_message, sizeof(start_of_message), 0), sizeof(start_of_message));
    while (c->in_len < sizeof(start_of_message))
        ev_run(f->loop, EVRUN_ONCE);
    age(f, c, 3000);
    assert_int_equal(counter_get(&f->counters.tcp_closed_idle), 1);
    assert_int_equal(receive(f), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(query_follows_backlog_of_forwarded_responses, setup, teardown),
        cmocka_unit_test_setup_teardown(draining_connection_closes_after_its_queries, setup, teardown),
        cmocka_unit_test_setup_teardown(slow_reader_uses_bounded_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(idle_connection_is_closed_after_ten_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(complete_query_restarts_the_idle_timeout, setup, teardown),
        cmocka_unit_test_setup_teardown(incomplete_message_does_not_restart_the_idle_timeout, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
