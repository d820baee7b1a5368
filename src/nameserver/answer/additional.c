/* Adds the addresses of the targets of static MX, SRV and NS records (RFC 1034 section 4.3.2, step 6). The targets are
 * looked up for each response, because a service's addresses depend on health and on the client.
 *
 * A target gets all of its addresses or none, so that a dual-stack host does not appear to lack one family. */
#include "nameserver/answer/compress.h"
#include "nameserver/answer/match.h"
#include "nameserver/answer/source.h"
#include "dns/wire.h"

#define TARGETS_MAX 128 /* Records examined per response, which is more than fit in a UDP response. */

/* Looks up the target name in resp->q. `node` is NULL in the result if the server has no data for it. Names at or below
 * a zone cut are found only with `accepts_glue`. */
static struct selection find_target(const struct response *resp, bool accepts_glue)
{
    const struct snapshot_domain *d = response_domain(resp);
    if (d == NULL)
        return (struct selection){.node = NULL};
    struct name_match m = match_name(resp, d);
    if (m.kind == MATCH_NODE)
        return (struct selection){.node = m.node, .member = m.member};
    if (m.kind == MATCH_CUT && accepts_glue)
        return (struct selection){.node = match_suffix(resp, 0)};
    return (struct selection){.node = NULL};
}

/* Writes a target's A or AAAA RRset as answer records, with the owner name at packet offset `name_at`. Writes nothing
 * if it has no such RRset or is failing over to another cluster. Returns false only if the records do not fit. */
static bool put_family(struct response *resp, struct selection *sel, uint16_t type, size_t name_at)
{
    /* A service starts at a random instance. Advancing its own rotation would make clients that alternate MX and A
     * queries skip instances. */
    struct template_entry start = {.position = 0};
    if (!node_is_static(sel->node))
        start.position = rotation_start((uint16_t)rng_u64(&resp->reader->rng));
    if (sel->tmpl == &template_registered) {
        source_set_key(sel, type);
        (void)source_find_entry(resp->reader, sel);
        source_load(resp, sel, type);
    }
    sel->entry = &start;
    response_select(resp->reader, sel, type);
    bool has_addresses = sel->set != NULL && sel->set->type == type; /* Otherwise it may be a CNAME. */
    if (!has_addresses || sel->tmpl->is_failing_over)
        return true;
    return response_put_set(resp, sel, compression_pointer(name_at));
}

/* Adds the addresses of the target in resp->q, whose name is at `name_at`, as additional records. `type` is that of the
 * record that refers to it. Returns false, and adds none, if they do not all fit. */
static bool put_target(struct response *resp, uint16_t type, size_t name_at)
{
    struct selection v4 = find_target(resp, type == DNS_NS);
    if (v4.node == NULL)
        return true;

    source_set_template_and_regions(resp, &v4);
    struct selection v6 = v4;

    /* put_family writes answer records, so its effects on the header are undone afterwards. */
    uint8_t *at = resp->at;
    uint16_t flags = resp->flags;
    uint16_t n_answers = resp->n_answers;
    uint8_t extras = resp->q->extras;
    bool fits = put_family(resp, &v4, DNS_A, name_at);
    if (fits)
        fits = put_family(resp, &v6, DNS_AAAA, name_at);
    int n = resp->n_answers - n_answers;
    resp->q->extras = extras; /* QUERY_NARROWED describes the answer section. */
    resp->n_answers = n_answers;
    resp->flags = flags;

    if (fits)
        resp->n_additional = (uint16_t)(resp->n_additional + n);
    else
        resp->at = at;
    return fits;
}

/* Returns true for the NS RRset of a zone cut, as opposed to that of an apex. */
static bool is_delegation(const struct response *resp, const struct template_set *set, const struct dns_name *owner)
{
    if (set->type != DNS_NS)
        return false;
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, owner->wire, owner->len);
    return d->apex.len != owner->len;
}

void response_put_targets(struct response *resp, const struct template_set *set, size_t at)
{
    struct dns_name owner;
    compress_expand(resp->packet, at, &owner);
    dns_name_fold_exact(&owner);
    /* A resolver cannot follow a referral without its in-domain glue (RFC 9471 section 3.1). */
    bool needs_glue = !resp->rq->is_tcp && is_delegation(resp, set, &owner);

    uint64_t seen[TARGETS_MAX];
    size_t n = MIN(set->n, TARGETS_MAX);
    for (size_t i = 0; i < n && at + set->target_at <= DNS_POINTER_MAX; i++) {
        size_t name_at = compress_skip(resp->packet, at + set->target_at, 0);
        at += RR_FIXED + wire_get16(resp->packet + at + RR_LEN_AT);

        struct dns_name target;
        compress_expand(resp->packet, name_at, &target);
        dns_name_fold_exact(&target);
        query_fold(resp->q, target.wire, target.len, target.len);
        if (response_is_repeated(resp, seen, i))
            continue;

        bool fits = put_target(resp, set->type, name_at);
        if (!fits && needs_glue && dns_name_is_under(&target, &owner))
            resp->flags |= DNS_TC;
    }

    query_fold(resp->q, owner.wire, owner.len, owner.len);
}
