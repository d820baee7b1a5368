/* Where a name's body depends on who asks (publish/regions.c draws how): from there to the one for the client's
 * region, and on to that of another region for those of its questions that are answered there. Internal to
 * answer/answer*. */
#ifndef ANSWER_RESPONSE_REGIONS_H
#define ANSWER_RESPONSE_REGIONS_H

#include "answer/response.h"

struct reply_regions {
    struct answer_reader *reader;
    const struct regions *regions; /* of the world; not NULL */
    uint8_t round;
};

/* Of the subnet that the client asks for, whose scope is set. */
uint8_t reply_region_of_subnet(const struct regions *r, struct question *q);

static inline uint8_t reply_region(const struct regions *r, const struct answer_item *item, struct question *q)
{
    bool has_subnet = (q->extras & QUESTION_SUBNET) != 0 && q->subnet[SUBNET_SOURCE_AT] != 0;
    uint8_t region = has_subnet ? reply_region_of_subnet(r, q) : regions_at(r, item->client.address, item->client.len);
    return region != 0 ? region : r->own;
}

/* True: reply_spill must follow. Both ask for the memory of what they find. */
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
    else if (x->round < ANSWER_ROUNDS) /* beyond them what is for everybody is better than nothing */
        from->body = &body_cold;
    return other->is_spread;
}

void reply_spill(struct answer_reader *r, struct reply_set *from);

#endif
