/* Tests the queue of deferred UDP queries: delivery of the responses, their order, and the queue's capacity. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "nameserver/deferred.h"
#include "tests/lib/c/dns_fixture.h"

#define QUERIES_MAX 20000

static struct query_ring disabled_log;

struct fixture {
    struct answer_db *answers;
    struct answer_reader *reader;
    struct deferred_queue *deferred;
    struct io_counters counters;
    struct sockaddr_in client_address;
    int server, client;
    uint16_t n_queries, n_responses; /* Message IDs of the next query and the next expected response. */
};

static int udp_socket(struct sockaddr_in *address)
{
    socklen_t len = sizeof(*address);
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    *address = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    assert_int_equal(bind(fd, (struct sockaddr *)address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)address, &len), 0);
    return fd;
}

static void setup(struct fixture *f)
{
    struct sockaddr_in server_address;
    memset(f, 0, sizeof(*f));
    f->server = udp_socket(&server_address);
    f->client = udp_socket(&f->client_address);
    assert_int_equal(answer_db_new(1, 1, &f->answers), 0);
    f->reader = answer_db_reader(f->answers, 0);
    assert_int_equal(deferred_new(f->reader, &disabled_log, &f->counters, NULL, NULL, &f->deferred), 0);
    answer_reader_online(f->reader);
}

static void teardown(struct fixture *f)
{
    answer_reader_offline(f->reader);
    deferred_free(f->deferred);
    answer_db_free(f->answers);
    close(f->server);
    close(f->client);
}

/* Defers a query for a name with `labels` labels. The name is in no zone, so the first retry produces a response.
 * Returns false if the query was dropped. */
static bool defer_query(struct fixture *f, uint8_t labels)
{
    uint8_t packet[DNS_UDP_MAX];
    struct wire_writer w = wire_writer(packet, sizeof(packet));
    wire_write_u16(&w, f->n_queries);
    wire_write_u16(&w, 0);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 0);
    for (uint8_t i = 0; i < labels; i++)
        wire_write(&w, "\1a", 2);
    wire_write_u8(&w, 0);
    wire_write_u16(&w, DNS_A);
    wire_write_u16(&w, DNS_IN);
    struct answer_item item = {.packet = packet, .deferred_len = (size_t)(w.at - packet), .is_build_queued = true};
    struct msghdr h = {.msg_name = &f->client_address, .msg_namelen = sizeof(f->client_address)};
    uint64_t before = counter_get(&f->counters.udp_deferred);
    deferred_add(f->deferred, f->server, &h, &item);
    bool is_deferred = counter_get(&f->counters.udp_deferred) > before;
    assert_int_equal(counter_get(&f->counters.udp_deferred_dropped), !is_deferred);
    f->n_queries += is_deferred;
    return is_deferred;
}

/* Processes the queue once, verifies the order of the responses and returns their number. */
static size_t run(struct fixture *f, bool *has_more)
{
    uint8_t response[DNS_UDP_MAX];
    size_t n = 0;
    *has_more = deferred_run(f->deferred);
    while (recv(f->client, response, sizeof(response), MSG_DONTWAIT) >= DNS_HEADER_LEN) {
        assert_int_equal(response[0] << 8 | response[1], f->n_responses++);
        assert_true((response[2] & 0x80) != 0);
        n++;
    }
    return n;
}

static void deferred_queries_are_answered_in_order(void **state)
{
    struct fixture f;
    bool has_more = true;
    setup(&f);
    while (f.n_queries < QUERIES_MAX && defer_query(&f, (uint8_t)(f.n_queries % 20)))
        ;
    assert_in_range(f.n_queries, 4096, QUERIES_MAX - 1);
    f.counters.udp_deferred_dropped = 0;
    while (has_more)
        assert_in_range(run(&f, &has_more), 1, DEFERRED_BATCH);
    assert_int_equal(f.n_responses, f.n_queries);
    teardown(&f);
}

/* Wraps around the ring buffer several times, refilling it so that it never becomes empty. */
static void ring_wraps(void **state)
{
    struct fixture f;
    bool has_more;
    setup(&f);
    for (int round = 0; round < 100; round++) {
        while (defer_query(&f, (uint8_t)(50 + f.n_queries * round % 50)))
            ;
        f.counters.udp_deferred_dropped = 0;
        assert_int_equal(run(&f, &has_more), DEFERRED_BATCH);
        assert_true(has_more);
    }
    do
        run(&f, &has_more);
    while (has_more);
    assert_int_equal(f.n_responses, f.n_queries);
    teardown(&f);
}

/* A PTR query is deferred, and the instance with that address is removed before the query is retried. */
static void ptr_query_for_removed_instance_is_forwarded(void **state)
{
    static struct dns_fixture dns;
    struct sockaddr_in server, client;
    struct io_counters counters = {0};
    struct forwarder *forwarder;
    struct deferred_queue *deferred;
    uint8_t packet[DNS_UDP_MAX];
    struct ev_loop *loop = ev_loop_new(EVFLAG_AUTO);
    int from = udp_socket(&server), to = udp_socket(&client);
    dns_fixture_init(&dns, &(struct dns_fixture_options){0});
    struct answer_reader *reader = answer_db_reader(dns.answer_db, 0);
    assert_int_equal(forwarder_new(loop, reader, &disabled_log, 8, 1, &forwarder), 0);
    assert_int_equal(deferred_new(reader, &disabled_log, &counters, NULL, forwarder, &deferred), 0);
    struct answer_item item = {.packet = packet, .is_build_queued = true, .out_of_zone = OUT_OF_ZONE_FORWARDED};
    item.deferred_len =
        test_query_encode(packet, &(struct test_query){.name = "5.0.0.10.in-addr.arpa", .type = DNS_PTR});
    struct msghdr h = {.msg_name = &client, .msg_namelen = sizeof(client)};
    deferred_add(deferred, from, &h, &item);
    assert_false(deferred_run(deferred));
    assert_true(recv(to, packet, sizeof(packet), MSG_DONTWAIT) > 0);
    /* The forwarder answers for private addresses itself, without querying an upstream. */
    assert_int_equal(test_header_parse(packet).flags & DNS_RCODE_MASK, DNS_NXDOMAIN);
    assert_int_equal(test_header_parse(packet).ns, 1);
    deferred_free(deferred);
    forwarder_free(forwarder);
    dns_fixture_fini(&dns);
    ev_loop_destroy(loop);
    close(from);
    close(to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deferred_queries_are_answered_in_order),
        cmocka_unit_test(ring_wraps),
        cmocka_unit_test(ptr_query_for_removed_instance_is_forwarded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
