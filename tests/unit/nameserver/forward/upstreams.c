#include "tests/unit/nameserver/forward/upstreams.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "nameserver/forward/wire.h"

#define START_MS 1000000

static void record_event(struct upstreams *u, const char *text, const char *suffix)
{
    if (!u->is_quiet)
        buf_printf(&u->log, "%u %s%s\n", (unsigned)(u->now_ms - u->start_ms), text, suffix);
}

static void record_query(struct upstreams *u, const char *source, const uint8_t *query, size_t len)
{
    char text[400] = "";
    if (u->is_verbose)
        snprintf(text, sizeof(text), " %s", packet_query_text(query, len));
    record_event(u, source, text);
}

void upstreams_script(struct upstreams *u, char source, const char *question, const char *response)
{
    assert_true(u->n_scripts < UPSTREAM_SCRIPTS);
    struct upstream_script *script = &u->scripts[u->n_scripts++];
    script->source = source;
    snprintf(script->question, sizeof(script->question), "%s ", question);
    script->response = strdup(response);
}

/* Returns the response from the latest script whose question begins the text of the query, or NULL. */
static const struct packet *scripted_response(const struct upstreams *u, char source, const uint8_t *query, size_t len)
{
    char text[400];
    if (u->n_scripts == 0)
        return NULL;
    snprintf(text, sizeof(text), "%s ", packet_query_text(query, len));
    for (size_t i = u->n_scripts; i > 0; i--) {
        const struct upstream_script *script = &u->scripts[i - 1];
        if (script->source != source || strncmp(text, script->question, strlen(script->question)) != 0)
            continue;
        struct packet *response = packet_respond(query, script->response);
        dns_set_flags(response->bytes, dns_flags(query) & (DNS_RD | DNS_CD));
        return response;
    }
    return NULL;
}

/* ── forwarder callbacks ── */

static bool on_open(void *arg, uint32_t sock, const struct forward_server *to, bool is_tcp)
{
    struct upstreams *u = arg;
    assert_true(sock < FORWARD_SOCKETS_MAX && !u->sockets[sock].is_open);
    assert_int_equal(to->port, 53);
    if (u->cannot_open)
        return false;
    u->sockets[sock].is_open = true;
    u->sockets[sock].is_tcp = is_tcp;
    u->sockets[sock].server = (uint8_t)(to->address[to->is_v6 ? 15 : 3] - 1);
    u->n_opened++;
    u->n_open++;
    return true;
}

static void on_close(void *arg, uint32_t sock)
{
    struct upstreams *u = arg;
    assert_true(u->sockets[sock].is_open);
    u->sockets[sock].is_open = false;
    u->sockets[sock].serial++;
    u->n_open--;
}

static void on_send(void *arg, uint32_t sock, const uint8_t *query, size_t len)
{
    struct upstreams *u = arg;
    uint8_t server = u->sockets[sock].server;
    const struct upstream *s = &u->servers[server];
    char name[8];
    snprintf(name, sizeof(name), "%c%s", 'a' + server, u->sockets[sock].is_tcp ? "+tcp" : "");
    assert_true(u->sockets[sock].is_open && u->n_queries < UPSTREAM_SENDS && len <= sizeof(u->queries[0].bytes));
    record_query(u, name, query, len);
    struct upstream_query *q = &u->queries[u->n_queries++];
    *q = (struct upstream_query){.at_ms = s->is_unresponsive ? UINT64_MAX : u->now_ms + s->delay_ms,
                                 .sock = sock,
                                 .serial = u->sockets[sock].serial,
                                 .server = server,
                                 .len = (uint16_t)len};
    memcpy(q->bytes, query, len);
}

static void on_response(void *arg, uint32_t waiter, uint8_t *packet, size_t len)
{
    static const char *const rcodes[16] = {"NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"};
    struct upstreams *u = arg;
    struct dns_name name;
    char text[64];
    snprintf(text, sizeof(text), "%s %s%s", waiter < 64 ? u->qnames[waiter] : "?", rcodes[packet[3] & 15],
             (packet[2] & 2) != 0 ? " truncated" : "");
    record_event(u, text, "");
    if (waiter < 64 && u->qnames[waiter][0] != '\0') { /* The response must preserve the query's case. */
        assert_int_equal(dns_name_parse(u->qnames[waiter], &name, NULL), 0);
        assert_memory_equal(packet + DNS_HEADER_LEN, name.wire, name.len);
    }
    memcpy(u->response, packet, len);
    u->response_len = len;
    u->n_responses++;
}

