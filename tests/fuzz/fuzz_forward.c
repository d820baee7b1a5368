/* Fuzzes the forwarder with upstream responses. One UDP query and one TCP query are in flight. The input is a byte of
 * flags followed by a response to one of them:
 *
 *     bit 0   the response arrives over TCP
 *     bit 1   it is given the correct message id
 *     bit 2   it is given the correct question section
 *     bit 3   the route has a remote_domain, so names in the response are rewritten
 *     bit 4   the upstream is a remote cluster that is queried for failover
 *     bit 5   the name is local and delegated, so the response comes from the delegated server
 *     bit 6   the name is a local alias of ftp.example, so the response is appended to a CNAME
 *     bit 7   the default route is ordered, and has a spare
 *
 * Each waiting client must get exactly one response that contains its original question. So must later clients, whether
 * or not the response was cached. No response may have a TTL above a day, or a record for the local name x.example. */
#include "tests/fuzz/harness.h"

#include <stdlib.h>
#include <string.h>

#include "nameserver/answer/db/failover.h"
#include "base/must.h"
#include "dns/header.h"
#include "dns/records.h"
#include "dns/wire.h"
#include "nameserver/forward/forward.h"

static const uint8_t client_query[] =
    "\x12\x34\1\0\0\1\0\0\0\0\0\1\3wWw\7eXample\0\0\1\0\1\0\0\x29\4\xd0\0\0\0\0\0\14\0\12\0\10"
    "1234567"; /* The string's terminating NUL is the eighth byte of the client cookie. */

struct fixture {
    uint16_t ids[2]; /* Message ids of the upstream queries: [0] for UDP, [1] for TCP. */
    uint32_t socket_ids[2], replies;
    uint64_t random;
    bool is_tcp, is_cluster, is_delegated, is_alias;
};

static bool on_open(void *arg, uint32_t socket_id, const struct forward_server *to, bool is_tcp)
{
    struct fixture *w = arg;
    w->is_tcp = is_tcp;
    w->socket_ids[is_tcp] = socket_id;
    return true;
}

static void on_close(void *arg, uint32_t socket_id)
{
}

static void on_send(void *arg, uint32_t socket_id, const uint8_t *query, size_t len)
{
    struct fixture *w = arg;
    w->ids[w->is_tcp] = wire_get16(query);
}

static void check_response(const uint8_t *packet, size_t len)
{
    static const struct dns_name local = {.len = 11, .wire = "\1x\7example"};
    must(len >= 29 && memcmp(packet, client_query, 2) == 0 && memcmp(packet + 12, client_query + 12, 17) == 0);
    struct dns_records r = {.packet = packet, .len = len, .at = 29};
    while (dns_records_next(&r)) {
        uint32_t ttl_s = wire_get32(dns_records_rdata(&r) - DNS_RR_FIXED + DNS_RR_TTL_AT);
        must(r.type == DNS_OPT || ttl_s <= 86400);
        must(!dns_name_is_equal(&r.owner, &local));
    }
}

static void on_reply(void *arg, uint32_t waiter, uint8_t *packet, size_t len)
{
    struct fixture *w = arg;
    w->replies++;
    check_response(packet, len);
}

static bool is_client_name(const uint8_t *name)
{
    return strcmp((const char *)name, "\3www\7example") == 0;
}

static size_t on_answer(void *arg, struct forward_local *q)
{
    static const uint8_t referral[] = "\xc0\14\0\2\0\1\0\0\0\5\0\2\xc0\14\xc0\14\0\1\0\1\0\0\0\5\0\4\12\0\0\1";
    static const uint8_t alias[] = "\xc0\14\0\5\0\1\0\0\0\5\0\6\3ftp\xc0\20";
    const struct fixture *w = arg;
    q->packet[2] |= DNS_QR >> 8;
    if (!(w->is_delegated || w->is_alias) || !is_client_name(q->packet + DNS_HEADER_LEN))
        return q->len;
    size_t len = (w->is_alias ? sizeof(alias) : sizeof(referral)) - 1;
    memcpy(q->packet + 6, w->is_alias ? "\0\1\0\0\0\0" : "\0\0\0\1\0\1", 6);
    memcpy(q->packet + 29, w->is_alias ? alias : referral, len);
    return 29 + len;
}

/* Names whose first label has one byte are local too. */
static enum forward_place on_locate(void *arg, const uint8_t *name, size_t len)
{
    const struct fixture *w = arg;
    return name[0] == 1 || ((w->is_delegated || w->is_alias) && is_client_name(name)) ? PLACE_LOCAL : PLACE_OUTSIDE;
}

