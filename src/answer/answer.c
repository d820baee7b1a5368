/* Turns a batch of queries into responses in place. For an ordinary query: parse it, find the node of its name, select
 * the RRset, and write the header and OPT. answer_special handles errors and unusual queries.
 *
 * With a million names, lookups miss the CPU cache, and each step depends on the previous one. The whole batch
 * therefore goes through each step together, and each step prefetches the memory for the next:
 *
 *     parse    queries, hashes             prefetches the table slots
 *     find     slots                       prefetches the nodes
 *     match    nodes, names                prefetches the templates and rotation positions
 *     select   RRset and rotation index    prefetches the records, a few responses ahead of the last step
 *     write    responses
 *
 * Packets are untrusted, so only the fields that question_read has validated are used. A response never exceeds its
 * size limit: space for OPT is reserved first, and records or an EDE that do not fit are omitted. */
#include "answer/answer.h"

#include <string.h>

#include "answer/response_regions.h"
#include "base/counter.h"
#include "base/hash.h"
#include "base/must.h"
#include "dns/name.h"
#include "dns/wire.h"

#define KEEPALIVE_LEN 6  /* Size of the TCP keepalive option: code, length and timeout. */
#define TSIG_FIXED    16 /* TSIG RDATA bytes after the algorithm name, with empty MAC and Other Data. */
#define AHEAD         4  /* Responses prefetched ahead of writing; 4 x 20 cache lines fit in the L1 cache. */

static const uint8_t ede_prohibited[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_PROHIBITED};
static const uint8_t ede_not_ready[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_NOT_READY};
static const uint8_t ede_stale[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_STALE};
static const uint8_t ede_not_ours[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_NOT_AUTHORITATIVE};

/* ── response header and OPT record ── */

static size_t reply_limit(const struct question *q, bool is_tcp, size_t cap)
{
    size_t limit = is_tcp ? DNS_TCP_MAX : question_udp_limit(q);
    return limit < cap ? limit : cap;
}

static bool has_keepalive(const struct response *y)
{
    return (y->q->extras & QUESTION_KEEPALIVE) != 0 && y->rq->is_tcp && y->rq->tcp_keepalive != 0;
}

static bool has_cookie(const struct response *y)
{
    return (y->q->extras & QUESTION_COOKIE) != 0;
}

static size_t subnet_option_len(const struct question *q)
{
    return (q->extras & QUESTION_SUBNET) != 0 ? 4U + q->subnet_len : 0;
}

/* Returns the total size of the EDNS options that must not be omitted from the response. */
__attribute__((noinline)) static size_t options_len(const struct response *y)
{
    return (has_cookie(y) ? COOKIE_OPTION_LEN : 0) + (has_keepalive(y) ? KEEPALIVE_LEN : 0) + subnet_option_len(y->q);
}

/* Resets the write position, size limits, record counts and flags for a new response. */
static inline void reply_begin(struct response *y, size_t cap)
{
    const struct question *q = y->q;
    y->at = y->packet + (q->end != 0 ? q->end : DNS_HEADER_LEN);
    y->limit = y->packet + reply_limit(q, y->rq->is_tcp, cap);
    y->end = y->limit - (q->has_opt ? DNS_OPT_LEN + (q->extras != 0 ? options_len(y) : 0) : 0);
    if (y->end < y->at) /* The caller's buffer is smaller than the documented minimum. */
        y->end = y->at;
    y->is_cold = false;
    y->n_answers = y->n_authority = y->n_extra = 0;
    y->flags = 0;
    y->rcode = DNS_NOERROR;
    y->ede = NULL;
    y->ede_len = 0;
}

static void put_ede(struct response *y, const uint8_t *ede, size_t len)
{
    if ((size_t)(y->limit - y->at) < len)
        return;
    memcpy(y->at, ede, len);
    y->at += len;
}

static void put_subnet(struct response *y)
{
    const struct question *q = y->q;
    size_t len = subnet_option_len(q);
    if (len == 0 || (size_t)(y->limit - y->at) < len)
        return;
    wire_put16(y->at, DNS_OPTION_SUBNET);
    wire_put16(y->at + 2, q->subnet_len);
    memcpy(y->at + 4, q->subnet, q->subnet_len);
    y->at += len;
}

