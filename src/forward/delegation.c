/* Turns a referral (RFC 1034 section 4.3.2) into a route. The servers of delegated zones occupy the upstream slots that
 * the configuration leaves free, so they get the same selection, retries and spoofing protection as upstreams. */
#include "forward/delegation.h"

#include "dns/wire.h"
#include "forward/upstream.h"

#define DNS_PORT 53
#define NS_MAX   13 /* NS records read per referral. */

bool forward_zone_add_addresses(struct forward_zone *zone, const struct dns_name *name, const uint8_t *packet,
                                size_t len, size_t at)
{
    struct dns_records r = {.packet = packet, .len = len, .at = at};
    size_t before = zone->n_servers;
    while (zone->n_servers < FORWARD_ZONE_SERVERS && dns_records_next(&r)) {
        if (!forward_is_address(r.type, r.rdata_len) || !dns_name_is_equal(&r.owner, name))
            continue;
        struct forward_server *s = &zone->servers[zone->n_servers++];
        *s = (struct forward_server){.is_v6 = r.type == DNS_AAAA, .port = DNS_PORT};
        memcpy(s->address, packet + r.at - r.rdata_len, r.rdata_len);
    }
    return zone->n_servers > before || before == FORWARD_ZONE_SERVERS;
}

bool forward_referral_read(struct forward_referral *out, const struct dns_name *name, const uint8_t *packet, size_t len,
                           size_t at)
{
    struct dns_records r = {.packet = packet, .len = len, .at = at};
    struct dns_name target;
    int n = 0;
    out->zone.n_servers = out->n_names = 0;
    while (n < NS_MAX && dns_records_next(&r)) {
        if (r.type == DNS_SOA)
            return false; /* A negative response may list name servers too (RFC 2308 section 2.2). */
        if (r.section != DNS_SECTION_AUTHORITY || r.type != DNS_NS || !dns_name_is_under(name, &r.owner) ||
            !dns_records_target(&r, &target))
            continue;
        n++;
        out->zone.cut = r.owner;
        if (!forward_zone_add_addresses(&out->zone, &target, packet, len, at) && out->n_names < FORWARD_GLUELESS &&
            !dns_name_is_under(&target, &r.owner))
            out->names[out->n_names++] = target;
    }
    bool is_nodata = (wire_get16(packet + 2) & DNS_AA) != 0 && wire_get16(packet + 6) == 0;
    return n > 0 && !is_nodata && (wire_get16(packet + 2) & (DNS_TC | DNS_RCODE_MASK)) == 0;
}

uint8_t *forward_zone_filter(struct forward *f, const struct forward_inflight *fl, uint8_t *packet, size_t *len)
{
    struct dns_records r = {.packet = packet, .len = *len, .at = fl->query.end};
    struct dns_name cut = {.len = fl->domain_len};
    memcpy(cut.wire, fl->query.bytes + fl->query.end - 4 - cut.len, cut.len);
    bool is_clean = true, is_final = (wire_get16(packet + 2) & (DNS_AA | DNS_TC | DNS_RCODE_MASK)) != 0,
         is_lame = false;
    while (dns_records_next(&r)) {
        is_clean &= dns_records_is_in(&r, &cut);
        is_final |= r.section == DNS_SECTION_ANSWER || r.type == DNS_SOA;
        is_lame |= r.type == DNS_NS && (r.owner.len == cut.len || !dns_records_is_in(&r, &cut));
    }
    if (is_lame && !is_final)
        *len = 0;
    if (*len == 0 || (is_clean && (r.at == r.len || forward_is_truncated(packet))))
        return packet;
    size_t limit = forward_inflight_limit(fl);
    const struct forward_renaming filter = {.zone = &cut, .ttl_max_s = UINT32_MAX, .is_tcp = limit == DNS_TCP_MAX};
    *len = forward_rename(&filter, packet, *len, f->scratch, limit);
    return f->scratch;
}

/* Returns the bit of the server's slot, or 0 if none is free. A new server replaces the least recently used one that
 * is neither in `busy` nor needed by an in-flight query. */
static uint32_t slot_of(struct forward *f, const struct forward_server *s, uint32_t busy)
{
    size_t oldest = FORWARD_SERVERS_MAX;
    for (size_t i = f->o.table.n_servers; i < FORWARD_SERVERS_MAX; i++) {
        const struct forward_server *known = &f->upstreams[i].server;
        if (known->port == s->port && known->is_v6 == s->is_v6 &&
            memcmp(known->address, s->address, sizeof(s->address)) == 0)
            return UINT32_C(1) << i;
    }
    for (struct map_node *n = map_each(&f->inflight, NULL); n != NULL; n = map_each(&f->inflight, n))
        busy |= CONTAINER_OF(n, struct forward_inflight, node)->servers;
    for (size_t i = f->o.table.n_servers; i < FORWARD_SERVERS_MAX; i++)
        if ((busy >> i & 1) == 0 &&
            (oldest == FORWARD_SERVERS_MAX || f->upstreams[i].tried_ms < f->upstreams[oldest].tried_ms))
            oldest = i;
    if (oldest == FORWARD_SERVERS_MAX)
        return 0;
    forward_server_assign(f, oldest, s);
    return UINT32_C(1) << oldest;
}

const struct forward_route *forward_zone_route(struct forward *f, const struct forward_zone *zone)
{
    struct forward_route *r = &f->zone_route;
    r->domain = zone->cut;
    r->servers = 0;
    for (size_t i = 0; i < zone->n_servers; i++)
        r->servers |= slot_of(f, &zone->servers[i], r->servers);
    return r->servers != 0 ? r : NULL;
}
