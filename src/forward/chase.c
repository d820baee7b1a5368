/* Completes a response that no single source can give, because stub resolvers follow neither CNAMEs nor referrals. A
 * chase is a series of steps. Each step sends one name to the source that is responsible for it:
 *
 *     name ──► local data, failover, upstream or delegated server ──► response ─┬─ final: append it and reply
 *       ▲                                                                       ├─ CNAME to another source: append it
 *       └───────────────────────────────────────────────────────────────────────┴─ referral (delegation.c)
 *
 * Remote steps are ordinary forwarded queries, so they are cached and coalesced. The assembled response is never
 * cached, so local records are current and selected for this client. A loop, a failed step or the timeout ends the
 * chase with SERVFAIL. */
#include "forward/chase.h"

#include "dns/wire.h"
#include "forward/delegation.h"
#include "forward/failover.h"
#include "forward/inflight.h"
#include "forward/submit.h"

#define RESTARTS_MAX 12 /* Changes of source and referrals per chase. */

static struct forward_chase *chase_of(const struct forward *f, const struct forward_waiter *w)
{
    return &f->chases[w - f->waiters];
}

static enum forward_place locate(const struct forward *f, const struct dns_name *name)
{
    return f->callbacks.locate(f->callbacks.arg, name->wire, name->len);
}

/* ── reading a response ── */

struct walk {
    struct dns_name end; /* The last name that was reached. */
    uint16_t n_records;  /* Answer records that lead to `end`. */
    bool has_data;       /* The response has records for `end`. */
    bool is_partial;     /* Another source is responsible for `end`. */
};

/* Follows the CNAMEs of a response from `route`, which is NULL for local data. An upstream is trusted for all names but
 * the local ones, and a delegated server only for those below `cut`. */
static struct walk read_chain(const struct forward *f, const struct forward_route *route, const struct dns_name *cut,
                              const uint8_t *packet, size_t len)
{
    struct walk c = {0};
    struct dns_name target;
    struct dns_records r = {.packet = packet, .len = len};
    r.at = dns_read_name(packet, len, DNS_HEADER_LEN, &c.end) + 4;
    dns_name_fold_exact(&c.end);
    uint16_t type = wire_get16(packet + r.at - 4);
    while (!c.has_data && dns_records_next(&r) && r.section == DNS_SECTION_ANSWER) {
        if (!dns_name_is_equal(&r.owner, &c.end)) {
            c.n_records += r.type == DNS_RRSIG && r.n == c.n_records + 1U && r.n > 1; /* It signs the last CNAME. */
        } else if (c.is_partial) {
            break;
        } else if (r.type == type || type == DNS_ANY) {
            c.has_data = true;
        } else if (r.type == DNS_CNAME && dns_records_target(&r, &target)) {
            c.end = target;
            c.n_records = (uint16_t)r.n;
            c.is_partial =
                cut != NULL ? !dns_name_is_under(&target, cut) : route != NULL && locate(f, &target) == PLACE_LOCAL;
        }
    }
    bool is_nodata = (packet[3] & DNS_RCODE_MASK) == DNS_NOERROR && r.section == DNS_SECTION_AUTHORITY &&
                     r.type == DNS_SOA && dns_name_is_under(&c.end, &r.owner);
    if (c.n_records > 0 && !c.has_data && !is_nodata && !c.is_partial && !forward_is_truncated(packet)) {
        const struct forward_route *next = forward_route_find(&f->o.table, c.end.wire, c.end.len);
        /* A delegated server may stop at a target in another of its zones. */
        c.is_partial =
            cut != NULL || (locate(f, &c.end) != PLACE_LOCAL && next != NULL && next != route && next->servers != 0);
    }
    return c;
}

/* NXDOMAIN for an ancestor of a local domain would deny the whole domain (RFC 8020). A client that validates the denial
 * itself receives it unchanged, because the proof would not match NODATA. */
static void protect_ancestor(const struct forward *f, const struct forward_query *q, uint8_t *packet)
{
    bool has_proof = (q->bytes[3] & DNS_CD) != 0 && wire_get16(packet + 8) > 1;
    if (!has_proof &&
        f->callbacks.locate(f->callbacks.arg, q->bytes + DNS_HEADER_LEN, forward_query_name_len(q)) == PLACE_ANCESTOR)
        packet[3] &= (uint8_t) ~(DNS_RCODE_MASK | DNS_AD);
}