static size_t on_local_answer(void *arg, struct forward_local *q)
{
    struct upstreams *u = arg;
    record_query(u, "own", q->packet, q->len);
    u->local_query = *q;
    if (q->client.len > 0)
        memcpy(u->local_client, q->client.address, q->client.len);
    const struct packet *scripted = scripted_response(u, UPSTREAM_LOCAL, q->packet, q->len);
    if (scripted != NULL) {
        memcpy(q->packet, scripted->bytes, scripted->len);
        return scripted->len;
    }
    assert_true(u->may_recurse || !dns_has_flag(q->packet, DNS_RD));
    if (u->fails_over_locally && dns_has_flag(q->packet, DNS_RD)) {
        q->failover = (struct failover_list){.clusters = {1}, .ttl_s = 5, .apex_len = packet_name(u->local_domain).len};
        return 0;
    }
    wire_put16(q->packet + DNS_FLAGS_AT, (uint16_t)(DNS_QR | DNS_AA | u->local_rcode));
    return u->has_no_local_response ? 0 : q->len;
}

static enum forward_place on_locate(void *arg, const uint8_t *wire, size_t len)
{
    const struct upstreams *u = arg;
    const struct forward_route *route = forward_route_find(&u->o.table, wire, len);
    if (u->local_domain == NULL || (route != NULL && route->is_cluster))
        return PLACE_OUTSIDE;
    const struct dns_name domain = packet_name(u->local_domain);
    struct dns_name name = {.len = (uint8_t)len};
    memcpy(name.wire, wire, len);
    if (dns_name_is_under(&name, &domain))
        return PLACE_LOCAL;
    return dns_name_is_under(&domain, &name) ? PLACE_ANCESTOR : PLACE_OUTSIDE;
}

static size_t on_nsid(void *arg, uint8_t *out, size_t cap)
{
    memcpy(out, "\0\3\0\4node", 8);
    return 8;
}

static bool on_is_stale(void *arg)
{
    return ((const struct upstreams *)arg)->is_stale;
}

static uint64_t on_random(void *arg)
{
    return rng_u64(&((struct upstreams *)arg)->rng);
}

/* ── setup and client queries ── */

void upstreams_init(struct upstreams *u, size_t n, uint32_t outstanding)
{
    memset(u, 0, sizeof(*u));
    u->now_ms = u->start_ms = START_MS;
    u->rng.state = 7;
    buf_init(&u->log, 0);
    for (size_t i = 0; i < UPSTREAMS; i++)
        u->servers[i].delay_ms = 20;
    u->o = (struct forward_options){.table.n_servers = n, .table.n_routes = 1, .timeout_ms = 4000, .tries = 4};
    u->o.udp_sockets = FORWARD_UDP_SOCKETS_MAX;
    for (size_t i = 0; i < n; i++)
        u->o.table.servers[i] = (struct forward_server){.address = {192, 0, 2, (uint8_t)(i + 1)}, .port = 53};
    u->o.table.routes[0] = (struct forward_route){.domain = {.len = 1}, .servers = (UINT32_C(1) << n) - 1};
    const struct forward_callbacks callbacks = {.arg = u,
                                                .open = on_open,
                                                .close = on_close,
                                                .send = on_send,
                                                .reply = on_response,
                                                .answer_locally = on_local_answer,
                                                .locate = on_locate,
                                                .nsid = on_nsid,
                                                .is_stale = on_is_stale,
                                                .random = on_random};
    u->forward = forward_new(&callbacks, outstanding, u->now_ms);
    forward_configure(u->forward, &u->o, u->now_ms);
}

void upstreams_fini(struct upstreams *u)
{
    forward_free(u->forward);
    buf_fini(&u->log);
    for (size_t i = 0; i < u->n_scripts; i++)
        free(u->scripts[i].response);
}

void upstreams_configure(struct upstreams *u)
{
    forward_configure(u->forward, &u->o, u->now_ms);
}

