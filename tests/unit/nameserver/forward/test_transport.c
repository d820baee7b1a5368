/* Tests the sockets of the forwarder on loopback. One thread plays the client, the worker and the upstream. */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/io/clock.h"
#include "nameserver/forward/io/transport.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/forward/packets.h"

#define WAIT_MS 100000

static struct fixture {
    struct dns_fixture dns;
    struct ev_loop *loop;
    struct query_ring *log;
    struct forwarder *forwarder;
    struct forward_options options;
    int upstream;       /* Its UDP socket or its TCP listener. */
    int server, client; /* UDP sockets. */
    struct sockaddr_storage client_address;
    struct forwarder_client tcp_client;
    struct packet response; /* The latest one for the TCP client. */
    unsigned n_responses;
    int n_fds;
    /* Faults of the next calls in the transport. */
    int send_errno, recv_errno;
    bool sends_single_bytes;
    unsigned n_recv, n_getrandom; /* Calls so far. */
} t;

/* ── system calls ── */

ssize_t __real_send(int fd, const void *data, size_t len, int flags);
ssize_t __wrap_send(int fd, const void *data, size_t len, int flags);
ssize_t __real_recv(int fd, void *data, size_t len, int flags);
ssize_t __wrap_recv(int fd, void *data, size_t len, int flags);
ssize_t __real_getrandom(void *data, size_t len, unsigned flags);
ssize_t __wrap_getrandom(void *data, size_t len, unsigned flags);

/* Fails a call with the error `*fault`, and clears it. */
static ssize_t fail_once(int *fault)
{
    errno = *fault;
    *fault = 0;
    return -1;
}

ssize_t __wrap_send(int fd, const void *data, size_t len, int flags)
{
    if (t.send_errno != 0)
        return fail_once(&t.send_errno);
    return __real_send(fd, data, t.sends_single_bytes ? 1 : len, flags);
}

ssize_t __wrap_recv(int fd, void *data, size_t len, int flags)
{
    t.n_recv++;
    if (t.recv_errno != 0)
        return fail_once(&t.recv_errno);
    return __real_recv(fd, data, len, flags);
}

/* Signals interrupt every second call, and cut the others short. */
ssize_t __wrap_getrandom(void *data, size_t len, unsigned flags)
{
    t.n_getrandom++;
    if (t.n_getrandom % 2 == 0)
        return fail_once(&(int){EINTR});
    assert_in_range(len, 1, 4096);
    return __real_getrandom(data, len < 1000 ? len : 1000, flags);
}

/* ── fixture ── */

static int count_fds(void)
{
    int n = 0;
    for (int fd = 0; fd < 256; fd++)
        n += fcntl(fd, F_GETFD) >= 0;
    return n;
}

/* Returns a socket on a free port of 127.0.0.`host`. */
static int bound_socket(int type, uint8_t host, struct sockaddr_storage *address)
{
    socklen_t len = sizeof(struct sockaddr_in);
    *(struct sockaddr_in *)address =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK - 1 + host)};
    int fd = socket(AF_INET, type | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)address, &len), 0);
    return fd;
}

static void on_tcp_response(struct forwarder_client *c, uint8_t *packet, size_t len)
{
    memcpy(t.response.bytes, packet, len);
    t.response.len = len;
    t.n_responses++;
}

