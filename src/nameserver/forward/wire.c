/* Builds and parses the DNS messages that the forwarder exchanges with upstream servers and clients. The RDATA of a
 * response is passed on for the client to validate. */
#include "nameserver/forward/wire.h"

#include <string.h>

#include "base/minmax.h"
#include "base/rng.h"
#include "dns/test_spelling.h"

#define CASE_BIT  0x20 /* Distinguishes the cases of an ASCII letter. */
#define WORD_BITS 64

/* The limits on TTLs are Unbound's defaults. */
#define TTL_MAX_S      86400 /* RFC 8767 section 4 recommends at most one week. */
#define NEGATIVE_MAX_S 3600  /* RFC 2308 section 5 recommends at most three hours. */
#define SOA_RDATA_MIN  22    /* Two root names and five numbers. */

void forward_query_make(struct forward_query *out, const struct parsed_query *q, const uint8_t *packet, bool is_tcp)
{
    out->is_tcp = is_tcp;
    out->is_live = out->is_backup = out->is_test = false;
    out->len = out->end = q->end;
    memcpy(out->bytes + DNS_HEADER_LEN, q->exact, q->name_len);
    size_t type_at = (size_t)q->end - DNS_QUESTION_FIXED;
    memcpy(out->bytes + type_at, packet + type_at, DNS_QUESTION_FIXED);
    memset(out->bytes, 0, DNS_HEADER_LEN);
    wire_put16(out->bytes + DNS_FLAGS_AT, q->flags & (DNS_RD | DNS_AD | DNS_CD));
    wire_put16(out->bytes + DNS_QDCOUNT_AT, 1);
    if (!q->has_opt)
        return;
    forward_query_add_opt(out);
    wire_put16(out->bytes + out->end + FORWARD_OPT_FLAGS_AT, q->is_do ? DNS_EDNS_DO : 0);
}

struct dns_name forward_query_copy_name(const struct forward_query *q)
{
    struct dns_name name = {.len = forward_query_name_len(q)};
    memcpy(name.wire, forward_query_name(q), name.len);
    return name;
}

/* Appends an empty OPT record to a message of `len` bytes, and returns the new length. */
static size_t append_opt(uint8_t *packet, size_t len)
{
    uint8_t *fixed = packet + len + 1; /* The owner is the root. */
    memset(packet + len, 0, DNS_OPT_LEN);
    wire_put16(fixed, DNS_OPT);
    wire_put16(fixed + DNS_RR_CLASS_AT, DNS_UDP_MAX);
    wire_put16(packet + DNS_ARCOUNT_AT, (uint16_t)(dns_additional_count(packet) + 1));
    return len + DNS_OPT_LEN;
}

void forward_query_add_opt(struct forward_query *q)
{
    if (!forward_query_has_opt(q))
        q->len = (uint16_t)append_opt(q->bytes, q->len);
}

void forward_query_remove_opt(struct forward_query *q)
{
    q->len = q->end;
    wire_put16(q->bytes + DNS_ARCOUNT_AT, 0);
}

bool forward_query_rename(const struct forward_query *q, size_t suffix_len, const struct dns_name *to,
                          struct forward_query *out)
{
    size_t name_end = (size_t)q->end - DNS_QUESTION_FIXED;
    size_t head_len = name_end - suffix_len; /* The header and the labels that stay. */
    size_t tail_len = q->len - name_end;     /* The type, the class and any OPT record. */
    size_t new_name_end = head_len + to->len;
    if (new_name_end > DNS_HEADER_LEN + DNS_NAME_MAX)
        return false;
    memcpy(out->bytes, q->bytes, head_len);
    memcpy(out->bytes + head_len, to->wire, to->len);
    memcpy(out->bytes + new_name_end, q->bytes + name_end, tail_len);
    dns_clear_flags(out->bytes, DNS_RD);
    out->is_tcp = q->is_tcp;
    out->is_test = q->is_test;
    out->is_live = out->is_backup = false;
    out->end = (uint16_t)(new_name_end + DNS_QUESTION_FIXED);
    out->len = (uint16_t)(new_name_end + tail_len);
    return true;
}

/* Ignores is_test, because a second outstanding query for a name would help to forge its response. */
bool forward_query_equal(const struct forward_query *a, const struct forward_query *b)
{
    return a->is_tcp == b->is_tcp && a->len == b->len && memcmp(a->bytes, b->bytes, a->len) == 0;
}

static bool is_letter(uint8_t byte)
{
    uint8_t lower = byte | CASE_BIT;
    return lower >= 'a' && lower <= 'z';
}

