/* Parses an incoming DNS query. The common case, one question and at most an OPT record, takes a fast path that scans
 * the labels and normalizes the name 16 bytes at a time. Other queries go through a general loop over all records.
 *
 * The packet is untrusted. Bytes beyond its length never affect the result, the question may not contain compression
 * pointers, and pointers in records are not followed, so parsing always terminates. After an error, the flags and
 * question that were already parsed remain available for the FORMERR response. */
#include "dns/query.h"

#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "dns/header.h"
#include "dns/name.h"

#define UNDERSCORE 0x5f
#define TO_HYPHEN  0x72 /* '_' ^ '-' */

#define QUESTION_FIXED 5 /* Bytes for the root label, QTYPE and QCLASS. */

/* The four counts of the header are read as one word, in which QDCOUNT is highest and ARCOUNT lowest. */
#define QDCOUNT_SHIFT  48
#define ONE_QUESTION   (UINT64_C(1) << QDCOUNT_SHIFT)
#define ONE_ADDITIONAL 1

/* ── name normalization in whole blocks: length octets are below 64, so they never match a letter or '_' ── */

typedef uint8_t block __attribute__((vector_size(HASH_BLOCK)));

_Static_assert((DNS_NAME_MAX + 1) % sizeof(block) == 0, "a name fits in whole blocks");

static block block_load(const uint8_t *at)
{
    block b;
    memcpy(&b, at, sizeof(b));
    return b;
}

static void block_store(uint8_t *at, block b)
{
    memcpy(at, &b, sizeof(b));
}

/* Converts ASCII letters to lower case. A comparison of blocks gives 0xff in each byte for which it is true. */
static block fold_case(block b)
{
    block is_upper = (block)(b - 'A' <= 'Z' - 'A');
    return b | (is_upper & 0x20);
}

/* Replaces each '_' by '-'. */
static block hyphenate(block b)
{
    block is_underscore = (block)(b == UNDERSCORE);
    return b ^ (is_underscore & TO_HYPHEN);
}

/* Keeps the first `n` bytes of a block (1 to HASH_BLOCK) and zeroes the rest. */
static block block_head(block b, size_t n)
{
    static const uint8_t mask[2 * HASH_BLOCK] = {
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    };
    return b & block_load(mask + HASH_BLOCK - n);
}

/* Stores a block of the name at offset `at`: in lower case in q->exact, and also with '-' for '_' in q->loose. */
static inline void fold_block(struct parsed_query *q, size_t at, block b)
{
    block exact = fold_case(b);
    block_store(q->exact + at, exact);
    block_store(q->loose + at, hyphenate(exact));
}

/* Normalizes a name into `q`. Reads whole blocks and masks out the bytes after the end of the name. */
static inline void fold(struct parsed_query *q, const uint8_t *name, size_t len, size_t cap)
{
    q->name_len = (uint8_t)len;
    size_t padded_len = (len + HASH_BLOCK - 1) / HASH_BLOCK * HASH_BLOCK;
    if (cap < padded_len) { /* The last block would extend beyond the buffer, so work on a copy. */
        memcpy(q->exact, name, len);
        name = q->exact;
    }
    size_t at = 0;
    for (; at + HASH_BLOCK < len; at += HASH_BLOCK)
        fold_block(q, at, block_load(name + at));
    fold_block(q, at, block_head(block_load(name + at), len - at));
}

/* Restores the leading '_' of each label in q->loose, which block-wise normalization replaced with '-'. */
__attribute__((noinline)) static void restore_leading_underscores(struct parsed_query *q)
{
    for (size_t at = 0; q->exact[at] != 0; at += (size_t)q->exact[at] + 1)
        if (q->exact[at + 1] == UNDERSCORE)
            q->loose[at + 1] = UNDERSCORE;
}

void query_fold(struct parsed_query *q, const uint8_t *name, size_t len, size_t cap)
{
    fold(q, name, len, cap);
    restore_leading_underscores(q);
}

/* ── the question section ── */