/* A query has one attempt and a long timeout, so a slow machine changes nothing. */
static void setup(int upstream_type)
{
    struct sockaddr_storage address;
    memset(&t, 0, sizeof(t));
    dns_fixture_init(&t.dns, &(struct dns_fixture_options){.cluster = "dc2.service.local", .failover = 1});
    dns_fixture_add(&t.dns, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
    assert_int_equal(dns_fixture_flush(&t.dns), 0);
    t.loop = ev_loop_new(0);
    t.log = query_ring_new();
    t.log->wall_us = 1; /* Turns the log on. */
    t.n_fds = count_fds();
    t.server = bound_socket(SOCK_DGRAM, 1, &address);
    t.client = bound_socket(SOCK_DGRAM, 1, &t.client_address);
    t.upstream = bound_socket(upstream_type, 3, &address);
    if (upstream_type == SOCK_STREAM)
        assert_int_equal(listen(t.upstream, 8), 0);
    t.forwarder = forwarder_new(t.loop, answer_db_reader(t.dns.answer_db, 0), t.log, 4, 1);
    t.options =
        (struct forward_options){.timeout_ms = 2 * WAIT_MS, .tries = 1, .table = {.n_servers = 1, .n_routes = 1}};
    t.options.table.servers[0] =
        (struct forward_server){.address = {127, 0, 0, 3}, .port = ntohs(((struct sockaddr_in *)&address)->sin_port)};
    t.options.table.routes[0] = (struct forward_route){.domain.len = 1, .servers = 1};
    t.options.udp_sockets = FORWARD_UDP_SOCKETS_MAX;
    forwarder_configure(t.forwarder, &t.options);
    memset(&t.tcp_client, 0xff, sizeof(t.tcp_client));
    forwarder_client_init(t.forwarder, &t.tcp_client, (const uint8_t *)"\177\0\0\1", false);
    t.tcp_client.on_response = on_tcp_response;
}

static int teardown(void **state)
{
    forwarder_client_cancel(t.forwarder, &t.tcp_client);
    forwarder_free(t.forwarder);
    close(t.upstream);
    close(t.server);
    close(t.client);
    assert_int_equal(count_fds(), t.n_fds);
    assert_false(ev_run(t.loop, EVRUN_NOWAIT)); /* No watcher is left. */
    ev_loop_destroy(t.loop);
    free(t.log);
    dns_fixture_fini(&t.dns);
    return 0;
}

/* Runs the worker until `fd` is readable, or with -1 until the TCP client has a response. */
static void wait_for(int fd)
{
    uint64_t deadline_ms = clock_mono_ms() + WAIT_MS;
    unsigned n_responses = t.n_responses;
    while (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) == 0) {
        ev_run(t.loop, EVRUN_NOWAIT);
        if (fd < 0 && t.n_responses > n_responses)
            return;
        assert_true(clock_mono_ms() < deadline_ms);
    }
}

static struct answer_item item_of(const char *query)
{
    struct packet *p = packet_query(query);
    return (struct answer_item){.packet = p->bytes,
                                .forward_len = p->len,
                                .cap = sizeof(p->bytes),
                                .is_ra = true,
                                .out_of_zone = OUT_OF_ZONE_FORWARDED};
}

/* Returns the length of an immediate response, or 0. */
static size_t submit_udp(const char *query, void *control, size_t control_len)
{
    struct answer_item item = item_of(query);
    const struct msghdr h = {.msg_name = &t.client_address,
                             .msg_namelen = sizeof(struct sockaddr_in),
                             .msg_control = control,
                             .msg_controllen = control_len};
    forwarder_submit_udp(t.forwarder, t.server, &h, &item, clock_mono_ms());
    return item.len;
}

static size_t submit_tcp(struct forwarder_client *client, const char *query)
{
    struct answer_item item = item_of(query);
    forwarder_submit_tcp(t.forwarder, client, &item, clock_mono_ms());
    return item.len;
}

/* Receives the next query at the UDP upstream and responds. Returns the ID of the query. */
static uint16_t respond_udp(const char *response)
{
    uint8_t query[DNS_UDP_MIN];
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    wait_for(t.upstream);
    assert_true(recvfrom(t.upstream, query, sizeof(query), 0, (struct sockaddr *)&peer, &len) > 0);
    const struct packet *p = packet_respond(query, response);
    if (strcmp(response, "NOERROR") == 0) /* An empty datagram is no failure. */
        sendto(t.upstream, "", 0, 0, (struct sockaddr *)&peer, len);
    sendto(t.upstream, p->bytes, p->len, 0, (struct sockaddr *)&peer, len);
    return wire_get16(query);
}

