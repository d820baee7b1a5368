#include "forward/records.h"

#include "dns/wire.h"

#define POINTERS_MAX 128 /* Compression pointers allowed per name: one for each possible label. */

/* Each pointer must lead to a lower offset than the previous one, which prevents loops. Their number is limited, or
 * every record could cost a walk through the whole packet. */
size_t forward_read_name(const uint8_t *packet, size_t len, size_t at, struct dns_name *name)
{
    size_t bound = at, name_len = 0, resume_at = 0;
    int pointers = 0;
    for (uint8_t n = 1; n != 0;) {
        n = at < len ? packet[at] : UINT8_MAX;
        if (n >= 0xc0 && at + 1 < len && (wire_get16(packet + at) & DNS_POINTER_MAX) < bound &&
            pointers++ < POINTERS_MAX) {
            resume_at = resume_at != 0 ? resume_at : at + 2;
            at = bound = wire_get16(packet + at) & DNS_POINTER_MAX;
            continue;
        }
        if (n > DNS_LABEL_MAX || at + 1 + n > len || name_len + 1 + n > DNS_NAME_MAX)
            return 0;
        memcpy(name->wire + name_len, packet + at, 1U + n);
        name_len += 1U + n;
        at += 1U + n;
    }
    name->len = (uint8_t)name_len;
    return resume_at != 0 ? resume_at : at;
}

bool forward_records_next(struct forward_records *r)
{
    uint32_t authority_from = wire_get16(r->packet + 6), additional_from = authority_from + wire_get16(r->packet + 8);
    size_t at = forward_read_name(r->packet, r->len, r->at, &r->owner);
    if (r->n == additional_from + wire_get16(r->packet + 10) || at == 0 || r->len - at < DNS_RR_FIXED)
        return false;
    dns_name_fold_exact(&r->owner);
    r->section = r->n < authority_from    ? SECTION_ANSWER
                 : r->n < additional_from ? SECTION_AUTHORITY
                                          : SECTION_ADDITIONAL;
    r->type = wire_get16(r->packet + at);
    r->rdata_len = wire_get16(r->packet + at + 8);
    r->at = at + DNS_RR_FIXED + r->rdata_len;
    r->n++;
    return r->at <= r->len;
}

bool forward_records_target(const struct forward_records *r, struct dns_name *target)
{
    if (forward_read_name(r->packet, r->len, r->at - r->rdata_len, target) != r->at)
        return false;
    dns_name_fold_exact(target);
    return true;
}

bool forward_records_is_in(const struct forward_records *r, const struct dns_name *zone)
{
    return r->type == DNS_OPT || dns_name_is_under(&r->owner, zone);
}
