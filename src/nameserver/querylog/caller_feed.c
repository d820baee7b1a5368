#include "nameserver/querylog/caller_feed.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "dns/header.h"

#define WAKE_BYTES (128 << 10) /* A small part of the ring, so that a busy control thread has time to react. */

void caller_filter_add(struct caller_filter *filter, uint64_t key)
{
    size_t slot = caller_filter_slot(key);
    uint64_t earlier = filter->keys[slot];
    bool is_same_query = (uint32_t)earlier == (uint32_t)key; /* Only the salt differs. */
    if (earlier != 0 && !is_same_query)
        filter->keys[slot ^ 1] = earlier;
    filter->keys[slot] = key;
}

struct caller_feed *caller_feed_new(const struct caller_feed_hooks *hooks)
{
    struct caller_feed *feed = xmalloc(sizeof(*feed));
    *feed = (struct caller_feed){.hooks = *hooks, .ring = query_ring_new()};
    return feed;
}

void caller_feed_free(struct caller_feed *feed)
{
    free(feed->ring);
    free(feed);
}

/* Random names all pass the filter. Without this limit, a flood of them would occupy the control thread, and take the
 * room of real callers in the ring. */
static bool admit_denial(struct caller_feed *feed, uint64_t now_ms)
{
    uint64_t period = now_ms / CALLER_PERIOD_MS;
    if (period != feed->period) {
        feed->period = period;
        feed->n_denials = 0;
    }
    feed->n_denials++;
    if (feed->n_denials == CALLER_DENIALS_MAX + 1) { /* One reading of the clock covers the rest of the period. */
        uint64_t left_ms = CALLER_PERIOD_MS - now_ms % CALLER_PERIOD_MS;
        atomic_store_explicit(&feed->skipped_us, feed->hooks.wall_us() + left_ms * 1000, memory_order_relaxed);
    }
    return feed->n_denials <= CALLER_DENIALS_MAX;
}

void caller_feed_add(struct caller_feed *feed, const struct cookie_client *client, const uint8_t *message, size_t len,
                     uint64_t now_ms)
{
    if (dns_rcode(message) == DNS_NXDOMAIN && !admit_denial(feed, now_ms))
        return;

    struct query_entry entry = {.wall_us = feed->hooks.wall_us(), .len = (uint16_t)len, .address_len = client->len};
    memcpy(entry.address, client->address, client->len);
    uint64_t head_before = counter_get(&feed->ring->head);
    query_ring_push(feed->ring, &entry, message);
    if (counter_get(&feed->ring->head) / WAKE_BYTES != head_before / WAKE_BYTES)
        feed->hooks.wake(feed->hooks.arg);
}
