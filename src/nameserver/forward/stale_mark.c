#include "nameserver/forward/stale_mark.h"

#include <string.h>

static const uint8_t mark[FORWARD_EDE_LEN] = {0, DNS_OPTION_EDE, 0, sizeof(uint16_t), 0, EDE_STALE};

/* Returns the offset of the mark among the EDNS options that begin at `options_at` and end the response, or 0. */
static size_t find_mark(const uint8_t *packet, size_t len, size_t options_at)
{
    struct wire_reader r = wire_reader(packet + options_at, len - options_at);
    while ((size_t)(r.end - r.at) >= sizeof(mark) && !r.failed) {
        if (memcmp(r.at, mark, sizeof(mark)) == 0)
            return (size_t)(r.at - packet);
        wire_u16(&r); /* The option's code. */
        wire_take(&r, wire_u16(&r));
    }
    return 0;
}

/* Recognises the usual response, whose OPT record has no options, without parsing it. */
static bool ends_with_empty_opt(const uint8_t *packet, size_t len)
{
    if (len < DNS_HEADER_LEN + DNS_OPT_LEN)
        return false;
    const uint8_t *fixed = packet + len - DNS_RR_FIXED;
    return fixed[-1] == 0 && wire_get16(fixed) == DNS_OPT && wire_get16(fixed + DNS_RR_RDLENGTH_AT) == 0;
}

enum forward_freshness forward_freshness_of(const uint8_t *packet, size_t len)
{
    if (len < DNS_HEADER_LEN || !dns_has_flag(packet, DNS_AA) || dns_additional_count(packet) == 0)
        return FRESHNESS_UNKNOWN;
    if (ends_with_empty_opt(packet, len))
        return FRESHNESS_CURRENT;
    size_t opt_len = forward_opt_len(packet, len);
    if (opt_len == 0)
        return FRESHNESS_UNKNOWN;
    return find_mark(packet, len, len - opt_len + DNS_OPT_LEN) != 0 ? FRESHNESS_STALE : FRESHNESS_CURRENT;
}

/* The size leaves the records as much room as they have without EDNS, so the server selects the same number of them. */
void forward_query_allow_mark(struct forward_query *q)
{
    forward_query_add_opt(q);
    uint8_t *fixed = q->bytes + q->end + 1; /* The owner is the root. */
    wire_put16(fixed + DNS_RR_CLASS_AT, DNS_UDP_MIN + DNS_OPT_LEN);
}

size_t forward_mark_add(uint8_t *packet, size_t len, size_t cap)
{
    return forward_add_option(packet, len, cap, mark, sizeof(mark));
}

size_t forward_mark_disown(uint8_t *packet, size_t len, size_t cap)
{
    static const uint8_t passed_on[] = {0, DNS_OPTION_EDE, 0, 10, 0, EDE_STALE, 'u', 'p', 's', 't', 'r', 'e', 'a', 'm'};
    size_t options_at = len - forward_opt_len(packet, len) + DNS_OPT_LEN;
    if (options_at > len)
        return len;

    /* A response from the cache may have that of the upstream and that of the cache. */
    for (size_t at = find_mark(packet, len, options_at); at != 0; at = find_mark(packet, len, options_at)) {
        len -= sizeof(mark);
        memmove(packet + at, packet + at + sizeof(mark), len - at);
    }
    wire_put16(packet + options_at - sizeof(uint16_t), (uint16_t)(len - options_at)); /* The OPT record's RDLENGTH. */
    return forward_add_option(packet, len, cap, passed_on, sizeof(passed_on));
}
