/* Answers a batch of DNS queries, and writes each response in the buffer of its query. For an ordinary query: parse it,
 * find the node of its name, select the RRset, and write the header and OPT. answer_special handles errors and unusual
 * queries.
 *
 * With a million names, lookups miss the CPU cache, and each step depends on the previous one. The whole batch
 * therefore goes through each step together, and each step prefetches the memory for the next:
 *
 *     parse    queries, hashes             prefetches the table slots
 *     find     slots                       prefetches the nodes
 *     match    nodes, names                prefetches static templates, or member names and cache buckets
 *     enter    cache entries               prefetches the cached templates, or else the members (prefetch.h)
 *     select   RRset and rotation index    builds missing templates; prefetches the records, a few responses ahead
 *     write    responses
 *
 * Packets are untrusted, so only the fields that query_parse has validated are used. A response never exceeds its
 * size limit: space for OPT is reserved first, and records or an EDE that do not fit are omitted. */
#include "nameserver/answer/answer.h"

#include <string.h>

#include "nameserver/answer/match.h"
#include "nameserver/answer/prefetch.h"
#include "nameserver/answer/region.h"
#include "nameserver/answer/source.h"
#include "nameserver/answer/tally.h"
#include "base/counter.h"
#include "base/hash.h"
#include "base/must.h"
#include "dns/test_spelling.h"
#include "dns/wire.h"

#define OPTION_FIXED   4 /* Size of an EDNS option's code and length. */
#define OPT_RCODE_AT   5 /* Offsets in the OPT record. */
#define OPT_FLAGS_AT   7
#define KEEPALIVE_LEN  6 /* Size of the TCP keepalive option: code, length and timeout. */
#define PREFETCH_AHEAD 4 /* Responses prefetched ahead of writing; 4 x 20 cache lines fit in the L1 cache. */

static const uint8_t ede_prohibited[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_PROHIBITED};
static const uint8_t ede_not_ready[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_NOT_READY};
static const uint8_t ede_stale[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_STALE};
static const uint8_t ede_wildcard[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_SYNTHESIZED};
static const uint8_t ede_not_auth[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_NOT_AUTHORITATIVE};

/* ── response header and OPT record ── */

/* Returns the maximum size of the response in bytes, given the transport and a buffer of `cap` bytes. */
static size_t response_limit(const struct parsed_query *q, bool is_tcp, size_t cap)
{
    size_t limit = is_tcp ? DNS_TCP_MAX : query_udp_limit(q);
    return MIN(limit, cap);
}

/* Returns the number of bytes still available in the whole response, including those reserved for OPT. */
static size_t total_room(const struct response *resp)
{
    return (size_t)(resp->limit - resp->at);
}

/* Returns true if the response is to carry the EDNS TCP keepalive option. */
static bool has_keepalive(const struct response *resp)
{
    return (resp->q->extras & QUERY_KEEPALIVE) != 0 && resp->rq->is_tcp && resp->rq->tcp_keepalive != 0;
}

static bool has_cookie(const struct response *resp)
{
    return (resp->q->extras & QUERY_COOKIE) != 0;
}

static bool has_subnet(const struct response *resp)
{
    return (resp->q->extras & QUERY_SUBNET) != 0;
}

/* Returns the bytes that are kept free for the stale mark. Resolvers take a response without it for a current one. */
static size_t stale_mark_len(const struct response *resp)
{
    return (resp->q->extras & QUERY_STALE) != 0 ? sizeof(ede_stale) : 0;
}

/* Returns the total size of the EDNS options that must not be omitted from the response. */
__attribute__((noinline)) static size_t options_len(const struct response *resp)
{
    size_t len = stale_mark_len(resp);
    if (has_cookie(resp))
        len += COOKIE_OPTION_LEN;
    if (has_keepalive(resp))
        len += KEEPALIVE_LEN;
    if (has_subnet(resp))
        len += OPTION_FIXED + (size_t)resp->q->subnet_len;
    return len;
}

/* Resets the write position, size limits, record counts and flags for a new response. */
static inline void response_begin(struct response *resp, size_t cap)
{
    const struct parsed_query *q = resp->q;
    bool has_question = q->end != 0;
    resp->at = resp->packet + (has_question ? q->end : DNS_HEADER_LEN);
    resp->limit = resp->packet + response_limit(q, resp->rq->is_tcp, cap);
    size_t reserved = 0;
    if (q->has_opt) {
        reserved = DNS_OPT_LEN;
        if (q->extras != 0)
            reserved += options_len(resp);
    }
    resp->end = resp->limit - reserved;
    if (resp->end < resp->at) /* The caller's buffer is smaller than the documented minimum. */
        resp->end = resp->at;

    resp->is_forwarded = false;
    resp->n_answers = resp->n_authority = resp->n_additional = 0;
    resp->flags = 0;
    resp->rcode = DNS_NOERROR;
    resp->ede = NULL;
    resp->ede_len = resp->n_suffixes = 0;
}

