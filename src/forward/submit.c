/* Accepts a client query. It is answered at once from the cache or a locally served zone, or else becomes a waiter. */
#include "forward/submit.h"

#include "base/must.h"
#include "dns/reverse.h"
#include "dns/wire.h"
#include "forward/chase.h"
#include "forward/failover.h"
#include "forward/inflight.h"
#include "forward/loop.h"

struct submission {
    const struct forward_request *req;
    struct parsed_query q;
    struct forward_query query;
    enum forward_fallback fallback;
    uint64_t now_ms;
};

static bool wants_cookie(const struct forward_request *req, const struct parsed_query *q)
{
    return (q->extras & QUERY_COOKIE) != 0 && req->address.cookies != NULL;
}

/* Returns the maximum response size in bytes, excluding the cookie option. */
static size_t response_limit(const struct forward_request *req, const struct parsed_query *q)
{
    size_t limit = req->is_tcp ? DNS_TCP_MAX : query_udp_limit(q);
    return (limit < req->cap ? limit : req->cap) - (wants_cookie(req, q) ? COOKIE_OPTION_LEN : 0);
}

static uint16_t response_flags(const struct submission *s)
{
    return (uint16_t)((s->q.flags & DNS_RD) | (s->req->has_no_ra ? 0 : DNS_RA));
}

static const struct forward_route *route_of(const struct forward *f, const struct forward_query *q)
{
    return forward_route_find(&f->o.table, q->bytes + DNS_HEADER_LEN, forward_query_name_len(q));
}

/* ── immediate responses ── */

static size_t respond_error(const struct forward_query *q, uint16_t rcode, int ede, uint8_t *out)
{
    return forward_write_status(q, &(struct forward_status){.rcode = rcode, .ede = ede}, out);
}

/* Responds to a query that must not or cannot be forwarded. Returns 0 for other queries. */
static size_t respond_unforwarded(struct forward *f, const struct forward_query *q, const struct forward_route *route,
                                  uint8_t *out, uint64_t now_ms)
{
    size_t at;
    bool is_root = forward_route_is_root(route), has_servers = forward_servers_of(f, q, route) != 0;
    const struct forward_local_zone *zone = is_root ? forward_local_find(q, &at) : NULL;
    if (is_root && route != NULL)
        forward_loop_probe(f, route->servers & forward_loops(f), now_ms);
    if (zone != NULL && ((zone->kind == LOCAL_LOOPBACK && at == 0) || !has_servers)) {
        counter_add(&f->counters.answered_locally, 1);
        return forward_write_local(q, zone, at, out);
    }
    if (has_servers)
        return 0;
    counter_add(&f->counters.refused, 1);
    return respond_error(q, DNS_REFUSED, EDE_NOT_AUTHORITATIVE, out);
}

/* Inlined into forward_submit, where it serves every cache hit. */
__attribute__((always_inline)) inline size_t forward_respond_now(struct forward *f, const struct forward_query *q,
                                                                 const struct forward_route *route, uint8_t *out,
                                                                 size_t limit, uint64_t now_ms)
{
    struct forward_cached cached;
    size_t len = forward_cache_get(f->cache, q, now_ms, out, limit, &cached);
    if (len == 0 && cached.failed_rcode != 0) {
        counter_add(&f->counters.servfail_cache_hits, 1);
        return respond_error(q, cached.failed_rcode, EDE_CACHED_ERROR, out);
    }
    if (len == 0)
        return respond_unforwarded(f, q, route != NULL ? route : route_of(f, q), out, now_ms);
    counter_add(cached.is_stale ? &f->counters.stale : &f->counters.cached, 1);
    if (cached.needs_prefetch)
        forward_prefetch(f, q, route != NULL ? route : route_of(f, q), now_ms);
    if (len > limit)
        return forward_write_status(q, &(struct forward_status){.flags = FORWARD_TRUNCATED, .ede = -1}, out);
    return len;
}

/* ── waiters ── */

