/* Reads and writes the forwarder's packets. Only the header and question of a response are validated. The records are
 * relayed unchanged, for the client to validate. */
#include "forward/wire.h"

#include <string.h>

#include "base/rng.h"
#include "dns/wire.h"

#define EDE_LEN 6 /* Size of an EDE option without text: option code, length and info code. */

void forward_query_make(struct forward_query *out, const struct parsed_query *q, const uint8_t *packet, bool is_tcp)
{
    out->is_tcp = is_tcp;
    out->len = out->end = q->end;
    memcpy(out->bytes + DNS_HEADER_LEN, q->exact, q->name_len);
    memcpy(out->bytes + q->end - 4, packet + q->end - 4, 4);
    memset(out->bytes, 0, DNS_HEADER_LEN);
    wire_put16(out->bytes + 2, q->flags & (DNS_RD | DNS_AD | DNS_CD));
    wire_put16(out->bytes + 4, 1);
    if (!q->has_opt)
        return;
    forward_query_add_opt(out);
    wire_put16(out->bytes + out->end + 7, q->is_do ? DNS_EDNS_DO : 0);
}

void forward_query_add_opt(struct forward_query *q)
{
    if (q->len > q->end)
        return;
    uint8_t *opt = q->bytes + q->end;
    memset(opt, 0, DNS_OPT_LEN);
    wire_put16(opt + 1, DNS_OPT);
    wire_put16(opt + 3, DNS_UDP_MAX);
    wire_put16(q->bytes + 10, 1);
    q->len += DNS_OPT_LEN;
}

bool forward_query_rename(const struct forward_query *q, size_t n, const struct dns_name *to, struct forward_query *out)
{
    size_t head_len = (size_t)q->end - 4 - n;
    if (head_len + to->len > DNS_HEADER_LEN + DNS_NAME_MAX)
        return false;
    memcpy(out->bytes, q->bytes, head_len);
    out->bytes[2] &= (uint8_t) ~(DNS_RD >> 8);
    memcpy(out->bytes + head_len, to->wire, to->len);
    memcpy(out->bytes + head_len + to->len, q->bytes + q->end - 4, 4U + q->len - q->end);
    out->is_tcp = q->is_tcp;
    out->end = (uint16_t)(head_len + to->len + 4);
    out->len = (uint16_t)(out->end + q->len - q->end);
    return true;
}

bool forward_query_equal(const struct forward_query *a, const struct forward_query *b)
{
    return a->is_tcp == b->is_tcp && a->len == b->len && memcmp(a->bytes, b->bytes, a->len) == 0;
}

static bool is_letter(uint8_t byte)
{
    return (byte | 0x20) >= 'a' && (byte | 0x20) <= 'z';
}

/* Label length octets are below 64, so they are never mistaken for letters. */
void forward_query_mix_case(const struct forward_query *q, uint64_t seed, uint8_t out[FORWARD_QUERY_MAX])
{
    struct rng rng = {.state = seed};
    uint64_t bits = 0;
    memcpy(out, q->bytes, q->len);
    for (size_t i = 0; seed != 0 && i < forward_query_name_len(q); i++) {
        bits = i % 64 == 0 ? rng_u64(&rng) : bits >> 1;
        uint8_t *at = out + DNS_HEADER_LEN + i;
        if (is_letter(*at))
            *at ^= (uint8_t)((bits & 1) << 5);
    }
}

struct forward_case forward_case_save(const struct forward_query *q, const uint8_t *packet)
{
    struct forward_case s = {{0}};
    for (size_t i = 0; i < forward_query_name_len(q); i++)
        s.upper[i / 64] |= (uint64_t)(packet[DNS_HEADER_LEN + i] != q->bytes[DNS_HEADER_LEN + i]) << i % 64;
    return s;
}

void forward_case_restore(const struct forward_case *s, const struct forward_query *q, uint8_t *packet)
{
    for (size_t i = 0; i < forward_query_name_len(q); i++)
        packet[DNS_HEADER_LEN + i] = q->bytes[DNS_HEADER_LEN + i] ^ (uint8_t)((s->upper[i / 64] >> i % 64 & 1) << 5);
}

bool forward_name_equal(const uint8_t *a, const uint8_t *b, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (a[i] != b[i] && ((a[i] ^ b[i]) != 0x20 || !is_letter(a[i])))
            return false;
    return true;
}