/* Appends a complete Extended DNS Error option, or omits it if it does not fit. */
static void put_ede(struct response *resp, const uint8_t *ede, size_t len)
{
    if (total_room(resp) < len)
        return;
    memcpy(resp->at, ede, len);
    resp->at += len;
}

/* Echoes the EDNS Client Subnet option, unless it does not fit, or is untrusted and did not affect the response. */
static void put_subnet(struct response *resp)
{
    const struct parsed_query *q = resp->q;
    size_t len = OPTION_FIXED + (size_t)q->subnet_len;
    if (total_room(resp) < len)
        return;
    if ((q->extras & QUERY_UNTRUSTED) != 0 && q->subnet[SUBNET_SCOPE_AT] == 0)
        return; /* The option had no effect. */
    wire_put16(resp->at, DNS_OPTION_SUBNET);
    wire_put16(resp->at + 2, q->subnet_len);
    memcpy(resp->at + OPTION_FIXED, q->subnet, q->subnet_len);
    resp->at += len;
}

/* Appends the EDNS options to the OPT record that was just written, and updates its RDLENGTH. */
__attribute__((noinline)) static void put_options(struct response *resp)
{
    uint8_t *options = resp->at;
    if (has_cookie(resp) && total_room(resp) >= COOKIE_OPTION_LEN) {
        cookie_write_option(&resp->item->client, resp->q->cookie, resp->at);
        resp->at += COOKIE_OPTION_LEN;
    }
    if (has_keepalive(resp) && total_room(resp) >= KEEPALIVE_LEN) {
        wire_put16(resp->at, DNS_OPTION_KEEPALIVE);
        wire_put16(resp->at + 2, 2);
        wire_put16(resp->at + 4, resp->rq->tcp_keepalive);
        resp->at += KEEPALIVE_LEN;
    }
    if (has_subnet(resp))
        put_subnet(resp);
    if (resp->ede != NULL && total_room(resp) >= resp->ede_len + stale_mark_len(resp))
        put_ede(resp, resp->ede, resp->ede_len);
    if ((resp->q->extras & QUERY_STALE) != 0 && (resp->flags & DNS_AA) != 0)
        put_ede(resp, ede_stale, sizeof(ede_stale));
    if ((resp->q->extras & QUERY_WILDCARD) != 0)
        put_ede(resp, ede_wildcard, sizeof(ede_wildcard));
    if ((resp->q->extras & QUERY_NSID) != 0 && !resp->item->is_refused)
        resp->at += answer_nsid(resp->reader, resp->at, total_room(resp));
    if ((resp->q->extras & QUERY_NARROWED) != 0)
        put_ede(resp, resp->narrowed_ede, OPTION_FIXED + (size_t)wire_get16(resp->narrowed_ede + 2));

    wire_put16(options - 2, (uint16_t)(resp->at - options));
}

/* Appends the OPT record with its EDNS options, or omits it if it does not fit. */
static inline void put_opt(struct response *resp)
{
    static const uint8_t plain[DNS_OPT_LEN] = {0, 0, DNS_OPT, DNS_UDP_MAX >> 8, DNS_UDP_MAX & 0xff};
    uint8_t *opt = resp->at;
    if (total_room(resp) < DNS_OPT_LEN)
        return;
    memcpy(opt, plain, sizeof(plain));
    opt[OPT_RCODE_AT] = (uint8_t)(resp->rcode >> 4);    /* The header has the lower four bits. */
    opt[OPT_FLAGS_AT] = (uint8_t)(resp->q->is_do << 7); /* Echo the query's DNSSEC OK (DO) bit. */
    resp->at += DNS_OPT_LEN;
    resp->n_additional++;
    if (resp->ede != NULL || resp->q->extras != 0)
        put_options(resp);
}

