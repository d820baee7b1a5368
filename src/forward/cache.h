/* Answers of upstreams, kept for as long as they say: RFC 1035 section 7.4, RFC 2308 for names and records that do not
 * exist. One for each worker, so nothing is locked and nothing shared. Memory is bounded: what nobody has asked for
 * longest goes.
 *
 * An entry belongs to a question with its flags and OPT: an answer with DNSSEC records is another one than without. The
 * case of its name does not count, and TTLs are counted down. Failures are kept for a moment, too, even where answers
 * are not. */
#ifndef FORWARD_CACHE_H
#define FORWARD_CACHE_H

#include "forward/wire.h"

struct forward_cache;

struct forward_cached {
    bool is_stale;  /* its time is over; nothing better was to be had */
    bool is_ending; /* it is asked for often, and its time is nearly over: get another one */
    /* not 0: asking has failed a moment ago with this rcode, and is not to be tried again (RFC 9520) */
    uint16_t failed;
};

/* NULL: no memory. `key`: for hashing names. */
struct forward_cache *forward_cache_new(uint64_t key);
void forward_cache_free(struct forward_cache *c); /* NULL is allowed */
/* Forgets everything; keeps at most `bytes` from now on, and answers for `stale_ms` after their time. */
void forward_cache_reset(struct forward_cache *c, size_t bytes, uint64_t stale_ms);

/* Keeps the answer to the query if it may be kept. Whatever it is: it may be malformed. */
void forward_cache_put(struct forward_cache *c, const struct forward_query *q, const uint8_t *packet, size_t len,
                       uint64_t now_ms);
/* Writes the answer, with the id 0 and any spelling of the name, to `out`, which has room for `cap` >= DNS_UDP_MIN
 * bytes. Returns its length: 0: there is none; more than cap: it does not fit, and nothing was written. Stale ones are
 * found only where asking for a fresh one has failed of late. */
size_t forward_cache_get(struct forward_cache *c, const struct forward_query *q, uint64_t now_ms, uint8_t *out,
                         size_t cap, struct forward_cached *how);
/* Could there be a stale one? */
bool forward_cache_has_stale(const struct forward_cache *c, const struct forward_query *q, uint64_t now_ms);
/* Asking has failed: for a while forward_cache_get gives the stale one, or says so. */
void forward_cache_failed(struct forward_cache *c, const struct forward_query *q, uint16_t rcode, uint64_t now_ms);

#endif