/* Label length octets are below 64, so they are never mistaken for letters. */
void forward_query_mix_case(const struct forward_query *q, uint64_t seed, uint8_t out[FORWARD_QUERY_MAX])
{
    memcpy(out, q->bytes, q->len);
    if (seed == 0) {
        if (q->is_test)
            test_spelling_apply(out + DNS_HEADER_LEN, forward_query_name_len(q));
        return;
    }
    struct rng rng = {.state = seed};
    uint8_t *name = out + DNS_HEADER_LEN;
    uint64_t bits = 0;
    for (size_t i = 0; i < forward_query_name_len(q); i++) {
        if (i % WORD_BITS == 0)
            bits = rng_u64(&rng);
        if (is_letter(name[i]) && (bits & 1) != 0)
            name[i] ^= CASE_BIT;
        bits >>= 1;
    }
}

struct forward_case forward_case_save(const struct forward_query *q, const uint8_t *packet)
{
    const uint8_t *lower = forward_query_name(q);
    const uint8_t *original = packet + DNS_HEADER_LEN;
    struct forward_case saved = {{0}};
    for (size_t i = 0; i < forward_query_name_len(q); i++)
        if (original[i] != lower[i])
            saved.upper[i / WORD_BITS] |= UINT64_C(1) << (i % WORD_BITS);
    return saved;
}

void forward_case_restore(const struct forward_case *saved, const struct forward_query *q, uint8_t *packet)
{
    uint8_t *name = packet + DNS_HEADER_LEN;
    memcpy(name, forward_query_name(q), forward_query_name_len(q));
    for (size_t i = 0; i < forward_query_name_len(q); i++) {
        bool is_upper = (saved->upper[i / WORD_BITS] >> (i % WORD_BITS) & 1) != 0;
        if (is_upper)
            name[i] ^= CASE_BIT;
    }
}

bool forward_name_equal(const uint8_t *a, const uint8_t *b, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (a[i] == b[i])
            continue;
        bool is_other_case = is_letter(a[i]) && (a[i] ^ CASE_BIT) == b[i];
        if (!is_other_case)
            return false;
    }
    return true;
}

/* Returns true if `name` is the query name: in the case that `seed` gives, or in any case if `seed` is 0. */
static bool is_sent_name(const struct forward_query *q, uint64_t seed, const uint8_t *name)
{
    if (seed == 0)
        return forward_name_equal(name, forward_query_name(q), forward_query_name_len(q));
    uint8_t sent[FORWARD_QUERY_MAX];
    forward_query_mix_case(q, seed, sent);
    return memcmp(name, sent + DNS_HEADER_LEN, forward_query_name_len(q)) == 0;
}

bool forward_match_response(const struct forward_query *q, uint64_t seed, const uint8_t *packet, size_t len)
{
    if (len < q->end)
        return false;
    bool is_standard_response = (dns_flags(packet) & (DNS_QR | DNS_OPCODE_MASK)) == DNS_QR;
    if (!is_standard_response || dns_question_count(packet) != 1)
        return false;
    size_t type_at = (size_t)q->end - DNS_QUESTION_FIXED;
    if (memcmp(packet + type_at, q->bytes + type_at, DNS_QUESTION_FIXED) != 0)
        return false;
    return is_sent_name(q, seed, packet + DNS_HEADER_LEN);
}

bool forward_is_bare_error(const uint8_t *packet, size_t len)
{
    if (len < DNS_HEADER_LEN || !dns_has_flag(packet, DNS_QR))
        return false;
    bool is_bare = dns_question_count(packet) == 0 && dns_answer_count(packet) == 0;
    return is_bare && forward_is_server_error(dns_rcode(packet));
}

/* Skips the question and the first `n` records. Returns the fixed fields (from TYPE on) of the last of them, or NULL if
 * there is none or the message is malformed. `r` must be at the question. */
static const uint8_t *take_records(struct wire_reader *r, uint32_t n)
{
    const uint8_t *fixed = NULL;
    const uint8_t *rdata;
    wire_skip_name(r);
    wire_take(r, DNS_QUESTION_FIXED);
    for (uint32_t i = 0; i < n && !r->failed; i++)
        fixed = wire_take_record(r, &rdata);
    return fixed;
}

/* Returns the fixed fields of the OPT record that ends the response, or NULL if there is none. */
static const uint8_t *find_opt(const uint8_t *packet, size_t len)
{
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    const uint8_t *last = take_records(&r, dns_record_count(packet));
    if (last == NULL || r.at != r.end)
        return NULL;
    return wire_get16(last) == DNS_OPT ? last : NULL;
}

size_t forward_opt_len(const uint8_t *packet, size_t len)
{
    const uint8_t *opt = find_opt(packet, len);
    if (opt == NULL)
        return 0;
    return DNS_OPT_LEN + (size_t)wire_get16(opt + DNS_RR_RDLENGTH_AT);
}