static void waiter_init(struct forward_waiter *w, const struct submission *s)
{
    const struct forward_request *req = s->req;
    w->query = s->query;
    w->started_ms = s->now_ms;
    w->id = wire_get16(req->packet);
    w->flags = response_flags(s);
    w->may_recurse = req->may_recurse && (w->flags & DNS_RD) != 0;
    w->name_case = forward_case_save(&s->query, req->packet);
    w->limit = (uint16_t)response_limit(req, &s->q);
    w->wants_nsid = (s->q.extras & QUERY_NSID) != 0;
    w->has_cookie = wants_cookie(req, &s->q);
    if (w->has_cookie)
        cookie_write_option(&req->address, s->q.cookie, w->cookie);
    w->path = req->path;
    w->address_len = req->address.len;
    if (w->address_len > 0)
        memcpy(w->address, req->address.address, w->address_len);
    w->subnet_len = 0;
    if ((s->q.extras & QUERY_SUBNET) != 0 && query_subnet_is_valid(&s->q)) {
        w->subnet_len = (uint8_t)(4 + s->q.subnet_len);
        wire_put16(w->subnet, DNS_OPTION_SUBNET);
        wire_put16(w->subnet + 2, s->q.subnet_len);
        memcpy(w->subnet + 4, s->q.subnet, s->q.subnet_len);
    }
}

/* Decides whether local data backs a query below arpa. It does for an instance's address. It also does if a resolver
 * seems to route a private reverse zone here, where waiting for the upstream could be a deadlock: the query lacks RD,
 * or an upstream sends a query that is in flight. */
static enum forward_fallback fallback_of(const struct forward *f, const struct submission *s)
{
    if (f->callbacks.locate(f->callbacks.arg, s->q.exact, s->q.name_len) == PLACE_LOCAL)
        return FALLBACK_NONE;
    if (s->req->is_partial)
        return FALLBACK_AVAILABLE;
    const struct cookie_client *client = &s->req->address;
    size_t at;
    const struct forward_local_zone *zone = forward_local_find(&s->query, &at);
    if (zone == NULL || zone->kind != LOCAL_EMPTY || !forward_route_is_root(route_of(f, &s->query)))
        return FALLBACK_NONE;
    bool is_upstream = false;
    for (const struct forward_server *u = f->o.table.servers; u < f->o.table.servers + f->o.table.n_servers; u++)
        is_upstream |= client->len == (u->is_v6 ? 16 : 4) && /* A process on 127.0.0.53 sends from 127.0.0.1. */
                       memcmp(client->address, u->address, !u->is_v6 && u->address[0] == 127 ? 1 : client->len) == 0;
    if ((s->q.flags & DNS_RD) == 0)
        return is_upstream ? FALLBACK_ACTIVE : FALLBACK_AVAILABLE;
    return is_upstream && forward_inflight_find(f, &s->query) != NULL ? FALLBACK_AVAILABLE : FALLBACK_NONE;
}

/* Starts the work of a new waiter. `len` is the length of a partial response in the request's buffer, or 0. Returns as
 * forward_submit does. */
__attribute__((noinline)) static size_t waiter_start(struct forward *f, struct forward_waiter *w,
                                                     const struct submission *s, size_t len)
{
    const struct forward_request *req = s->req;
    uint8_t *response = NULL;
    waiter_init(w, s);
    if (req->failover != NULL) {
        forward_failover_begin(f, w, &s->query, req->failover);
    } else if (req->is_partial || s->fallback != FALLBACK_NONE) {
        forward_chase_begin(f, w, s->fallback);
    } else if (len > 0) {
        response = forward_chase_result(f, w, route_of(f, &s->query), req->packet, &len);
    } else {
        forward_waiter_join(f, w, &s->query, route_of(f, &s->query), s->now_ms);
        return 0;
    }
    if (response == NULL && (response = forward_chase_next(f, w, &len, s->now_ms)) == NULL)
        return 0;
    response = forward_waiter_adapt(f, w, response, &len);
    memmove(req->packet, response, len);
    forward_waiter_free(f, w);
    return len;
}