bool forward_chase_inspect(const struct forward *f, const struct forward_query *q, uint8_t *packet, size_t len)
{
    if (wire_get16(packet + 6) == 0) {
        if ((packet[3] & DNS_RCODE_MASK) == DNS_NXDOMAIN)
            protect_ancestor(f, q, packet);
        return false;
    }
    const uint8_t *name = q->bytes + DNS_HEADER_LEN;
    bool is_local = f->callbacks.locate(f->callbacks.arg, name, forward_query_name_len(q)) == PLACE_LOCAL;
    return read_chain(f, is_local ? NULL : forward_route_find(&f->o.table, name, forward_query_name_len(q)), NULL,
                      packet, len)
        .is_partial;
}

/* Removing single records would move the targets of compression pointers. The section is optional (RFC 2181 section
 * 9). */
size_t forward_strip_additional(const struct forward *f, uint8_t *packet, size_t len, size_t at)
{
    struct dns_records r = {.packet = packet, .len = len, .at = at};
    size_t opt_at = 0, opt_len = 0;
    bool has_local = false;
    while (wire_get16(packet + 10) > 0 && dns_records_next(&r)) {
        if (r.section != DNS_SECTION_ADDITIONAL) {
            at = r.at;
        } else if (r.type == DNS_OPT) {
            opt_len = DNS_OPT_LEN + (size_t)r.rdata_len;
            opt_at = r.at - opt_len;
        } else {
            has_local |= locate(f, &r.owner) == PLACE_LOCAL;
        }
    }
    if (!has_local)
        return len;
    memmove(packet + at, packet + opt_at, opt_len);
    wire_put16(packet + 10, opt_len > 0);
    return at + opt_len;
}

/* ── choosing the next step ── */

static void set_step(struct forward_chase *c, const struct forward_waiter *w, const struct dns_name *name,
                     uint16_t type)
{
    (void)forward_query_rename(&w->query, forward_query_name_len(&w->query), name, &c->step); /* A whole name fits. */
    wire_put16(c->step.bytes + c->step.end - 4, type);
}

static void rewind_chase(struct forward_chase *c, const struct forward_waiter *w, enum forward_fallback fallback)
{
    c->step = w->query;
    c->fallback = fallback;
    c->n_restarts = 0;
    c->zone.cut.len = 0;
    c->is_finding_servers = false;
    c->prefix = (struct forward_prefix){.len = w->query.end, .name_at = DNS_HEADER_LEN};
    memcpy(c->bytes, w->query.bytes, w->query.end);
}

void forward_chase_begin(struct forward *f, struct forward_waiter *w, enum forward_fallback fallback)
{
    struct forward_chase *c = chase_of(f, w);
    counter_add(&f->counters.chased, 1);
    w->is_chase = true;
    c->deadline_ms = w->started_ms + (fallback == FALLBACK_AVAILABLE ? FORWARD_OPTIONAL_MS : f->o.timeout_ms);
    wheel_entry_init(&c->timer);
    rewind_chase(c, w, fallback);
}

/* Looks up the next name server that has no glue. After the last one, returns to the delegated name. */
static void find_next_server(struct forward_chase *c, const struct forward_waiter *w)
{
    struct forward_referral *r = &c->referral;
    c->is_finding_servers = r->n_names > 0;
    if (c->is_finding_servers) {
        c->zone.cut.len = 0;
        set_step(c, w, &r->names[--r->n_names], DNS_A);
    } else {
        c->zone = r->zone;
        set_step(c, w, &c->delegated_name, forward_query_type(&w->query));
    }
}

