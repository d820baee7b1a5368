#include "answer/db/build_queue.h"

#include <string.h>

#include "base/hash.h"

bool want_post(struct want_ring *r, const uint8_t *name, uint8_t len, uint8_t region)
{
    uint32_t at = atomic_load_explicit(&r->posted, memory_order_relaxed);
    uint32_t n_waiting = at - atomic_load_explicit(&r->taken, memory_order_acquire);
    uint32_t *recent = &r->recent[hash_bytes(name, len, region) % WANTS_RECENT];
    const struct want *same = &r->wants[*recent % WANTS];
    if (at - *recent - 1 < n_waiting && same->region == region && same->name.len == len &&
        memcmp(same->name.wire, name, len) == 0)
        return true;
    if (n_waiting == WANTS)
        return false;
    *recent = at;
    struct want *new = &r->wants[at % WANTS];
    new->region = region;
    new->name.len = len;
    memcpy(new->name.wire, name, len);
    atomic_store_explicit(&r->posted, at + 1, memory_order_release);
    return true;
}

const struct want *want_next(const struct want_ring *r)
{
    uint32_t at = atomic_load_explicit(&r->taken, memory_order_relaxed);
    return at != atomic_load_explicit(&r->posted, memory_order_acquire) ? &r->wants[at % WANTS] : NULL;
}

void want_take(struct want_ring *r)
{
    atomic_store_explicit(&r->taken, atomic_load_explicit(&r->taken, memory_order_relaxed) + 1, memory_order_release);
}

bool want_serve(struct want_ring *r)
{
    uint32_t taken = atomic_load_explicit(&r->taken, memory_order_relaxed);
    if (atomic_load_explicit(&r->served, memory_order_relaxed) == taken)
        return false;
    atomic_store_explicit(&r->served, taken, memory_order_release);
    return true;
}
