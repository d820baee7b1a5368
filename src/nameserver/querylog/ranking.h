/* Counts the most frequent keys of a stream in fixed memory. Rare keys are evicted, so a count is a lower bound once
 * there are more than a few hundred distinct keys. */
#ifndef NAMESERVER_QUERYLOG_RANKING_H
#define NAMESERVER_QUERYLOG_RANKING_H

#include "dns/name.h"

#define RANKING_SLOTS 4096

struct ranking { /* Zero-initialize before use. */
    uint32_t hashes[RANKING_SLOTS];
    uint64_t counts[RANKING_SLOTS];
    struct ranking_key {
        uint8_t len, bytes[DNS_NAME_MAX];
    } keys[RANKING_SLOTS];
};

/* Counts one occurrence of a key. `seed` is a random hash key that is the same in all calls. */
void ranking_add(struct ranking *r, const uint8_t *key, uint8_t len, uint64_t seed);
/* Writes the slot numbers of up to `max` keys, the most frequent first. Returns how many it wrote. */
size_t ranking_top(const struct ranking *r, size_t *slots, size_t max);

#endif
