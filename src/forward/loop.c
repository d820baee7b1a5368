/* Detects forwarding loops, which occur for example when cluster hosts list all nodes in resolv.conf. A looping query
 * returns to this server and is coalesced with itself, so the servers wait for each other until the timeout.
 *
 * When a coalesced query fails, each eligible upstream therefore receives a probe that only this process can answer. If
 * that answer comes back, the upstream forwards to this server, perhaps indirectly. It may also use other servers, so
 * it is excluded completely only if it has never returned a usable response, until a probe finds no loop.
 *
 * A route with a fallback expects a loop: a VPN's resolver may have taken this server's place in resolv.conf, and
 * forward to it. Its upstreams are probed at once, and again whenever one is slow or fails. The queries in flight move
 * to the fallback as soon as the loop is found, so that none of them fails.
 *
 * Loop detection covers only the default route. A per-domain upstream may legitimately forward other names to us. */
#include "forward/loop.h"

#include <string.h>

#include "forward/inflight.h"
#include "forward/special.h"
#include "forward/upstream.h"

/* Minimum intervals between loop probes to one upstream. */
#define PROBE_MS        30000
#define URGENT_PROBE_MS 1000 /* Clients are waiting, and a fallback could serve them. */

/* Probes query NONCE.TOKEN.rollcall-loop, with labels of 16 hex digits. The top-level domain is unassigned; one from
 * RFC 6761 would not work, because resolvers answer those locally. */
static const uint8_t suffix[] = "\15rollcall-loop";
#define LABEL_LEN 17 /* Includes the length byte. */
#define PROOF_LEN 16
#define NAME_LEN  (2 * LABEL_LEN + sizeof(suffix))

/* Writes `n` as a label of 16 hexadecimal digits. */
static void write_label(struct wire_writer *w, uint64_t n)
{
    wire_write_u8(w, LABEL_LEN - 1);
    for (int shift = 60; shift >= 0; shift -= 4)
        wire_write_u8(w, (uint8_t) "0123456789abcdef"[n >> shift & 15]);
}

/* Writes the query name of a loop probe, NONCE.TOKEN.rollcall-loop, in wire format. */
static void write_name(const struct forward *f, uint64_t nonce, uint8_t out[NAME_LEN])
{
    struct wire_writer w = wire_writer(out, NAME_LEN);
    write_label(&w, nonce);
    write_label(&w, f->options.loop_token);
    wire_write(&w, suffix, sizeof(suffix));
}

bool forward_loop_is_probe(const struct forward *f, const struct parsed_query *q)
{
    uint8_t name[NAME_LEN];
    if (q->name_len != NAME_LEN || f->options.loop_token == 0)
        return false;
    write_name(f, 0, name);
    /* The first label, the nonce, may be anything. */
    return memcmp(q->exact + LABEL_LEN, name + LABEL_LEN, NAME_LEN - LABEL_LEN) == 0;
}

/* Writes the AAAA address that ends a probe response. No server that rewrites NXDOMAIN would return this address. */
static void write_proof(const struct forward *f, struct wire_writer *w)
{
    wire_write(w, "rollcall", 8);
    wire_write(w, &f->options.loop_token, sizeof(f->options.loop_token));
}

size_t forward_loop_respond(const struct forward *f, const struct forward_query *query, uint8_t *out)
{
    struct wire_writer w = forward_response_begin(query, DNS_NOERROR, out);
    wire_put16(out + DNS_ANCOUNT_AT, 1);
    forward_write_record_head(&w, DNS_HEADER_LEN, DNS_AAAA, 0, PROOF_LEN);
    write_proof(f, &w);
    return (size_t)(w.at - out); /* No OPT record follows, so that the proof ends the response. */
}

/* Sends one upstream a background query for a unique name that only this process can answer, to detect a forwarding
 * loop. */
