/* Caches upstream responses for their TTL (RFC 1035 section 7.4; RFC 2308 for negative responses). Each worker has its
 * own cache, so there are no locks. At the memory limit, old entries are evicted, first those without a hit.
 *
 * The key is the case-insensitive question plus the query's flags and EDNS state, so responses with and without DNSSEC
 * records are separate. TTLs count down, and addresses rotate with each hit. Failures are cached briefly.
 *
 * The response to a query with is_live expires at once, so it is only ever served stale. It then serves clients with
 * and without EDNS. */
#ifndef NAMESERVER_FORWARD_CACHE_H
#define NAMESERVER_FORWARD_CACHE_H

#include "nameserver/forward/wire.h"

struct forward_cache;

struct forward_cached {
    bool is_stale;       /* The response has expired and is served because the upstreams have failed. */
    bool needs_prefetch; /* The entry is popular and about to expire, so the caller should refresh it. */
    /* RCODE of a recent failure, or 0. If set, the query must not be sent upstream again yet (RFC 9520). */
    uint16_t failed_rcode;
};

/* Creates an empty cache with `key` as the hash seed. */
struct forward_cache *forward_cache_new(uint64_t key);
void forward_cache_free(struct forward_cache *c); /* Accepts NULL. */
/* Empties the cache and sets its size limit and how long responses may be served after they expire. For a live
 * query, a `stale_ms` of 0 means a day. If `bytes` is 0, it keeps no failures, and responses only to live queries. */
void forward_cache_reset(struct forward_cache *c, size_t bytes, uint64_t stale_ms);

/* Starts to remove the responses that concern the lower-case `domain` or a name below it: as the query name, as the
 * owner of a record, or as the target of a CNAME. The cache stores no response until the flush is complete. */
void forward_cache_flush_begin(struct forward_cache *c, const struct dns_name *domain);
/* Examines a bounded number of entries, and adds those that it removes to `*n_removed`. Returns true if the flush is
 * complete; all failures are then forgotten too. */
bool forward_cache_flush_step(struct forward_cache *c, uint64_t *n_removed);

/* Stores a copy of the response in place of any earlier one, and evicts old entries to make room. Stores nothing if the
 * response is not cacheable or too large; only an error or a truncated response then leaves the earlier one. The
 * records in `packet` may be malformed, but forward_cap_ttls must have seen them. `is_partial` says that it
 * ends at a CNAME to another source. */
void forward_cache_put(struct forward_cache *c, const struct forward_query *q, const uint8_t *packet, size_t len,
                       bool is_partial, uint64_t now_ms);
/* Makes the cached response to `q`, if any, expire no later than `at_ms`. */
void forward_cache_expire(struct forward_cache *c, const struct forward_query *q, uint64_t at_ms);
/* Copies the cached response to `out`, with ID 0 and the name in arbitrary case, and always fills in `cached`. `cap`
 * must be at least DNS_UDP_MIN. Returns the length, or 0 on a miss; if the length exceeds `cap`, nothing was written.
 * An expired response is returned only after a recent forward_cache_failed for the query. A hit marks the entry as
 * recently used, counts towards its prefetch and rotates its addresses. */
size_t forward_cache_get(struct forward_cache *c, const struct forward_query *q, uint64_t now_ms, uint8_t *out,
                         size_t cap, struct forward_cached *cached);
/* Returns true if the cache has a response that could be served stale should the upstreams fail. */
bool forward_cache_has_stale(const struct forward_cache *c, const struct forward_query *q, uint64_t now_ms);
/* Records an upstream failure. For a short time, forward_cache_get then returns the stale response or the RCODE. */
void forward_cache_failed(struct forward_cache *c, const struct forward_query *q, uint16_t rcode, uint64_t now_ms);

#endif