/* Appends OPT if the query had it, and writes the header. Returns the length of the response. */
static inline size_t response_finish(struct response *resp)
{
    const struct parsed_query *q = resp->q;
    uint8_t *packet = resp->packet; /* A local copy, so that the compiler does not reload it after each write. */
    if (q->has_opt)
        put_opt(resp);
    uint16_t copied = q->flags & (DNS_OPCODE_MASK | DNS_RD | DNS_CD);
    wire_put16(packet + 2, (uint16_t)(DNS_QR | copied | resp->flags | resp->ra | (resp->rcode & DNS_RCODE_MASK)));
    wire_put16(packet + 4, q->end != 0);
    wire_put16(packet + 6, resp->n_answers);
    wire_put16(packet + 8, resp->n_authority);
    wire_put16(packet + 10, resp->n_additional);
    return (size_t)(resp->at - packet);
}

/* ── query handling ── */

static const struct snapshot *current_snapshot(const struct answer_reader *r)
{
    return atomic_load_explicit(&r->db->snapshot, memory_order_acquire);
}

/* Completes the response to a signed query and returns its length. The server has no TSIG keys, so the response has
 * NOTAUTH and, if it fits, an unsigned TSIG record with error BADKEY (RFC 8945 section 5.2.1). TSIG must be the last
 * record, so OPT is written first. */
static size_t answer_tsig(struct response *resp)
{
    uint8_t record[QUERY_BADKEY_MAX];
    size_t len = query_badkey_record(resp->q, resp->packet, record);
    resp->rcode = DNS_NOTAUTH;
    if (resp->q->has_opt)
        put_opt(resp);
    resp->q->has_opt = false; /* Keeps response_finish from writing it again. */
    if (total_room(resp) >= len) {
        memcpy(resp->at, record, len);
        resp->at += len;
        resp->n_additional++;
    }
    return response_finish(resp);
}

/* Sets the RCODE, and the Extended DNS Error option of `len` bytes that the response is to carry. */
static void set_error(struct response *resp, uint16_t rcode, const uint8_t *ede, uint8_t len)
{
    resp->rcode = rcode;
    resp->ede = ede;
    resp->ede_len = len;
}

/* SERVFAIL is rare, so it is counted here instead of once per batch. */
void response_set_not_ready(struct response *resp)
{
    resp->flags &= (uint16_t)~DNS_AA;
    set_error(resp, DNS_SERVFAIL, ede_not_ready, sizeof(ede_not_ready));
    counter_add(&resp->reader->counters.servfail, 1);
}

/* Marks the query for forwarding by the caller. Returns 0 as the response length. */
static size_t mark_forwarded(struct response *resp, struct answer_item *item)
{
    item->forward_len = item->len;
    item->is_ra = resp->ra != 0;
    return 0;
}

/* Hands a query for a local name to the forwarder, for failover or to complete a partial response. First restores the
 * query in the packet, which the response has partly overwritten. Returns 0 as the response length. */
__attribute__((noinline, cold)) static size_t forward_local(struct response *resp, struct answer_item *item)
{
    item->len = query_rebuild(resp->q, resp->packet, item->cap); /* A CNAME may have overwritten OPT. */
    return mark_forwarded(resp, item);
}

/* Discards the response and answers again from the current snapshot, because a reload has replaced that of the batch.
 * The snapshots share the nodes of registered names, so a service that a new static name covers has lost its records in
 * both, and only the new one has that name. */
__attribute__((noinline, cold)) static void answer_after_reload(struct response *resp)
{
    const struct snapshot *of_batch = resp->snapshot;
    struct parsed_query *q = resp->q;
    while (!resp->is_forwarded && resp->snapshot != current_snapshot(resp->reader)) {
        size_t name_len = response_qname_len(resp);
        resp->snapshot = current_snapshot(resp->reader);
        query_fold(q, resp->packet + DNS_HEADER_LEN, name_len, name_len);
        const struct snapshot_domain *d = response_domain(resp);
        if (d == NULL)
            break;
        q->extras &= (uint8_t) ~(QUERY_WILDCARD | QUERY_NARROWED);
        response_begin(resp, resp->item->cap);
        resp->flags = DNS_AA;
        answer_search(resp, d);
    }
    resp->snapshot = of_batch;
}

/* Completes the response for a local name, after writing it again if a reload has replaced the snapshot meanwhile.
 * Returns its length, or 0 if the forwarder takes over. */
static inline size_t finish_local(struct response *resp, struct answer_item *item)
{
    if (resp->snapshot != current_snapshot(resp->reader))
        answer_after_reload(resp);
    if (resp->is_forwarded)
        return forward_local(resp, item);
    return response_finish(resp);
}

/* Forwards or refuses an out-of-zone query. Names in a remote cluster's subdomain are forwarded for every client.
 * Returns the length of the REFUSED response, or 0 if the query is marked for forwarding. */