/* Returns the source address of the response. */
static uint32_t expect_udp_response(const char *text)
{
    uint8_t response[DNS_UDP_MAX];
    struct sockaddr_in peer;
    socklen_t peer_len = sizeof(peer);
    wait_for(t.client);
    ssize_t len = recvfrom(t.client, response, sizeof(response), 0, (struct sockaddr *)&peer, &peer_len);
    assert_string_equal(packet_text(response, (size_t)len), text);
    return ntohl(peer.sin_addr.s_addr);
}

static void expect_tcp_response(const char *text)
{
    wait_for(-1);
    assert_string_equal(packet_text(t.response.bytes, t.response.len), text);
    assert_true(list_is_empty(&t.tcp_client.waiting));
}

/* ── UDP ── */

static void on_log_entry(void *arg, const struct query_entry *entry)
{
    assert_false(entry->is_tcp);
}

static void udp_queries_are_forwarded_with_random_ids_and_logged(void **state)
{
    enum { QUERIES = 300 }; /* This needs more than one batch of random numbers. */
    static bool is_used[65536];
    unsigned n_ids = 0;
    setup(SOCK_DGRAM);
    for (int i = 0; i < QUERIES; i++) {
        assert_int_equal(submit_udp("www A", NULL, 0), 0);
        uint16_t id = respond_udp("NOERROR | www A 10.0.0.1");
        n_ids += !is_used[id];
        is_used[id] = true;
        expect_udp_response("NOERROR rd ra | www A 10.0.0.1");
    }
    assert_true(n_ids > QUERIES - 20);
    assert_int_equal(query_ring_drain(t.log, SIZE_MAX, on_log_entry, NULL), QUERIES);
    assert_true(submit_udp("localhost A", NULL, 0) > 0);
    assert_true(forward_is_idle(forwarder_state(t.forwarder)));
}

static void response_comes_from_the_address_that_was_queried(void **state)
{
    union {
        struct cmsghdr head;
        uint8_t bytes[CMSG_SPACE(sizeof(struct in_pktinfo))];
    } control = {
        .head = {.cmsg_len = CMSG_LEN(sizeof(struct in_pktinfo)), .cmsg_level = IPPROTO_IP, .cmsg_type = IP_PKTINFO}};
    const struct in_pktinfo info = {.ipi_spec_dst.s_addr = htonl(INADDR_LOOPBACK + 1)};
    memcpy(CMSG_DATA(&control.head), &info, sizeof(info));
    setup(SOCK_DGRAM);
    submit_udp("www A", &control, sizeof(control));
    respond_udp("NOERROR");
    assert_int_equal(expect_udp_response("NOERROR rd ra"), INADDR_LOOPBACK + 1);
    submit_udp("www A", NULL, 0);
    respond_udp("NOERROR");
    assert_int_equal(expect_udp_response("NOERROR rd ra"), INADDR_LOOPBACK);
}

static void local_names_come_from_the_registry(void **state)
{
    setup(SOCK_DGRAM);
    submit_udp("www A nsid", NULL, 0);
    respond_udp("NOERROR opt | www CNAME web.service.local, web.service.local A 6.6.6.6");
    expect_udp_response("NOERROR rd ra opt nsid | www CNAME web.service.local, web.service.local 5 A 10.0.0.1");
    submit_udp("local A", NULL, 0);
    respond_udp("NXDOMAIN");
    expect_udp_response("NOERROR rd ra");
    submit_udp("example A", NULL, 0);
    respond_udp("NXDOMAIN");
    expect_udp_response("NXDOMAIN rd ra");
}

static void closed_port_fails_at_once(void **state)
{
    setup(SOCK_DGRAM);
    /* A connected socket refuses other senders, and still keeps other programs off the port. */
    assert_int_equal(connect(t.upstream, (struct sockaddr *)&t.client_address, sizeof(struct sockaddr_in)), 0);
    submit_udp("www A opt", NULL, 0);
    expect_udp_response("SERVFAIL rd ra opt ede=23");
}

