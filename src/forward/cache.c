/* Stores whole responses with the offsets of their TTL fields, so a hit costs one copy and one write per record.
 *
 *     entry │ key: flags, type, lower-case name │ packet │ TTL offsets │
 *
 * A response expires with its lowest TTL. Truncated, malformed and error responses are not cached. Neither are those
 * with a TTL of 0, nor negative responses without an SOA (RFC 2308 section 5), even at the end of a CNAME chain.
 *
 * A failure is cached for one second, so a flood of queries for a failing name causes one upstream query per second.
 * Failures have a separate table and never evict responses. They are recorded per transport, because UDP may work where
 * TCP port 53 is blocked.
 *
 * If no upstream responds, an expired entry may be served with a TTL of 30 s and EDE 3 (RFC 8767). */
#include "forward/cache.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "dns/wire.h"
#include "dns/records.h"

#define TTL_MAX_S        86400 /* RFC 8767 section 4 recommends at most one week. */
#define NEGATIVE_MAX_S   3600  /* RFC 2308 section 5 recommends at most three hours. */
#define STALE_TTL_S      30    /* TTL in stale responses (RFC 8767 section 4). */
#define STALE_RETRY_MS   30000 /* Failure recheck timer (RFC 8767 section 5). */
#define FAILED_MS        1000  /* How long a failure is cached: the minimum in RFC 9520 section 3.2. */
#define FAILURE_SLOTS    1024  /* Slots in the failure table. A new failure overwrites a colliding one. */
#define RECORDS_MAX      4096  /* Responses with more records than this are not cached. */
#define PREFETCH_HITS    3     /* Hits that qualify an entry for a prefetch before it expires. */
#define PREFETCH_DIVISOR 10    /* A popular entry is prefetched in the last tenth of its TTL. */
#define MALLOC_BYTES     16    /* Estimated allocator overhead per entry. */
#define KEY_FIXED        8
#define KEY_MAX          (KEY_FIXED + DNS_NAME_MAX)
#define EDE_LEN          6

struct cache_entry {
    struct map_node node;
    struct list link; /* In forward_cache.lru, with the most recently used entry last. */
    uint64_t stored_ms, expiry_ms;
    uint64_t failed_ms[2]; /* Time of the last failed refresh over UDP [0] and TCP [1], or 0 if none. */
    uint32_t hits;
    uint16_t len, n_ttls, opt_at; /* opt_at is the offset of the OPT record if it comes last, otherwise 0. */
    uint16_t key_len;
    uint16_t first_address, n_addresses; /* The A or AAAA RRset of the answer, as a range of the TTL offsets. */
    uint16_t rotation;                   /* Index of the address that came first in the latest response. */
    uint8_t bytes[];
};

struct failure {
    uint64_t hash; /* Hash of the cache key and transport. With 64 bits, collisions are negligible. */
    uint64_t expiry_ms;
    uint16_t rcode;
};

struct forward_cache {
    struct failure failures[FAILURE_SLOTS]; /* Indexed by hash. */
    struct map entries;
    struct list lru;
    uint64_t key, stale_ms;
    size_t bytes, bytes_max;
};

/* ── keys ── */

struct cache_key {
    uint64_t hash;
    uint16_t len;
    uint8_t bytes[KEY_MAX];
};

static inline void key_make(const struct forward_cache *c, const struct forward_query *q, struct cache_key *key)
{
    size_t name_len = forward_query_name_len(q);
    bool has_opt = q->len > q->end;
    memcpy(key->bytes, q->bytes + 2, 2);
    memcpy(key->bytes + 2, q->bytes + q->end - 4, 4);
    key->bytes[6] = has_opt;
    key->bytes[7] = has_opt ? q->bytes[q->end + 7] : 0; /* The EDNS flags byte that contains the DO bit. */
    memcpy(key->bytes + KEY_FIXED, q->bytes + DNS_HEADER_LEN, name_len);
    key->len = (uint16_t)(KEY_FIXED + name_len);
    key->hash = hash_bytes(key->bytes, key->len, c->key);
}

__attribute__((always_inline)) static inline struct cache_entry *
entry_find(const struct forward_cache *c, const struct forward_query *q, struct cache_key *key)
{
    key_make(c, q, key);
    for (struct map_node *n = map_first(&c->entries, key->hash); n != NULL; n = map_next(n)) {
        struct cache_entry *e = CONTAINER_OF(n, struct cache_entry, node);
        if (e->key_len == key->len && memcmp(e->bytes, key->bytes, key->len) == 0)
            return e;
    }
    return NULL;
}