/* Appends the EDNS options to the OPT record that was just written, and updates its RDLENGTH. */
__attribute__((noinline)) static void put_options(struct response *y)
{
    uint8_t *options = y->at;
    if (has_cookie(y) && (size_t)(y->limit - y->at) >= COOKIE_OPTION_LEN) {
        cookie_write_option(&y->item->client, y->q->cookie, y->at);
        y->at += COOKIE_OPTION_LEN;
    }
    if (has_keepalive(y) && (size_t)(y->limit - y->at) >= KEEPALIVE_LEN) {
        wire_put16(y->at, DNS_OPTION_KEEPALIVE);
        wire_put16(y->at + 2, 2);
        wire_put16(y->at + 4, y->rq->tcp_keepalive);
        y->at += KEEPALIVE_LEN;
    }
    put_subnet(y);
    if (y->ede != NULL)
        put_ede(y, y->ede, y->ede_len);
    if ((y->q->extras & QUESTION_STALE) != 0 && (y->flags & DNS_AA) != 0)
        put_ede(y, ede_stale, sizeof(ede_stale));
    wire_put16(options - 2, (uint16_t)(y->at - options));
}

static inline void put_opt(struct response *y)
{
    static const uint8_t plain[DNS_OPT_LEN] = {0, 0, DNS_OPT, DNS_UDP_MAX >> 8, DNS_UDP_MAX & 0xff};
    uint8_t *opt = y->at;
    if ((size_t)(y->limit - opt) < DNS_OPT_LEN)
        return;
    memcpy(opt, plain, sizeof(plain));
    opt[5] = (uint8_t)(y->rcode >> 4);
    opt[7] = (uint8_t)(y->q->is_do << 7); /* Echo the query's DNSSEC OK (DO) bit. */
    y->at += DNS_OPT_LEN;
    y->n_extra++;
    if (y->ede != NULL || y->q->extras != 0)
        put_options(y);
}

static inline size_t reply_finish(struct response *y)
{
    const struct question *q = y->q;
    uint8_t *packet = y->packet; /* A local copy, so that the compiler does not reload it after each write. */
    if (q->has_opt)
        put_opt(y);
    uint16_t copied = q->flags & (DNS_OPCODE_MASK | DNS_RD | DNS_CD);
    wire_put16(packet + 2, (uint16_t)(DNS_QR | copied | y->flags | y->ra | (y->rcode & DNS_RCODE_MASK)));
    wire_put16(packet + 4, q->end != 0);
    wire_put16(packet + 6, y->n_answers);
    wire_put16(packet + 8, y->n_authority);
    wire_put16(packet + 10, y->n_extra);
    return (size_t)(y->at - packet);
}

/* ── query handling ── */

/* The server has no TSIG keys, so a signed query gets NOTAUTH and an unsigned TSIG record with error BADKEY (RFC 8945
 * section 5.2.1). TSIG must be the last record, so OPT is written first. */
static size_t answer_tsig(struct response *y)
{
    uint8_t record[2 * DNS_NAME_MAX + DNS_RR_FIXED + TSIG_FIXED];
    const uint8_t *query = y->packet + y->q->tsig_at;
    size_t name_len = dns_name_len(query, y->q->tsig_len);
    const uint8_t *rdata = query + name_len + DNS_RR_FIXED;
    size_t algorithm_len = dns_name_len(rdata, y->q->tsig_len - name_len - DNS_RR_FIXED);
    struct wire_writer w = wire_writer(record, sizeof(record));
    wire_write(&w, query, name_len);
    wire_write_u16(&w, DNS_TSIG);
    wire_write_u16(&w, DNS_ANY_CLASS);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, (uint16_t)(algorithm_len + TSIG_FIXED));
    wire_write(&w, rdata, algorithm_len + 8); /* Algorithm Name, Time Signed and Fudge fields */
    wire_write_u16(&w, 0);                    /* MAC Size field */
    wire_write(&w, y->packet, 2);             /* Original ID field */
    wire_write_u16(&w, DNS_BADKEY);
    wire_write_u16(&w, 0); /* Other Len field */
    must(!w.failed);
    size_t len = (size_t)(w.at - record);
    y->rcode = DNS_NOTAUTH;
    if (y->q->has_opt)
        put_opt(y);
    y->q->has_opt = false;
    if ((size_t)(y->limit - y->at) >= len) {
        memcpy(y->at, record, len);
        y->at += len;
        y->n_extra++;
    }
    return reply_finish(y);
}