static void send_probe(struct forward *f, size_t server, uint64_t now_ms)
{
    const uint16_t type_at = DNS_HEADER_LEN + NAME_LEN;
    struct forward_query q = {.end = type_at + DNS_QUESTION_FIXED, .len = type_at + DNS_QUESTION_FIXED};
    dns_set_flags(q.bytes, DNS_RD);
    wire_put16(q.bytes + DNS_QDCOUNT_AT, 1);
    write_name(f, forward_random(f), q.bytes + DNS_HEADER_LEN);
    wire_put16(q.bytes + type_at, DNS_AAAA);
    wire_put16(q.bytes + type_at + DNS_RR_CLASS_AT, DNS_IN);
    f->probe_route = (struct forward_route){.domain.len = 1, .servers = forward_server_bit(server)};
    forward_start_background(f, &q, &f->probe_route, now_ms);
}

/* Probes each of `servers` whose last probe is at least `interval_ms` old. */
static void probe_due_servers(struct forward *f, uint32_t servers, uint64_t interval_ms, uint64_t now_ms)
{
    if (f->options.loop_token == 0)
        return;
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1) {
        size_t server = (size_t)__builtin_ctz(rest);
        struct forward_upstream *upstream = &f->upstreams[server];
        if (upstream->probed_ms != 0 && now_ms - upstream->probed_ms < interval_ms)
            continue;
        upstream->probed_ms = now_ms;
        send_probe(f, server, now_ms);
    }
}

void forward_loop_probe(struct forward *f, uint32_t servers, uint64_t now_ms)
{
    probe_due_servers(f, servers, PROBE_MS, now_ms);
}

void forward_loop_probe_replaceable(struct forward *f, uint32_t servers, uint64_t now_ms)
{
    uint32_t suspects = servers & forward_replaceable_servers(f) & ~forward_looping_servers(f);
    probe_due_servers(f, suspects, URGENT_PROBE_MS, now_ms);
}

void forward_loop_result(struct forward *f, uint32_t server, const uint8_t *packet, size_t len)
{
    uint8_t proof[PROOF_LEN];
    struct wire_writer w = wire_writer(proof, sizeof(proof));
    write_proof(f, &w);
    bool is_loop = memcmp(packet + len - sizeof(proof), proof, sizeof(proof)) == 0;
    bool is_replaceable = (forward_replaceable_servers(f) & server) != 0;
    if (is_replaceable && dns_rcode(packet) == DNS_SERVFAIL) /* A lost probe must not end a working fallback. */
        return;
    uint32_t loops = forward_looping_servers(f) & ~server;
    if (is_loop)
        loops |= server;
    atomic_store_explicit(&f->loops, loops, memory_order_relaxed);
}

/* Returns true for the loop probe of any server. */
static bool is_probe_name(const struct forward_query *q)
{
    return forward_query_name_len(q) == NAME_LEN &&
           memcmp(forward_query_name(q) + 2 * LABEL_LEN, suffix, sizeof(suffix)) == 0;
}

void forward_loop_mark_usable(struct forward *f, const struct forward_query *q, uint8_t server)
{
    uint32_t usable = forward_usable_servers(f);
    uint32_t bit = forward_server_bit(server);
    if ((usable & bit) == 0 && !is_probe_name(q))
        atomic_store_explicit(&f->usable, usable | bit, memory_order_relaxed);
}

/* Probes, including those of other servers, are forwarded even to looping upstreams. Otherwise two servers that have
 * detected each other would see their probes fail and resume the loop. A looping upstream may also use other servers,
 * so it serves as a last resort if it has ever returned a usable response. */
uint32_t forward_eligible_servers(const struct forward *f, const struct forward_query *q,
                                  const struct forward_route *route)
{
    if (route == NULL)
        return 0;
    if (!forward_route_is_root(route) || is_probe_name(q))
        return route->servers;
    size_t apex_at;
    uint32_t servers = route->servers;
    if ((servers & ~forward_looping_servers(f)) == 0)
        servers |= route->fallback;
    if ((servers & f->public_servers) != 0 && forward_special_find(q, &apex_at) != NULL)
        servers &= ~f->public_servers; /* They cannot know a private name, and must not learn it. */
    uint32_t loop_free = servers & ~forward_looping_servers(f);
    if (loop_free != 0 && !forward_servers_are_down(f, loop_free, q->is_tcp))
        return loop_free;
    return loop_free | (servers & forward_usable_servers(f));
}