static uint64_t failure_hash(const struct forward_query *q, const struct cache_key *key)
{
    return key->hash + q->is_tcp;
}

/* ── entries ── */

static size_t size_of(const struct cache_entry *e)
{
    return sizeof(*e) + e->key_len + e->len + (size_t)e->n_ttls * 2 + MALLOC_BYTES;
}

static void entry_drop(struct forward_cache *c, struct cache_entry *e)
{
    c->bytes -= size_of(e);
    map_remove(&c->entries, &e->node);
    list_remove(&e->link);
    free(e);
}

static void evict_for(struct forward_cache *c, size_t bytes)
{
    while (!list_is_empty(&c->lru) && c->bytes + bytes > c->bytes_max)
        entry_drop(c, CONTAINER_OF(c->lru.next, struct cache_entry, link));
}

/* ── storing a response ── */

struct ttl_scan {
    uint32_t ttl_s;      /* Lowest TTL of the records. */
    uint32_t soa_ttl_s;  /* Negative caching TTL from the SOA (RFC 2308 section 5). */
    uint16_t soa_ttl_at; /* Offset of the SOA's TTL field, or 0 if the authority section has no SOA. */
    uint16_t n_ttls, opt_at;
    uint16_t type; /* Type of the record that was read last. */
    uint16_t ttls[RECORDS_MAX];
};

/* Returns the MINIMUM field, which ends the RDATA of an SOA, or 0 if the RDATA is too short. */
static uint32_t soa_minimum(const uint8_t *rdata, uint16_t len)
{
    return len >= 22 ? wire_get32(rdata + len - 4) : 0;
}

static bool read_record(struct ttl_scan *g, const uint8_t *packet, struct wire_reader *r, bool is_authority)
{
    size_t at = (size_t)(r->at - packet);
    const uint8_t *rdata, *fixed = wire_take_record(r, &rdata);
    if (fixed == NULL)
        return false;
    uint16_t type = g->type = wire_get16(fixed), len = wire_get16(fixed + 8);
    g->opt_at = type == DNS_OPT ? (uint16_t)at : 0;
    if (type == DNS_OPT)
        return true;
    uint32_t ttl_s = wire_get32(fixed + 4);
    ttl_s = ttl_s <= INT32_MAX ? ttl_s : 0; /* A TTL with the top bit set counts as 0 (RFC 2181 section 8). */
    if (is_authority && type == DNS_SOA) {
        uint32_t minimum_s = soa_minimum(rdata, len);
        ttl_s = ttl_s < minimum_s ? ttl_s : minimum_s;
        ttl_s = ttl_s < NEGATIVE_MAX_S ? ttl_s : NEGATIVE_MAX_S;
        g->soa_ttl_s = ttl_s;
        g->soa_ttl_at = (uint16_t)(fixed + 4 - packet);
    }
    g->ttl_s = ttl_s < g->ttl_s ? ttl_s : g->ttl_s;
    g->ttls[g->n_ttls++] = (uint16_t)(fixed + 4 - packet);
    return true;
}

/* Collects the TTLs of a response. Returns false if the response must not be cached. */
static bool scan_response(struct ttl_scan *g, const struct forward_query *q, const uint8_t *packet, size_t len)
{
    uint16_t flags = wire_get16(packet + 2), rcode = flags & DNS_RCODE_MASK;
    uint32_t n_answers = wire_get16(packet + 6), n_authority = wire_get16(packet + 8);
    uint32_t n = n_answers + n_authority + wire_get16(packet + 10);
    if (len > UINT16_MAX || (flags & DNS_TC) != 0 || (rcode != DNS_NOERROR && rcode != DNS_NXDOMAIN) || n > RECORDS_MAX)
        return false;
    g->ttl_s = TTL_MAX_S;
    g->n_ttls = g->opt_at = g->soa_ttl_at = 0;
    struct wire_reader r = wire_reader(packet + q->end, len - q->end);
    uint16_t qtype = wire_get16(q->bytes + q->end - 4);
    bool is_negative = true;
    for (uint32_t i = 0; i < n; i++) {
        if (!read_record(g, packet, &r, i >= n_answers && i < n_answers + n_authority))
            return false;
        is_negative &= i >= n_answers || (g->type != qtype && qtype != DNS_ANY);
    }
    is_negative |= rcode == DNS_NXDOMAIN;
    return r.at == r.end && g->ttl_s > 0 && (g->soa_ttl_at != 0 || !is_negative);
}

