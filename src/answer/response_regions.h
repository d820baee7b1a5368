/* Selects the template for the client's region and, during spillover, the region whose instances a query receives. See
 * the diagram in publish/regions.c. Internal to answer/. */
#ifndef ANSWER_RESPONSE_REGIONS_H
#define ANSWER_RESPONSE_REGIONS_H

#include "answer/response.h"

struct response_regions {
    struct answer_reader *reader;
    const struct regions *regions; /* The snapshot's region map; never NULL. */
    uint8_t retries;
};

/* Returns the region of the query's EDNS Client Subnet, and sets the scope prefix length for the response. */
uint8_t response_region_of_subnet(const struct regions *r, struct parsed_query *q);

/* Returns the client's region, by Client Subnet or source address. Defaults to this server's region. */
static inline uint8_t response_region(const struct regions *r, const struct answer_item *item, struct parsed_query *q)
{
    bool has_subnet =
        (q->extras & (QUERY_SUBNET | QUERY_UNTRUSTED)) == QUERY_SUBNET && q->subnet[SUBNET_SOURCE_AT] != 0;
    uint8_t region =
        has_subnet ? response_region_of_subnet(r, q) : regions_at(r, item->client.address, item->client.len);
    return region != 0 ? region : r->local;
}

/* Selects and prefetches the client region's template. If it returns true, call response_spill_over next. */
static inline bool response_use_region(const struct response_regions *x, const struct answer_item *item,
                                       struct parsed_query *q, struct selection *sel)
{
    if (sel->tmpl == NULL || sel->tmpl->n_variants == 0)
        return false;
    uint8_t region = response_region(x->regions, item, q);
    const struct template_variant *variant = &template_variants(sel->tmpl)[region];
    if (region == 0)
        return false;
    template_mark_used(&variant->is_used);
    if (variant->tmpl != NULL)
        response_use_template(x->reader, sel, variant->tmpl, variant->rotation);
    else if (x->retries < ANSWER_RETRIES_MAX) /* Once the retries are used up, serve the non-regional template. */
        sel->tmpl = &template_uncached;
    return variant->is_spillover;
}

/* Picks one region's template at random, in proportion to the spillover shares, and prefetches it. */
void response_spill_over(struct answer_reader *r, struct selection *sel);
/* Selects the template of sel->node for the client in one step, outside the passes of a batch. */
void response_use_node_for_client(struct response *resp, struct selection *sel);
/* Requests the template of the name in resp->q for the client's region. Returns false if the queue is full. */
bool response_request_build(struct response *resp);

#endif