/* Responds when no waiter is available. SERVFAIL makes the client retry or use another server. */
static size_t respond_overloaded(struct forward *f, const struct submission *s)
{
    const struct forward_request *req = s->req;
    struct forward_local local = {
        .packet = req->packet, .len = req->len, .cap = response_limit(req, &s->q), .is_tcp = req->is_tcp};
    counter_add(&f->counters.overload_rejected, 1);
    size_t len =
        s->fallback != FALLBACK_NONE && req->is_partial ? f->callbacks.answer_locally(f->callbacks.arg, &local) : 0;
    return len > 0 ? len : respond_error(&s->query, DNS_SERVFAIL, -1, req->packet);
}

/* Responds without a waiter if possible. Returns the length, or 0. */
static size_t respond_directly(struct forward *f, struct submission *s)
{
    const struct forward_route *route = f->has_clusters ? route_of(f, &s->query) : NULL;
    if (forward_loop_is_probe(f, &s->q))
        return forward_loop_respond(f, &s->query, s->req->packet);
    if (route != NULL && route->is_cluster)
        s->query.bytes[2] &= (uint8_t) ~(DNS_RD >> 8);
    size_t len = forward_respond_now(f, &s->query, route, s->req->packet, response_limit(s->req, &s->q), s->now_ms);
    if (len > 0 && route != NULL) {
        forward_adapt_remote(f, route, s->req->packet, len);
        forward_set_flags(s->req->packet, response_flags(s));
    }
    return len;
}

/* Gives a response the ID and the letter case of `question`, which is the beginning of the client's packet. */
static void restore_question(const struct submission *s, const uint8_t *question)
{
    memcpy(s->req->packet, question, 2);
    memcpy(s->req->packet + DNS_HEADER_LEN, question + DNS_HEADER_LEN, s->q.name_len);
}

/* Recognises the usual response, whose first record answers the question, without parsing it. */
static bool is_complete(const struct parsed_query *q, const uint8_t *packet, size_t len)
{
    const uint8_t *first = packet + q->end;
    return len >= q->end + 4U && wire_get16(packet + 6) > 0 &&
           wire_get32(first) == ((0xc000U | DNS_HEADER_LEN) << 16 | q->type);
}

size_t forward_submit(struct forward *f, const struct forward_request *req, uint64_t now_ms, uint32_t *waiter)
{
    struct submission s; /* Too large to zero for every query. */
    uint8_t cookie[COOKIE_OPTION_LEN], question[DNS_HEADER_LEN + DNS_NAME_MAX];
    s.req = req;
    s.now_ms = now_ms;
    query_parse(&s.q, req->packet, req->len, req->cap);
    must(s.q.end != 0 && !s.q.is_malformed);
    counter_add(&f->counters.queries, 1);
    forward_query_make(&s.query, &s.q, req->packet, req->is_tcp);
    memcpy(question, req->packet, DNS_HEADER_LEN + (size_t)s.q.name_len);
    s.fallback = reverse_is_arpa(s.q.exact, s.q.name_len) ? fallback_of(f, &s) : FALLBACK_NONE;
    size_t len = req->failover == NULL && !req->is_partial && s.fallback == FALLBACK_NONE ? respond_directly(f, &s) : 0;
    restore_question(&s, question);
    if (len == 0 || (!is_complete(&s.q, req->packet, len) && forward_chase_inspect(f, &s.query, req->packet, len))) {
        struct forward_waiter *w = forward_waiter_new(f, (uint16_t)(req->client % FORWARD_BUCKETS));
        if (w != NULL) {
            *waiter = (uint32_t)(w - f->waiters);
            return waiter_start(f, w, &s, len);
        }
        len = respond_overloaded(f, &s);
        restore_question(&s, question);
        forward_set_flags(req->packet, response_flags(&s));
    }
    if ((s.q.extras & QUERY_NSID) != 0)
        len = forward_add_nsid(f, req->packet, len, response_limit(req, &s.q));
    if (!wants_cookie(req, &s.q))
        return len;
    cookie_write_option(&req->address, s.q.cookie, cookie);
    return forward_add_option(req->packet, len, req->cap, cookie, sizeof(cookie));
}