/* Moves on to the end of `chain`, using `referral` unless it is NULL. Returns false if a limit is exceeded. */
static bool follow(struct forward_chase *c, const struct forward_waiter *w, const struct walk *chain,
                   const struct forward_referral *referral, const uint8_t *packet, size_t len)
{
    if (c->n_restarts++ >= RESTARTS_MAX ||
        (!c->is_finding_servers &&
         !forward_append_chain(&c->prefix, chain->n_records, packet, len, c->bytes, sizeof(c->bytes))))
        return false;
    set_step(c, w, &chain->end, forward_query_type(&c->step));
    if (referral == NULL) {
        c->zone.cut.len = 0;
    } else if (c->is_finding_servers) { /* Lookups of name servers do not nest, so only the glue is used. */
        c->zone = referral->zone;
    } else {
        c->referral = *referral;
        c->delegated_name = chain->end;
        find_next_server(c, w);
    }
    return true;
}

/* Writes the client's response, which ends with `packet`, to f->joined. Returns its length. */
static size_t finish(struct forward *f, const struct forward_waiter *w, bool has_failed, const uint8_t *packet,
                     size_t len)
{
    const struct forward_chase *c = chase_of(f, w);
    struct forward_status status = {.rcode = DNS_SERVFAIL, .ede = forward_ede(packet, len, FORWARD_ANY_EDE)};
    if (!has_failed && c->prefix.len == w->query.end) {
        memcpy(f->joined, packet, len);
        if (c->zone.cut.len != 0) /* Only the delegated server is authoritative. */
            f->joined[2] &= (uint8_t) ~(DNS_AA >> 8);
        return len;
    }
    memcpy(f->joined, c->bytes, c->prefix.len);
    size_t n = has_failed ? 0 : forward_append_final(&c->prefix, w->query.is_tcp, packet, len, f->joined, w->limit);
    if (n == 0 && !has_failed && !w->query.is_tcp)
        status = (struct forward_status){.flags = FORWARD_TRUNCATED, .ede = -1};
    return n > 0 ? n : forward_write_status(&w->query, &status, f->joined);
}

/* Consumes the response of the current step. Returns the result of finish, or 0 if another step follows. */
static size_t advance(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                      const uint8_t *packet, size_t len)
{
    struct forward_chase *c = chase_of(f, w);
    struct forward_referral referral;
    uint16_t rcode = packet[3] & DNS_RCODE_MASK;
    if (rcode == DNS_FORMERR && route != NULL &&
        c->step.len > c->step.end) { /* Retry without EDNS (RFC 6891 section 7). */
        c->step.len = c->step.end;
        wire_put16(c->step.bytes + 10, 0);
        return 0;
    }
    const struct dns_name *cut = c->zone.cut.len != 0 ? &c->zone.cut : NULL;
    struct walk chain = read_chain(f, route, cut, packet, len);
    bool is_referral = !chain.is_partial && !chain.has_data && (route == NULL || cut != NULL) &&
                       forward_referral_read(&referral, &chain.end, packet, len, c->step.end);
    bool must_follow = w->may_recurse && (chain.is_partial || is_referral);
    if (must_follow && follow(c, w, &chain, is_referral ? &referral : NULL, packet, len))
        return 0;
    bool has_failed = must_follow || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN && route != NULL);
    if (c->is_finding_servers) {
        if (chain.has_data)
            forward_zone_add_addresses(&c->referral.zone, &chain.end, packet, len, c->step.end);
        if (!chain.has_data && !has_failed && rcode == DNS_NOERROR && forward_query_type(&c->step) == DNS_A)
            set_step(c, w, &chain.end, DNS_AAAA);
        else
            find_next_server(c, w);
        return 0;
    }
    if (c->fallback == FALLBACK_AVAILABLE && (has_failed || !(chain.has_data || forward_is_truncated(packet)))) {
        c->deadline_ms += f->o.timeout_ms;
        rewind_chase(c, w, FALLBACK_ACTIVE);
        return 0;
    }
    return finish(f, w, has_failed, packet, len);
}

uint8_t *forward_chase_result(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                              uint8_t *packet, size_t *len)
{
    route = w->is_failover ? NULL : route;
    w->is_failover = false;
    if (!w->is_chase) {
        if (!forward_chase_inspect(f, &w->query, packet, *len) || !w->may_recurse)
            return packet;
        forward_chase_begin(f, w, FALLBACK_NONE);
    }
    *len = advance(f, w, route, packet, *len);
    return *len > 0 ? f->joined : NULL;
}