__attribute__((noinline)) static size_t answer_out_of_zone(struct response *resp, struct answer_item *item)
{
    if (item->out_of_zone == OUT_OF_ZONE_FORWARDED ||
        snapshot_is_remote(resp->snapshot, resp->q->exact, resp->q->name_len))
        return mark_forwarded(resp, item);
    if (item->out_of_zone == OUT_OF_ZONE_PROHIBITED)
        set_error(resp, DNS_REFUSED, ede_prohibited, sizeof(ede_prohibited));
    else
        set_error(resp, DNS_REFUSED, ede_not_auth, sizeof(ede_not_auth));
    return response_finish(resp);
}

/* Answers a query whose name is not in the name table, is hidden by a delegation or DNAME, or is an empty non-terminal.
 * Returns the length of the response, or 0 if the forwarder takes over. */
static size_t answer_missing(struct response *resp, struct selection *sel, struct answer_item *item)
{
    const struct parsed_query *q = resp->q;
    const struct snapshot_domain *d = response_domain(resp);
    if (d == NULL) {
        resp->flags = 0;
        return answer_out_of_zone(resp, item);
    }

    bool is_empty_non_terminal = sel->node != NULL;
    if (d->has_cuts || d->has_wildcards || is_empty_non_terminal) {
        answer_search(resp, d);
        return finish_local(resp, item);
    }

    /* The remaining cases are shortcuts for the commonest outcomes of that search. */
    sel->node = match_instance(resp, d, 0, &sel->member);
    if (sel->node != NULL) {
        source_select(resp, sel);
        answer_node(resp, sel);
        return finish_local(resp, item);
    }

    const struct answer_db *db = resp->reader->db;
    if (db->withheld != NULL || answer_db_version(db) != resp->version) { /* The name may be in the table by now. */
        answer_search(resp, d);
        return finish_local(resp, item);
    }

    if (resp->snapshot->has_failover)
        resp->is_forwarded = response_try_failover_missing(resp, d);
    if (!resp->is_forwarded) {
        resp->rcode = DNS_NXDOMAIN;
        response_put_negative(resp, d, DNS_HEADER_LEN + (size_t)q->name_len - d->apex.len);
    }
    return finish_local(resp, item);
}

/* Answers an ordinary query after the table lookup, which leaves sel->tmpl NULL if it found no records. Returns the
 * length of the response, or 0 if the forwarder takes over. */
static size_t answer_name(struct response *resp, struct selection *sel, struct answer_item *item)
{
    resp->flags = DNS_AA;
    if (sel->tmpl == NULL)
        return answer_missing(resp, sel, item);
    answer_node(resp, sel);
    return finish_local(resp, item);
}

/* Returns true for a well-formed, ordinary class IN query from a permitted client. */
static bool is_name_lookup(const struct parsed_query *q, bool is_refused)
{
    /* All of these are zero in an ordinary query. The bitwise OR tests them with one branch. */
    bool is_special = ((q->flags & DNS_OPCODE_MASK) | q->is_malformed | q->edns_version | is_refused | q->tsig_at) != 0;
    if (is_special || q->class != DNS_IN)
        return false;
    return q->type != DNS_AXFR && q->type != DNS_IXFR;
}

/* ── client verification and error responses ── */

/* Returns true if a valid server cookie proves that the source address is not spoofed. */
static bool has_valid_cookie(const struct answer_item *item, const struct parsed_query *q)
{
    return (q->extras & QUERY_COOKIE) != 0 && q->cookie_len == COOKIE_LEN && cookie_is_valid(&item->client, q->cookie);
}

/* Writes the minimal response to a rate-limited query. A genuine client retries with the cookie or over TCP. Returns
 * the length of the response. */
__attribute__((cold, noinline)) static size_t answer_limited(struct response *resp)
{
    if (has_cookie(resp))
        resp->rcode = DNS_BADCOOKIE;
    else
        resp->flags = DNS_TC;
    return response_finish(resp);
}

/* Returns the RCODE for a query without a question, which requests a cookie (RFC 7873 section 5.4). */
static uint16_t cookie_query_rcode(const struct response *resp)
{
    bool has_server_cookie = resp->q->cookie_len != COOKIE_CLIENT_LEN;
    if (has_server_cookie && !has_valid_cookie(resp->item, resp->q))
        return DNS_BADCOOKIE;
    return DNS_NOERROR;
}

/* Handles everything but ordinary name lookups: errors, TSIG, cookie-only queries and class CH. Returns the length of
 * the response. */
