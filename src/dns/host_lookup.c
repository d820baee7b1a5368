#include "dns/host_lookup.h"

#include <inttypes.h>
#include <ldns/ldns.h>
#include <stdio.h>
#include <string.h>

#include "base/xalloc.h"
#include "dns/wire.h"

#define LABEL_PREFIX "_rollcall-probe-"
#define PREFIX_LEN   (sizeof(LABEL_PREFIX) - 1)
#define LABEL_LEN    (PREFIX_LEN + 12) /* with 48 bits in hexadecimal */

static const char *const state_names[N_LOOKUP_STATES] = {"unknown",  "off",     "fresh",  "failing",
                                                         "bypassed", "leaking", "partial"};

const char *lookup_state_name(enum lookup_state state)
{
    return state_names[state];
}

bool lookup_state_parse(const char *name, enum lookup_state *out)
{
    for (enum lookup_state state = 0; state < N_LOOKUP_STATES; state++) {
        if (strcmp(name, state_names[state]) == 0) {
            *out = state;
            return true;
        }
    }
    return false;
}

const char *lookup_state_fault(enum lookup_state state)
{
    if (state == LOOKUP_FAILING)
        return "lookups reach no server, so service names are stale or missing";
    if (state == LOOKUP_BYPASSED)
        return "resolv.conf leads to a name server that does not know the services";
    if (state == LOOKUP_LEAKING)
        return "Docker lets an internal network resolve outside names";
    if (state == LOOKUP_PARTIAL)
        return "a macvlan or ipvlan network of Docker cannot reach the local resolver";
    return NULL;
}

size_t host_lookup_query(const struct dns_name *domain, uint64_t random, uint8_t out[HOST_LOOKUP_MAX])
{
    char label[LABEL_LEN + 1];
    struct dns_name name = *domain;
    snprintf(label, sizeof(label), LABEL_PREFIX "%012" PRIx64, random >> 16);
    if (dns_name_prepend(&name, label, LABEL_LEN) != 0)
        return 0;
    memset(out, 0, DNS_HEADER_LEN);
    wire_put16(out, (uint16_t)random);
    wire_put16(out + 2, DNS_RD);
    wire_put16(out + 4, 1); /* QDCOUNT */
    struct wire_writer w = wire_writer(out + DNS_HEADER_LEN, HOST_LOOKUP_MAX - DNS_HEADER_LEN);
    wire_write(&w, name.wire, name.len);
    wire_write_u16(&w, DNS_TXT);
    wire_write_u16(&w, DNS_IN);
    return (size_t)(w.at - out);
}

static bool has_soa_of(const ldns_pkt *response, const uint8_t *domain)
{
    ldns_rdf *apex = xcheck(ldns_dname_new_frm_data((uint16_t)dns_name_len(domain, DNS_NAME_MAX), domain));
    const ldns_rr_list *authority = ldns_pkt_authority(response);
    bool is_found = false;
    for (size_t i = 0; i < ldns_rr_list_rr_count(authority); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(authority, i);
        if (ldns_rr_get_type(rr) == LDNS_RR_TYPE_SOA && ldns_dname_compare(ldns_rr_owner(rr), apex) == 0)
            is_found = true;
    }
    ldns_rdf_deep_free(apex);
    return is_found;
}

enum lookup_state host_lookup_judge(const uint8_t *query, const uint8_t *response, size_t len)
{
    if (len < DNS_HEADER_LEN || wire_get16(response) != wire_get16(query) || (wire_get16(response + 2) & DNS_QR) == 0)
        return LOOKUP_UNKNOWN;
    ldns_pkt *packet;
    if (ldns_wire2pkt(&packet, response, len) != LDNS_STATUS_OK)
        return LOOKUP_FAILING;
    enum lookup_state state = LOOKUP_FAILING;
    ldns_pkt_rcode rcode = ldns_pkt_get_rcode(packet);
    if (rcode == LDNS_RCODE_NOERROR || rcode == LDNS_RCODE_NXDOMAIN) {
        bool has_wildcard = ldns_pkt_ancount(packet) > 0; /* A zone file may have one, and then there is no SOA. */
        bool is_known = has_wildcard || has_soa_of(packet, host_lookup_domain(query + DNS_HEADER_LEN));
        state = is_known ? LOOKUP_FRESH : LOOKUP_BYPASSED;
    }
    ldns_pkt_free(packet);
    return state;
}

const uint8_t *host_lookup_domain(const uint8_t *name)
{
    if (name[0] != LABEL_LEN || memcmp(name + 1, LABEL_PREFIX, PREFIX_LEN) != 0)
        return NULL;
    return name + 1 + LABEL_LEN;
}
