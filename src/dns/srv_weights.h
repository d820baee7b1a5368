/* Scales the weights of an SRV RRset for HAProxy, which divides them by 256 and rounds up, so that 90 and 10 would both
 * become 1. Weights are relative (RFC 2782) and their ratios stay exact, so other clients are unaffected. */
#ifndef DNS_SRV_WEIGHTS_H
#define DNS_SRV_WEIGHTS_H

#include <stdint.h>

#include "base/minmax.h"

#define SRV_WEIGHT_UNIT 256

struct srv_weights { /* Initialise to zero. */
    uint16_t max, gcd;
};

/* Includes a record's weight, which must be at least 1. */
static inline void srv_weights_add(struct srv_weights *all, uint16_t weight)
{
    all->max = MAX(all->max, weight);
    while (weight != 0) { /* Euclid's algorithm. */
        uint16_t rest = all->gcd % weight;
        all->gcd = weight;
        weight = rest;
    }
}

/* Returns the value to publish for one of the added weights. Weights that HAProxy reads correctly are unchanged. */
static inline uint16_t srv_weights_scale(const struct srv_weights *all, uint16_t weight)
{
    if (all->gcd == all->max || all->gcd % SRV_WEIGHT_UNIT == 0)
        return weight;
    /* Multiply by the unit, or by as much as fits in 16 bits. Large weights are first reduced to make room. */
    unsigned divisor = all->max < SRV_WEIGHT_UNIT ? 1 : all->gcd;
    unsigned factor_max = UINT16_MAX / (all->max / divisor);
    return (uint16_t)(weight / divisor * MIN(factor_max, SRV_WEIGHT_UNIT));
}

#endif