__attribute__((cold, noinline)) static size_t answer_special(struct response *resp)
{
    const struct parsed_query *q = resp->q;
    if ((q->flags & DNS_OPCODE_MASK) != 0)
        resp->rcode = DNS_NOTIMP;
    else if (q->is_malformed)
        resp->rcode = DNS_FORMERR;
    else if (q->edns_version != 0)
        resp->rcode = DNS_BADVERS;
    else if (resp->item->is_refused)
        set_error(resp, DNS_REFUSED, ede_prohibited, sizeof(ede_prohibited));
    else if (q->tsig_at != 0)
        return answer_tsig(resp);
    else if (q->end == 0)
        resp->rcode = cookie_query_rcode(resp);
    else if (q->class == DNS_CH)
        answer_chaos(resp);
    else
        resp->rcode = DNS_REFUSED;
    return response_finish(resp);
}

/* Responds while the registry is still loading. An unknown name gets SERVFAIL, because a denial could be wrong. Returns
 * the length of the response, or 0 if the forwarder takes over. */
__attribute__((cold, noinline)) static size_t answer_not_ready(struct response *resp, enum answer_db_view view)
{
    bool is_answered = false;
    if (resp->snapshot != NULL)
        is_answered = answer_search_while_loading(resp, view);
    if (!is_answered) {
        response_begin(resp, resp->item->cap);
        response_set_not_ready(resp);
    }
    if (resp->is_forwarded)
        return forward_local(resp, resp->item);
    return response_finish(resp);
}

/* ── batch processing steps ── */

enum pending_kind {
    PENDING_DROP,      /* The packet is too short or is a response, so it gets no response. */
    PENDING_SPECIAL,   /* An error or an unusual query, for answer_special. */
    PENDING_NAME,      /* An ordinary name lookup. */
    PENDING_LIMITED,   /* The client is over the response rate limit. */
    PENDING_NOT_READY, /* The data that the query needs may not be loaded yet. */
};

struct pending {
    enum pending_kind kind;
    uint64_t hash;
    struct selection sel;
    struct parsed_query q;
};

struct answer_batch {
    struct response resp; /* Reused for each query. Zeroing it would cost more than writing the DNS header. */
    enum answer_db_view view;
    uint16_t ra;                               /* DNS_RA if every response must have the RA flag, otherwise 0. */
    _Atomic uint64_t *by_type;                 /* The per-type query counters of this batch's transport. */
    const struct caller_filter *caller_filter; /* The reader's; this saves each query a load. */
    uint64_t caller_salt;
    struct answer_item *items;
    size_t n;
    struct pending pending[ANSWER_BATCH];
};

/* Charges the query to the client's network, unless it has a valid cookie. Returns true if that exceeds the response
 * rate limit, and marks the query for a minimal response. */
__attribute__((noinline)) static bool apply_rate_limit(const struct answer_batch *b, const struct answer_item *item,
                                                       struct pending *p)
{
    if (has_valid_cookie(item, &p->q))
        return false;
    if (rrl_permits(b->resp.rq->rrl, item->client.address, item->client.len, b->resp.rq->now_ms))
        return false;
    counter_add(&b->resp.reader->counters.limited, 1);
    p->q.extras &= (uint8_t)~QUERY_NSID; /* It would make the response larger than the query. */
    if (p->q.end != 0)                   /* Without a question section, the normal response is minimal already. */
        p->kind = PENDING_LIMITED;
    return true;
}

/* Flags the query's EDNS Client Subnet as untrusted unless the sender is a configured resolver. A malformed EDNS Client
 * Subnet causes FORMERR if the resolver is trusted, and is ignored otherwise. */
__attribute__((noinline)) static void check_subnet(const struct snapshot *snap, const struct answer_item *item,
                                                   struct parsed_query *q)
{
    bool is_trusted = snap != NULL && snap->regions != NULL &&
                      regions_is_trusted(snap->regions, item->client.address, item->client.len);
    if (!is_trusted)
        q->extras |= QUERY_UNTRUSTED;
    if (query_subnet_is_valid(q))
        return;
    if (is_trusted)
        q->is_malformed = true;
    q->extras &= (uint8_t)~QUERY_SUBNET;
}

/* Omits the server cookie unless it serves a purpose. A client that has received one rejects responses without (RFC
 * 7873 section 5.3), and c-ares thus loses those that Docker's resolver gives itself. */
__attribute__((noinline)) static void check_cookie(struct answer_item *item, struct parsed_query *q)
{
    bool has_server_cookie = q->cookie_len != COOKIE_CLIENT_LEN;
    if (!item->is_unverified && !has_server_cookie)
        item->client.cookies = NULL;
    if (item->client.cookies == NULL)
        q->extras &= (uint8_t)~QUERY_COOKIE;
}