/* Returns false if the question is malformed. Only a valid one sets the name, the type, the class and q->end. */
static bool read_question(struct parsed_query *q, const uint8_t *packet, size_t len, size_t cap)
{
    size_t at = DNS_HEADER_LEN;
    size_t last = len - QUESTION_FIXED; /* Last possible offset of the root label. */
    bool has_leading_underscore = false;
    for (; at <= last && packet[at] != 0; at += (size_t)packet[at] + 1) {
        if (packet[at] > DNS_LABEL_MAX)
            return false;
        has_leading_underscore |= packet[at + 1] == UNDERSCORE;
    }
    if (at > last || at - DNS_HEADER_LEN >= DNS_NAME_MAX)
        return false;

    at++;
    q->type = wire_get16(packet + at);
    q->class = wire_get16(packet + at + 2);
    q->end = (uint16_t)(at + DNS_QUESTION_FIXED);
    fold(q, packet + DNS_HEADER_LEN, at - DNS_HEADER_LEN, cap - DNS_HEADER_LEN);
    if (has_leading_underscore)
        restore_leading_underscores(q);
    return true;
}

/* ── resource records ── */

/* Reads the class and TTL fields of an OPT record: UDP size (2 bytes), extended RCODE, version, and flags (2 bytes). */
static void read_opt_fields(struct parsed_query *q, const uint8_t *class_at)
{
    q->has_opt = true;
    q->udp_size = wire_get16(class_at);
    q->edns_version = class_at[3];
    q->is_do = (wire_get16(class_at + 4) & DNS_EDNS_DO) != 0;
}

/* Returns whether the data is exactly one OPT record. */
static bool is_opt(const uint8_t *p, size_t len)
{
    if (len < DNS_OPT_LEN || p[0] != 0)
        return false;
    const uint8_t *fixed = p + 1;
    return wire_get16(fixed) == DNS_OPT && wire_get16(fixed + DNS_RR_RDLENGTH_AT) == len - DNS_OPT_LEN;
}

/* Copies a cookie option into `q`, without the server cookie unless that has the length of ours. Returns false if the
 * cookie has an invalid length. Only the first cookie option is used (RFC 7873 section 5.2). */
static bool read_cookie(struct parsed_query *q, const uint8_t *cookie, uint16_t len)
{
    if ((q->extras & QUERY_COOKIE) != 0)
        return true;
    if (len != COOKIE_CLIENT_LEN && (len < COOKIE_MIN || len > COOKIE_MAX))
        return false;
    q->extras |= QUERY_COOKIE;
    q->cookie_len = (uint8_t)len;
    memcpy(q->cookie, cookie, COOKIE_CLIENT_LEN);
    if (len == COOKIE_LEN)
        memcpy(q->cookie, cookie, COOKIE_LEN);
    return true;
}

/* Copies the client subnet option into `q` without validating it; see query_subnet_is_valid. */
static void read_subnet(struct parsed_query *q, const uint8_t *subnet, uint16_t len)
{
    q->extras |= QUERY_SUBNET;
    q->subnet_len = (uint8_t)MIN(len, SUBNET_MAX + 1); /* SUBNET_MAX + 1 marks an option that is too long. */
    memcpy(q->subnet, subnet, MIN(len, SUBNET_MAX));
}

/* Returns the width in bits of the addresses of a client subnet family, or -1 if the family is unknown. */
static int family_bits(uint16_t family)
{
    enum { FAMILY_NONE, FAMILY_V4, FAMILY_V6 };
    switch (family) {
    case FAMILY_NONE:
        return 0;
    case FAMILY_V4:
        return 32;
    case FAMILY_V6:
        return 128;
    default:
        return -1;
    }
}

bool query_subnet_is_valid(const struct parsed_query *q)
{
    if (q->subnet_len < SUBNET_ADDRESS_AT || q->subnet_len > SUBNET_MAX || q->subnet[SUBNET_SCOPE_AT] != 0)
        return false;
    int prefix_bits = q->subnet[SUBNET_SOURCE_AT];
    if (prefix_bits > family_bits(wire_get16(q->subnet)))
        return false;
    /* The address has only the bytes that the prefix needs, and the bits beyond the prefix are 0. */
    if (q->subnet_len != SUBNET_ADDRESS_AT + (prefix_bits + 7) / 8)
        return false;
    int last_byte_bits = prefix_bits % 8;
    return last_byte_bits == 0 || (q->subnet[q->subnet_len - 1] & (0xff >> last_byte_bits)) == 0;
}

/* Reads the RDATA of an OPT record. Returns false if it is malformed. Unknown options are ignored. */
static bool read_options(struct parsed_query *q, const uint8_t *data, size_t len)
{
    struct wire_reader r = wire_reader(data, len);
    while (r.at < r.end) {
        uint16_t code = wire_u16(&r);
        uint16_t option_len = wire_u16(&r);
        const uint8_t *option = wire_take(&r, option_len);
        if (option == NULL)
            return false;
        if (code == DNS_OPTION_COOKIE) {
            if (!read_cookie(q, option, option_len))
                return false;
        }
        if (code == DNS_OPTION_KEEPALIVE)
            q->extras |= QUERY_KEEPALIVE;
        if (code == DNS_OPTION_NSID)
            q->extras |= QUERY_NSID;
        if (code == DNS_OPTION_SUBNET)
            read_subnet(q, option, option_len);
    }
    return true;
}

