#include "nameserver/forward/special.h"

#include "base/array.h"

#define LOOPBACK_TTL_S 10800 /* This TTL and the SOA timers are from RFC 6303 section 3. */
#define EMPTY_TTL_S    5     /* Short, because a host or an upstream that has the name may appear at any time. */

/* Labels in the reverse name of a whole address. */
#define V4_REVERSE_LABELS 6
#define V6_REVERSE_LABELS 34

/* clang-format off */
#define V4(labels) labels "\7in-addr\4arpa"
#define V6(labels) labels "\3ip6\4arpa"
#define ZERO8      "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0"
#define ZERO31     ZERO8 ZERO8 ZERO8 "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0"

static const struct forward_special_zone table[] = {
    {SPECIAL_LOOPBACK, "\11localhost"}, /* RFC 6761 section 6.3 */
    {SPECIAL_NXDOMAIN, "\7invalid"},     /* RFC 6761 section 6.4 */
    {SPECIAL_PARENT, "\5local"},        /* RFC 6762 section 22.1 */
    {SPECIAL_NXDOMAIN, "\5onion"},       /* RFC 7686 section 2 */
    /* Reverse zones of RFC 6303 section 4. 100.64.0.0/10 (RFC 7793) is still forwarded, because providers use it. */
    {SPECIAL_EMPTY, V4("\2" "10")},
    {SPECIAL_EMPTY, V4("\2" "16\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "17\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "18\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "19\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "20\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "21\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "22\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "23\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "24\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "25\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "26\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "27\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "28\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "29\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "30\3" "172")},
    {SPECIAL_EMPTY, V4("\2" "31\3" "172")},
    {SPECIAL_EMPTY, V4("\3" "168\3" "192")},
    {SPECIAL_EMPTY, V4("\1" "0")},
    {SPECIAL_EMPTY, V4("\3" "127")},
    {SPECIAL_EMPTY, V4("\3" "254\3" "169")},
    {SPECIAL_EMPTY, V4("\1" "2\1" "0\3" "192")},
    {SPECIAL_EMPTY, V4("\3" "100\2" "51\3" "198")},
    {SPECIAL_EMPTY, V4("\3" "113\1" "0\3" "203")},
    {SPECIAL_EMPTY, V4("\3" "255\3" "255\3" "255\3" "255")},
    {SPECIAL_EMPTY, V6("\1" "0" ZERO31)},
    {SPECIAL_EMPTY, V6("\1" "1" ZERO31)},
    {SPECIAL_EMPTY, V6("\1" "d\1" "f")},
    {SPECIAL_EMPTY, V6("\1" "8\1" "e\1" "f")},
    {SPECIAL_EMPTY, V6("\1" "9\1" "e\1" "f")},
    {SPECIAL_EMPTY, V6("\1" "a\1" "e\1" "f")},
    {SPECIAL_EMPTY, V6("\1" "b\1" "e\1" "f")},
    {SPECIAL_EMPTY, V6("\1" "8\1" "b\1" "d\1" "0\1" "1\1" "0\1" "0\1" "2")},
};
/* clang-format on */

/* Fast pre-check: returns true if the name ends in a top-level domain that occurs in the table. */
static bool has_special_tld(const uint8_t *exact, size_t len)
{
    static const char *const tlds[] = {"\11localhost", "\7invalid", "\5local", "\5onion", "\4arpa"};
    for (size_t i = 0; i < ARRAY_LEN(tlds); i++) {
        size_t tld_len = strlen(tlds[i]) + 1;
        if (len >= tld_len && memcmp(exact + len - tld_len, tlds[i], tld_len) == 0)
            return true;
    }
    return false;
}

const struct forward_special_zone *forward_special_find(const struct forward_query *q, size_t *apex_at)
{
    const uint8_t *name = forward_query_name(q);
    size_t len = forward_query_name_len(q);
    if (!has_special_tld(name, len))
        return NULL;
    for (size_t at = 0; name[at] != 0; at += (size_t)name[at] + 1) {
        size_t suffix_len = len - at;
        for (size_t i = 0; i < ARRAY_LEN(table); i++) {
            if (strlen(table[i].domain) + 1 == suffix_len && memcmp(name + at, table[i].domain, suffix_len) == 0) {
                *apex_at = at;
                return &table[i];
            }
        }
    }
    return NULL;
}

/* ── responses: `apex` is the offset of the zone apex in the message ── */

