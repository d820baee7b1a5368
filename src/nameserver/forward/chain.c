/* Decides which records of a DNS response can be trusted, given the source that sent it.
 *
 * Local data is trusted for all names, an upstream for all but the local ones and those of other clusters, and a
 * delegated server only for the names in its zone. */
#include "nameserver/forward/chain.h"

#include "base/minmax.h"

#define PASSES_MAX 8 /* Limits how often an answer section is read, if its CNAMEs are out of order. */

static bool is_local(const struct forward *f, const struct dns_name *name)
{
    return forward_locate(f, name->wire, name->len) == PLACE_LOCAL || forward_is_in_own_subdomain(f, name);
}

bool forward_is_apex_ds(const struct forward *f, const struct forward_query *q)
{
    if (forward_query_type(q) != DNS_DS || forward_locate_query(f, q) != PLACE_LOCAL)
        return false;
    const uint8_t *name = forward_query_name(q);
    size_t parent_at = 1U + name[0];
    return name[0] != 0 && forward_locate(f, name + parent_at, forward_query_name_len(q) - parent_at) != PLACE_LOCAL;
}

/* Returns true if `name` is in the subdomain of a cluster or a live domain, to which `route` does not lead. */
static bool is_in_other_cluster(const struct forward *f, const struct forward_route *route, const struct dns_name *name)
{
    if (!f->has_clusters && f->live_route == NULL)
        return false;
    const struct forward_route *other = forward_route_find(&f->options.table, name->wire, name->len);
    if (other == NULL || other == route)
        return false;
    return other->is_cluster || other->is_live;
}

/* Returns true if a source may supply records for `name`. The source is a server of the delegated zone `cut` if that is
 * not NULL. Otherwise it is an upstream of `route`, or local data if `route` is NULL. */
static bool is_trusted_for(const struct forward *f, const struct forward_route *route, const struct dns_name *cut,
                           const struct dns_name *name)
{
    if (cut != NULL)
        return dns_name_is_under(name, cut);
    if (route == NULL)
        return true;
    return !is_local(f, name) && !is_in_other_cluster(f, route, name);
}

/* Returns true if `name` is forwarded, and on a route other than `route`. */
static bool has_other_route(const struct forward *f, const struct forward_route *route, const struct dns_name *name)
{
    if (is_local(f, name))
        return false;
    const struct forward_route *other = forward_route_find(&f->options.table, name->wire, name->len);
    return other != NULL && other != route && other->servers != 0;
}

/* Returns true if the latest record is an RRSIG that directly follows the CNAMEs read so far. */
static bool signs_last_cname(const struct dns_records *r, const struct forward_chain *chain)
{
    return r->type == DNS_RRSIG && chain->n_records > 0 && r->n == chain->n_records + 1U;
}

/* Returns true if the response says that `name` has no record of the queried type (RFC 2308 section 2.2). `r` has read
 * the record that follows the answer section. */
static bool is_nodata_for(const struct dns_records *r, const struct dns_name *name)
{
    bool is_soa = r->section == DNS_SECTION_AUTHORITY && r->type == DNS_SOA;
    return is_soa && dns_rcode(r->packet) == DNS_NOERROR && dns_name_is_under(name, &r->owner);
}

struct chain_search { /* The arguments of forward_chain_read. */
    const struct forward *f;
    const struct forward_route *route;
    const struct dns_name *cut;
    uint16_t type;
};

/* Reads the answer section with `r`, and extends the chain. Returns true if another pass may extend it further: it has
 * grown after a CNAME that did not fit. */
static bool extend_chain(struct forward_chain *chain, const struct chain_search *search, struct dns_records *r)
{
    bool has_skipped_cname = false;
    bool needs_pass = false;
    while (dns_records_next(r) && r->section == DNS_SECTION_ANSWER) {
        struct dns_name target;
        if (!dns_name_is_equal(&r->owner, &chain->end)) {
            has_skipped_cname |= r->type == DNS_CNAME;
            if (signs_last_cname(r, chain))
                chain->n_records++;
        } else if (chain->is_partial) {
            return false; /* The source may not speak for this name. */
        } else if (r->type == search->type || search->type == DNS_ANY) {
            chain->has_data = true;
            return false;
        } else if (r->type == DNS_CNAME && dns_records_target(r, &target)) {
            chain->end = target;
            chain->n_records = (uint16_t)MAX(chain->n_records, r->n);
            chain->is_partial = !is_trusted_for(search->f, search->route, search->cut, &target);
            needs_pass = has_skipped_cname;
        }
    }
    return needs_pass;
}

