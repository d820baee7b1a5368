/* A server that is cut off from its cluster still responds, often faster than the others, but with old data. Its
 * responses are therefore a last resort:
 *
 * - A stale response is held back while the servers that may be current are asked. They are asked all at once,
 *   and only once, so the client waits for one timeout at most.
 * - Later queries begin at a current server. The stale one gets only the occasional duplicate that every idle upstream
 *   gets (upstream.c), and its first response without the mark restores its rank.
 * - Servers that are known to be stale too, or to be down, are not asked. Without etcd all are stale, and a lookup then
 *   costs one query to the nearest, as it does at other times. */
#include "nameserver/forward/stale.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "nameserver/forward/retry.h"
#include "nameserver/forward/upstream.h"

/* How long a stale response shows that its server is still stale. Under steady traffic, the next duplicate renews that
 * knowledge in time, so no client waits for it. */
#define KNOWN_STALE_MS (FORWARD_RECHECK_MS + 2000)

/* ── what is known of the servers ── */

static uint32_t stale_servers(const struct forward *f)
{
    return atomic_load_explicit(&f->stale_servers, memory_order_relaxed);
}

bool forward_stale_is_among(const struct forward *f, uint32_t servers)
{
    return (servers & stale_servers(f)) != 0;
}

static void record(struct forward *f, uint8_t server, enum forward_freshness freshness, uint64_t now_ms)
{
    uint32_t stale = stale_servers(f);
    if (freshness == FRESHNESS_STALE) {
        stale |= forward_server_bit(server);
        f->upstreams[server].stale_seen_ms = now_ms;
    } else if (freshness == FRESHNESS_CURRENT) {
        stale &= ~forward_server_bit(server);
    }
    atomic_store_explicit(&f->stale_servers, stale, memory_order_relaxed);
}

/* Returns true if an error response says that its server offers no registry: it is starting, or refuses this client. */
static bool lacks_registry(const uint8_t *packet, size_t len)
{
    return dns_rcode(packet) == DNS_REFUSED || forward_ede(packet, len, EDE_NOT_READY) != FORWARD_NO_EDE;
}

bool forward_stale_note(struct forward *f, struct forward_inflight *inflight, uint8_t server, const uint8_t *packet,
                        size_t len, uint64_t now_ms)
{
    if (!forward_route_heeds_mark(inflight->route))
        return false;
    if (forward_is_server_error(dns_rcode(packet))) {
        if (lacks_registry(packet, len))
            inflight->without_registry |= forward_server_bit(server);
        return false;
    }
    enum forward_freshness freshness = forward_freshness_of(packet, len);
    record(f, server, freshness, now_ms);
    return freshness == FRESHNESS_STALE;
}

void forward_stale_note_late(struct forward *f, uint8_t server, const uint8_t *packet, size_t len, uint64_t now_ms)
{
    if ((f->marking_servers & forward_server_bit(server)) != 0)
        record(f, server, forward_freshness_of(packet, len), now_ms);
}

/* ── choosing servers ── */

/* A query does not begin at a server that has just timed out, because it would wait for several of those in turn. After
 * a stale response, it asks them all at once. */
uint32_t forward_stale_preferred(const struct forward *f, uint32_t servers, bool is_tcp)
{
    if (!forward_stale_is_among(f, servers))
        return servers;
    uint32_t preferred = 0;
    for (uint32_t rest = servers & ~stale_servers(f); rest != 0; rest &= rest - 1) {
        uint8_t server = (uint8_t)__builtin_ctz(rest);
        if (!forward_server_has_timed_out(f, server, is_tcp))
            preferred |= forward_server_bit(server);
    }
    return preferred != 0 ? preferred : servers;
}

/* Returns those of `servers` for which a query should wait after it has had a stale response. */
static uint32_t alternatives_among(const struct forward *f, uint32_t servers, bool is_tcp, uint64_t now_ms)
{
    uint32_t alternatives = 0;
    for (; servers != 0; servers &= servers - 1) {
        uint8_t server = (uint8_t)__builtin_ctz(servers);
        uint32_t bit = forward_server_bit(server);
        bool was_stale = forward_stale_is_among(f, bit);
        bool is_known_stale = was_stale && now_ms - f->upstreams[server].stale_seen_ms < KNOWN_STALE_MS;
        if (!is_known_stale && !forward_servers_are_down(f, bit, is_tcp))
            alternatives |= bit;
    }
    return alternatives;
}