static uint64_t on_random(void *arg)
{
    return ((struct fixture *)arg)->random += 77;
}

/* Passes the response to the forwarder in an allocation of its exact size, so that a sanitizer detects any overread. */
static void receive(struct forward *f, const struct fixture *w, const uint8_t *data, size_t size)
{
    size_t len = size - 1, which = data[0] & 1;
    uint8_t *packet = malloc(len != 0 ? len : 1);
    must(packet != NULL);
    memcpy(packet, data + 1, len);
    if ((data[0] & 2) != 0 && len >= 2)
        wire_put16(packet, w->ids[which]);
    if ((data[0] & 4) != 0 && len >= 29)
        memcpy(packet + 12, client_query + 12, 17);
    if ((data[0] & 4) != 0 && len >= 29 && w->is_alias)
        memcpy(packet + 13, "ftp", 3);
    forward_receive(f, w->socket_ids[which], packet, len, 2);
    free(packet);
}

/* Submits the client query. Returns true if the response is pending, and false if it was immediate. */
static bool send_query(struct forward *f, const struct fixture *w, bool is_tcp, uint64_t now_ms)
{
    static const struct failover_list failover = {.clusters = {1}, .ttl_s = 5, .apex_len = 9};
    static const struct cookies cookies = {.secrets = {.n = 1}};
    static const uint8_t address[] = {192, 0, 2, 1};
    static uint8_t packet[DNS_TCP_MAX];
    uint32_t waiter;
    memcpy(packet, client_query, sizeof(client_query));
    struct forward_request q = {.packet = packet,
                                .len = sizeof(client_query),
                                .cap = sizeof(packet),
                                .is_tcp = is_tcp,
                                .may_recurse = true,
                                .is_partial = w->is_delegated || w->is_alias,
                                .failover = w->is_cluster ? &failover : NULL,
                                .address = {is_tcp ? NULL : &cookies, address, sizeof(address)}};
    size_t len = forward_submit(f, &q, now_ms, &waiter);
    if (len > 0)
        check_response(packet, len);
    return len == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct forward_options o = {.table.n_servers = 2,
                                .table.n_routes = 1,
                                .timeout_ms = 4000,
                                .tries = 2,
                                .udp_sockets = FORWARD_UDP_SOCKETS_MAX,
                                .cache_bytes = 1 << 20,
                                .stale_ms = 1000000000,
                                .table.routes = {{.domain = {.len = 1}, .servers = 1}}};
    static const struct dns_name example = {.len = 9, .wire = "\7example"};
    struct fixture w = {.random = 1};
    const struct forward_callbacks callbacks = {.arg = &w,
                                                .open = on_open,
                                                .close = on_close,
                                                .send = on_send,
                                                .reply = on_reply,
                                                .answer_locally = on_answer,
                                                .locate = on_locate,
                                                .random = on_random};
    struct forward *f;
    if (size == 0 || size - 1 > DNS_TCP_MAX)
        return 0;
    w.is_cluster = (data[0] & 16) != 0;
    w.is_delegated = !w.is_cluster && (data[0] & 32) != 0;
    w.is_alias = !w.is_cluster && (data[0] & 64) != 0;
    if ((data[0] & 128) != 0)
        o.table.routes[0] = (struct forward_route){.domain = {.len = 1}, .servers = 3, .is_ordered = true};
    if ((data[0] & 24) != 0)
        o.table.routes[0] = (struct forward_route){
            .domain = example, .remote_domain = example, .number = 1, .servers = 1, .is_cluster = w.is_cluster};
    f = forward_new(&callbacks, 8, 1);
    forward_configure(f, &o, 1);
    must(send_query(f, &w, false, 1) && send_query(f, &w, true, 1));
    receive(f, &w, data, size);
    uint32_t expected = 2 + send_query(f, &w, false, 3);
    forward_tick(f, 10000);
    forward_tick(f, 20000);
    must(w.replies == expected);
    expected += send_query(f, &w, true, 200000000); /* Query again after any cached response has gone stale. */
    forward_tick(f, 200010000);
    forward_tick(f, 200020000);
    expected += send_query(f, &w, false, 200020001);
    forward_tick(f, 200030000);
    forward_tick(f, 200040000);
    must(w.replies == expected);
    forward_free(f);
    return 0;
}
