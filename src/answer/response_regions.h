/* Selects the template for the client's region and, during spillover, the region whose instances a query receives. See
 * the diagram in publish/regions.c. Internal to answer/. */
#ifndef ANSWER_RESPONSE_REGIONS_H
#define ANSWER_RESPONSE_REGIONS_H

#include "answer/response.h"

struct reply_regions {
    struct answer_reader *reader;
    const struct regions *regions; /* The snapshot's region map; never NULL. */
    uint8_t round;
};

/* Returns the region of the query's EDNS Client Subnet, and sets the scope prefix length for the response. */
uint8_t reply_region_of_subnet(const struct regions *r, struct question *q);

/* Returns the client's region, by Client Subnet or source address. Defaults to this server's region. */
static inline uint8_t reply_region(const struct regions *r, const struct answer_item *item, struct question *q)
{
    bool has_subnet = (q->extras & QUESTION_SUBNET) != 0 && q->subnet[SUBNET_SOURCE_AT] != 0;
    uint8_t region = has_subnet ? reply_region_of_subnet(r, q) : regions_at(r, item->client.address, item->client.len);
    return region != 0 ? region : r->own;
}

/* Selects and prefetches the client region's template. If it returns true, call response_spill_over next. */
static inline bool reply_enter_region(const struct reply_regions *x, const struct answer_item *item, struct question *q,
                                      struct reply_set *from)
{
    if (from->body == NULL || from->body->n_others == 0)
        return false;
    uint8_t region = reply_region(x->regions, item, q);
    const struct body_other *other = &body_others(from->body)[region];
    if (region == 0)
        return false;
    body_use(&other->is_used);
    if (other->body != NULL)
        reply_enter(x->reader, from, other->body, other->rotation);
    else if (x->round < ANSWER_ROUNDS) /* Once the retries are used up, serve the non-regional template. */
        from->body = &body_cold;
    return other->is_spread;
}

/* Picks one region's template at random, in proportion to the spillover shares, and prefetches it. */
void reply_spill(struct answer_reader *r, struct reply_set *from);

#endif
