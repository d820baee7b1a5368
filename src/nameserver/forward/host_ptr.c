#include "nameserver/forward/host_ptr.h"

#include "dns/reverse.h"
#include "nameserver/forward/special.h"

static bool is_for_private_address(const struct forward_query *q)
{
    uint8_t address[REVERSE_ADDRESS_MAX];
    size_t len = reverse_parse(forward_query_name(q), forward_query_name_len(q), address);
    if (len == 0)
        return false;
    bool is_shared = len == 4 && address[0] == 100 && (address[1] & 0xc0) == 64; /* RFC 6598; common in VPNs. */
    size_t apex_at;
    return is_shared || forward_special_find(q, &apex_at) != NULL;
}

bool forward_ptr_is_missing(const struct forward *f, const struct forward_query *q, const uint8_t *packet, size_t len)
{
    if (f->live_route == NULL || forward_query_type(q) != DNS_PTR)
        return false;
    if (f->options.has_several_sources) /* A host's name would race with the site's from another source. */
        return false;
    if (!forward_is_conclusive(packet) || forward_is_truncated(packet) || dns_answer_count(packet) > 0)
        return false;
    if (len > FORWARD_CHAIN_MAX) /* The chase could not keep the denial. */
        return false;
    return is_for_private_address(q) && forward_route_is_root(forward_route_of(f, q));
}

bool forward_ptr_is_host(const struct forward *f, const struct forward_query *q, const uint8_t *packet, size_t len)
{
    struct dns_records r = {.packet = packet, .len = len, .at = q->end};
    struct dns_name target;
    if (!dns_records_next(&r) || r.type != DNS_PTR || !dns_records_target(&r, &target))
        return false;
    const struct forward_route *route = forward_route_find(&f->options.table, target.wire, target.len);
    return route != NULL && route->is_live;
}

void forward_ptr_convert_refusal(const struct forward *f, const struct forward_inflight *inflight, uint8_t *packet)
{
    if (dns_rcode(packet) != DNS_REFUSED || !inflight->route->is_live)
        return;
    if (forward_route_of(f, &inflight->query) == inflight->route) /* The name is in the live domain itself. */
        return;
    dns_clear_flags(packet, DNS_RCODE_MASK);
    dns_set_flags(packet, DNS_NXDOMAIN);
}
