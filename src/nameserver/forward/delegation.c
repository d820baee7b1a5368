/* Reads a DNS referral (RFC 1034 section 4.3.2), and lets the forwarder query the name servers of the delegated zone.
 * The servers of delegated zones occupy the upstream slots that the configuration leaves free, so they get the same
 * selection, retries and spoofing protection as upstreams. */
#include "nameserver/forward/delegation.h"

#include "dns/proto.h"
#include "nameserver/forward/upstream.h"

#define NO_SLOT FORWARD_SERVERS_MAX
#define NS_MAX  13 /* NS records read per referral. */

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
        memcpy(s->address, dns_records_rdata(&r), r.rdata_len);
    }
    return zone->n_servers > before || before == FORWARD_ZONE_SERVERS;
}

/* Returns false if the header shows that the response is something other than a referral. */
static bool may_be_referral(const uint8_t *packet)
{
    if (dns_rcode(packet) != DNS_NOERROR || forward_is_truncated(packet))
        return false;
    bool is_nodata = dns_has_flag(packet, DNS_AA) && dns_answer_count(packet) == 0;
    return !is_nodata;
}

/* Returns true if the latest record delegates a zone that contains `name`. */
static bool is_delegation_of(const struct dns_records *r, const struct dns_name *name)
{
    return r->section == DNS_SECTION_AUTHORITY && r->type == DNS_NS && dns_name_is_under(name, &r->owner);
}

bool forward_referral_read(struct forward_referral *out, const struct dns_name *name, const uint8_t *packet, size_t len,
                           size_t at)
{
    if (!may_be_referral(packet))
        return false;

    struct dns_records r = {.packet = packet, .len = len, .at = at};
    int n_delegations = 0;
    out->zone.n_servers = out->n_names = 0;
    while (n_delegations < NS_MAX && dns_records_next(&r)) {
        struct dns_name server;
        if (r.type == DNS_SOA)
            return false; /* A negative response may list name servers too (RFC 2308 section 2.2). */
        if (!is_delegation_of(&r, name) || !dns_records_target(&r, &server))
            continue;

        n_delegations++;
        out->zone.cut = r.owner;

        bool has_glue = forward_zone_add_addresses(&out->zone, &server, packet, len, at);
        if (has_glue || dns_name_is_under(&server, &r.owner)) /* A server inside its own zone cannot be looked up. */
            continue;
        if (out->n_names < FORWARD_GLUELESS)
            out->names[out->n_names++] = server;
    }
    return n_delegations > 0;
}

/* Returns true for a referral to the zone `cut` itself or to a zone outside it, as a lame server sends. */
static bool is_lame_referral(const uint8_t *packet, size_t len, size_t at, const struct dns_name *cut)
{
    if (dns_rcode(packet) != DNS_NOERROR || dns_has_flag(packet, DNS_AA) || forward_is_truncated(packet))
        return false;
    struct dns_records r = {.packet = packet, .len = len, .at = at};
    bool is_lame = false;
    while (dns_records_next(&r)) {
        if (r.section == DNS_SECTION_ANSWER || r.type == DNS_SOA)
            return false;
        bool is_below_cut = r.owner.len > cut->len && dns_name_is_under(&r.owner, cut);
        if (r.type == DNS_NS && !is_below_cut)
            is_lame = true;
    }
    return is_lame;
}

static bool is_outside_zone(const void *cut, const struct dns_records *r)
{
    return !dns_records_is_in(r, cut);
}

/* Returns true if all records are in the zone `cut` and nothing follows them. */
static bool is_within_zone(const uint8_t *packet, size_t len, size_t at, const struct dns_name *cut)
{
    struct dns_records r = {.packet = packet, .len = len, .at = at};
    while (dns_records_next(&r))
        if (!dns_records_is_in(&r, cut))
            return false;
    return r.at == len;
}

uint8_t *forward_zone_filter(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet, size_t *len)
{
    const struct forward_query *q = &inflight->query;
    struct dns_name cut = {.len = inflight->domain_len};
    memcpy(cut.wire, forward_query_name(q) + forward_query_name_len(q) - cut.len, cut.len);
    if (is_lame_referral(packet, *len, q->end, &cut)) {
        *len = 0;
        return packet;
    }
    if (is_within_zone(packet, *len, q->end, &cut))
        return packet;
    const struct forward_renaming filter = {.is_unwanted = is_outside_zone,
                                            .arg = &cut,
                                            .ttl_max_s = UINT32_MAX,
                                            .is_tcp = forward_inflight_uses_tcp(inflight)};
    *len = forward_rename(&filter, packet, *len, f->scratch, forward_inflight_limit(inflight));
    return f->scratch;
}

/* ── upstream slots: the results are NO_SLOT if there is none ── */

/* Returns the index in f->upstreams that a delegated server already has, or NO_SLOT. */
static size_t find_slot(const struct forward *f, const struct forward_server *server)
{
    for (size_t i = f->options.table.n_servers; i < FORWARD_SERVERS_MAX; i++) {
        const struct forward_server *known = &f->upstreams[i].server;
        if (known->port == server->port && known->is_v6 == server->is_v6 &&
            memcmp(known->address, server->address, sizeof(server->address)) == 0)
            return i;
    }
    return NO_SLOT;
}

/* Returns the least recently used index in f->upstreams that holds no configured upstream, and is neither in the bit
 * mask `busy` nor needed by an in-flight query. Returns NO_SLOT if there is none. */
static size_t oldest_idle_slot(const struct forward *f, uint32_t busy)
{
    MAP_FOR_EACH (struct forward_inflight, inflight, &f->inflight, node)
        busy |= inflight->servers;
    size_t oldest = NO_SLOT;
    for (size_t i = f->options.table.n_servers; i < FORWARD_SERVERS_MAX; i++) {
        if ((busy & forward_server_bit(i)) != 0)
            continue;
        if (oldest == NO_SLOT || f->upstreams[i].tried_ms < f->upstreams[oldest].tried_ms)
            oldest = i;
    }
    return oldest;
}

const struct forward_route *forward_zone_route(struct forward *f, const struct forward_zone *zone)
{
    struct forward_route *route = &f->zone_route;
    route->domain = zone->cut;
    route->servers = 0;
    for (size_t i = 0; i < zone->n_servers; i++) {
        size_t slot = find_slot(f, &zone->servers[i]);
        if (slot == NO_SLOT) {
            slot = oldest_idle_slot(f, route->servers);
            if (slot == NO_SLOT)
                continue;
            forward_server_assign(f, slot, &zone->servers[i]);
        }
        route->servers |= forward_server_bit(slot);
    }
    return route->servers != 0 ? route : NULL;
}
