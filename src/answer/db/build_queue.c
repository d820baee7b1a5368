#include "answer/db/build_queue.h"

#include <string.h>

#include "base/hash.h"

bool build_queue_post(struct build_queue *r, const uint8_t *name, uint8_t len, uint8_t region)
{
    uint32_t at = atomic_load_explicit(&r->posted, memory_order_relaxed);
    uint32_t n_waiting = at - atomic_load_explicit(&r->taken, memory_order_acquire);
    uint32_t *recent = &r->recent[hash_bytes(name, len, region) % BUILD_QUEUE_RECENT];
    const struct build_request *same = &r->requests[*recent % BUILD_QUEUE_SIZE];
    if (at - *recent - 1 < n_waiting && same->region == region && same->name.len == len &&
        memcmp(same->name.wire, name, len) == 0)
        return true;
    if (n_waiting == BUILD_QUEUE_SIZE)
        return false;
    *recent = at;
    struct build_request *new = &r->requests[at % BUILD_QUEUE_SIZE];
    new->region = region;
    new->name.len = len;
    memcpy(new->name.wire, name, len);
    atomic_store_explicit(&r->posted, at + 1, memory_order_release);
    return true;
}

const struct build_request *build_queue_peek(const struct build_queue *r)
{
    uint32_t at = atomic_load_explicit(&r->taken, memory_order_relaxed);
    return at != atomic_load_explicit(&r->posted, memory_order_acquire) ? &r->requests[at % BUILD_QUEUE_SIZE] : NULL;
}

void build_queue_pop(struct build_queue *r)
{
    atomic_store_explicit(&r->taken, atomic_load_explicit(&r->taken, memory_order_relaxed) + 1, memory_order_release);
}

bool build_queue_complete(struct build_queue *r)
{
    uint32_t taken = atomic_load_explicit(&r->taken, memory_order_relaxed);
    if (atomic_load_explicit(&r->completed, memory_order_relaxed) == taken)
        return false;
    atomic_store_explicit(&r->completed, taken, memory_order_release);
    return true;
}