uint64_t forward_stale_ask_others(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    if (now_ms >= inflight->deadline_ms)
        return now_ms;
    uint32_t servers = alternatives_among(f, inflight->servers, forward_inflight_uses_tcp(inflight), now_ms);
    for (uint32_t rest = servers & ~inflight->asked; rest != 0; rest &= rest - 1)
        forward_attempt_send(f, inflight, (uint8_t)__builtin_ctz(rest), now_ms);

    uint64_t until_ms = now_ms;
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++) {
        const struct forward_attempt *attempt = &inflight->attempts[i];
        if (attempt->is_open && (servers & forward_server_bit(attempt->server)) != 0)
            until_ms = MAX(until_ms, attempt->sent_ms + forward_server_last_wait_ms(f, attempt->server));
    }
    return MIN(until_ms, inflight->deadline_ms);
}

/* ── holding a stale response ── */

/* Ends the query with a stale response, because there is no better one. A server that offers no registry then counts as
 * stale too, or every query would try it first. */
static void accept_stale(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                         size_t len, uint64_t now_ms)
{
    for (uint32_t rest = inflight->without_registry; rest != 0; rest &= rest - 1)
        record(f, (uint8_t)__builtin_ctz(rest), FRESHNESS_STALE, now_ms);
    forward_attempt_accept(f, inflight, server, packet, len, now_ms);
}

void forward_stale_continue(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    uint64_t until_ms = forward_stale_ask_others(f, inflight, now_ms);
    if (until_ms > now_ms) {
        wheel_arm(&f->wheel, &inflight->timer, until_ms);
        return;
    }
    struct forward_held *held = inflight->held;
    inflight->held = NULL; /* The end of the query would free it before the clients have it. */
    accept_stale(f, inflight, held->server, held->packet, held->len, now_ms);
    free(held);
}

void forward_stale_receive(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                           size_t len, uint64_t now_ms)
{
    uint64_t until_ms = forward_stale_ask_others(f, inflight, now_ms);
    if (until_ms == now_ms) {
        accept_stale(f, inflight, server, packet, len, now_ms);
        return;
    }
    if (inflight->held == NULL) {
        inflight->held = xmalloc(sizeof(*inflight->held) + len);
        inflight->held->len = len;
        inflight->held->server = server;
        memcpy(inflight->held->packet, packet, len);
    }
    wheel_arm(&f->wheel, &inflight->timer, until_ms);
}

void forward_stale_release(struct forward_inflight *inflight)
{
    free(inflight->held);
    inflight->held = NULL;
}

/* ── passing the mark on ── */

/* Returns true if this server's registry is stale, and has had a part in the response. A failover is such a response,
 * because the service may have gained a local instance. */
static bool rests_on_stale_registry(const struct forward *f, const struct forward_query *q, bool is_chase)
{
    if (f->callbacks.is_stale == NULL || !f->callbacks.is_stale(f->callbacks.arg))
        return false;
    return is_chase || forward_locate_query(f, q) == PLACE_LOCAL;
}

/* The OPT record of a forwarded response is that of its last source. Unchanged, it would hide that this server is
 * stale, or make resolvers avoid a current server because another cluster has lost its etcd. */
uint8_t *forward_stale_adapt(const struct forward *f, const struct forward_query *q, bool is_chase, uint8_t *packet,
                             size_t *len, uint8_t *out, size_t cap)
{
    enum forward_freshness freshness = forward_freshness_of(packet, *len);
    if (freshness == FRESHNESS_UNKNOWN)
        return packet;
    bool has_mark = freshness == FRESHNESS_STALE;
    if (has_mark == rests_on_stale_registry(f, q, is_chase))
        return packet;
    const struct forward_route *route = forward_route_of(f, q);
    if (has_mark && route != NULL && route->is_live) /* A local resolver speaks for its servers. */
        return packet;

    memmove(out, packet, *len);
    *len = has_mark ? forward_mark_disown(out, *len, cap) : forward_mark_add(out, *len, cap);
    return out;
}
