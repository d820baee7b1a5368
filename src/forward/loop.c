/* Detects forwarding loops, which occur for example when cluster hosts list all nodes in resolv.conf. A looping query
 * returns to this server and is coalesced with itself, so the servers wait for each other until the timeout.
 *
 * When a coalesced query fails, each eligible upstream therefore receives a probe that only this process can answer. If
 * that answer comes back, the upstream forwards to this server, perhaps indirectly. It may also use other servers, so
 * it is excluded completely only if it has never returned a usable response, until a probe finds no loop.
 *
 * Loop detection covers only the default route. A per-domain upstream may legitimately forward other names to us. */
#include "forward/loop.h"

#include <string.h>

#include "dns/wire.h"
#include "forward/inflight.h"
#include "forward/upstream.h"

#define PROBE_MS 30000 /* Minimum interval between loop probes to one upstream. */

/* Probes query NONCE.TOKEN.rollcall-loop, with labels of 16 hex digits. The top-level domain is unassigned; one from
 * RFC 6761 would not work, because resolvers answer those locally. */
static const uint8_t suffix[] = "\15rollcall-loop";
#define LABEL_LEN 17
#define NAME_LEN  (2 * LABEL_LEN + sizeof(suffix))

static void write_label(struct wire_writer *w, uint64_t n)
{
    wire_write_u8(w, LABEL_LEN - 1);
    for (int shift = 60; shift >= 0; shift -= 4)
        wire_write_u8(w, (uint8_t) "0123456789abcdef"[n >> shift & 15]);
}

static void write_name(const struct forward *f, uint64_t nonce, uint8_t out[NAME_LEN])
{
    struct wire_writer w = wire_writer(out, NAME_LEN);
    write_label(&w, nonce);
    write_label(&w, f->o.loop_token);
    wire_write(&w, suffix, sizeof(suffix));
}

bool forward_loop_is_probe(const struct forward *f, const struct parsed_query *q)
{
    uint8_t name[NAME_LEN];
    if (q->name_len != NAME_LEN || f->o.loop_token == 0)
        return false;
    write_name(f, 0, name);
    return memcmp(q->exact + LABEL_LEN, name + LABEL_LEN, NAME_LEN - LABEL_LEN) == 0;
}

/* Writes the AAAA address that ends a probe response. No server that rewrites NXDOMAIN would return this address. */
static void write_proof(const struct forward *f, struct wire_writer *w)
{
    wire_write(w, "rollcall", 8);
    wire_write(w, &f->o.loop_token, sizeof(f->o.loop_token));
}

size_t forward_loop_respond(const struct forward *f, const struct forward_query *query, uint8_t *out)
{
    const struct forward_status status = {.ede = -1};
    struct forward_query q = *query;
    q.len = q.end;
    struct wire_writer w = wire_writer(out + forward_write_status(&q, &status, out), DNS_UDP_MIN - q.end);
    wire_put16(out + 6, 1);
    wire_write_u16(&w, 0xc000 | DNS_HEADER_LEN);
    wire_write_u16(&w, DNS_AAAA);
    wire_write_u16(&w, DNS_IN);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 16);
    write_proof(f, &w);
    return (size_t)(w.at - out);
}

void forward_loop_probe(struct forward *f, uint32_t servers, uint64_t now_ms)
{
    struct forward_query q = {.end = DNS_HEADER_LEN + NAME_LEN + 4, .len = DNS_HEADER_LEN + NAME_LEN + 4};
    for (; servers != 0 && f->o.loop_token != 0; servers &= servers - 1) {
        struct forward_upstream *p = &f->upstreams[__builtin_ctz(servers)];
        if (p->probed_ms != 0 && now_ms - p->probed_ms < PROBE_MS)
            continue;
        p->probed_ms = now_ms;
        wire_put16(q.bytes + 2, DNS_RD);
        wire_put16(q.bytes + 4, 1);
        write_name(f, f->callbacks.random(f->callbacks.arg), q.bytes + DNS_HEADER_LEN);
        wire_put16(q.bytes + q.end - 4, DNS_AAAA);
        wire_put16(q.bytes + q.end - 2, DNS_IN);
        f->probe_route = (struct forward_route){.domain.len = 1, .servers = servers & -servers};
        forward_prefetch(f, &q, &f->probe_route, now_ms);
    }
}

void forward_loop_result(struct forward *f, uint32_t server, const uint8_t *packet, size_t len)
{
    uint8_t proof[16];
    struct wire_writer w = wire_writer(proof, sizeof(proof));
    write_proof(f, &w);
    bool is_loop = memcmp(packet + len - sizeof(proof), proof, sizeof(proof)) == 0;
    uint32_t loops = forward_loops(f);
    atomic_store_explicit(&f->loops, is_loop ? loops | server : loops & ~server, memory_order_relaxed);
}

static bool is_probe_name(const struct forward_query *q)
{
    return forward_query_name_len(q) == NAME_LEN &&
           memcmp(q->bytes + DNS_HEADER_LEN + 2 * LABEL_LEN, suffix, sizeof(suffix)) == 0;
}

void forward_loop_mark_usable(struct forward *f, const struct forward_query *q, uint8_t server)
{
    uint32_t usable = forward_usable(f), bit = UINT32_C(1) << server;
    if ((usable & bit) == 0 && !is_probe_name(q))
        atomic_store_explicit(&f->usable, usable | bit, memory_order_relaxed);
}

/* Probes, including those of other servers, are forwarded even to looping upstreams. Otherwise two servers that have
 * detected each other would see their probes fail and resume the loop. A looping upstream may also use other servers,
 * so it serves as a last resort if it has ever returned a usable response. */
uint32_t forward_servers_of(const struct forward *f, const struct forward_query *q, const struct forward_route *r)
{
    if (r == NULL || r->domain.len > 1 || is_probe_name(q))
        return r != NULL ? r->servers : 0;
    size_t at;
    uint32_t servers = r->servers;
    if ((servers & f->public_servers) != 0 && forward_local_find(q, &at) != NULL)
        servers &= ~f->public_servers; /* They cannot know a private name, and must not learn it. */
    uint32_t others = servers & ~forward_loops(f);
    bool has_others = others != 0 && !forward_servers_are_down(f, others, q->is_tcp);
    return has_others ? others : others | (servers & forward_usable(f));
}