static void upstream_that_cannot_be_connected_fails_at_once(void **state)
{
    setup(SOCK_DGRAM);
    submit_udp("www A opt", NULL, 0);
    t.options.table.servers[0] = (struct forward_server){.is_v6 = true, .address = {0xfe, 0x80, [15] = 1}, .port = 53};
    forwarder_configure(t.forwarder, &t.options); /* A link-local address needs an interface. */
    expect_udp_response("SERVFAIL rd ra opt ede=23");
}

static void unanswered_query_times_out(void **state)
{
    setup(SOCK_DGRAM);
    t.options.timeout_ms = 30;
    forwarder_configure(t.forwarder, &t.options);
    submit_udp("www A opt", NULL, 0);
    expect_udp_response("SERVFAIL rd ra opt ede=22");
}

/* ── TCP ── */

static uint8_t tcp_query[DNS_UDP_MIN];

/* Submits a query, and returns the upstream's end of the connection once the query has arrived there. */
static int accept_query(void)
{
    assert_int_equal(submit_tcp(&t.tcp_client, "www A opt"), 0);
    wait_for(t.upstream);
    int fd = accept(t.upstream, NULL, NULL);
    ssize_t len = 0;
    while (len < 2 || len < 2 + wire_get16(tcp_query)) {
        wait_for(fd);
        ssize_t n = read(fd, tcp_query + len, sizeof(tcp_query) - (size_t)len);
        assert_true(n > 0);
        len += n;
    }
    assert_int_equal(wire_get16(tcp_query), len - 2);
    assert_string_equal(packet_query_text(tcp_query + 2, (size_t)len - 2), "www A opt");
    assert_int_equal(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)), 0);
    return fd;
}

static void send_slowly(int fd, const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        ev_run(t.loop, EVRUN_NOWAIT);
        assert_int_equal(send(fd, bytes + i, 1, MSG_NOSIGNAL), 1);
    }
}

static void tcp_response_may_arrive_byte_by_byte(void **state)
{
    setup(SOCK_STREAM);
    int fd = accept_query();
    ev_run(t.loop, EVRUN_NOWAIT);
    assert_int_equal(t.n_recv, 0); /* The worker sleeps until the response begins. */
    const struct packet *p = packet_respond(tcp_query + 2, "NOERROR | www A 10.0.0.1");
    send_slowly(fd, (const uint8_t[]){0, (uint8_t)p->len}, 2);
    send_slowly(fd, p->bytes, p->len);
    expect_tcp_response("NOERROR rd ra | www A 10.0.0.1");
    wait_for(fd);
    assert_int_equal(recv(fd, tcp_query, 1, 0), 0); /* The connection carries only one query. */
    close(fd);
}

static void broken_tcp_response_fails_at_once(void **state)
{
    static const struct {
        const char *bytes;
        size_t len;
        bool is_closed;
    } cases[] = {{"", 0, true}, {"\0", 1, true}, {"\0\40x", 3, true}, {"\0\0", 2, false}, {"\0\1x", 3, false}};
    setup(SOCK_STREAM);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        t.options.timeout_ms++; /* Clears the cached failure. */
        forwarder_configure(t.forwarder, &t.options);
        int fd = accept_query();
        send_slowly(fd, (const uint8_t *)cases[i].bytes, cases[i].len);
        if (cases[i].is_closed)
            shutdown(fd, SHUT_WR);
        expect_tcp_response("SERVFAIL rd ra opt ede=23");
        close(fd);
    }
}

static void refused_connection_fails_at_once(void **state)
{
    setup(SOCK_STREAM);
    shutdown(t.upstream, SHUT_RD); /* The socket stops listening, but keeps its port. */
    submit_tcp(&t.tcp_client, "www A opt");
    expect_tcp_response("SERVFAIL rd ra opt ede=23");
}

