/* Limits the rate of DNS responses to each client network, with token buckets.
 *
 * Each token bucket is stored as one number: the time at which it will be full again. A response advances that time by
 * 1/rate seconds, to at most one second in the future.
 *
 * The table is set-associative. A full row evicts the bucket with the most tokens. A limited network has the fewest, so
 * an attacker cannot reset its limit by sending from many other networks.
 *
 * The limit is for a network and not for a name, so random names do not evade it. A query over the limit gets an empty
 * response of its own size and is never dropped, because an attacker could otherwise deny a client service by spoofing
 * its address. */
#include "nameserver/answer/rrl.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/xalloc.h"

#define ROWS      4096 /* 256 KB in total; pages are touched only when used. */
#define WAYS      4
#define SECOND    UINT64_C(1000000000) /* In nanoseconds. */
#define MS        UINT64_C(1000000)
#define UPDATE_MS 1000  /* Least interval between writes to an entry that all workers share. */
#define QUIET_MS  60000 /* Time without limited responses after which the end of limiting is reported. */
#define V4_BYTES  3     /* Leading address bytes that identify a network. */
#define V6_BYTES  7

struct rrl_bucket {
    uint64_t network;
    uint64_t full_ns; /* Time at which the token bucket is full again. */
};

struct rrl {
    uint64_t key, cost_ns; /* cost_ns is the time to regain the token for one response. */
    struct rrl_networks *limited;
    struct rrl_bucket rows[ROWS][WAYS];
};

struct rrl *rrl_new(uint64_t key, struct rrl_networks *limited)
{
    struct rrl *l = xcalloc(1, sizeof(*l));
    l->key = key;
    l->cost_ns = SECOND;
    l->limited = limited;
    return l;
}

void rrl_free(struct rrl *l)
{
    free(l);
}

void rrl_set_rate(struct rrl *l, uint32_t rate)
{
    l->cost_ns = SECOND / rate;
}

/* ── network encoding: the prefix in the high bytes, its length in bytes in the lowest byte ── */

/* Encodes the IPv4 /24 or IPv6 /56 of an address, with the prefix length in bytes as the lowest byte. */
static uint64_t network_of(const uint8_t *address, size_t len)
{
    size_t n = len == 4 ? V4_BYTES : V6_BYTES;
    uint64_t network = n;
    for (size_t i = 0; i < n; i++)
        network |= (uint64_t)address[i] << (56 - 8 * i);
    return network;
}

char *rrl_network_text(uint64_t network, char out[RRL_TEXT_MAX])
{
    unsigned high = (unsigned)(network >> 32);
    unsigned low = (unsigned)network;
    if ((network & 0xff) == V4_BYTES)
        snprintf(out, RRL_TEXT_MAX, "%u.%u.%u.0/24", high >> 24, high >> 16 & 0xff, high >> 8 & 0xff);
    else
        snprintf(out, RRL_TEXT_MAX, "%x:%x:%x:%x::/56", high >> 16, high & 0xffff, low >> 16, low & 0xff00);
    return out;
}

/* ── tracking of limited networks ── */

/* Records a limited network for logging, or refreshes the time of its entry. Does nothing if the table is full.
 * Concurrent workers race for the first free entry, and only one wins. */
static void record_limited(struct rrl_networks *l, uint64_t network, uint64_t now_ms)
{
    size_t free_at = RRL_NETWORKS_MAX;
    for (size_t i = 0; i < RRL_NETWORKS_MAX; i++) {
        uint64_t other = atomic_load_explicit(&l->entries[i].network, memory_order_relaxed);
        if (other == network) {
            if (now_ms - atomic_load_explicit(&l->entries[i].last_ms, memory_order_relaxed) >= UPDATE_MS)
                atomic_store_explicit(&l->entries[i].last_ms, now_ms, memory_order_relaxed);
            return;
        }
        if (other == 0 && free_at == RRL_NETWORKS_MAX)
            free_at = i;
    }
    if (free_at < RRL_NETWORKS_MAX) {
        uint64_t empty = 0;
        atomic_store_explicit(&l->entries[free_at].last_ms, now_ms, memory_order_relaxed);
        atomic_compare_exchange_strong(&l->entries[free_at].network, &empty, network);
    }
}

void rrl_report(struct rrl_networks *l, uint64_t now_ms, void (*report)(uint64_t network, bool is_limited))
{
    for (size_t i = 0; i < RRL_NETWORKS_MAX; i++) {
        uint64_t network = atomic_load_explicit(&l->entries[i].network, memory_order_acquire);
        uint64_t last_ms = atomic_load_explicit(&l->entries[i].last_ms, memory_order_relaxed);
        if (network == 0)
            continue;
        if (!l->entries[i].is_reported) {
            l->entries[i].is_reported = true;
            report(network, true);
        } else if (now_ms >= last_ms + QUIET_MS) {
            l->entries[i].is_reported = false;
            report(network, false);
            atomic_store_explicit(&l->entries[i].network, 0, memory_order_release);
        }
    }
}

/* ── token buckets ── */

/* Returns the network's bucket. If it has none, a full one replaces the bucket with the most tokens in its row. */
static struct rrl_bucket *find_or_claim_bucket(struct rrl *l, uint64_t network)
{
    struct rrl_bucket *row = l->rows[hash_bytes(&network, sizeof(network), l->key) % ROWS];
    struct rrl_bucket *victim = row;
    for (size_t i = 0; i < WAYS; i++) {
        if (row[i].network == network)
            return &row[i];
        if (row[i].full_ns < victim->full_ns)
            victim = &row[i];
    }
    *victim = (struct rrl_bucket){.network = network};
    return victim;
}

bool rrl_permits(struct rrl *l, const uint8_t *address, size_t len, uint64_t now_ms)
{
    uint64_t network = network_of(address, len);
    uint64_t now_ns = now_ms * MS;
    struct rrl_bucket *bucket = find_or_claim_bucket(l, network);
    uint64_t full_ns = MAX(bucket->full_ns, now_ns) + l->cost_ns;
    if (full_ns <= now_ns + SECOND) {
        bucket->full_ns = full_ns;
        return true;
    }
    record_limited(l->limited, network, now_ms);
    return false;
}
