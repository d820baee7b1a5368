/* The less common paths of region selection: EDNS Client Subnet and spillover. */
#include "answer/response_regions.h"

#include <string.h>

#include "answer/db/spillover.h"

uint8_t reply_region_of_subnet(const struct regions *r, struct question *q)
{
    uint8_t address[16] = {0};
    memcpy(address, q->subnet + SUBNET_ADDRESS_AT, q->subnet_len - SUBNET_ADDRESS_AT);
    return regions_at_scope(r, address, q->subnet[1] == 1 ? 4 : 16, &q->subnet[SUBNET_SCOPE_AT]);
}

void reply_spill(struct answer_reader *r, struct reply_set *from)
{
    const struct body_other *other = body_others(from->body);
    for (uint32_t lot = rng_u64(&r->rng) % SPILL_WHOLE; lot >= other->until;)
        other++;
    from->body = other->body;
    prefetch_lines(from->body, BODY_LINES);
}