struct forward_route *upstreams_route(struct upstreams *u, const char *domain, const char *servers)
{
    struct forward_table *table = &u->o.table;
    struct forward_route *route = &table->routes[table->n_routes];
    *route = (struct forward_route){.domain = packet_name(domain), .number = (uint32_t)table->n_routes};
    table->n_routes++;
    for (const char *letter = servers; *letter != '\0'; letter++)
        route->servers |= UINT32_C(1) << (*letter - 'a');
    for (; route->servers >> table->n_servers != 0; table->n_servers++)
        table->servers[table->n_servers] =
            (struct forward_server){.address = {192, 0, 2, (uint8_t)(table->n_servers + 1)}, .port = 53};
    upstreams_configure(u);
    return route;
}

size_t upstreams_query(const char *name, uint16_t type, uint16_t udp_size, uint8_t out[512])
{
    struct dns_name wire;
    assert_int_equal(dns_name_parse(name, &wire, NULL), 0);
    struct wire_writer w = wire_writer(out, 512);
    wire_write_u16(&w, 0x1234);
    wire_write_u16(&w, DNS_RD);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, udp_size > 0);
    wire_write(&w, wire.wire, wire.len);
    wire_write_u16(&w, type);
    wire_write_u16(&w, DNS_IN);
    if (udp_size > 0) {
        wire_write_u8(&w, 0);
        wire_write_u16(&w, DNS_OPT);
        wire_write_u16(&w, udp_size);
        wire_write_u32(&w, 0);
        wire_write_u16(&w, 0);
    }
    return (size_t)(w.at - out);
}

static size_t submit(struct upstreams *u, const char *name, uint8_t *packet, size_t len, size_t cap, bool is_tcp,
                     uint64_t client)
{
    uint32_t waiter = UINT32_MAX;
    struct forward_request q = {.packet = packet,
                                .len = len,
                                .cap = cap,
                                .client = client,
                                .port = u->port,
                                .is_tcp = is_tcp,
                                .address = u->client,
                                .has_no_ra = u->has_no_ra,
                                .may_recurse = u->may_recurse,
                                .is_partial = u->is_partial,
                                .failover = u->failover};
    len = forward_submit(u->forward, &q, u->now_ms, &waiter);
    if (len == 0 && waiter < 64)
        snprintf(u->qnames[waiter], sizeof(u->qnames[0]), "%s", name);
    return len;
}

size_t upstreams_submit_packet(struct upstreams *u, const char *name, uint8_t *packet, size_t len, bool is_tcp,
                               uint64_t client)
{
    return submit(u, name, packet, len, DNS_UDP_MAX, is_tcp, client);
}

bool upstreams_resolve(struct upstreams *u, const char *query, uint64_t ms)
{
    const struct packet *p = packet_query(query);
    uint8_t question[FORWARD_QUERY_MAX];
    size_t question_end = p->question_end;
    memcpy(question, p->bytes, question_end);
    char name[sizeof(u->qnames[0])] = "";
    if (strcspn(query, " ") < sizeof(name))
        memcpy(name, query, strcspn(query, " "));
    bool is_tcp = strstr(query, " tcp") != NULL;
    memcpy(u->response, p->bytes, p->len);
    u->response_len = submit(u, name, u->response, p->len, is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX, is_tcp, 1);
    bool is_immediate = u->response_len > 0;
    upstreams_run(u, ms);
    if (u->response_len > 0) {
        assert_memory_equal(u->response, question, sizeof(uint16_t));
        assert_memory_equal(u->response + DNS_HEADER_LEN, question + DNS_HEADER_LEN, question_end - DNS_HEADER_LEN);
    }
    return is_immediate;
}

const char *upstreams_response_text(const struct upstreams *u)
{
    if (u->response_len == 0)
        return "none";
    return packet_text(u->response, u->response_len);
}

size_t upstreams_submit(struct upstreams *u, const char *name, uint64_t client)
{
    uint8_t packet[DNS_UDP_MAX];
    return upstreams_submit_packet(u, name, packet, upstreams_query(name, DNS_A, 0, packet), false, client);
}

/* ── upstream responses and virtual time ── */

void upstreams_inject(struct upstreams *u, const struct upstream_query *to, const uint8_t *packet, size_t len)
{
    if (!u->sockets[to->sock].is_open || u->sockets[to->sock].serial != to->serial)
        return; /* The socket has been closed, so the kernel would drop the packet. */
    forward_receive(u->forward, to->sock, packet_guarded(packet, len), len, u->now_ms);
}