static void refuse(struct response *y, uint16_t rcode, const uint8_t *ede, uint8_t len)
{
    y->rcode = rcode;
    y->ede = ede;
    y->ede_len = len;
}

/* Sets SERVFAIL. This rcode is rare, so it is counted here instead of once per batch. */
static void fail(struct response *y, const uint8_t *ede, uint8_t len)
{
    refuse(y, DNS_SERVFAIL, ede, len);
    counter_add(&y->reader->counters.servfail, 1);
}

/* Marks the query for forwarding by the caller. Returns 0 as the response length. */
static size_t leave(struct response *y, struct answer_item *item)
{
    item->outside = item->len;
    item->is_ra = y->ra != 0;
    return 0;
}

/* Handles a query that cannot be answered yet: fails over to remote clusters, or requests a template build. */
__attribute__((noinline, cold)) static size_t answer_later(struct response *y, struct answer_item *item)
{
    const struct question *q = y->q;
    if (item->elsewhere != NULL) {
        item->len = question_write(q, y->packet, item->cap); /* A CNAME may have overwritten OPT. */
        return leave(y, item);
    }
    if (y->rq->round >= ANSWER_ROUNDS) {
        reply_begin(y, item->cap);
        fail(y, NULL, 0);
        return reply_finish(y);
    }
    uint8_t region = y->world->regions != NULL ? reply_region(y->world->regions, item, y->q) : 0;
    item->is_wanted = want_post(&y->reader->wants, q->exact, q->name_len, region);
    item->again = question_write(q, y->packet, item->cap);
    return 0;
}

/* Forwards or refuses an out-of-zone query. Names in a remote cluster's subdomain are forwarded for every client. */
__attribute__((noinline)) static size_t answer_outside(struct response *y, struct answer_item *item)
{
    if (item->for_outside == OUTSIDE_IS_FORWARDED || world_is_of_cluster(y->world, y->q->exact, y->q->name_len))
        return leave(y, item);
    if (item->for_outside == OUTSIDE_IS_PROHIBITED)
        refuse(y, DNS_REFUSED, ede_prohibited, sizeof(ede_prohibited));
    else
        refuse(y, DNS_REFUSED, ede_not_ours, sizeof(ede_not_ours));
    return reply_finish(y);
}

/* Handles a reverse lookup. PTR names are built on demand, so the name may exist although it has no node. */
__attribute__((noinline)) static size_t answer_address(struct response *y, struct answer_item *item)
{
    return reply_is_unasked(y, NULL) ? answer_later(y, item) : answer_outside(y, item);
}

/* Handles a query whose name is not in the name table. */
static size_t answer_nobody(struct response *y, struct answer_item *item)
{
    const struct question *q = y->q;
    const struct world_domain *d = world_domain_of(y->world, q->exact, q->name_len);
    if (d == NULL)
        return reverse_is_near(q->exact, q->name_len) ? answer_address(y, item) : answer_outside(y, item);
    if (reply_is_unasked(y, d) || (y->world->has_failover && reply_nobody_goes_elsewhere(y, d)))
        return answer_later(y, item);
    y->flags = DNS_AA;
    y->rcode = DNS_NXDOMAIN;
    reply_put_negative(y, d, DNS_HEADER_LEN, q->name_len);
    return reply_finish(y);
}

static size_t answer_name(struct response *y, const struct reply_set *from, struct answer_item *item)
{
    if (from->node == NULL)
        return answer_nobody(y, item);
    y->flags = DNS_AA;
    answer_node(y, from);
    return y->is_cold ? answer_later(y, item) : reply_finish(y);
}