/* ── running a step: each function returns the length of a response in f->copy, or 0 if the waiter must wait ── */

static size_t step_failed(struct forward *f, const struct forward_chase *c)
{
    const struct forward_status status = {.rcode = DNS_SERVFAIL, .ede = EDE_NO_REACHABLE_AUTHORITY};
    return forward_write_status(&c->step, &status, f->copy);
}

static size_t step_local(struct forward *f, struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_chase *c = chase_of(f, w);
    struct forward_local local = forward_local_query(f, w, &c->step);
    /* Leave room for the chain, so that the service's own policy applies to records that do not fit. */
    local.cap = w->limit;
    if (!c->is_finding_servers && c->prefix.len + (local.len - c->step.end) <= w->limit)
        local.cap -= c->prefix.len > c->step.end ? (size_t)c->prefix.len - c->step.end : 0;
    size_t at, len = f->callbacks.answer_locally(f->callbacks.arg, &local);
    if (local.failover.clusters[0] != 0) {
        forward_failover_begin(f, w, &c->step, &local.failover);
        return forward_failover_next(f, w, now_ms);
    }
    if (len > 0 && (f->copy[3] & DNS_RCODE_MASK) != DNS_REFUSED)
        return len;
    const struct forward_local_zone *zone = forward_local_find(&c->step, &at); /* No instance has the address. */
    return zone != NULL ? forward_write_local(&c->step, zone, at, f->copy) : step_failed(f, c);
}

static size_t step(struct forward *f, struct forward_waiter *w, const struct forward_route **route, uint64_t now_ms)
{
    struct forward_chase *c = chase_of(f, w);
    const uint8_t *name = c->step.bytes + DNS_HEADER_LEN;
    size_t name_len = forward_query_name_len(&c->step);
    bool is_delegated = c->zone.cut.len != 0;
    c->step.bytes[2] = (uint8_t)((w->flags & DNS_RD) >> 8);
    if (!is_delegated &&
        (c->fallback == FALLBACK_ACTIVE || f->callbacks.locate(f->callbacks.arg, name, name_len) == PLACE_LOCAL))
        return step_local(f, w, now_ms);
    *route = is_delegated ? forward_zone_route(f, &c->zone) : forward_route_find(&f->o.table, name, name_len);
    if (*route == NULL || now_ms >= c->deadline_ms)
        return step_failed(f, c);
    if (is_delegated || (*route)->is_cluster) /* Without RD, the query cannot come back to this server. */
        c->step.bytes[2] = 0;
    size_t len = forward_respond_now(f, &c->step, *route, f->copy, sizeof(f->copy), now_ms);
    if (len > 0)
        forward_adapt_remote(f, *route, f->copy, len);
    else
        forward_waiter_join(f, w, &c->step, *route, now_ms);
    return len;
}

static void arm_timer(struct forward *f, const struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_chase *c = chase_of(f, w);
    uint64_t at_ms = c->deadline_ms;
    if (c->is_finding_servers && c->referral.zone.n_servers + c->referral.n_names > 0)
        at_ms = now_ms + FORWARD_OPTIONAL_MS;
    wheel_arm(&f->chase_wheel, &c->timer, at_ms < c->deadline_ms ? at_ms : c->deadline_ms);
}

uint8_t *forward_chase_next(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms)
{
    uint8_t *response = NULL;
    do {
        const struct forward_route *route = NULL;
        *len = w->is_failover ? forward_failover_next(f, w, now_ms) : step(f, w, &route, now_ms);
        if (*len == 0)
            break;
        response = forward_chase_result(f, w, route, f->copy, len);
    } while (response == NULL);
    if (response == NULL && w->is_chase)
        arm_timer(f, w, now_ms);
    return response;
}

uint8_t *forward_chase_timeout(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms)
{
    uint8_t *response = NULL;
    if (w->inflight != NULL || now_ms >= chase_of(f, w)->deadline_ms) {
        forward_waiter_leave(f, w, true);
        *len = step_failed(f, chase_of(f, w));
        response = forward_chase_result(f, w, NULL, f->copy, len);
    }
    return response != NULL ? response : forward_chase_next(f, w, len, now_ms);
}