struct forward_chain forward_chain_read(const struct forward *f, const struct forward_route *route,
                                        const struct dns_name *cut, const uint8_t *packet, size_t len)
{
    struct forward_chain chain = {0};
    size_t type_at = dns_read_name(packet, len, DNS_HEADER_LEN, &chain.end);
    dns_name_fold_exact(&chain.end);
    const struct chain_search search = {.f = f, .route = route, .cut = cut, .type = wire_get16(packet + type_at)};

    struct dns_records r;
    for (int i = 0; i < PASSES_MAX; i++) {
        r = (struct dns_records){.packet = packet, .len = len, .at = type_at + DNS_QUESTION_FIXED};
        if (!extend_chain(&chain, &search, &r))
            break;
    }
    if (chain.n_records == 0 || chain.is_partial || chain.has_data)
        return chain;
    if (is_nodata_for(&r, &chain.end) || forward_is_truncated(packet))
        return chain;
    /* The source has stopped at a CNAME. A delegated server does so if the target is in another of its zones. */
    chain.is_partial =
        cut != NULL || has_other_route(f, route, &chain.end) || forward_is_in_own_subdomain(f, &chain.end);
    return chain;
}

bool forward_chain_is_partial(const struct forward *f, const struct forward_query *q, const uint8_t *packet, size_t len)
{
    if (dns_answer_count(packet) == 0)
        return false;
    const struct forward_route *route = NULL;
    if (forward_locate_query(f, q) != PLACE_LOCAL)
        route = forward_route_of(f, q);
    return forward_chain_read(f, route, NULL, packet, len).is_partial;
}

/* NXDOMAIN for an ancestor of a local domain would deny the whole domain (RFC 8020). A client that validates the denial
 * itself receives it unchanged, because the proof would not match NODATA. */
void forward_protect_ancestor(const struct forward *f, const struct forward_query *q, uint8_t *packet)
{
    if (dns_rcode(packet) != DNS_NXDOMAIN || dns_answer_count(packet) > 0)
        return;
    bool has_proof = dns_authority_count(packet) > 1; /* An unsigned denial has only the SOA. */
    if (has_proof && dns_has_flag(q->bytes, DNS_CD))
        return;
    if (forward_locate_query(f, q) == PLACE_ANCESTOR)
        dns_clear_flags(packet, DNS_RCODE_MASK | DNS_AD);
}

/* ── records for local names ── */

struct upstream_source {
    const struct forward *f;
    const struct forward_route *route;
    const struct forward_query *query;
};

/* Returns true if the latest record is one that a parent zone has for a local apex, and the query asks for those. */
static bool is_from_parent(const struct upstream_source *source, const struct dns_records *r)
{
    if (r->type != DNS_DS && r->type != DNS_NSEC && r->type != DNS_RRSIG)
        return false;
    const struct dns_name name = forward_query_copy_name(source->query);
    return dns_name_is_equal(&r->owner, &name) && forward_is_apex_ds(source->f, source->query);
}

/* Returns true if the upstream_source `arg` may not send the latest record. A DNAME also speaks for the names below its
 * owner. Clients do without it, because the CNAME that it implies follows (RFC 6672 section 3.1). */
static bool is_untrusted(const void *arg, const struct dns_records *r)
{
    const struct upstream_source *source = arg;
    if (r->type == DNS_DNAME && forward_locate(source->f, r->owner.wire, r->owner.len) == PLACE_ANCESTOR)
        return true;
    return !is_trusted_for(source->f, source->route, NULL, &r->owner) && !is_from_parent(source, r);
}

/* Returns true if all records of the response can be read, and the source may send them. */
static bool is_all_trusted(const struct upstream_source *source, const uint8_t *packet, size_t len, size_t question_end)
{
    struct dns_records r = {.packet = packet, .len = len, .at = question_end};
    /* Some servers count a record that they do not send, which hides nothing. */
    while (r.n < dns_record_count(packet) && r.at < len)
        if (!dns_records_next(&r) || is_untrusted(source, &r))
            return false;
    return true;
}

uint8_t *forward_filter_local(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet, size_t *len)
{
    const struct upstream_source source = {.f = f, .route = inflight->route, .query = &inflight->query};
    if (is_all_trusted(&source, packet, *len, inflight->query.end))
        return packet;
    const struct forward_renaming filter = {.is_unwanted = is_untrusted,
                                            .arg = &source,
                                            .ttl_max_s = UINT32_MAX,
                                            .is_tcp = forward_inflight_uses_tcp(inflight)};
    *len = forward_rename(&filter, packet, *len, f->copy, forward_inflight_limit(inflight));
    memcpy(f->scratch, f->copy, *len);
    return f->scratch;
}
