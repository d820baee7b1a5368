/* What upstreams send. A question is on its way by UDP and one by TCP; the input is a packet for one of them, first
 * byte aside: bit 0 is TCP, bit 1 gives it the right id, bit 2 the right question; with bit 3 its names are read and
 * written anew, and with bit 4 it comes from another cluster, which may have somebody. Whatever it is, who waits gets
 * one answer, with the question that was asked; and so does who asks later, whether the packet was kept or not. */
#include "tests/fuzz/harness.h"

#include <stdlib.h>
#include <string.h>

#include "answer/db/failover.h"
#include "base/must.h"
#include "dns/wire.h"
#include "forward/forward.h"

static const uint8_t question[] =
    "\x12\x34\1\0\0\1\0\0\0\0\0\1\3wWw\7eXample\0\0\1\0\1\0\0\x29\4\xd0\0\0\0\0\0\14\0\12\0\10"
    "1234567"; /* and a 0: its cookie */

struct world {
    uint16_t ids[2]; /* of what was sent by UDP, by TCP */
    uint32_t paths[2], replies;
    uint64_t random;
    bool is_tcp, is_cluster;
};

static bool on_open(void *arg, uint32_t path, const struct forward_server *to, bool is_tcp)
{
    struct world *w = arg;
    w->is_tcp = is_tcp;
    w->paths[is_tcp] = path;
    return true;
}

static void on_close(void *arg, uint32_t path)
{
}

static void on_send(void *arg, uint32_t path, const uint8_t *query, size_t len)
{
    struct world *w = arg;
    w->ids[w->is_tcp] = wire_get16(query);
}

static void on_reply(void *arg, uint32_t waiter, uint8_t *packet, size_t len)
{
    struct world *w = arg;
    w->replies++;
    must(len >= 29 && memcmp(packet, question, 2) == 0 && memcmp(packet + 12, question + 12, 17) == 0);
}

static size_t on_answer(void *arg, uint8_t *packet, size_t len, size_t cap, bool is_tcp)
{
    packet[2] |= DNS_QR >> 8;
    return len;
}

static uint64_t on_draw(void *arg)
{
    return ((struct world *)arg)->random += 77;
}

/* The packet has exactly its length in memory, so that a sanitizer sees every read past it. */
static void receive(struct forward *f, const struct world *w, const uint8_t *data, size_t size)
{
    size_t len = size - 1, which = data[0] & 1;
    uint8_t *packet = malloc(len != 0 ? len : 1);
    must(packet != NULL);
    memcpy(packet, data + 1, len);
    if ((data[0] & 2) != 0 && len >= 2)
        wire_put16(packet, w->ids[which]);
    if ((data[0] & 4) != 0 && len >= 29)
        memcpy(packet + 12, question + 12, 17);
    forward_receive(f, w->paths[which], packet, len, 2);
    free(packet);
}

/* True: the answer is still to come. */
static bool ask(struct forward *f, const struct world *w, bool is_tcp, uint64_t now_ms)
{
    static const struct elsewhere elsewhere = {.clusters = {1}, .ttl_s = 5, .apex_len = 9};
    static const struct cookies cookies = {.secrets = {.n = 1}};
    static const uint8_t address[] = {192, 0, 2, 1};
    static uint8_t packet[DNS_TCP_MAX];
    uint32_t waiter;
    memcpy(packet, question, sizeof(question));
    struct forward_question q = {.packet = packet,
                                 .len = sizeof(question),
                                 .cap = sizeof(packet),
                                 .is_tcp = is_tcp,
                                 .elsewhere = w->is_cluster ? &elsewhere : NULL,
                                 .address = {is_tcp ? NULL : &cookies, address, sizeof(address)}};
    size_t len = forward_ask(f, &q, now_ms, &waiter);
    must(len == 0 || (len >= 29 && memcmp(packet, question, 2) == 0 && memcmp(packet + 12, question + 12, 17) == 0));
    return len == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct forward_options o = {.table.n_servers = 1,
                                .table.n_routes = 1,
                                .timeout_ms = 4000,
                                .tries = 2,
                                .cache_bytes = 1 << 20,
                                .stale_ms = 1000000000,
                                .table.routes = {{.domain = {.len = 1}, .servers = 1}}};
    static const struct dns_name example = {.len = 9, .wire = "\7example"};
    struct world w = {.random = 1};
    const struct forward_hooks hooks = {.arg = &w,
                                        .open = on_open,
                                        .close = on_close,
                                        .send = on_send,
                                        .reply = on_reply,
                                        .answer = on_answer,
                                        .draw = on_draw};
    struct forward *f;
    if (size == 0 || size - 1 > DNS_TCP_MAX)
        return 0;
    w.is_cluster = (data[0] & 16) != 0;
    if ((data[0] & 24) != 0)
        o.table.routes[0] = (struct forward_route){
            .domain = example, .as = example, .number = 1, .servers = 1, .is_cluster = w.is_cluster};
    must(forward_new(&hooks, 8, 1, &f) == 0);
    forward_configure(f, &o, 1);
    must(ask(f, &w, false, 1) && ask(f, &w, true, 1));
    receive(f, &w, data, size);
    uint32_t wanted = 2 + ask(f, &w, false, 3);
    forward_turn(f, 10000);
    forward_turn(f, 20000);
    must(w.replies == wanted);
    wanted += ask(f, &w, true, 200000000); /* when it is old, if there is one */
    forward_turn(f, 200010000);
    forward_turn(f, 200020000);
    wanted += ask(f, &w, false, 200020001);
    forward_turn(f, 200030000);
    forward_turn(f, 200040000);
    must(w.replies == wanted);
    forward_free(f);
    return 0;
}
