/* Reads the addresses of a host name from the response to an A or AAAA query.
 *
 * c-ares has parsers for address records, but they drop the owner names, and the CNAME records of an NXDOMAIN
 * response. */
#include "nameserver/hostnames/response.h"

#include "base/minmax.h"
#include "dns/header.h"
#include "dns/records.h"
#include "dns/wire.h"

#define CNAMES_MAX       16
#define TTL_BEFORE_RDATA 6 /* The TTL and RDLENGTH fields precede the RDATA (RFC 1035 section 4.1.3). */

bool response_source_is_trusted(const struct response_source *source, const struct dns_name *name)
{
    const struct forward_route *route = source->route;
    const struct dns_name *served = &route->domain;
    if (route->remote_domain.len > 0)
        served = &route->remote_domain;
    if (route->is_cluster && dns_name_is_under(name, served))
        return true;
    for (size_t i = 0; i < source->n_domains; i++)
        if (dns_name_is_under(name, &source->domains[i]))
            return false;
    return true;
}

/* Lowers out->ttl_s to the TTL of the latest record. One with the top bit set counts as 0 (RFC 2181 section 8). */
static void limit_ttl(const struct dns_records *r, struct host_answer *out)
{
    uint32_t ttl_s = wire_get32(dns_records_rdata(r) - TTL_BEFORE_RDATA);
    if (ttl_s > INT32_MAX)
        ttl_s = 0;
    out->ttl_s = MIN(out->ttl_s, ttl_s);
}

/* Advances to the next record in the answer section with this owner and type. Returns false if there is none. */
static bool find_next(struct dns_records *r, const struct dns_name *owner, uint16_t type)
{
    while (dns_records_next(r) && r->section == DNS_SECTION_ANSWER)
        if (r->type == type && dns_name_is_equal(&r->owner, owner))
            return true;
    return false;
}

/* Adds the A or AAAA records of `owner`, reading from `r`. Returns false if the answer section is malformed. */
static bool read_addresses(struct dns_records r, const struct dns_name *owner, uint16_t type, struct host_answer *out)
{
    bool is_v6 = type == DNS_AAAA;
    size_t address_len = is_v6 ? 16 : 4;
    while (find_next(&r, owner, type)) {
        if (r.rdata_len != address_len)
            return false;
        host_addresses_add(&out->addresses, is_v6, dns_records_rdata(&r));
        limit_ttl(&r, out);
    }
    return r.at <= r.len && r.n >= dns_answer_count(r.packet);
}

bool response_read(const struct response_source *source, const uint8_t *packet, size_t len, struct host_answer *out)
{
    struct dns_name name;
    size_t type_at = dns_read_name(packet, len, DNS_HEADER_LEN, &name);
    if (type_at == 0 || type_at + DNS_QUESTION_FIXED > len)
        return false;
    dns_name_fold_exact(&name);
    const struct dns_records start = {.packet = packet, .len = len, .at = type_at + DNS_QUESTION_FIXED};

    for (int n_cnames = 0; n_cnames <= CNAMES_MAX; n_cnames++) {
        struct dns_records r = start;
        if (!find_next(&r, &name, DNS_CNAME))
            return read_addresses(start, &name, wire_get16(packet + type_at), out);
        if (!dns_records_target(&r, &name))
            return false;
        limit_ttl(&r, out);
        if (!response_source_is_trusted(source, &name)) {
            out->local_name = name;
            return true;
        }
    }
    return false;
}
