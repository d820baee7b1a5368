/* Cross-cluster failover. When a local name has no instance to serve, the remote clusters are queried in order for the
 * same name in their subdomain.
 *
 *     web.service.local ──► web.dc2.service.local ──► no instance ──► web.dc3.service.local ──► 10.3.0.1
 *          ▲                                                                                       │
 *          └──────────────── the owner name is rewritten to the query name ◄───────────────────────┘
 *
 * Each step is an ordinary forwarded query, so it is cached and coalesced. Target names in the records keep their
 * subdomain, because this server resolves them too.
 *
 * An unresponsive cluster delays clients once, by one second. It is then skipped, and background queries detect its
 * recovery. If no cluster has an instance, the client gets the local response with an EDE that lists the clusters. */
#include "forward/private.h"

#include <stdio.h>
#include <string.h>

#include "dns/wire.h"
#include "forward/rename.h"

#define PROBE_MS     1000  /* Minimum interval between background queries to an unresponsive cluster. */
#define FORGIVEN_MS  30000 /* A cluster not queried for this long may have recovered and is no longer skipped. */
#define REASON_FIXED 6     /* Bytes of an EDE option before its text: option code, length and info code. */
#define REASON_MAX   300   /* Maximum size of the EDE option, enough for several cluster names. */

static const struct forward_route *cluster(const struct forward *f, const struct forward_failover *o, size_t i)
{
    for (size_t k = 0; k < f->o.table.n_routes; k++)
        if (f->o.table.routes[k].number == o->where.clusters[i] && f->o.table.routes[k].is_cluster)
            return &f->o.table.routes[k];
    return NULL;
}

static bool has_next(const struct forward_failover *o)
{
    return o->n_asked < FAILOVER_MAX && o->where.clusters[o->n_asked] != 0;
}

/* Formats the route's domain without the final dot, such as "dc2.service.local". */
static char *text_of(const struct forward_route *r, char out[DNS_NAME_TEXT_MAX])
{
    dns_name_text(r->domain.wire, out);
    out[strlen(out) - 1] = '\0';
    return out;
}

struct reason { /* An Extended DNS Error option in wire format. */
    size_t len;
    uint8_t bytes[REASON_MAX];
};

static void reason_add(struct reason *r, const char *before, const char *text, const char *behind)
{
    size_t room = sizeof(r->bytes) - r->len;
    int n = snprintf((char *)r->bytes + r->len, room, "%s%s%s", before, text, behind);
    if ((size_t)n >= room)
        return; /* Omit text that does not fit. */
    r->len += (size_t)n;
    wire_put16(r->bytes + 2, (uint16_t)(r->len - 4));
}

static void reason_begin(struct reason *r, const char *text)
{
    r->len = REASON_FIXED;
    wire_put16(r->bytes, DNS_OPTION_EDE);
    wire_put16(r->bytes + 4, EDE_OTHER);
    reason_add(r, text, "", "");
}

/* Writes a response that makes the client retry after a transient condition: TC over UDP, or SERVFAIL over TCP. */
static size_t answer_again(struct forward *f, const struct forward_failover *o)
{
    struct forward_status status = {.flags = FORWARD_TRUNCATED, .ede = -1};
    if (o->query.is_tcp)
        status = (struct forward_status){.rcode = DNS_SERVFAIL, .ede = EDE_NOT_READY};
    return forward_write_status(&o->query, &status, f->copy);
}

/* Responds from local data. The response is normally empty, but an instance may have registered meanwhile, and its
 * template may not be built yet. NXDOMAIN becomes NOERROR if another cluster knows the name, because resolvers would
 * apply NXDOMAIN to all record types. */
static size_t answer_ourselves(struct forward *f, const struct forward_waiter *w, const struct reason *why)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    memcpy(f->copy, o->query.bytes, o->query.len);
    f->copy[2] &= (uint8_t) ~(DNS_RD >> 8);
    size_t len = f->hooks.answer(f->hooks.arg, f->copy, o->query.len, sizeof(f->copy), o->query.is_tcp);
    if (len == 0)
        return answer_again(f, o);
    if (o->is_known && (f->copy[3] & DNS_RCODE_MASK) == DNS_NXDOMAIN)
        f->copy[3] &= (uint8_t)~DNS_RCODE_MASK;
    bool has_somebody = wire_get16(f->copy + 6) > 0 && forward_ede(f->copy, len) < 0;
    if (has_somebody || len > w->limit)
        return len;
    return forward_add_option(f->copy, len, w->limit, why->bytes, why->len);
}

static size_t answer_nobody(struct forward *f, const struct forward_waiter *w)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    struct reason why;
    char name[DNS_NAME_TEXT_MAX];
    reason_begin(&why, "failover found no instance in:");
    for (size_t i = 0; i < o->n_asked; i++) {
        const struct forward_route *r = cluster(f, o, i);
        if (r != NULL)
            reason_add(&why, " ", text_of(r, name), (o->unheard >> i & 1) != 0 ? " (no response)" : "");
    }
    return answer_ourselves(f, w, &why);
}

