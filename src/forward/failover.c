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
#include "forward/failover.h"

#include <stdio.h>
#include <string.h>

#include "dns/wire.h"
#include "forward/inflight.h"
#include "forward/upstream.h"

#define PROBE_MS     1000  /* Minimum interval between background queries to an unresponsive cluster. */
#define SKIP_MS      30000 /* A cluster not queried for this long may have recovered and is no longer skipped. */
#define REASON_FIXED 6     /* Bytes of an EDE option before its text: option code, length and info code. */
#define REASON_MAX   300   /* Maximum size of the EDE option, enough for several cluster names. */

static const struct forward_route *cluster_route(const struct forward *f, const struct forward_failover *o, size_t i)
{
    for (size_t k = 0; k < f->o.table.n_routes; k++)
        if (f->o.table.routes[k].number == o->targets.clusters[i] && f->o.table.routes[k].is_cluster)
            return &f->o.table.routes[k];
    return NULL;
}

static bool has_next(const struct forward_failover *o)
{
    return o->n_tried < FAILOVER_MAX && o->targets.clusters[o->n_tried] != 0;
}

/* Formats the route's domain without the final dot, such as "dc2.service.local". */
static char *domain_text(const struct forward_route *r, char out[DNS_NAME_TEXT_MAX])
{
    dns_name_text(r->domain.wire, out);
    out[strlen(out) - 1] = '\0';
    return out;
}

struct failover_ede { /* An Extended DNS Error option in wire format. */
    size_t len;
    uint8_t bytes[REASON_MAX];
};

static void reason_add(struct failover_ede *r, const char *prefix, const char *text, const char *suffix)
{
    size_t space = sizeof(r->bytes) - r->len;
    int n = snprintf((char *)r->bytes + r->len, space, "%s%s%s", prefix, text, suffix);
    if ((size_t)n >= space)
        return; /* Omit text that does not fit. */
    r->len += (size_t)n;
    wire_put16(r->bytes + 2, (uint16_t)(r->len - 4));
}

static void reason_begin(struct failover_ede *r, const char *text)
{
    r->len = REASON_FIXED;
    wire_put16(r->bytes, DNS_OPTION_EDE);
    wire_put16(r->bytes + 4, EDE_OTHER);
    reason_add(r, text, "", "");
}

/* Writes a response that makes the client retry after a transient condition: TC over UDP, or SERVFAIL over TCP. */
static size_t respond_retry(struct forward *f, const struct forward_failover *o)
{
    struct forward_status status = {.flags = FORWARD_TRUNCATED, .ede = -1};
    if (o->query.is_tcp)
        status = (struct forward_status){.rcode = DNS_SERVFAIL, .ede = EDE_NOT_READY};
    return forward_write_status(&o->query, &status, f->copy);
}

/* Writes the local response to f->copy. Returns its length, or 0 if a reload has just made the name remote. */
static size_t query_without_failover(struct forward *f, const struct forward_waiter *w, const struct forward_query *q)
{
    struct forward_local local = forward_local_query(f, w, q);
    f->copy[2] &= (uint8_t) ~(DNS_RD >> 8);
    return f->callbacks.answer_locally(f->callbacks.arg, &local);
}

/* Returns true if the remote cluster does not know the service and has answered from a wildcard. A wildcard that
 * applies here too, such as "* CNAME ingress", is only an alias of the service. */
static bool is_remote_wildcard(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len)
{
    if (forward_ede(packet, len, EDE_SYNTHESIZED) < 0)
        return false;
    if (!forward_has_records(packet, len))
        return true;
    struct forward_query q = f->failovers[w - f->waiters].query;
    forward_query_add_opt(&q);
    size_t local_len = query_without_failover(f, w, &q);
    return local_len == 0 || forward_ede(f->copy, local_len, EDE_SYNTHESIZED) < 0;
}

/* Responds from local data. The response is normally empty, but an instance may have registered meanwhile.
 * NXDOMAIN becomes NOERROR if another cluster knows the name, because resolvers would
 * apply NXDOMAIN to all record types. */
static size_t respond_locally(struct forward *f, const struct forward_waiter *w, const struct failover_ede *reason)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    size_t len = query_without_failover(f, w, &o->query);
    if (len == 0)
        return respond_retry(f, o);
    if (o->name_exists && (f->copy[3] & DNS_RCODE_MASK) == DNS_NXDOMAIN)
        f->copy[3] &= (uint8_t)~DNS_RCODE_MASK;
    bool has_instances = wire_get16(f->copy + 6) > 0 && forward_ede(f->copy, len, FORWARD_ANY_EDE) < 0;
    if (has_instances || len > w->limit)
        return len;
    return forward_add_option(f->copy, len, w->limit, reason->bytes, reason->len);
}

static size_t respond_no_instances(struct forward *f, const struct forward_waiter *w)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    struct failover_ede reason;
    char name[DNS_NAME_TEXT_MAX];
    reason_begin(&reason, "failover found no instance in:");
    for (size_t i = 0; i < o->n_tried; i++) {
        const struct forward_route *r = cluster_route(f, o, i);
        if (r != NULL)
            reason_add(&reason, " ", domain_text(r, name), (o->unanswered >> i & 1) != 0 ? " (no response)" : "");
    }
    return respond_locally(f, w, &reason);
}

