#include "dns/records.h"

#include "dns/header.h"

#define POINTERS_MAX 128 /* Compression pointers allowed per name: one for each possible label. */

static bool is_pointer(const uint8_t *packet, size_t len, size_t at)
{
    return at + 1 < len && wire_get16(packet + at) >= DNS_POINTER_FLAG;
}

/* Each pointer must lead to a lower offset than the previous one, which prevents loops. Their number is limited, or
 * every record could cost a walk through the whole packet. */
size_t dns_read_name(const uint8_t *packet, size_t len, size_t at, struct dns_name *name)
{
    size_t lowest_at = at;
    size_t end = 0; /* The name ends after its first pointer, or else after its root label. */
    size_t name_len = 0;
    int n_pointers = 0;
    while (at < len) {
        if (is_pointer(packet, len, at)) {
            size_t target_at = wire_get16(packet + at) & DNS_POINTER_MAX;
            if (target_at >= lowest_at || n_pointers == POINTERS_MAX)
                return 0;
            if (n_pointers == 0)
                end = at + 2;
            n_pointers++;
            at = lowest_at = target_at;
            continue;
        }

        size_t label_len = packet[at];
        size_t size = 1 + label_len;
        if (label_len > DNS_LABEL_MAX || at + size > len || name_len + size > DNS_NAME_MAX)
            return 0;
        memcpy(name->wire + name_len, packet + at, size);
        name_len += size;
        at += size;
        if (label_len == 0) {
            name->len = (uint8_t)name_len;
            return n_pointers > 0 ? end : at;
        }
    }
    return 0;
}

/* Returns the section of record number `i`, counted from 0. */
static enum dns_section section_of(const uint8_t *packet, uint32_t i)
{
    uint32_t n_answers = dns_answer_count(packet);
    if (i < n_answers)
        return DNS_SECTION_ANSWER;
    if (i < n_answers + dns_authority_count(packet))
        return DNS_SECTION_AUTHORITY;
    return DNS_SECTION_ADDITIONAL;
}

bool dns_records_next(struct dns_records *r)
{
    size_t fixed_at = dns_read_name(r->packet, r->len, r->at, &r->owner);
    if (r->n == dns_record_count(r->packet))
        return false;
    if (fixed_at == 0 || r->len - fixed_at < DNS_RR_FIXED)
        return false;
    dns_name_fold_exact(&r->owner);
    r->section = section_of(r->packet, r->n);
    r->type = wire_get16(r->packet + fixed_at);
    r->rdata_len = wire_get16(r->packet + fixed_at + DNS_RR_RDLENGTH_AT);
    r->at = fixed_at + DNS_RR_FIXED + r->rdata_len;
    r->n++;
    return r->at <= r->len;
}

bool dns_records_target(const struct dns_records *r, struct dns_name *target)
{
    size_t end = dns_read_name(r->packet, r->len, r->at - r->rdata_len, target);
    if (end != r->at)
        return false;
    dns_name_fold_exact(target);
    return true;
}

bool dns_records_is_in(const struct dns_records *r, const struct dns_name *zone)
{
    return r->type == DNS_OPT || dns_name_is_under(&r->owner, zone);
}