/* Parses a query and sets p->kind to the way in which it is answered. For PENDING_NAME, also hashes its name. Charges
 * the query of an unverified client to the response rate limit. */
static void parse_item(const struct answer_batch *b, struct answer_item *item, struct pending *p, uint64_t key)
{
    p->kind = PENDING_DROP;
    p->sel.tmpl = NULL;
    if (item->len < DNS_HEADER_LEN || (item->packet[2] & (DNS_QR >> 8)) != 0)
        return;

    p->kind = PENDING_SPECIAL;
    query_parse(&p->q, item->packet, item->len, item->cap);
    if ((p->q.extras & QUERY_COOKIE) != 0)
        check_cookie(item, &p->q);
    if ((p->q.extras & QUERY_SUBNET) != 0)
        check_subnet(b->resp.snapshot, item, &p->q);

    if (item->is_unverified) {
        bool is_limited = apply_rate_limit(b, item, p);
        if (is_limited)
            return;
    }

    if (!is_name_lookup(&p->q, item->is_refused))
        return;
    if (b->resp.snapshot == NULL) {
        p->kind = PENDING_NOT_READY;
        return;
    }

    p->kind = PENDING_NAME;
    p->hash = hash_padded(p->q.loose, p->q.name_len, key);
}

/* Returns true if the response depends on the registry. Other names are forwarded even while it is loading. */
static bool needs_registry(const struct snapshot *snap, const struct answer_item *item, const struct parsed_query *q)
{
    if (snapshot_domain_of(snap, q->exact, q->name_len) != NULL)
        return true;
    return reverse_is_arpa(q->exact, q->name_len) && !response_may_recurse(item, q);
}

/* Records the time of a query for a service, a tag or a named port. It writes at most once a second, because all
 * workers share the cache line. */
static void record_query(const struct answer_batch *b, const struct pending *p)
{
    const struct parsed_query *q = &p->q;
    const struct answer_node *node = table_find(&b->resp.snapshot->table, p->hash, q->loose, q->exact, q->name_len);
    if (node == NULL || node_template(node) != &template_registered)
        return;
    struct member_name *service = node_members(node)->service;
    uint32_t now_s = (uint32_t)(b->resp.rq->now_ms / 1000);
    if (atomic_load_explicit(&service->queried_s, memory_order_relaxed) != now_s)
        atomic_store_explicit(&service->queried_s, now_s, memory_order_relaxed);
}

static bool is_stale_view(enum answer_db_view view)
{
    return view == VIEW_STALE || view == VIEW_SAVED;
}

bool answer_is_stale(const struct answer_reader *r)
{
    return is_stale_view(atomic_load_explicit(&r->db->view, memory_order_acquire));
}

/* Applies the freshness of the registry data to the batch's name lookups. Records them, marks them as stale if the view
 * asks for that, and diverts those for local names to answer_not_ready while the registry is loading. */
__attribute__((noinline, cold)) static void apply_view(struct answer_batch *b)
{
    bool is_loading = b->view == VIEW_SAVED || b->view == VIEW_NONE;
    for (size_t i = 0; i < b->n; i++) {
        struct pending *p = &b->pending[i];
        if (p->kind != PENDING_NAME)
            continue;
        record_query(b, p);
        if (is_stale_view(b->view))
            p->q.extras |= QUERY_STALE;
        if (is_loading && needs_registry(b->resp.snapshot, &b->items[i], &p->q))
            p->kind = PENDING_NOT_READY;
    }
}

/* Verifies the node that table_guess returned, or looks up the right one, and starts the selection with it. Does
 * nothing if there was no guess, which means that the name is not in the table. */
static void match_node(const struct answer_batch *b, struct pending *p)
{
    const struct parsed_query *q = &p->q;
    if (p->sel.node == NULL)
        return;
    if (!table_guess_matches(p->sel.node, q->loose, q->exact, q->name_len))
        p->sel.node = table_find(&b->resp.snapshot->table, p->hash, q->loose, q->exact, q->name_len);
    if (p->sel.node != NULL)
        source_use_node(b->resp.reader, &p->sel, q->type);
}