/* Returns true for a well-formed, ordinary class IN query from a permitted client. */
static bool asks_for_name(const struct question *q, bool is_refused)
{
    bool is_odd = ((q->flags & DNS_OPCODE_MASK) | q->is_malformed | q->edns_version | is_refused | q->tsig_at) != 0;
    return !is_odd && q->class == DNS_IN && q->type != DNS_AXFR && q->type != DNS_IXFR;
}

/* ── client verification and error responses ── */

/* Returns true if a valid server cookie proves that the source address is not spoofed. */
static bool is_known(const struct answer_item *item, const struct question *q)
{
    return (q->extras & QUESTION_COOKIE) != 0 && q->cookie_len == COOKIE_LEN &&
           cookie_is_valid(&item->client, q->cookie);
}

/* Writes the minimal response to a rate-limited query. A genuine client retries with the cookie or over TCP. */
__attribute__((cold, noinline)) static size_t answer_shortly(struct response *y)
{
    if (has_cookie(y))
        y->rcode = DNS_BADCOOKIE;
    else
        y->flags = DNS_TC;
    return reply_finish(y);
}

/* Handles everything but ordinary name lookups: errors, TSIG, cookie-only queries and class CH. */
__attribute__((cold, noinline)) static size_t answer_odd(struct response *y)
{
    const struct question *q = y->q;
    if ((q->flags & DNS_OPCODE_MASK) != 0)
        y->rcode = DNS_NOTIMP;
    else if (q->is_malformed)
        y->rcode = DNS_FORMERR;
    else if (q->edns_version != 0)
        y->rcode = DNS_BADVERS;
    else if (y->item->is_refused)
        refuse(y, DNS_REFUSED, ede_prohibited, sizeof(ede_prohibited));
    else if (q->tsig_at != 0)
        return answer_tsig(y);
    else if (q->end == 0)
        y->rcode = q->cookie_len == COOKIE_CLIENT_LEN || is_known(y->item, q) ? DNS_NOERROR : DNS_BADCOOKIE;
    else if (q->class == DNS_CH)
        answer_chaos(y);
    else
        y->rcode = DNS_REFUSED;
    return reply_finish(y);
}

/* Responds with SERVFAIL while the registry is still loading, because a negative response could be wrong. */
__attribute__((cold, noinline)) static size_t answer_early(struct response *y)
{
    fail(y, ede_not_ready, sizeof(ede_not_ready));
    return reply_finish(y);
}

/* ── counters: updated once per batch, except for the per-type counters ── */

struct tally {
    uint32_t rcode[DNS_BADCOOKIE + 1];
    uint32_t nodata, truncated, dropped, cold, outside;
};

static void tally_reply(struct tally *t, const struct response *y)
{
    t->rcode[y->rcode]++;
    t->nodata += y->rcode == DNS_NOERROR && y->n_answers == 0 && (y->flags & DNS_TC) == 0;
    t->truncated += (y->flags & DNS_TC) != 0;
}

static void count_batch(struct answer_counters *c, const struct tally *t, uint32_t n)
{
    n -= t->cold + t->outside;
    counter_add(&c->cold, t->cold);
    counter_add(&c->queries, n);
    counter_add(&c->noerror, t->rcode[DNS_NOERROR] - t->nodata);
    counter_add(&c->nodata, t->nodata);
    counter_add(&c->nxdomain, t->rcode[DNS_NXDOMAIN]);
    counter_add(&c->refused, t->rcode[DNS_REFUSED] + t->rcode[DNS_NOTAUTH]);
    counter_add(&c->formerr, t->rcode[DNS_FORMERR]);
    counter_add(&c->notimp, t->rcode[DNS_NOTIMP]);
    counter_add(&c->badvers, t->rcode[DNS_BADVERS]);
    counter_add(&c->badcookie, t->rcode[DNS_BADCOOKIE]);
    counter_add(&c->truncated, t->truncated);
    counter_add(&c->dropped, t->dropped);
}

/* ── batch processing steps ── */

enum pending_kind { PENDING_SILENT, PENDING_ODD, PENDING_NAME, PENDING_LIMITED, PENDING_EARLY };

struct pending {
    enum pending_kind kind;
    uint64_t hash;
    struct reply_set from;
    struct question q;
};