/* Checks the TSIG format (RFC 8945 section 4.2). Names must be uncompressed, so that the response can echo them. */
static bool tsig_is_well_formed(const uint8_t *record, size_t owner_len, const uint8_t *rdata, size_t rdlen)
{
    size_t algorithm = dns_name_len(rdata, rdlen);
    if (algorithm == 0 || dns_name_len(record, owner_len) != owner_len)
        return false;
    struct wire_reader r = wire_reader(rdata + algorithm, rdlen - algorithm);
    wire_take(&r, 8);            /* Time Signed and Fudge */
    wire_take(&r, wire_u16(&r)); /* MAC */
    wire_take(&r, 4);            /* Original ID and Error */
    wire_take(&r, wire_u16(&r)); /* Other Data */
    return !r.failed && r.at == r.end;
}

struct rr_position {
    bool is_additional, is_last; /* is_last is set for the last record in the packet. */
};

/* Reads the next record, of which only OPT and TSIG are used. Returns false if it is malformed or misplaced. Stores
 * their data in `q`. */
static bool read_record(struct parsed_query *q, const uint8_t *packet, struct wire_reader *r, struct rr_position where)
{
    const uint8_t *record = r->at;
    wire_skip_name(r);
    size_t owner_len = (size_t)(r->at - record);
    const uint8_t *fixed = wire_take(r, DNS_RR_FIXED);
    if (fixed == NULL)
        return false;
    uint16_t rdlen = wire_get16(fixed + DNS_RR_RDLENGTH_AT);
    const uint8_t *rdata = wire_take(r, rdlen);
    if (rdata == NULL)
        return false;

    switch (wire_get16(fixed)) {
    case DNS_OPT: /* RFC 6891 section 6.1.1 */
        if (!where.is_additional || q->has_opt || owner_len != 1)
            return false;
        read_opt_fields(q, fixed + DNS_RR_CLASS_AT);
        return read_options(q, rdata, rdlen);
    case DNS_TSIG:
        if (!where.is_additional || !where.is_last || !tsig_is_well_formed(record, owner_len, rdata, rdlen))
            return false;
        q->tsig_at = (uint16_t)(record - packet);
        q->tsig_len = (uint16_t)(r->at - record);
        return true;
    default:
        return true;
    }
}

/* Discards the EDNS and TSIG data of a malformed query. */
static void discard_edns(struct parsed_query *q)
{
    q->has_opt = false;
    q->extras = 0;
    q->udp_size = 0;
    q->tsig_at = 0;
}

/* Reads all records after the question. Returns false if one is invalid, or if data follows the last. An invalid record
 * also discards the EDNS and TSIG data read so far. */
static bool read_records(struct parsed_query *q, const uint8_t *packet, size_t len)
{
    uint32_t n_before = (uint32_t)dns_answer_count(packet) + dns_authority_count(packet);
    uint32_t n = n_before + dns_additional_count(packet);
    struct wire_reader r = wire_reader(packet + q->end, len - q->end);
    for (uint32_t i = 0; i < n; i++) {
        struct rr_position where = {.is_additional = i >= n_before, .is_last = i + 1 == n};
        if (!read_record(q, packet, &r, where)) {
            discard_edns(q);
            return false;
        }
    }
    return r.at == r.end;
}

/* Reads the records of a query without a question, which is valid only if it requests a cookie (RFC 7873 section 5.4).
 * Returns true if it does; otherwise discards its EDNS data. */
static bool read_cookie_query(struct parsed_query *q, const uint8_t *packet, size_t len)
{
    q->end = DNS_HEADER_LEN;
    bool is_well_formed = read_records(q, packet, len);
    q->end = 0;
    if (is_well_formed && (q->extras & QUERY_COOKIE) != 0)
        return true;
    discard_edns(q);
    return false;
}