/* Switches the queries that a supplement answers to its node. */
__attribute__((noinline)) static void use_supplements(struct answer_batch *b)
{
    for (struct pending *p = b->pending; p < b->pending + b->n; p++) {
        if (p->kind != PENDING_NAME || p->sel.node == NULL)
            continue;
        bool is_only_registered = atomic_load_explicit(&p->sel.node->may_deny, memory_order_relaxed);
        if (is_only_registered)
            continue;
        b->resp.q = &p->q;
        const struct answer_node *supplement = match_supplement(&b->resp, p->sel.node);
        if (supplement != NULL) {
            p->sel.node = supplement;
            source_use_node(b->resp.reader, &p->sel, p->q.type);
        }
    }
}

/* Discards the nodes that a delegation or DNAME overrides, so that answer_missing handles their queries. */
__attribute__((noinline)) static void drop_occluded(struct answer_batch *b)
{
    for (struct pending *p = b->pending; p < b->pending + b->n; p++) {
        b->resp.q = &p->q;
        if (p->sel.tmpl != NULL && match_is_occluded(&b->resp))
            p->sel.tmpl = NULL;
    }
}

/* For names with regional answers, switches each query to the template for its client's region. */
__attribute__((noinline)) static void enter_regions(struct answer_batch *b)
{
    for (size_t i = 0; i < b->n; i++) {
        struct pending *p = &b->pending[i];
        if (p->sel.tmpl != &template_registered)
            continue;
        b->resp.q = &p->q;
        b->resp.item = &b->items[i];
        region_select(&b->resp, &p->sel);
        source_set_key(&p->sel, p->q.type);
        __builtin_prefetch(cache_bucket(&b->resp.reader->cache, p->sel.key));
    }
}

/* Finds the cache entries of the registered names, and prefetches for the queries that will have to read members. */
static void enter_cache(struct answer_batch *b)
{
    const struct member_name *uncached[ANSWER_BATCH];
    const struct parsed_query *missing[ANSWER_BATCH];
    size_t n_uncached = 0;
    size_t n_missing = 0;
    for (struct pending *p = b->pending; p < b->pending + b->n; p++) {
        if (p->sel.tmpl == &template_registered) {
            if (!source_find_entry(b->resp.reader, &p->sel))
                uncached[n_uncached++] = p->sel.name;
        } else if (p->sel.tmpl == NULL && p->kind == PENDING_NAME) {
            missing[n_missing++] = &p->q;
        }
    }
    /* A single query has no other whose waits could overlap with its own. */
    if (n_uncached > 1)
        prefetch_members(uncached, n_uncached);
    if (n_missing > 1)
        prefetch_instances(&b->resp, missing, n_missing);
}

/* Finds or builds the template of query i, selects its RRset and advances the rotation as response_select does. Does
 * nothing beyond the end of the batch, or if the table lookup has found no records. */
static inline void select_rrset(struct answer_batch *b, size_t i)
{
    if (i >= b->n || b->pending[i].sel.tmpl == NULL)
        return;
    struct pending *p = &b->pending[i];
    if (p->sel.tmpl == &template_registered) {
        b->resp.q = &p->q;
        source_load(&b->resp, &p->sel, p->q.type);
    }
    response_select(b->resp.reader, &p->sel, p->q.type);
}

/* Passes a query that has been answered to the feed of callers, unless it is for another server's name. */
__attribute__((noinline)) static void report_caller(const struct response *resp, uint64_t key)
{
    const struct answer_item *item = resp->item;
    if (caller_filter_has_in_other_slot(resp->reader->callers, key) || resp->rq->callers == NULL)
        return;
    /* A test stays out of the filter, or it would hide the next real query from its host. */
    if (test_spelling_matches(item->packet + DNS_HEADER_LEN, response_qname_len(resp)))
        return;
    caller_filter_add(resp->reader->callers, key);

    bool is_answered_here = (resp->flags & DNS_AA) != 0 || resp->rcode == DNS_SERVFAIL || resp->is_forwarded;
    /* The subdomains of clusters include this one's own. */
    if (!is_answered_here && !snapshot_is_remote(resp->snapshot, resp->q->exact, resp->q->name_len))
        return;
    size_t len = item->len > 0 ? item->len : item->forward_len;
    caller_feed_add(resp->rq->callers, &item->client, item->packet, len, resp->rq->now_ms);
}

/* Reports the client of the query that was just answered, unless it has asked for the same name a moment ago. */
static inline void note_caller(const struct answer_batch *b, const struct answer_item *item, const struct pending *p)
{
    uint64_t key = caller_filter_key(p->hash, &item->client, b->caller_salt);
    if (!caller_filter_has_in_own_slot(b->caller_filter, key))
        report_caller(&b->resp, key);
}