/* Writes an answer record for the query name: 127.0.0.1 if `type` is A, and otherwise ::1. */
static void write_loopback(struct wire_writer *w, uint16_t type)
{
    static const uint8_t v4[] = {127, 0, 0, 1};
    static const uint8_t v6[16] = {[15] = 1};
    if (type == DNS_A) {
        forward_write_record_head(w, DNS_HEADER_LEN, DNS_A, LOOPBACK_TTL_S, sizeof(v4));
        wire_write(w, v4, sizeof(v4));
    } else {
        forward_write_record_head(w, DNS_HEADER_LEN, DNS_AAAA, LOOPBACK_TTL_S, sizeof(v6));
        wire_write(w, v6, sizeof(v6));
    }
}

/* Writes the SOA record of a special-use zone, whose name is at offset `apex` of the message. */
static void write_soa(struct wire_writer *w, size_t apex, uint32_t ttl_s)
{
    static const char mailbox[] = "\6nobody\7invalid";
    const uint16_t primary = (uint16_t)(DNS_POINTER_FLAG | apex);
    const uint32_t numbers[] = {1, 3600, 1200, 604800, ttl_s}; /* Serial, refresh, retry, expire and minimum. */
    forward_write_record_head(w, apex, DNS_SOA, ttl_s, sizeof(primary) + sizeof(mailbox) + sizeof(numbers));
    wire_write_u16(w, primary);
    wire_write(w, mailbox, sizeof(mailbox));
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        wire_write_u32(w, numbers[i]);
}

/* Writes the NS record of an empty zone, which points to the zone apex. */
static void write_ns(struct wire_writer *w, size_t apex)
{
    const uint16_t target = (uint16_t)(DNS_POINTER_FLAG | apex);
    forward_write_record_head(w, apex, DNS_NS, EMPTY_TTL_S, sizeof(target));
    wire_write_u16(w, target);
}

/* Returns true if the query name, which is in the reverse zone `zone`, is too short for a whole address. */
static bool is_partial_address(const struct forward_query *q, const struct forward_special_zone *zone)
{
    const uint8_t *name = forward_query_name(q);
    unsigned n_labels = 0;
    for (size_t at = 0; name[at] != 0; at += 1U + name[at])
        n_labels++;
    bool is_v6 = strstr(zone->domain, "\3ip6") != NULL;
    return n_labels < (is_v6 ? V6_REVERSE_LABELS : V4_REVERSE_LABELS);
}

/* Returns false if the response for this name in a special-use zone must be NXDOMAIN. */
static bool name_exists(const struct forward_query *q, const struct forward_special_zone *zone, bool is_apex)
{
    switch (zone->kind) {
    case SPECIAL_LOOPBACK:
        return true;
    case SPECIAL_PARENT:
        return is_apex;
    case SPECIAL_EMPTY: /* NXDOMAIN for a partial address would hide the addresses of hosts below it (RFC 8020). */
        return is_apex || is_partial_address(q, zone);
    default:
        return false;
    }
}

/* Writes the record that answers a query of `type`. Returns false if the name has no such record. */
static bool write_answer(struct wire_writer *w, const struct forward_special_zone *zone, bool is_apex, uint16_t type)
{
    bool is_empty_apex = zone->kind == SPECIAL_EMPTY && is_apex;
    if (zone->kind == SPECIAL_LOOPBACK && (type == DNS_A || type == DNS_AAAA))
        write_loopback(w, type);
    else if (is_empty_apex && type == DNS_NS)
        write_ns(w, DNS_HEADER_LEN);
    else if (is_empty_apex && type == DNS_SOA)
        write_soa(w, DNS_HEADER_LEN, EMPTY_TTL_S);
    else
        return false;
    return true;
}

size_t forward_special_respond(const struct forward_query *q, const struct forward_special_zone *zone, size_t apex_at,
                               uint8_t *out)
{
    bool is_apex = apex_at == 0;
    uint16_t rcode = name_exists(q, zone, is_apex) ? DNS_NOERROR : DNS_NXDOMAIN;
    struct wire_writer w = forward_response_begin(q, DNS_AA | rcode, out);
    bool has_answer = write_answer(&w, zone, is_apex, forward_query_type(q));
    if (has_answer) {
        wire_put16(out + DNS_ANCOUNT_AT, 1);
    } else {
        write_soa(&w, DNS_HEADER_LEN + apex_at, zone->kind == SPECIAL_LOOPBACK ? LOOPBACK_TTL_S : EMPTY_TTL_S);
        wire_put16(out + DNS_NSCOUNT_AT, 1);
    }
    return forward_response_end(q, FORWARD_NO_EDE, out, &w);
}