struct answer_batch {
    struct answer_reader *reader;
    const struct answer_request *rq;
    const struct world *world;
    uint64_t lease_ms;
    uint16_t ra;               /* DNS_RA if every response must have the RA flag, otherwise 0. */
    _Atomic uint64_t *by_type; /* The per-type query counters of this batch's transport. */
    struct answer_item *items;
    size_t n;
    struct pending pending[ANSWER_BATCH];
};

/* Returns true if the client has no valid cookie and its network exceeds the response rate limit. */
__attribute__((noinline)) static bool is_limited(const struct answer_batch *b, const struct answer_item *item,
                                                 struct pending *p)
{
    if (is_known(item, &p->q))
        return false;
    if (limiter_permits(b->rq->limiter, item->client.address, item->client.len, b->rq->now_ms))
        return false;
    counter_add(&b->reader->counters.limited, 1);
    if (p->q.end != 0) /* Without a question section, the normal response is minimal already. */
        p->kind = PENDING_LIMITED;
    return true;
}

/* Accepts EDNS Client Subnet only from trusted resolvers. A malformed option from one of them causes FORMERR. */
__attribute__((noinline)) static void judge_subnet(const struct world *w, const struct answer_item *item,
                                                   struct question *q)
{
    bool is_believed =
        w != NULL && w->regions != NULL && regions_believe(w->regions, item->client.address, item->client.len);
    if (is_believed && question_subnet_is_sound(q))
        return;
    q->is_malformed |= is_believed;
    q->extras &= (uint8_t)~QUESTION_SUBNET;
}

static void read_question(const struct answer_batch *b, const struct answer_item *item, struct pending *p, uint64_t key)
{
    p->kind = PENDING_SILENT;
    if (item->len < DNS_HEADER_LEN || (item->packet[2] & (DNS_QR >> 8)) != 0)
        return;
    p->kind = PENDING_ODD;
    question_read(&p->q, item->packet, item->len, item->cap);
    if (p->q.extras != 0 && item->client.cookies == NULL)
        p->q.extras &= (uint8_t)~QUESTION_COOKIE;
    if ((p->q.extras & QUESTION_SUBNET) != 0)
        judge_subnet(b->world, item, &p->q);
    if (item->is_stranger && is_limited(b, item, p))
        return;
    if (!asks_for_name(&p->q, item->is_refused))
        return;
    p->kind = b->world != NULL ? PENDING_NAME : PENDING_EARLY;
    if (b->world == NULL)
        return;
    p->hash = hash_padded(p->q.loose, p->q.name_len, key);
    table_prefetch_slots(&b->world->table, p->hash);
}

/* Returns true if the response depends on the registry. Other names are forwarded even while it is loading. */
static bool is_ours(const struct world *w, const struct question *q)
{
    return world_domain_of(w, q->exact, q->name_len) != NULL || reverse_is_near(q->exact, q->name_len);
}

/* Marks the batch's responses as stale (VIEW_STALE), or fails its queries for local names (VIEW_NONE). */
__attribute__((noinline, cold)) static void apply_view(struct answer_batch *b, enum answers_view view)
{
    for (size_t i = 0; i < b->n; i++) {
        struct pending *p = &b->pending[i];
        if (p->kind == PENDING_NAME && view == VIEW_STALE)
            p->q.extras |= QUESTION_STALE;
        else if (p->kind == PENDING_NAME && is_ours(b->world, &p->q))
            p->kind = PENDING_EARLY;
    }
}

static void match_node(const struct answer_batch *b, struct pending *p)
{
    const struct question *q = &p->q;
    if (p->from.node == NULL)
        return;
    if (!table_is_guess(p->from.node, q->loose, q->exact, q->name_len))
        p->from.node = table_find(&b->world->table, p->hash, q->loose, q->exact, q->name_len);
    if (p->from.node != NULL)
        reply_open(b->reader, &p->from);
}