static void put_record(struct wire_writer *w, uint16_t type, uint32_t ttl_s, const void *rdata, uint16_t len)
{
    wire_write_u16(w, 0xc00c);
    wire_write_u16(w, type);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, ttl_s);
    wire_write_u16(w, len);
    wire_write(w, rdata, len);
}

/* Writes the upstream's records after the question, followed by the query's OPT record. Returns the message length. */
static size_t put_records(const struct upstream *s, const struct upstream_query *q, uint8_t *packet)
{
    uint8_t soa[22] = {0};
    size_t end = DNS_HEADER_LEN + dns_name_len(q->bytes + DNS_HEADER_LEN, q->len) + 4;
    struct wire_writer w = wire_writer(packet + end, DNS_TCP_MAX - end);
    uint16_t n = s->ttl_s > 0 && s->soa_minimum_s == 0 ? (uint16_t)(1 + s->n_records) : 0;
    for (uint16_t i = 0; i < n; i++)
        if (s->is_alias)
            put_record(&w, DNS_CNAME, s->ttl_s, "\3cdn\7example", 13);
        else
            put_record(&w, DNS_A, s->ttl_s, "\12\0\0\1", 4);
    wire_put32(soa + 18, s->soa_minimum_s);
    if (s->soa_minimum_s > 0)
        put_record(&w, DNS_SOA, 3600, soa, sizeof(soa));
    wire_put16(packet + 6, n);
    wire_put16(packet + 8, s->soa_minimum_s > 0);
    wire_write(&w, q->bytes + end, q->len - end);
    return (size_t)(w.at - packet);
}

static void respond(struct upstreams *u, struct upstream_query *q)
{
    static uint8_t packet[DNS_TCP_MAX];
    const struct upstream *s = &u->servers[q->server];
    q->at_ms = UINT64_MAX;
    if (s->is_closed || (s->has_no_tcp && u->sockets[q->sock].is_tcp)) {
        if (u->sockets[q->sock].is_open && u->sockets[q->sock].serial == q->serial)
            forward_socket_failed(u->forward, q->sock, u->now_ms);
        return;
    }
    const struct packet *scripted = scripted_response(u, (char)('a' + q->server), q->bytes, q->len);
    if (scripted != NULL) {
        upstreams_inject(u, q, scripted->bytes, scripted->len + s->padding);
        return;
    }
    memset(packet, 0, sizeof(packet));
    memcpy(packet, q->bytes, q->len);
    wire_put16(packet + 2, (uint16_t)(DNS_QR | wire_get16(packet + 2) | s->rcode));
    packet[2] |= s->is_truncated ? DNS_TC >> 8 : 0;
    size_t len = put_records(s, q, packet);
    for (size_t i = DNS_HEADER_LEN; s->is_upper && packet[i] != 0; i++)
        packet[i] ^= packet[i] >= 'a' && packet[i] <= 'z' ? 0x20 : 0;
    if (s->has_no_instances)
        len = forward_add_option(packet, len, sizeof(packet), (const uint8_t *)"\0\17\0\3\0\0-", 7);
    if (s->is_header_only) {
        memset(packet + 4, 0, DNS_HEADER_LEN - 4);
        len = DNS_HEADER_LEN;
    }
    for (int i = 0; i <= s->sends_twice; i++)
        upstreams_inject(u, q, packet, len + s->padding);
}

void upstreams_run(struct upstreams *u, uint64_t ms)
{
    size_t first = 0; /* The queries before it await no response. Scanning them every millisecond is slow. */
    for (uint64_t end_ms = u->now_ms + ms; u->now_ms < end_ms;) {
        u->now_ms++;
        while (first < u->n_queries && u->queries[first].at_ms == UINT64_MAX)
            first++;
        for (size_t i = first; i < u->n_queries; i++)
            if (u->queries[i].at_ms <= u->now_ms)
                respond(u, &u->queries[i]);
        while (forward_next_ms(u->forward) <= u->now_ms)
            forward_tick(u->forward, u->now_ms);
    }
}

uint64_t upstreams_count(_Atomic const uint64_t *counter)
{
    return atomic_load_explicit(counter, memory_order_relaxed);
}
