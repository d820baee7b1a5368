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
#include "tests/lib/c/scene.h"

#define MOST 20000

struct fixture {
    struct answers *answers;
    struct answer_reader *reader;
    struct parked *parked;
    struct io_counters counters;
    struct sockaddr_in client_address;
    int server, client;
    uint16_t asked, answered; /* Message IDs of the next query and the next expected response. */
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

static void begin(struct fixture *f)
{
    struct sockaddr_in server_address;
    memset(f, 0, sizeof(*f));
    f->server = udp_socket(&server_address);
    f->client = udp_socket(&f->client_address);
    assert_int_equal(answers_new(1, 1, &f->answers), 0);
    f->reader = answers_reader(f->answers, 0);
    assert_int_equal(parked_new(f->reader, &f->counters, NULL, NULL, &f->parked), 0);
    answer_reader_online(f->reader);
}

static void end(struct fixture *f)
{
    answer_reader_offline(f->reader);
    parked_free(f->parked);
    answers_free(f->answers);
    close(f->server);
    close(f->client);
}

/* Defers a query for a name with `labels` labels. The name is in no zone, so the first retry produces a response.
 * Returns false if the query was dropped. */
static bool add(struct fixture *f, uint8_t labels)
{
    uint8_t packet[DNS_UDP_MAX];
    struct wire_writer w = wire_writer(packet, sizeof(packet));
    wire_write_u16(&w, f->asked);
    wire_write_u16(&w, 0);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 0);
    for (uint8_t i = 0; i < labels; i++)
        wire_write(&w, "\1a", 2);
    wire_write_u8(&w, 0);
    wire_write_u16(&w, DNS_A);
    wire_write_u16(&w, DNS_IN);
    struct answer_item item = {.packet = packet, .again = (size_t)(w.at - packet), .is_wanted = true};
    struct msghdr h = {.msg_name = &f->client_address, .msg_namelen = sizeof(f->client_address)};
    uint64_t before = counter_get(&f->counters.udp_parked);
    parked_add(f->parked, f->server, &h, &item);
    bool is_parked = counter_get(&f->counters.udp_parked) > before;
    assert_int_equal(counter_get(&f->counters.udp_parked_dropped), !is_parked);
    f->asked += is_parked;
    return is_parked;
}

/* Processes the queue once, verifies the order of the responses and returns their number. */
static size_t run(struct fixture *f, bool *has_more)
{
    uint8_t answer[DNS_UDP_MAX];
    size_t n = 0;
    *has_more = parked_run(f->parked);
    while (recv(f->client, answer, sizeof(answer), MSG_DONTWAIT) >= DNS_HEADER_LEN) {
        assert_int_equal(answer[0] << 8 | answer[1], f->answered++);
        assert_true((answer[2] & 0x80) != 0);
        n++;
    }
    return n;
}

static void thousands_wait_and_are_told_in_order(void **state)
{
    struct fixture f;
    bool has_more = true;
    begin(&f);
    while (f.asked < MOST && add(&f, (uint8_t)(f.asked % 20)))
        ;
    assert_in_range(f.asked, 4096, MOST - 1);
    f.counters.udp_parked_dropped = 0;
    while (has_more)
        assert_in_range(run(&f, &has_more), 1, PARKED_RUN);
    assert_int_equal(f.answered, f.asked);
    end(&f);
}

/* Wraps around the ring buffer several times, refilling it so that it never becomes empty. */
static void ring_wraps(void **state)
{
    struct fixture f;
    bool has_more;
    begin(&f);
    for (int round = 0; round < 100; round++) {
        while (add(&f, (uint8_t)(50 + f.asked * round % 50)))
            ;
        f.counters.udp_parked_dropped = 0;
        assert_int_equal(run(&f, &has_more), PARKED_RUN);
        assert_true(has_more);
    }
    do
        run(&f, &has_more);
    while (has_more);
    assert_int_equal(f.answered, f.asked);
    end(&f);
}

/* A PTR query is deferred, and the instance with that address is removed before the query is retried. */
static void who_is_nobody_after_all_is_forwarded(void **state)
{
    static struct scene scene;
    struct sockaddr_in server, client;
    struct io_counters counters = {0};
    struct forwarder *forwarder;
    struct parked *parked;
    uint8_t packet[DNS_UDP_MAX];
    struct ev_loop *loop = ev_loop_new(EVFLAG_AUTO);
    int from = udp_socket(&server), to = udp_socket(&client);
    scene_init(&scene, &(struct scene_options){0});
    struct answer_reader *reader = answers_reader(scene.answers, 0);
    assert_int_equal(forwarder_new(loop, reader, 8, 1, &forwarder), 0);
    assert_int_equal(parked_new(reader, &counters, NULL, forwarder, &parked), 0);
    struct answer_item item = {.packet = packet, .is_wanted = true, .for_outside = OUTSIDE_IS_FORWARDED};
    item.again = scene_query(packet, &(struct scene_query){.name = "5.0.0.10.in-addr.arpa", .type = DNS_PTR});
    struct msghdr h = {.msg_name = &client, .msg_namelen = sizeof(client)};
    parked_add(parked, from, &h, &item);
    assert_false(parked_run(parked));
    assert_true(recv(to, packet, sizeof(packet), MSG_DONTWAIT) > 0);
    /* The forwarder answers for private addresses itself, without querying an upstream. */
    assert_int_equal(scene_header(packet).flags & DNS_RCODE_MASK, DNS_NXDOMAIN);
    assert_int_equal(scene_header(packet).ns, 1);
    parked_free(parked);
    forwarder_free(forwarder);
    scene_fini(&scene);
    ev_loop_destroy(loop);
    close(from);
    close(to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thousands_wait_and_are_told_in_order),
        cmocka_unit_test(ring_wraps),
        cmocka_unit_test(who_is_nobody_after_all_is_forwarded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