/* For names with regional answers, switches each query to the template for its client's region. */
__attribute__((noinline)) static void enter_regions(struct answer_batch *b)
{
    struct reply_set *entered[ANSWER_BATCH];
    size_t n = 0;
    const struct reply_regions x = {b->reader, b->world->regions, b->rq->round};
    for (size_t i = 0; i < b->n; i++) {
        struct pending *p = &b->pending[i];
        if (p->kind == PENDING_NAME && p->from.node != NULL && reply_enter_region(&x, &b->items[i], &p->q, &p->from))
            entered[n++] = &p->from;
    }
    for (size_t i = 0; i < n; i++)
        reply_spill(b->reader, entered[i]);
}

static void choose_set(struct answer_batch *b, size_t i)
{
    if (i >= b->n)
        return;
    struct pending *p = &b->pending[i];
    if (p->kind == PENDING_NAME && p->from.node != NULL)
        reply_choose(b->reader, &p->from, p->q.type);
}

static void write_answer(struct answer_batch *b, struct tally *t, size_t i)
{
    struct answer_item *item = &b->items[i];
    struct pending *p = &b->pending[i];
    if (p->kind == PENDING_SILENT) {
        t->dropped++;
        item->len = 0;
        return;
    }
    struct response y; /* Set field by field: zeroing the struct costs more than writing the DNS header. */
    y.reader = b->reader;
    y.rq = b->rq;
    y.world = b->world;
    y.q = &p->q;
    y.item = item;
    y.lease_ms = b->lease_ms;
    y.packet = item->packet;
    y.ra = b->ra | (item->for_outside & DNS_RA);
    reply_begin(&y, item->cap);
    item->len = p->kind == PENDING_NAME    ? answer_name(&y, &p->from, item)
                : p->kind == PENDING_ODD   ? answer_odd(&y)
                : p->kind == PENDING_EARLY ? answer_early(&y)
                                           : answer_shortly(&y);
    if (item->len != 0) {
        tally_reply(t, &y);
        counter_add(&b->by_type[p->q.type < ANSWER_TYPES ? p->q.type : 0], 1);
    } else if (item->outside != 0) {
        t->outside++;
    } else {
        t->cold++;
    }
}

uint32_t answer_reader_posted(const struct answer_reader *r)
{
    return atomic_load_explicit(&r->wants.posted, memory_order_relaxed);
}

uint32_t answer_reader_served(const struct answer_reader *r)
{
    return atomic_load_explicit(&r->wants.served, memory_order_acquire);
}

void answer_batch(struct answer_reader *r, const struct answer_request *rq, struct answer_item *items, size_t n)
{
    must(n <= ANSWER_BATCH);
    const uint64_t key = r->answers->key; /* A local copy lets the compiler hoist the hash setup out of the loop. */
    uint64_t lag_ms = atomic_load_explicit(&r->answers->lease_lag_ms, memory_order_relaxed);
    struct answer_batch b;
    b.reader = r;
    b.rq = rq;
    enum answers_view view = atomic_load_explicit(&r->answers->view, memory_order_relaxed);
    b.world = atomic_load_explicit(&r->answers->world, memory_order_acquire);
    b.lease_ms = rq->now_ms > lag_ms ? rq->now_ms - lag_ms : 0;
    b.ra = b.world != NULL && atomic_load_explicit(&b.world->is_ra_always, memory_order_relaxed) ? DNS_RA : 0;
    b.by_type = r->counters.by_type[rq->is_tcp];
    b.items = items;
    b.n = n;
    for (size_t i = 0; i < n; i++)
        read_question(&b, &items[i], &b.pending[i], key);
    if (view != VIEW_CURRENT)
        apply_view(&b, view);
    for (size_t i = 0; i < n; i++)
        if (b.pending[i].kind == PENDING_NAME)
            b.pending[i].from.node = table_guess(&b.world->table, b.pending[i].hash);
    for (size_t i = 0; i < n; i++)
        if (b.pending[i].kind == PENDING_NAME)
            match_node(&b, &b.pending[i]);
    if (b.world != NULL && b.world->regions != NULL)
        enter_regions(&b);
    for (size_t i = 0; i < AHEAD; i++)
        choose_set(&b, i);
    struct tally t = {0};
    for (size_t i = 0; i < n; i++) {
        choose_set(&b, i + AHEAD);
        write_answer(&b, &t, i);
    }
    count_batch(&r->counters, &t, (uint32_t)n);
}
