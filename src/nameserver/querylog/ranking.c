/* Counts the most frequent keys of a stream, such as query names, in fixed memory.
 * A set-associative table evicts the lowest count of a set, so a flood of random names displaces only itself. */
#include "nameserver/querylog/ranking.h"

#include "base/hash.h"

#define WAYS 8

void ranking_add(struct ranking *r, const uint8_t *key, uint8_t len, uint64_t seed)
{
    uint64_t hash = hash_bytes(key, len, seed);
    size_t first = (hash >> 32) % (RANKING_SLOTS / WAYS) * WAYS;
    size_t rarest = first;
    for (size_t i = first; i < first + WAYS; i++) {
        if (r->hashes[i] == (uint32_t)hash && r->counts[i] > 0) {
            r->counts[i]++;
            return;
        }
        if (r->counts[i] < r->counts[rarest])
            rarest = i;
    }
    r->hashes[rarest] = (uint32_t)hash;
    r->counts[rarest] = 1;
    r->keys[rarest].len = len;
    memcpy(r->keys[rarest].bytes, key, len);
}

size_t ranking_top(const struct ranking *r, size_t *slots, size_t max)
{
    size_t n = 0;
    for (size_t i = 0; i < RANKING_SLOTS; i++) {
        if (r->counts[i] == 0)
            continue;
        if (n < max)
            n++;
        else if (r->counts[i] <= r->counts[slots[n - 1]])
            continue;
        size_t at = n - 1; /* An insertion sort, starting at the new or the least frequent element. */
        for (; at > 0 && r->counts[slots[at - 1]] < r->counts[i]; at--)
            slots[at] = slots[at - 1];
        slots[at] = i;
    }
    return n;
}