static void cancelled_client_releases_its_slots_and_sockets(void **state)
{
    setup(SOCK_STREAM);
    int n_fds = count_fds();
    submit_tcp(&t.tcp_client, "one A");
    submit_tcp(&t.tcp_client, "two A");
    forwarder_client_cancel(t.forwarder, &t.tcp_client);
    assert_true(forward_is_idle(forwarder_state(t.forwarder)));
    assert_int_equal(count_fds(), n_fds);
    assert_true(submit_tcp(&t.tcp_client, "localhost A") > 0);
    assert_true(list_is_empty(&t.tcp_client.waiting));
}

static void quota_belongs_to_the_whole_address_on_both_transports(void **state)
{
    struct forwarder_client a, b;
    setup(SOCK_STREAM);
    forwarder_client_init(t.forwarder, &a, (const uint8_t[16]){[15] = 1}, true);
    forwarder_client_init(t.forwarder, &b, (const uint8_t[16]){[15] = 2}, true);
    assert_int_not_equal(a.address, b.address);
    assert_int_equal(submit_tcp(&t.tcp_client, "one A") + submit_tcp(&t.tcp_client, "two A"), 0);
    assert_true(submit_udp("three A", NULL, 0) > 0);
    assert_int_equal(submit_tcp(&a, "three A"), 0);
    forwarder_client_cancel(t.forwarder, &a);
}

static void udp_client_can_reuse_the_slot_of_a_tcp_client(void **state)
{
    setup(SOCK_DGRAM);
    submit_tcp(&t.tcp_client, "www A");
    forwarder_client_cancel(t.forwarder, &t.tcp_client);
    submit_udp("www A", NULL, 0);
    respond_udp("NOERROR");
    expect_udp_response("NOERROR rd ra");
}

/* ── memory ── */

static void freed_forwarder_leaves_no_memory(void **state)
{
    setup(SOCK_STREAM);
    long live = heap_live();
    forwarder_free(forwarder_new(t.loop, NULL, t.log, 4, 1));
    assert_int_equal(heap_live(), live);
}

/* ── faults ── */

static void only_a_lasting_send_error_fails_the_socket(void **state)
{
    static const int temporary[] = {EAGAIN, ENOBUFS};
    setup(SOCK_DGRAM);
    for (size_t i = 0; i < 2; i++) {
        t.send_errno = temporary[i];
        submit_udp("www A opt", NULL, 0);
        ev_run(t.loop, EVRUN_NOWAIT);
        t.options.timeout_ms++;
        forwarder_configure(t.forwarder, &t.options); /* Sends the lost query again. */
        t.recv_errno = EINTR;
        respond_udp("NOERROR opt");
        expect_udp_response("NOERROR rd ra opt");
    }
    assert_int_equal(forward_counters(forwarder_state(t.forwarder))->unreachable, 0);
    t.send_errno = ENETUNREACH;
    submit_udp("www A opt", NULL, 0);
    expect_udp_response("SERVFAIL rd ra opt ede=23");
}

static void tcp_exchange_continues_after_short_and_interrupted_calls(void **state)
{
    static const int temporary[] = {EAGAIN, EINTR};
    setup(SOCK_STREAM);
    t.sends_single_bytes = true;
    for (size_t i = 0; i < 2; i++) {
        t.send_errno = t.recv_errno = temporary[i];
        int fd = accept_query();
        const struct packet *p = packet_respond(tcp_query + 2, "NOERROR");
        send_slowly(fd, (const uint8_t[]){0, (uint8_t)p->len}, 2);
        send_slowly(fd, p->bytes, p->len - 1);
        t.recv_errno = temporary[i];
        send_slowly(fd, p->bytes + p->len - 1, 1);
        expect_tcp_response("NOERROR rd ra");
        close(fd);
    }
    int fd = accept_query();
    errno = EAGAIN; /* The end of the stream does not set errno. */
    close(fd);
    expect_tcp_response("SERVFAIL rd ra opt ede=23");
}