/* Writes the response to query `i` of the batch over that query, sets the item's length and counts the outcome. The
 * length is 0 if the query is dropped or left to the forwarder. */
static void write_response(struct answer_batch *b, struct tally *t, size_t i)
{
    struct answer_item *item = &b->items[i];
    struct pending *p = &b->pending[i];
    if (p->kind == PENDING_DROP) {
        t->dropped++;
        item->len = 0;
        return;
    }

    struct response *resp = &b->resp;
    resp->q = &p->q;
    resp->item = item;
    resp->packet = item->packet;
    resp->ra = b->ra | (item->out_of_zone & DNS_RA);
    response_begin(resp, item->cap);

    if (p->kind == PENDING_NAME) {
        item->len = answer_name(resp, &p->sel, item);
        note_caller(b, item, p);
    } else if (p->kind == PENDING_SPECIAL) {
        item->len = answer_special(resp);
    } else if (p->kind == PENDING_NOT_READY) {
        item->len = answer_not_ready(resp, b->view);
        if (resp->snapshot != NULL) /* Otherwise the name has no hash. */
            note_caller(b, item, p);
    } else {
        item->len = answer_limited(resp);
    }
    if (item->len == 0) {
        t->forwarded++;
        return;
    }

    tally_response(t, resp);
    size_t counted_type = p->q.type < ANSWER_TYPES ? p->q.type : 0;
    counter_add(&b->by_type[counted_type], 1);
}

/* Reads the shared state that all queries of the batch use. */
static inline void batch_begin(struct answer_batch *b, struct answer_reader *r, const struct answer_request *rq)
{
    b->resp.reader = r;
    b->resp.rq = rq;
    uint64_t lag_ms = atomic_load_explicit(&r->db->lease_lag_ms, memory_order_relaxed);
    b->resp.lease_ms = 0;
    if (rq->now_ms > lag_ms)
        b->resp.lease_ms = rq->now_ms - lag_ms;
    /* A worker that sees the end of loading must also see the loaded names, or it would deny them. */
    b->view = atomic_load_explicit(&r->db->view, memory_order_acquire);
    b->resp.version = answer_db_version(r->db);
    const struct snapshot *snap = current_snapshot(r);
    b->resp.snapshot = snap;
    b->caller_filter = r->callers;
    b->caller_salt = caller_filter_salt(rq->now_ms);
    b->ra = 0;
    if (snap != NULL && atomic_load_explicit(&snap->is_ra_always, memory_order_relaxed))
        b->ra = DNS_RA;
    b->by_type = r->counters.by_type[rq->is_tcp];
}

/* Looks up the names of the batch in the name table. Only tight loops overlap the cache misses of each step. */
static inline void find_nodes(struct answer_batch *b, size_t n)
{
    const struct snapshot *snap = b->resp.snapshot;
    for (size_t i = 0; i < n; i++)
        if (b->pending[i].kind == PENDING_NAME)
            table_prefetch_slots(&snap->table, b->pending[i].hash);
    for (size_t i = 0; i < n; i++)
        if (b->pending[i].kind == PENDING_NAME)
            b->pending[i].sel.node = table_guess(&snap->table, b->pending[i].hash);
    for (size_t i = 0; i < n; i++)
        if (b->pending[i].kind == PENDING_NAME)
            match_node(b, &b->pending[i]);
    if (snap->has_supplements)
        use_supplements(b);
    if (snap->has_cuts)
        drop_occluded(b);
    if (snap->regions != NULL)
        enter_regions(b);
}

void answer_batch(struct answer_reader *r, const struct answer_request *rq, struct answer_item *items, size_t n)
{
    must(n <= ANSWER_BATCH);
    const uint64_t key = r->db->key; /* A local copy lets the compiler hoist the hash setup out of the loop. */
    struct answer_batch b;
    batch_begin(&b, r, rq);
    b.items = items;
    b.n = n;

    for (size_t i = 0; i < n; i++)
        parse_item(&b, &items[i], &b.pending[i], key);
    if (b.view != VIEW_CURRENT)
        apply_view(&b);
    if (b.resp.snapshot != NULL)
        find_nodes(&b, n);
    enter_cache(&b);

    for (size_t i = 0; i < PREFETCH_AHEAD; i++)
        select_rrset(&b, i);
    struct tally t = {0};
    for (size_t i = 0; i < n; i++) {
        select_rrset(&b, i + PREFETCH_AHEAD);
        write_response(&b, &t, i);
    }

    tally_commit(&r->counters, &t, (uint32_t)n);
    if (!list_is_empty(&r->cache.unused))
        cache_collect(&r->cache);
}