size_t forward_remove_opt(uint8_t *packet, size_t len)
{
    size_t opt_len = forward_opt_len(packet, len);
    if (opt_len == 0 || dns_additional_count(packet) == 0)
        return len;
    wire_put16(packet + DNS_ARCOUNT_AT, (uint16_t)(dns_additional_count(packet) - 1));
    return len - opt_len;
}

int forward_ede(const uint8_t *packet, size_t len, int wanted)
{
    const uint8_t *opt = find_opt(packet, len);
    if (opt == NULL)
        return FORWARD_NO_EDE;
    struct wire_reader r = wire_reader(opt + DNS_RR_FIXED, wire_get16(opt + DNS_RR_RDLENGTH_AT));
    while (r.at < r.end) {
        uint16_t code = wire_u16(&r);
        uint16_t option_len = wire_u16(&r);
        const uint8_t *option = wire_take(&r, option_len);
        if (option == NULL)
            break;
        if (code != DNS_OPTION_EDE || option_len < sizeof(uint16_t))
            continue;
        int ede = wire_get16(option);
        if (wanted == FORWARD_ANY_EDE || ede == wanted)
            return ede;
    }
    return FORWARD_NO_EDE;
}

bool forward_has_records(const uint8_t *packet, size_t len)
{
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    struct wire_reader question = r;
    wire_skip_name(&question);
    uint16_t type = wire_u16(&question);
    const uint8_t *last = take_records(&r, dns_answer_count(packet));
    if (last == NULL)
        return false;
    return wire_get16(last) != DNS_CNAME || type == DNS_CNAME;
}

size_t forward_add_option(uint8_t *packet, size_t len, size_t cap, const uint8_t *option, size_t option_len)
{
    if (cap - len < option_len)
        return len;
    const uint8_t *opt = find_opt(packet, len);
    if (opt == NULL)
        return len;
    uint8_t *rdlength = packet + (opt - packet) + DNS_RR_RDLENGTH_AT;
    wire_put16(rdlength, (uint16_t)(wire_get16(rdlength) + option_len));
    memcpy(packet + len, option, option_len);
    return len + option_len;
}

size_t forward_remove_cookie(uint8_t *packet, size_t len)
{
    const uint8_t *opt = find_opt(packet, len);
    if (opt == NULL)
        return len;

    uint8_t *fixed = packet + (opt - packet);
    uint8_t *options = fixed + DNS_RR_FIXED;
    size_t kept_len = 0;
    struct wire_reader r = wire_reader(options, wire_get16(fixed + DNS_RR_RDLENGTH_AT));
    while (r.at < r.end) {
        const uint8_t *option = r.at;
        uint16_t code = wire_u16(&r);
        wire_take(&r, wire_u16(&r));
        if (r.failed)
            break;

        if (code == DNS_OPTION_COOKIE)
            continue;
        size_t option_len = (size_t)(r.at - option);
        memmove(options + kept_len, option, option_len);
        kept_len += option_len;
    }

    wire_put16(fixed + DNS_RR_RDLENGTH_AT, (uint16_t)kept_len);
    return (size_t)(options - packet) + kept_len;
}

static bool lacks_opt(const uint8_t *packet, size_t len)
{
    const uint8_t *rdata;
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    take_records(&r, 0);
    for (uint32_t i = 0; i < dns_record_count(packet); i++) {
        const uint8_t *fixed = wire_take_record(&r, &rdata);
        if (fixed == NULL || wire_get16(fixed) == DNS_OPT)
            return false;
    }
    return r.at == r.end;
}

size_t forward_add_cookie(uint8_t *packet, size_t len, size_t limit, const uint8_t option[COOKIE_OPTION_LEN])
{
    size_t cap = limit + COOKIE_OPTION_LEN;
    size_t new_len = forward_add_option(packet, len, cap, option, COOKIE_OPTION_LEN);
    if (new_len > len || len + DNS_OPT_LEN > limit || !lacks_opt(packet, len))
        return new_len;
    return forward_add_option(packet, append_opt(packet, len), cap, option, COOKIE_OPTION_LEN);
}

/* Returns how long the denial with this SOA may be cached at most (RFC 2308 section 5), or 0 if the RDATA is too short.
 * The MINIMUM field ends the RDATA. */
static uint32_t negative_max_s(const uint8_t *rdata, uint16_t len)
{
    if (len < SOA_RDATA_MIN)
        return 0;
    uint32_t minimum_s = wire_get32(rdata + len - sizeof(uint32_t));
    return MIN(minimum_s, NEGATIVE_MAX_S);
}

