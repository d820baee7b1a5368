/* Local data is trusted for all names, an upstream for all but the local ones, and a delegated server only for the
 * names in its zone. */
#include "forward/chain.h"

static bool is_local(const struct forward *f, const struct dns_name *name)
{
    return forward_locate(f, name->wire, name->len) == PLACE_LOCAL;
}

/* Returns true if a source may supply records for `name`. The source is a server of the delegated zone `cut` if that is
 * not NULL. Otherwise it is an upstream of `route`, or local data if `route` is NULL. */
static bool is_trusted_for(const struct forward *f, const struct forward_route *route, const struct dns_name *cut,
                           const struct dns_name *name)
{
    if (cut != NULL)
        return dns_name_is_under(name, cut);
    return route == NULL || !is_local(f, name);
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

struct forward_chain forward_chain_read(const struct forward *f, const struct forward_route *route,
                                        const struct dns_name *cut, const uint8_t *packet, size_t len)
{
    struct forward_chain chain = {0};
    size_t type_at = dns_read_name(packet, len, DNS_HEADER_LEN, &chain.end);
    dns_name_fold_exact(&chain.end);
    uint16_t type = wire_get16(packet + type_at);

    struct dns_records r = {.packet = packet, .len = len, .at = type_at + DNS_QUESTION_FIXED};
    while (dns_records_next(&r) && r.section == DNS_SECTION_ANSWER) {
        struct dns_name target;
        if (!dns_name_is_equal(&r.owner, &chain.end)) {
            if (signs_last_cname(&r, &chain))
                chain.n_records++;
        } else if (chain.is_partial) {
            return chain; /* The source may not speak for this name. */
        } else if (r.type == type || type == DNS_ANY) {
            chain.has_data = true;
            return chain;
        } else if (r.type == DNS_CNAME && dns_records_target(&r, &target)) {
            chain.end = target;
            chain.n_records = (uint16_t)r.n;
            chain.is_partial = !is_trusted_for(f, route, cut, &target);
        }
    }
    if (chain.n_records == 0 || chain.is_partial)
        return chain;
    if (is_nodata_for(&r, &chain.end) || forward_is_truncated(packet))
        return chain;
    /* The source has stopped at a CNAME. A delegated server does so if the target is in another of its zones. */
    chain.is_partial = cut != NULL || has_other_route(f, route, &chain.end);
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

/* Removing single records would move the targets of compression pointers. The whole section is optional (RFC 2181
 * section 9). */
size_t forward_strip_additional(const struct forward *f, uint8_t *packet, size_t len, size_t question_end)
{
    if (dns_additional_count(packet) == 0)
        return len;
    struct dns_records r = {.packet = packet, .len = len, .at = question_end};
    size_t additional_at = question_end;
    size_t opt_at = 0;
    size_t opt_len = 0;
    bool has_local = false;
    while (dns_records_next(&r)) {
        if (r.section != DNS_SECTION_ADDITIONAL) {
            additional_at = r.at;
        } else if (r.type == DNS_OPT) {
            opt_len = DNS_OPT_LEN + (size_t)r.rdata_len;
            opt_at = r.at - opt_len;
        } else {
            has_local |= is_local(f, &r.owner);
        }
    }
    if (!has_local)
        return len;
    memmove(packet + additional_at, packet + opt_at, opt_len);
    wire_put16(packet + DNS_ARCOUNT_AT, opt_len > 0 ? 1 : 0);
    return additional_at + opt_len;
}
