/* The less common paths of region selection: EDNS Client Subnet and spillover. */
#include "answer/response_regions.h"

#include <string.h>

#include "answer/db/spillover.h"

uint8_t response_region_of_subnet(const struct regions *r, struct parsed_query *q)
{
    uint8_t address[16] = {0};
    memcpy(address, q->subnet + SUBNET_ADDRESS_AT, q->subnet_len - SUBNET_ADDRESS_AT);
    return regions_at_scope(r, address, q->subnet[1] == 1 ? 4 : 16, &q->subnet[SUBNET_SCOPE_AT]);
}

void response_spill_over(struct answer_reader *r, struct selection *sel)
{
    const struct template_variant *variant = template_variants(sel->tmpl);
    for (uint32_t slot = rng_u64(&r->rng) % SPILLOVER_SLOTS; slot >= variant->slot_end;)
        variant++;
    sel->tmpl = variant->tmpl;
    prefetch_lines(sel->tmpl, TEMPLATE_LINES);
}

void response_use_node_for_client(struct response *resp, struct selection *sel)
{
    const struct response_regions x = {resp->reader, resp->snapshot->regions, resp->rq->retries};
    response_use_node(resp->reader, sel);
    if (x.regions != NULL && response_use_region(&x, resp->item, resp->q, sel))
        response_spill_over(resp->reader, sel);
}

bool response_request_build(struct response *resp)
{
    const struct regions *regions = resp->snapshot->regions;
    uint8_t region = regions != NULL ? response_region(regions, resp->item, resp->q) : 0;
    return build_queue_post(&resp->reader->build_queue, resp->q->exact, resp->q->name_len, region);
}
