/* Tells the control thread who has asked a worker for which name (nameserver/querylog/callers.h).
 *
 *     query ──► caller_filter ──► caller_feed_add ──► ring ──► querylog_collect_callers
 *
 * Unlike the query log, this is always on, so it must cost a query almost nothing. A filter therefore passes only about
 * one query per second for each client and name. The control thread empties the ring whenever it runs anyway, and is
 * woken only to keep the ring from filling. */
#ifndef NAMESERVER_QUERYLOG_CALLER_FEED_H
#define NAMESERVER_QUERYLOG_CALLER_FEED_H

#include <string.h>

#include "base/hash.h"
#include "dns/cookie.h"
#include "nameserver/querylog/ring.h"

#define CALLER_PERIOD_MS   1024 /* A power of two needs no division. */
#define CALLER_FILTER_BITS 17
#define CALLER_DENIALS_MAX 1000 /* NXDOMAIN responses that a worker passes on in one period */

/* The keys of the latest queries, each in its own slot or in the other of that pair. A query whose key is displaced is
 * merely passed on again. Private to a worker. */
struct caller_filter {
    uint64_t keys[1 << CALLER_FILTER_BITS];
};

struct caller_feed_hooks { /* The worker calls these. */
    uint64_t (*wall_us)(void);
    void (*wake)(void *arg);
    void *arg;
};

struct caller_feed {
    struct caller_feed_hooks hooks;
    struct query_ring *ring;
    uint64_t period, n_denials;  /* Private to the worker: the NXDOMAIN responses in the latest period with one. */
    _Atomic uint64_t skipped_us; /* Unix time of the end of the latest period with too many of them, or 0 */
};

struct caller_feed *caller_feed_new(const struct caller_feed_hooks *hooks);
void caller_feed_free(struct caller_feed *feed);

/* Returns the salt that makes the filter forget the keys of earlier periods. It leaves their slots the same. */
static inline uint64_t caller_filter_salt(uint64_t now_ms)
{
    return now_ms / CALLER_PERIOD_MS << 32;
}

/* Returns the key of a query. `name_hash` must be keyed, so that nobody can choose queries that hide another's. */
static inline uint64_t caller_filter_key(uint64_t name_hash, const struct cookie_client *client, uint64_t salt)
{
    uint32_t v4;
    if (__builtin_expect(client->len == sizeof(v4), true)) {
        memcpy(&v4, client->address, sizeof(v4));
        return name_hash ^ v4 ^ salt;
    }
    if (client->address == NULL) /* The server asks itself. */
        return 0;
    uint64_t v6[2];
    memcpy(v6, client->address, sizeof(v6));
    return hash_mix(name_hash ^ v6[0], ~name_hash ^ v6[1]) ^ salt;
}

static inline size_t caller_filter_slot(uint64_t key)
{
    return (uint32_t)key * (uint32_t)HASH_C1 >> (32 - CALLER_FILTER_BITS);
}

/* Most repeated queries have their key in its own slot, so only this test is on the hot path. */
static inline bool caller_filter_has_in_own_slot(const struct caller_filter *filter, uint64_t key)
{
    return filter->keys[caller_filter_slot(key)] == key;
}

static inline bool caller_filter_has_in_other_slot(const struct caller_filter *filter, uint64_t key)
{
    return filter->keys[caller_filter_slot(key) ^ 1] == key;
}

void caller_filter_add(struct caller_filter *filter, uint64_t key);

/* Worker: passes on the response to a client's query, or the query if its response comes later. */
void caller_feed_add(struct caller_feed *feed, const struct cookie_client *client, const uint8_t *message, size_t len,
                     uint64_t now_ms);

#endif