static void any_file_descriptor_can_be_a_socket(void **state)
{
    setup(SOCK_DGRAM);
    int input = dup(STDIN_FILENO);
    close(STDIN_FILENO);
    submit_udp("www A", NULL, 0);
    respond_udp("NOERROR");
    expect_udp_response("NOERROR rd ra");
    forwarder_free(t.forwarder);
    t.forwarder = NULL;
    assert_int_equal(dup(input), STDIN_FILENO);
    close(input);
}

static void query_fails_without_file_descriptors(void **state)
{
    struct rlimit limit;
    setup(SOCK_DGRAM);
    getrlimit(RLIMIT_NOFILE, &limit);
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){.rlim_cur = 0, .rlim_max = limit.rlim_max});
    submit_udp("www A opt", NULL, 0);
    setrlimit(RLIMIT_NOFILE, &limit);
    expect_udp_response("SERVFAIL rd ra opt ede=23");
}

/* ── other sources ── */

/* An IPv4-mapped address works even on a host without the address ::1. */
static void upstream_can_have_an_ipv6_address(void **state)
{
    setup(SOCK_DGRAM);
    t.options.table.servers[0].is_v6 = true;
    memcpy(t.options.table.servers[0].address, "\0\0\0\0\0\0\0\0\0\0\377\377\177\0\0\3", 16);
    forwarder_configure(t.forwarder, &t.options);
    int fd = socket(AF_INET6, SOCK_DGRAM, 0);
    bool has_ipv6 = fd >= 0;
    close(fd);
    int n_fds = count_fds();
    submit_udp("www A opt", NULL, 0);
    if (has_ipv6) {
        int family = 0;
        assert_int_equal(count_fds(), n_fds + 1);
        getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &(socklen_t){sizeof(family)}); /* The number is reused. */
        assert_int_equal(family, AF_INET6);
        respond_udp("NOERROR opt");
    }
    expect_udp_response(has_ipv6 ? "NOERROR rd ra opt" : "SERVFAIL rd ra opt ede=23");
}

static void local_target_without_instances_fails_over(void **state)
{
    setup(SOCK_DGRAM);
    t.options.table.routes[1] = (struct forward_route){
        .domain = packet_name("dc2.service.local"), .number = 1, .servers = 1, .is_cluster = true};
    t.options.table.n_routes++;
    forwarder_configure(t.forwarder, &t.options);
    submit_udp("www A", NULL, 0);
    respond_udp("NOERROR | www CNAME db.service.local");
    wait_for(t.upstream);
    uint8_t query[DNS_UDP_MIN];
    ssize_t len = read(t.upstream, query, sizeof(query));
    assert_string_equal(packet_query_text(query, (size_t)len), "db.dc2.service.local A nord opt");
}

#define TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(udp_queries_are_forwarded_with_random_ids_and_logged),
        TEST(response_comes_from_the_address_that_was_queried),
        TEST(local_names_come_from_the_registry),
        TEST(closed_port_fails_at_once),
        TEST(upstream_that_cannot_be_connected_fails_at_once),
        TEST(unanswered_query_times_out),
        TEST(tcp_response_may_arrive_byte_by_byte),
        TEST(broken_tcp_response_fails_at_once),
        TEST(refused_connection_fails_at_once),
        TEST(cancelled_client_releases_its_slots_and_sockets),
        TEST(quota_belongs_to_the_whole_address_on_both_transports),
        TEST(udp_client_can_reuse_the_slot_of_a_tcp_client),
        TEST(freed_forwarder_leaves_no_memory),
        TEST(only_a_lasting_send_error_fails_the_socket),
        TEST(tcp_exchange_continues_after_short_and_interrupted_calls),
        TEST(any_file_descriptor_can_be_a_socket),
        TEST(query_fails_without_file_descriptors),
        TEST(upstream_can_have_an_ipv6_address),
        TEST(local_target_without_instances_fails_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