/* Rewrites a remote cluster's response for the original query name. If space is short, the EDE takes precedence over
 * additional addresses, which the client can query separately. */
static size_t answer_theirs(struct forward *f, const struct forward_waiter *w, const struct forward_route *r,
                            const struct reason *why, const uint8_t *packet, size_t len)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    struct forward_query theirs;
    struct dns_name from, to;
    if (!forward_query_move(&o->query, o->where.apex_len, &r->domain, &theirs))
        return 0;
    from.len = forward_query_name_len(&theirs);
    to.len = forward_query_name_len(&o->query);
    memcpy(from.wire, theirs.bytes + DNS_HEADER_LEN, from.len);
    memcpy(to.wire, o->query.bytes + DNS_HEADER_LEN, to.len);
    bool has_opt = o->query.len > o->query.end;
    const struct forward_renaming renaming = {.from = &from,
                                              .to = &to,
                                              .is_whole = true,
                                              .ttl_max_s = o->where.ttl_s,
                                              .is_tcp = o->query.is_tcp,
                                              .has_no_opt = !has_opt};
    size_t n = forward_rename(&renaming, packet, len, f->copy, w->limit - (has_opt ? why->len : 0));
    if (n > 0 && (f->copy[2] & DNS_TC >> 8) != 0)
        n = forward_rename(&renaming, packet, len, f->copy, w->limit);
    if (n == 0)
        return 0;
    f->copy[2] |= DNS_AA >> 8; /* The name is in a local zone, so the response is authoritative. */
    forward_rename_turn(f->copy, n, f->hooks.draw(f->hooks.arg));
    return forward_add_option(f->copy, n, w->limit, why->bytes, why->len);
}

size_t forward_failover_take(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len)
{
    struct forward_failover *o = &f->failovers[w - f->waiters];
    const struct forward_route *r = cluster(f, o, o->n_asked - 1U);
    uint16_t rcode = packet[3] & DNS_RCODE_MASK;
    struct reason why;
    char name[DNS_NAME_TEXT_MAX];
    if (o->is_void || r == NULL || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN))
        return 0;
    o->unheard &= (uint8_t) ~(1U << (o->n_asked - 1U));
    if (rcode == DNS_NXDOMAIN)
        return 0;
    o->is_known = true;
    reason_begin(&why, "no local instance: failover to ");
    reason_add(&why, "", text_of(r, name), "");
    int ede = forward_ede(packet, len);
    bool has_records = wire_get16(packet + 6) > 0;
    if (!has_records && (packet[2] & DNS_TC >> 8) != 0)
        return answer_again(f, o); /* The remote response was too large or rate limited. */
    if ((ede == EDE_OTHER || ede == EDE_NOT_READY) && !forward_has_records(packet, len))
        return 0; /* The EDE indicates that the cluster has no instance to serve. */
    size_t n = has_records ? answer_theirs(f, w, r, &why, packet, len) : answer_ourselves(f, w, &why);
    if (n > 0)
        counter_add(&f->counters.rescued, 1);
    return n;
}

size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_failover *o = &f->failovers[w - f->waiters];
    while (!o->is_void && has_next(o)) {
        const struct forward_route *r = cluster(f, o, o->n_asked);
        struct forward_query q;
        struct forward_cached how;
        o->unheard |= (uint8_t)(1U << o->n_asked++);
        if (r == NULL || r->servers == 0 || !forward_query_move(&o->query, o->where.apex_len, &r->domain, &q))
            continue;
        forward_query_extend(&q); /* The cluster's EDE distinguishes "no instance" from "no record of this type". */
        size_t len = forward_cache_get(f->cache, &q, now_ms, f->scratch, sizeof(f->scratch), &how);
        size_t taken = len > 0 && !how.is_stale ? forward_failover_take(f, w, f->scratch, len) : 0;
        if (how.is_ending)
            forward_prefetch(f, &q, r, now_ms);
        if (taken > 0)
            return taken;
        if (len > 0 || how.failed != 0)
            continue;
        uint64_t rest_ms = forward_servers_rest_ms(f, r->servers, now_ms);
        if (rest_ms < FORGIVEN_MS && forward_servers_are_silent(f, r->servers, o->query.is_tcp)) {
            if (rest_ms >= PROBE_MS)
                forward_prefetch(f, &q, r, now_ms);
            continue;
        }
        w->flight = forward_flight_get(f, &q, r, w->share, now_ms);
        list_remove(&w->link);
        list_push(&w->flight->waiters, &w->link);
        return 0;
    }
    return o->is_void ? answer_again(f, o) : answer_nobody(f, w);
}