static void find_addresses(struct cache_entry *e, const struct forward_query *q, const uint8_t *packet)
{
    struct dns_records r = {.packet = packet, .len = e->len, .at = q->end};
    struct dns_name owner = {0};
    while (dns_records_next(&r) && r.section == DNS_SECTION_ANSWER && r.type != DNS_OPT) {
        bool is_address = r.type == forward_query_type(q) && forward_is_address(r.type, r.rdata_len);
        if (e->n_addresses > 0 && (!is_address || !dns_name_is_equal(&r.owner, &owner)))
            return;
        owner = r.owner;
        e->first_address += !is_address;
        e->n_addresses += is_address;
    }
}

void forward_cache_put(struct forward_cache *c, const struct forward_query *q, const uint8_t *packet, size_t len,
                       uint64_t now_ms)
{
    struct ttl_scan g;
    struct cache_key key;
    if (c->bytes_max == 0 || !scan_response(&g, q, packet, len))
        return;
    struct cache_entry *old = entry_find(c, q, &key);
    if (old != NULL)
        entry_drop(c, old);
    struct cache_entry head = {.stored_ms = now_ms,
                               .expiry_ms = now_ms + (uint64_t)g.ttl_s * 1000,
                               .len = (uint16_t)len,
                               .n_ttls = g.n_ttls,
                               .opt_at = g.opt_at,
                               .key_len = key.len};
    size_t bytes = size_of(&head);
    struct cache_entry *e = bytes <= c->bytes_max / 8 ? malloc(bytes - MALLOC_BYTES) : NULL;
    if (e == NULL)
        return;
    evict_for(c, bytes);
    *e = head;
    find_addresses(e, q, packet);
    memcpy(e->bytes, key.bytes, key.len);
    memcpy(e->bytes + key.len, packet, len);
    memcpy(e->bytes + key.len + len, g.ttls, (size_t)g.n_ttls * 2);
    if (g.soa_ttl_at != 0)
        wire_put32(e->bytes + key.len + g.soa_ttl_at, g.soa_ttl_s);
    c->bytes += bytes;
    list_push(&c->lru, &e->link);
    map_insert(&c->entries, &e->node, key.hash);
}

void forward_cache_expire(struct forward_cache *c, const struct forward_query *q, uint64_t at_ms)
{
    struct cache_key key;
    struct cache_entry *e = entry_find(c, q, &key);
    if (e != NULL && e->expiry_ms > at_ms)
        e->expiry_ms = at_ms;
}

/* ── lookup ── */

static size_t write_stale_ede(const struct cache_entry *e, uint8_t *out)
{
    uint8_t *rdlen = out + e->opt_at + 1 + 8;
    struct wire_writer w = wire_writer(out + e->len, EDE_LEN);
    wire_put16(rdlen, (uint16_t)(wire_get16(rdlen) + EDE_LEN));
    wire_write_u16(&w, DNS_OPTION_EDE);
    wire_write_u16(&w, 2);
    wire_write_u16(&w, EDE_STALE);
    return e->len + EDE_LEN;
}

static uint16_t ttl_at(const uint8_t *ttls, size_t i)
{
    uint16_t at;
    memcpy(&at, ttls + i * 2, sizeof(at));
    return at;
}

/* Only the RDATA moves, so compression pointers stay valid. Signatures ignore the order (RFC 4034 section 6.3). */
__attribute__((noinline)) static void rotate_addresses(struct cache_entry *e, uint8_t *out)
{
    const uint8_t *packet = e->bytes + e->key_len, *ttls = packet + e->len + (size_t)e->first_address * 2;
    e->rotation = (uint16_t)((e->rotation + 1) % e->n_addresses);
    for (size_t i = 0; i < e->n_addresses; i++) {
        const uint8_t *from = packet + ttl_at(ttls, (i + e->rotation) % e->n_addresses);
        memcpy(out + ttl_at(ttls, i) + 6, from + 6, wire_get16(from + 4)); /* TTL and RDLENGTH precede the RDATA. */
    }
}