static void limit_ttls(uint8_t *packet, size_t len, size_t question_end, uint32_t limit_s)
{
    uint32_t answer_end = dns_answer_count(packet);
    uint32_t authority_end = answer_end + dns_authority_count(packet);
    uint32_t n_records = dns_record_count(packet);
    struct wire_reader r = wire_reader(packet + question_end, len - question_end);
    for (uint32_t i = 0; i < n_records; i++) {
        const uint8_t *rdata;
        const uint8_t *fixed = wire_take_record(&r, &rdata);
        if (fixed == NULL)
            return;

        uint16_t type = wire_get16(fixed);
        if (type == DNS_OPT) /* Its TTL field holds flags. That of TSIG is 0, and so stays as it is. */
            continue;

        uint32_t max_s = limit_s;
        bool is_authority = i >= answer_end && i < authority_end;
        if (is_authority && type == DNS_SOA)
            max_s = MIN(max_s, negative_max_s(rdata, wire_get16(fixed + DNS_RR_RDLENGTH_AT)));

        uint8_t *field = packet + (fixed - packet) + DNS_RR_TTL_AT;
        uint32_t ttl_s = wire_get32(field);
        if (ttl_s > INT32_MAX)
            ttl_s = 0;
        wire_put32(field, MIN(ttl_s, max_s));
    }
}

void forward_cap_ttls(uint8_t *packet, size_t len, size_t question_end)
{
    limit_ttls(packet, len, question_end, TTL_MAX_S);
}

void forward_clear_ttls(uint8_t *packet, size_t len, size_t question_end)
{
    limit_ttls(packet, len, question_end, 0);
}

/* ── locally generated responses ── */

struct wire_writer forward_response_begin(const struct forward_query *q, uint16_t flags, uint8_t *out)
{
    uint16_t copied = dns_flags(q->bytes) & (DNS_RD | DNS_CD);
    memcpy(out, q->bytes, q->end);
    wire_put16(out + DNS_FLAGS_AT, (uint16_t)(DNS_QR | DNS_RA | copied | flags));
    wire_put16(out + DNS_ARCOUNT_AT, 0);
    return wire_writer(out + q->end, (size_t)DNS_UDP_MIN - q->end);
}

void forward_write_record_head(struct wire_writer *w, size_t owner_at, uint16_t type, uint32_t ttl_s, size_t rdata_len)
{
    wire_write_u16(w, (uint16_t)(DNS_POINTER_FLAG | owner_at));
    wire_write_u16(w, type);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, ttl_s);
    wire_write_u16(w, (uint16_t)rdata_len);
}

size_t forward_response_end(const struct forward_query *q, int ede, uint8_t *out, struct wire_writer *w)
{
    if (forward_query_has_opt(q)) {
        wire_write(w, q->bytes + q->end, DNS_OPT_LEN);
        wire_put16(out + DNS_ARCOUNT_AT, 1);
        if (ede != FORWARD_NO_EDE) {
            wire_put16(w->at - 2, FORWARD_EDE_LEN); /* The RDLENGTH of the OPT record. */
            wire_write_u16(w, DNS_OPTION_EDE);
            wire_write_u16(w, sizeof(uint16_t));
            wire_write_u16(w, (uint16_t)ede);
        }
    }
    return (size_t)(w->at - out);
}

size_t forward_write_status(const struct forward_query *q, const struct forward_status *status, uint8_t *out)
{
    struct wire_writer w = forward_response_begin(q, status->flags | status->rcode, out);
    /* FORMERR without an OPT record tells the client to retry without EDNS (RFC 6891 section 7). */
    if (status->rcode == DNS_FORMERR)
        return q->end;
    return forward_response_end(q, status->ede, out, &w);
}

size_t forward_write_error(const struct forward_query *q, uint16_t rcode, int ede, uint8_t *out)
{
    return forward_write_status(q, &(struct forward_status){.rcode = rcode, .ede = ede}, out);
}

size_t forward_deny_search_suffix(const struct forward_query *q, const struct private_domains *domains,
                                  size_t route_len, uint8_t *out)
{
    static const char reason[] = "a service's name followed by a search domain is not forwarded";
    const size_t reason_len = sizeof(reason) - 1;
    size_t suffix_len = search_suffix_len(domains, forward_query_name(q), forward_query_name_len(q));
    if (suffix_len == 0 || route_len > suffix_len)
        return 0;

    size_t len = forward_write_error(q, DNS_NXDOMAIN, EDE_BLOCKED, out);
    if (!forward_query_has_opt(q))
        return len;

    uint8_t *ede = out + len - FORWARD_EDE_LEN;
    wire_put16(ede - 2, FORWARD_EDE_LEN + reason_len);  /* The RDLENGTH of the OPT record. */
    wire_put16(ede + 2, sizeof(uint16_t) + reason_len); /* The length of the option. */
    memcpy(out + len, reason, reason_len);
    return len + reason_len;
}

size_t forward_write_truncated(const struct forward_query *q, uint8_t *out)
{
    return forward_write_status(q, &(struct forward_status){.flags = DNS_TC, .ede = FORWARD_NO_EDE}, out);
}