bool forward_match_response(const struct forward_query *q, uint64_t seed, uint8_t *packet, size_t len)
{
    uint8_t sent[FORWARD_QUERY_MAX];
    if (len < q->end || (wire_get16(packet + 2) & (DNS_QR | DNS_OPCODE_MASK)) != DNS_QR || wire_get16(packet + 4) != 1)
        return false;
    size_t name_len = forward_query_name_len(q);
    forward_query_mix_case(q, seed, sent);
    bool is_match = seed != 0 ? memcmp(packet + DNS_HEADER_LEN, sent + DNS_HEADER_LEN, name_len) == 0
                              : forward_name_equal(packet + DNS_HEADER_LEN, sent + DNS_HEADER_LEN, name_len);
    if (!is_match || memcmp(packet + q->end - 4, q->bytes + q->end - 4, 4) != 0)
        return false;
    packet[3] |= DNS_RA;
    return true;
}

bool forward_is_bare_error(const uint8_t *packet, size_t len)
{
    uint16_t flags = len >= DNS_HEADER_LEN ? wire_get16(packet + 2) : 0, rcode = flags & DNS_RCODE_MASK;
    return (flags & DNS_QR) != 0 && wire_get16(packet + 4) == 0 && wire_get16(packet + 6) == 0 &&
           (rcode == DNS_FORMERR || rcode == DNS_SERVFAIL || rcode == DNS_NOTIMP || rcode == DNS_REFUSED);
}

/* Returns the fixed fields (from TYPE on) of the OPT record that ends the response, or NULL if there is none. */
static const uint8_t *find_opt(const uint8_t *packet, size_t len)
{
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    uint32_t n = (uint32_t)wire_get16(packet + 6) + wire_get16(packet + 8) + wire_get16(packet + 10);
    const uint8_t *fixed = NULL, *rdata;
    wire_skip_name(&r);
    wire_take(&r, 4);
    for (uint32_t i = 0; i < n && !r.failed; i++)
        fixed = wire_take_record(&r, &rdata);
    return r.failed || r.at != r.end || fixed == NULL || wire_get16(fixed) != DNS_OPT ? NULL : fixed;
}

size_t forward_opt_len(const uint8_t *packet, size_t len)
{
    const uint8_t *opt = find_opt(packet, len);
    return opt != NULL ? DNS_OPT_LEN + (size_t)wire_get16(opt + 8) : 0;
}

int forward_ede(const uint8_t *packet, size_t len, int wanted)
{
    const uint8_t *opt = find_opt(packet, len);
    struct wire_reader r = wire_reader(packet + len, 0);
    if (opt != NULL)
        r = wire_reader(opt + DNS_RR_FIXED, wire_get16(opt + 8));
    while (r.at < r.end && !r.failed) {
        uint16_t code = wire_u16(&r), option_len = wire_u16(&r);
        const uint8_t *option = wire_take(&r, option_len);
        if (code == DNS_OPTION_EDE && option != NULL && option_len >= 2 &&
            (wanted == FORWARD_ANY_EDE || wire_get16(option) == wanted))
            return wire_get16(option);
    }
    return -1;
}

bool forward_has_records(const uint8_t *packet, size_t len)
{
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    const uint8_t *last = NULL, *rdata;
    wire_skip_name(&r);
    uint16_t type = wire_u16(&r);
    wire_take(&r, 2);
    for (uint16_t n = wire_get16(packet + 6); n > 0 && !r.failed; n--)
        last = wire_take_record(&r, &rdata);
    return last != NULL && (wire_get16(last) != DNS_CNAME || type == DNS_CNAME);
}

size_t forward_add_option(uint8_t *packet, size_t len, size_t cap, const uint8_t *option, size_t option_len)
{
    const uint8_t *opt = cap - len < option_len ? NULL : find_opt(packet, len);
    if (opt == NULL)
        return len;
    wire_put16(packet + (opt - packet) + 8, (uint16_t)(wire_get16(opt + 8) + option_len));
    memcpy(packet + len, option, option_len);
    return len + option_len;
}

/* ── locally generated responses ── */

/* Writes the header and question, and returns a writer for the records. */
static struct wire_writer begin_response(const struct forward_query *q, const struct forward_status *status,
                                         uint8_t *out)
{
    uint16_t copied = wire_get16(q->bytes + 2) & (DNS_RD | DNS_CD);
    memcpy(out, q->bytes, q->end);
    wire_put16(out + 2, (uint16_t)(DNS_QR | DNS_RA | copied | status->flags | status->rcode));
    wire_put16(out + 10, 0);
    return wire_writer(out + q->end, (size_t)DNS_UDP_MIN - q->end);
}