static size_t write_response(struct cache_entry *e, uint64_t now_ms, uint8_t *out, size_t cap)
{
    const uint8_t *packet = e->bytes + e->key_len, *ttls = packet + e->len;
    bool is_stale = now_ms >= e->expiry_ms;
    uint32_t age_s = (uint32_t)((now_ms - e->stored_ms) / 1000);
    memcpy(out, packet, e->len);
    wire_put16(out, 0);
    out[2] &= (uint8_t) ~(DNS_AA >> 8); /* A cached response is not authoritative. */
    for (size_t i = 0; i < e->n_ttls; i++) {
        uint16_t at = ttl_at(ttls, i);
        wire_put32(out + at, is_stale ? STALE_TTL_S : wire_get32(out + at) - age_s);
    }
    if (e->n_addresses > 1)
        rotate_addresses(e, out);
    return is_stale && e->opt_at != 0 && e->len + (size_t)EDE_LEN <= cap ? write_stale_ede(e, out) : e->len;
}

size_t forward_cache_get(struct forward_cache *c, const struct forward_query *q, uint64_t now_ms, uint8_t *out,
                         size_t cap, struct forward_cached *cached)
{
    struct cache_key key;
    struct cache_entry *e = entry_find(c, q, &key);
    *cached = (struct forward_cached){.is_stale = e != NULL && now_ms >= e->expiry_ms};
    if (e == NULL || cached->is_stale) {
        uint64_t hash = failure_hash(q, &key);
        const struct failure *failure = &c->failures[hash % FAILURE_SLOTS];
        cached->failed_rcode = failure->hash == hash && now_ms < failure->expiry_ms ? failure->rcode : 0;
    }
    if (e == NULL)
        return 0;
    uint64_t failed_ms = e->failed_ms[q->is_tcp];
    if (cached->is_stale &&
        (now_ms >= e->expiry_ms + c->stale_ms || failed_ms == 0 || now_ms - failed_ms >= STALE_RETRY_MS))
        return 0;
    list_remove(&e->link);
    list_push(&c->lru, &e->link);
    e->hits++;
    cached->needs_prefetch = !cached->is_stale && e->hits >= PREFETCH_HITS &&
                             (e->expiry_ms - now_ms) * PREFETCH_DIVISOR < e->expiry_ms - e->stored_ms;
    e->hits = cached->needs_prefetch ? 0 : e->hits; /* Another prefetch requires PREFETCH_HITS new hits. */
    return e->len <= cap ? write_response(e, now_ms, out, cap) : e->len;
}

bool forward_cache_has_stale(const struct forward_cache *c, const struct forward_query *q, uint64_t now_ms)
{
    struct cache_key key;
    const struct cache_entry *e = c->stale_ms != 0 && c->bytes != 0 ? entry_find(c, q, &key) : NULL;
    return e != NULL && now_ms < e->expiry_ms + c->stale_ms;
}

void forward_cache_failed(struct forward_cache *c, const struct forward_query *q, uint16_t rcode, uint64_t now_ms)
{
    struct cache_key key;
    struct cache_entry *e = entry_find(c, q, &key);
    if (e != NULL)
        e->failed_ms[q->is_tcp] = now_ms;
    uint64_t hash = failure_hash(q, &key);
    c->failures[hash % FAILURE_SLOTS] = (struct failure){.hash = hash, .expiry_ms = now_ms + FAILED_MS, .rcode = rcode};
}

/* ── lifecycle ── */

struct forward_cache *forward_cache_new(uint64_t key)
{
    struct forward_cache *c = calloc(1, sizeof(*c));
    if (c == NULL || map_init(&c->entries) != 0) {
        free(c);
        return NULL;
    }
    list_init(&c->lru);
    c->key = key;
    return c;
}

void forward_cache_reset(struct forward_cache *c, size_t bytes, uint64_t stale_ms)
{
    while (!list_is_empty(&c->lru))
        entry_drop(c, CONTAINER_OF(c->lru.next, struct cache_entry, link));
    memset(c->failures, 0, sizeof(c->failures));
    c->bytes_max = bytes;
    c->stale_ms = stale_ms;
}

void forward_cache_free(struct forward_cache *c)
{
    if (c == NULL)
        return;
    forward_cache_reset(c, 0, 0);
    map_fini(&c->entries);
    free(c);
}