/* Rewrites a remote cluster's response for the original query name. If space is short, the EDE takes precedence over
 * additional addresses, which the client can query separately. */
static size_t respond_remote(struct forward *f, const struct forward_waiter *w, const struct forward_route *r,
                             const struct failover_ede *reason, const uint8_t *packet, size_t len)
{
    const struct forward_failover *o = &f->failovers[w - f->waiters];
    struct forward_query remote;
    struct dns_name from, to;
    if (!forward_query_rename(&o->query, o->targets.apex_len, &r->domain, &remote))
        return 0;
    from.len = forward_query_name_len(&remote);
    to.len = forward_query_name_len(&o->query);
    memcpy(from.wire, remote.bytes + DNS_HEADER_LEN, from.len);
    memcpy(to.wire, o->query.bytes + DNS_HEADER_LEN, to.len);
    bool has_opt = o->query.len > o->query.end;
    const struct forward_renaming renaming = {.from = &from,
                                              .to = &to,
                                              .is_exact = true,
                                              .ttl_max_s = o->targets.ttl_s,
                                              .is_tcp = o->query.is_tcp,
                                              .has_no_opt = !has_opt};
    size_t n = forward_rename(&renaming, packet, len, f->copy, w->limit - (has_opt ? reason->len : 0));
    if (n > 0 && (f->copy[2] & DNS_TC >> 8) != 0)
        n = forward_rename(&renaming, packet, len, f->copy, w->limit);
    if (n == 0)
        return 0;
    f->copy[2] |= DNS_AA >> 8; /* The name is in a local zone, so the response is authoritative. */
    forward_rename_rotate(f->copy, n, f->callbacks.random(f->callbacks.arg));
    return forward_add_option(f->copy, n, w->limit, reason->bytes, reason->len);
}

size_t forward_failover_result(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len)
{
    struct forward_failover *o = &f->failovers[w - f->waiters];
    const struct forward_route *r = cluster_route(f, o, o->n_tried - 1U);
    uint16_t rcode = packet[3] & DNS_RCODE_MASK;
    struct failover_ede reason;
    char name[DNS_NAME_TEXT_MAX];
    if (o->is_outdated || r == NULL || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN))
        return 0;
    o->unanswered &= (uint8_t) ~(1U << (o->n_tried - 1U));
    if (rcode == DNS_NXDOMAIN || is_remote_wildcard(f, w, packet, len))
        return 0;
    o->name_exists = true;
    reason_begin(&reason, "no local instance: failover to ");
    reason_add(&reason, "", domain_text(r, name), "");
    int ede = forward_ede(packet, len, FORWARD_ANY_EDE);
    bool has_records = wire_get16(packet + 6) > 0;
    if (!has_records && (packet[2] & DNS_TC >> 8) != 0)
        return respond_retry(f, o); /* The remote response was too large or rate limited. */
    if ((ede == EDE_OTHER || ede == EDE_NOT_READY) && !forward_has_records(packet, len))
        return 0; /* The EDE indicates that the cluster has no instance to serve. */
    size_t n = has_records ? respond_remote(f, w, r, &reason, packet, len) : respond_locally(f, w, &reason);
    if (n > 0)
        counter_add(&f->counters.failover_succeeded, 1);
    return n;
}

void forward_failover_begin(struct forward *f, struct forward_waiter *w, const struct forward_query *q,
                            const void *targets)
{
    struct forward_failover *o = &f->failovers[w - f->waiters];
    counter_add(&f->counters.failovers, 1);
    *o = (struct forward_failover){.query = *q};
    memcpy(&o->targets, targets, sizeof(o->targets));
    w->is_failover = true;
}

size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_failover *o = &f->failovers[w - f->waiters];
    while (!o->is_outdated && has_next(o)) {
        const struct forward_route *r = cluster_route(f, o, o->n_tried);
        struct forward_query q;
        struct forward_cached cached;
        o->unanswered |= (uint8_t)(1U << o->n_tried++);
        if (r == NULL || r->servers == 0 || !forward_query_rename(&o->query, o->targets.apex_len, &r->domain, &q))
            continue;
        forward_query_add_opt(&q); /* The cluster's EDE distinguishes "no instance" from "no record of this type". */
        size_t len = forward_cache_get(f->cache, &q, now_ms, f->scratch, sizeof(f->scratch), &cached);
        size_t response_len = len > 0 && !cached.is_stale ? forward_failover_result(f, w, f->scratch, len) : 0;
        if (cached.needs_prefetch)
            forward_prefetch(f, &q, r, now_ms);
        if (response_len > 0)
            return response_len;
        if (len > 0 || cached.failed_rcode != 0)
            continue;
        uint64_t idle_ms = forward_servers_idle_ms(f, r->servers, now_ms);
        if (idle_ms < SKIP_MS && forward_servers_are_down(f, r->servers, o->query.is_tcp)) {
            if (idle_ms >= PROBE_MS)
                forward_prefetch(f, &q, r, now_ms);
            continue;
        }
        forward_waiter_join(f, w, &q, r, now_ms);
        return 0;
    }
    return o->is_outdated ? respond_retry(f, o) : respond_no_instances(f, w);
}