void query_parse(struct parsed_query *q, const uint8_t *packet, size_t len, size_t cap)
{
    q->flags = dns_flags(packet);
    q->end = q->tsig_at = q->tsig_len = 0;
    q->type = q->class = 0;
    q->udp_size = 0;
    q->edns_version = 0;
    q->has_opt = q->is_do = q->is_malformed = false;
    q->extras = 0;

    uint64_t counts = wire_get64(packet + DNS_QDCOUNT_AT);
    uint64_t n_questions = counts >> QDCOUNT_SHIFT;
    if (n_questions != 1 || len > DNS_TCP_MAX) { /* RFC 9619 */
        if (n_questions == 0)
            q->is_malformed = !read_cookie_query(q, packet, len);
        else
            q->is_malformed = true;
        return;
    }

    if (!read_question(q, packet, len, cap)) {
        q->is_malformed = true;
        return;
    }
    if (counts == ONE_QUESTION && len == q->end)
        return;

    const uint8_t *rest = packet + q->end;
    size_t rest_len = len - q->end;
    if (counts != ONE_QUESTION + ONE_ADDITIONAL || !is_opt(rest, rest_len)) {
        q->is_malformed = !read_records(q, packet, len);
        return;
    }

    read_opt_fields(q, rest + 1 + DNS_RR_CLASS_AT);
    if (rest_len == DNS_OPT_LEN)
        return;
    if (!read_options(q, rest + DNS_OPT_LEN, rest_len - DNS_OPT_LEN)) {
        discard_edns(q);
        q->is_malformed = true;
    }
}

static void put_option(struct wire_writer *w, uint16_t code, const void *data, uint16_t len)
{
    wire_write_u16(w, code);
    wire_write_u16(w, len);
    wire_write(w, data, len);
}

size_t query_rebuild(const struct parsed_query *q, uint8_t *packet, size_t cap)
{
    struct wire_writer w = wire_writer(packet, cap);
    w.at += q->end;

    wire_put16(packet + DNS_QDCOUNT_AT, 1);
    wire_put16(packet + DNS_ANCOUNT_AT, 0);
    wire_put16(packet + DNS_NSCOUNT_AT, 0);
    wire_put16(packet + DNS_ARCOUNT_AT, q->has_opt);
    if (!q->has_opt)
        return q->end;

    wire_write_u8(&w, 0);
    wire_write_u16(&w, DNS_OPT);
    wire_write_u16(&w, q->udp_size);
    wire_write_u16(&w, 0); /* The extended RCODE and the version. */
    wire_write_u16(&w, q->is_do ? DNS_EDNS_DO : 0);
    wire_write_u16(&w, 0); /* RDLENGTH, which is set below. */

    uint8_t *options = w.at;
    if ((q->extras & QUERY_COOKIE) != 0)
        put_option(&w, DNS_OPTION_COOKIE, q->cookie, COOKIE_CLIENT_LEN);
    if ((q->extras & QUERY_NSID) != 0)
        put_option(&w, DNS_OPTION_NSID, "", 0);
    if ((q->extras & QUERY_SUBNET) != 0) {
        put_option(&w, DNS_OPTION_SUBNET, q->subnet, q->subnet_len);
        uint8_t *subnet = w.at - q->subnet_len;
        subnet[SUBNET_SCOPE_AT] = 0; /* The scope must be 0 in a query. */
    }

    must(!w.failed);
    wire_put16(options - 2, (uint16_t)(w.at - options));
    return (size_t)(w.at - packet);
}

size_t query_badkey_record(const struct parsed_query *q, const uint8_t *packet, uint8_t record[QUERY_BADKEY_MAX])
{
    const uint8_t *query = packet + q->tsig_at;
    size_t name_len = dns_name_len(query, q->tsig_len);
    const uint8_t *rdata = query + name_len + DNS_RR_FIXED;
    size_t algorithm_len = dns_name_len(rdata, q->tsig_len - name_len - DNS_RR_FIXED);
    struct wire_writer w = wire_writer(record, QUERY_BADKEY_MAX);
    wire_write(&w, query, name_len);
    wire_write_u16(&w, DNS_TSIG);
    wire_write_u16(&w, DNS_ANY_CLASS);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, (uint16_t)(algorithm_len + TSIG_FIXED));
    wire_write(&w, rdata, algorithm_len + 8); /* Algorithm Name, Time Signed and Fudge fields */
    wire_write_u16(&w, 0);                    /* MAC Size field */
    wire_write(&w, packet, 2);                /* Original ID field */
    wire_write_u16(&w, DNS_BADKEY);
    wire_write_u16(&w, 0); /* Other Len field */
    must(!w.failed);
    return (size_t)(w.at - record);
}