static size_t end(const struct forward_query *q, int ede, uint8_t *out, struct wire_writer *w)
{
    if (q->len > q->end) {
        wire_write(w, q->bytes + q->end, DNS_OPT_LEN);
        wire_put16(out + 10, 1);
        if (ede >= 0) {
            wire_put16(w->at - 2, EDE_LEN);
            wire_write_u16(w, DNS_OPTION_EDE);
            wire_write_u16(w, 2);
            wire_write_u16(w, (uint16_t)ede);
        }
    }
    return (size_t)(w->at - out);
}

size_t forward_write_status(const struct forward_query *q, const struct forward_status *status, uint8_t *out)
{
    struct wire_writer w = begin_response(q, status, out);
    /* FORMERR without an OPT record tells the client to retry without EDNS (RFC 6891 section 7). */
    if (status->rcode == DNS_FORMERR)
        return q->end;
    return end(q, status->ede, out, &w);
}

/* ── locally served zones ── */

/* clang-format off */
#define V4(labels) labels "\7in-addr\4arpa"
#define V6(labels) labels "\3ip6\4arpa"
#define ZERO8      "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0"
#define ZERO31     ZERO8 ZERO8 ZERO8 "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0" "\1" "0"

static const struct forward_local_zone table[] = {
    {LOCAL_LOOPBACK, "\11localhost"}, /* RFC 6761 section 6.3 */
    {LOCAL_NXDOMAIN, "\7invalid"},     /* RFC 6761 section 6.4 */
    {LOCAL_PARENT, "\5local"},        /* RFC 6762 section 22.1 */
    {LOCAL_NXDOMAIN, "\5onion"},       /* RFC 7686 section 2 */
    /* Reverse zones of RFC 6303 section 4. 100.64.0.0/10 (RFC 7793) is still forwarded, because providers use it. */
    {LOCAL_EMPTY, V4("\2" "10")},
    {LOCAL_EMPTY, V4("\2" "16\3" "172")},
    {LOCAL_EMPTY, V4("\2" "17\3" "172")},
    {LOCAL_EMPTY, V4("\2" "18\3" "172")},
    {LOCAL_EMPTY, V4("\2" "19\3" "172")},
    {LOCAL_EMPTY, V4("\2" "20\3" "172")},
    {LOCAL_EMPTY, V4("\2" "21\3" "172")},
    {LOCAL_EMPTY, V4("\2" "22\3" "172")},
    {LOCAL_EMPTY, V4("\2" "23\3" "172")},
    {LOCAL_EMPTY, V4("\2" "24\3" "172")},
    {LOCAL_EMPTY, V4("\2" "25\3" "172")},
    {LOCAL_EMPTY, V4("\2" "26\3" "172")},
    {LOCAL_EMPTY, V4("\2" "27\3" "172")},
    {LOCAL_EMPTY, V4("\2" "28\3" "172")},
    {LOCAL_EMPTY, V4("\2" "29\3" "172")},
    {LOCAL_EMPTY, V4("\2" "30\3" "172")},
    {LOCAL_EMPTY, V4("\2" "31\3" "172")},
    {LOCAL_EMPTY, V4("\3" "168\3" "192")},
    {LOCAL_EMPTY, V4("\1" "0")},
    {LOCAL_EMPTY, V4("\3" "127")},
    {LOCAL_EMPTY, V4("\3" "254\3" "169")},
    {LOCAL_EMPTY, V4("\1" "2\1" "0\3" "192")},
    {LOCAL_EMPTY, V4("\3" "100\2" "51\3" "198")},
    {LOCAL_EMPTY, V4("\3" "113\1" "0\3" "203")},
    {LOCAL_EMPTY, V4("\3" "255\3" "255\3" "255\3" "255")},
    {LOCAL_EMPTY, V6("\1" "0" ZERO31)},
    {LOCAL_EMPTY, V6("\1" "1" ZERO31)},
    {LOCAL_EMPTY, V6("\1" "d\1" "f")},
    {LOCAL_EMPTY, V6("\1" "8\1" "e\1" "f")},
    {LOCAL_EMPTY, V6("\1" "9\1" "e\1" "f")},
    {LOCAL_EMPTY, V6("\1" "a\1" "e\1" "f")},
    {LOCAL_EMPTY, V6("\1" "b\1" "e\1" "f")},
    {LOCAL_EMPTY, V6("\1" "8\1" "b\1" "d\1" "0\1" "1\1" "0\1" "0\1" "2")},
};
/* clang-format on */

