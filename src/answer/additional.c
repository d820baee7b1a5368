/* Adds the addresses of the targets of static MX, SRV and NS records (RFC 1034 section 4.3.2, step 6). The targets are
 * looked up for each response, because a service's addresses depend on health and on the client.
 *
 * A target gets all of its addresses or none, so that a dual-stack host does not appear to lack one family. */
#include "answer/compress.h"
#include "answer/match.h"
#include "answer/response_regions.h"
#include "dns/wire.h"

#define TARGETS_MAX 128 /* Records examined per response, which is more than fit in a UDP response. */

/* Selects the template of the target in resp->q. Leaves sel->tmpl NULL if the server has no data for it. */
static void find_target(struct response *resp, bool accepts_glue, struct selection *sel)
{
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, resp->q->exact, resp->q->name_len);
    if (d == NULL)
        return;
    struct name_match m = match_name(resp, d);
    if (m.kind == MATCH_NODE)
        sel->node = m.node;
    else if (m.kind == MATCH_CUT && accepts_glue)
        sel->node = match_suffix(resp, 0);
    if (sel->node != NULL)
        response_use_node_for_client(resp, sel);
    if (sel->tmpl == NULL && response_needs_build(resp, d))
        sel->tmpl = &template_uncached;
}

/* Writes the selected template's addresses, whose owner name is at `name_at`. Returns false if they do not fit. */
static bool put_addresses(struct response *resp, struct selection *sel, size_t name_at)
{
    static const uint16_t types[] = {DNS_A, DNS_AAAA};
    /* A service starts at a random instance. Advancing its own rotation would make clients that alternate MX and A
     * queries skip instances. */
    uint32_t start = sel->node->n_loose != 0 ? (uint32_t)(rng_u64(&resp->reader->rng) >> 33) : 0;
    rotation_position positions = {start, start};
    uint8_t *at = resp->at;
    uint16_t flags = resp->flags, n_answers = resp->n_answers;
    uint8_t extras = resp->q->extras;
    bool fits = true;
    for (size_t i = 0; i < 2; i++) {
        struct selection family = *sel;
        family.positions = positions;
        family.rotation_id = 0;
        response_select(resp->reader, &family, types[i]);
        if (family.set == NULL || family.set->type != types[i])
            continue;
        fits &= response_put_set(resp, &family, (uint16_t)(0xc000 | name_at));
    }
    int n = resp->n_answers - n_answers;
    resp->q->extras = extras; /* QUERY_NARROWED describes the answer section. */
    resp->n_answers = n_answers;
    resp->flags = flags;
    if (fits)
        resp->n_extra = (uint16_t)(resp->n_extra + n);
    else
        resp->at = at;
    return fits;
}

/* Adds the addresses of the target in resp->q, or defers the query to build them. Returns false if they do not fit. */
static bool put_target(struct response *resp, uint16_t type, size_t name_at)
{
    struct selection sel = {.tmpl = NULL};
    find_target(resp, type == DNS_NS, &sel);
    if (sel.tmpl == &template_uncached && resp->rq->retries < ANSWER_RETRIES_MAX) {
        (void)response_request_build(resp);
        resp->is_deferred = true;
    }
    if (sel.tmpl == NULL || sel.tmpl == &template_uncached)
        return true;
    template_mark_used(&sel.tmpl->is_used);
    return sel.tmpl->is_failing_over || put_addresses(resp, &sel, name_at);
}

void response_put_targets(struct response *resp, const struct template_set *set, size_t at)
{
    struct parsed_query *q = resp->q;
    struct dns_name owner, target;
    uint64_t seen[TARGETS_MAX];
    compress_expand(resp->packet, at, &owner);
    dns_name_fold_exact(&owner);
    bool is_referral =
        set->type == DNS_NS && snapshot_domain_of(resp->snapshot, owner.wire, owner.len)->apex.len != owner.len;
    for (size_t i = 0; i < set->n && i < TARGETS_MAX && at + set->target_at <= DNS_POINTER_MAX; i++) {
        size_t name_at = compress_skip(resp->packet, at + set->target_at, 0);
        at += RR_FIXED + wire_get16(resp->packet + at + RR_LEN_AT);
        compress_expand(resp->packet, name_at, &target);
        dns_name_fold_exact(&target);
        query_fold(q, target.wire, target.len, target.len);
        if (response_is_repeated(resp, seen, i) || put_target(resp, set->type, name_at))
            continue;
        /* A resolver cannot follow a referral without its in-domain glue (RFC 9471 section 3.1). */
        if (is_referral && !resp->rq->is_tcp && dns_name_is_under(&target, &owner))
            resp->flags |= DNS_TC;
    }
    query_fold(q, owner.wire, owner.len, owner.len);
}