/* Fast pre-check: returns true if the name ends in a top-level domain that occurs in the table. */
static bool has_local_tld(const uint8_t *exact, size_t len)
{
    static const char *const tlds[] = {"\11localhost", "\7invalid", "\5local", "\5onion", "\4arpa"};
    for (size_t i = 0; i < sizeof(tlds) / sizeof(tlds[0]); i++) {
        size_t tld_len = strlen(tlds[i]) + 1;
        if (len >= tld_len && memcmp(exact + len - tld_len, tlds[i], tld_len) == 0)
            return true;
    }
    return false;
}

const struct forward_local_zone *forward_local_find(const struct forward_query *q, size_t *at)
{
    const uint8_t *exact = q->bytes + DNS_HEADER_LEN;
    size_t len = forward_query_name_len(q);
    if (!has_local_tld(exact, len))
        return NULL;
    for (*at = 0; exact[*at] != 0; *at += (size_t)exact[*at] + 1)
        for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
            if (strlen(table[i].domain) + 1 == len - *at && memcmp(exact + *at, table[i].domain, len - *at) == 0)
                return &table[i];
    return NULL;
}

#define LOCAL_TTL_S 10800 /* This TTL and the SOA timers are from RFC 6303 section 3. */
#define EMPTY_TTL_S 5     /* Short, because an instance or an upstream that has the name may appear at any time. */

static void write_loopback(struct wire_writer *w, uint16_t type)
{
    static const uint8_t v4[] = {127, 0, 0, 1}, v6[16] = {[15] = 1};
    uint16_t len = type == DNS_A ? sizeof(v4) : sizeof(v6);
    wire_write_u16(w, 0xc000 | DNS_HEADER_LEN);
    wire_write_u16(w, type);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, LOCAL_TTL_S);
    wire_write_u16(w, len);
    wire_write(w, type == DNS_A ? v4 : v6, len);
}

static void write_soa(struct wire_writer *w, uint16_t apex, uint32_t ttl_s)
{
    static const char mailbox[] = "\6nobody\7invalid";
    const uint32_t numbers[] = {1, 3600, 1200, 604800, ttl_s};
    wire_write_u16(w, apex);
    wire_write_u16(w, DNS_SOA);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, ttl_s);
    wire_write_u16(w, 2 + sizeof(mailbox) + sizeof(numbers));
    wire_write_u16(w, apex);
    wire_write(w, mailbox, sizeof(mailbox));
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        wire_write_u32(w, numbers[i]);
}

/* Writes the NS record of an empty zone, which points to the zone apex. */
static void write_ns(struct wire_writer *w, uint16_t apex, uint32_t ttl_s)
{
    wire_write_u16(w, apex);
    wire_write_u16(w, DNS_NS);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, ttl_s);
    wire_write_u16(w, 2);
    wire_write_u16(w, apex);
}

/* Returns true for the reverse name of a partial address. NXDOMAIN would hide instance addresses below it (RFC
 * 8020). */
static bool is_partial(const struct forward_query *q, const struct forward_local_zone *zone)
{
    unsigned n = 0, n_full = strstr(zone->domain, "\3ip6") != NULL ? 34 : 6;
    for (size_t at = DNS_HEADER_LEN; q->bytes[at] != 0; at += 1U + q->bytes[at])
        n++;
    return n < n_full;
}

size_t forward_write_local(const struct forward_query *q, const struct forward_local_zone *zone, size_t at,
                           uint8_t *out)
{
    uint16_t type = wire_get16(q->bytes + q->end - 4), apex = (uint16_t)(0xc000 | (DNS_HEADER_LEN + at));
    bool is_empty = zone->kind == LOCAL_EMPTY;
    bool has_address = zone->kind == LOCAL_LOOPBACK && (type == DNS_A || type == DNS_AAAA);
    bool has_apex = is_empty && at == 0 && (type == DNS_SOA || type == DNS_NS);
    bool exists =
        zone->kind == LOCAL_LOOPBACK || (at == 0 && zone->kind != LOCAL_NXDOMAIN) || (is_empty && is_partial(q, zone));
    struct forward_status status = {.flags = FORWARD_AUTHORITATIVE, .rcode = exists ? DNS_NOERROR : DNS_NXDOMAIN};
    struct wire_writer w = begin_response(q, &status, out);
    if (has_address)
        write_loopback(&w, type);
    else if (has_apex && type == DNS_NS)
        write_ns(&w, apex, EMPTY_TTL_S);
    else
        write_soa(&w, apex, zone->kind == LOCAL_LOOPBACK ? LOCAL_TTL_S : EMPTY_TTL_S);
    wire_put16(out + (has_address || has_apex ? 6 : 8), 1);
    return end(q, -1, out, &w);
}
