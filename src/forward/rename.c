/* Each name is decompressed, renamed and written again. Owner names are compressed against the question. Names in RDATA
 * are not compressed, because some clients reject pointers there (RFC 2782, RFC 3597 section 4). The response can
 * therefore grow beyond the size limit. */
#include "forward/rename.h"

#include "base/rng.h"
#include "dns/records.h"
#include "forward/wire.h"

#define NO_NAMES    UINT8_MAX /* Result of names_at for types whose RDATA is copied unchanged. */
#define OPT_RESERVE 64        /* Bytes reserved for a trailing OPT record and its options. */

enum { TYPE_MR = 9, TYPE_MINFO = 14, TYPE_RP = 17, TYPE_AFSDB = 18, TYPE_RT = 21 };

struct rename_context {
    const struct forward_renaming *r;
    const uint8_t *packet;
    size_t len, at; /* Length of `packet`, and the read offset. */
    bool is_malformed;
    struct wire_writer out; /* out.failed means that the current record does not fit. */
    size_t opt_reserve;
    const uint8_t *start;         /* The beginning of the output. */
    size_t anchor_at, anchor_len; /* The name in the output that owner names are compressed against. */
};

static void rename_one(struct rename_context *j, struct dns_name *name)
{
    const struct dns_name *from = j->r->from, *to = j->r->to;
    struct dns_name folded = *name;
    dns_name_fold_exact(&folded);
    if (!dns_name_is_under(&folded, from) || (j->r->is_exact && name->len != from->len))
        return;
    size_t prefix_len = (size_t)name->len - from->len;
    if (prefix_len + to->len > DNS_NAME_MAX) {
        j->out.failed = true; /* The renamed name is too long for DNS, so the record is dropped. */
        return;
    }
    memcpy(name->wire + prefix_len, to->wire, to->len);
    name->len = (uint8_t)(prefix_len + to->len);
}

static void read_renamed(struct rename_context *j, struct dns_name *name)
{
    name->len = 1;
    name->wire[0] = 0;
    size_t next = dns_read_name(j->packet, j->len, j->at, name);
    j->is_malformed |= next == 0;
    j->at = next != 0 ? next : j->at;
    if (!j->is_malformed && j->r->from != NULL)
        rename_one(j, name);
}

static void set_anchor(struct rename_context *j, size_t at)
{
    j->anchor_at = at;
    j->anchor_len = dns_name_len(j->start + at, DNS_NAME_MAX);
}

static void put_owner(struct rename_context *j, const struct dns_name *name)
{
    const uint8_t *anchor = j->start + j->anchor_at;
    size_t at = 0, q = 0;
    while (name->wire[at] != 0 &&
           (name->len - at != j->anchor_len - q || !forward_name_equal(name->wire + at, anchor + q, name->len - at)))
        if (name->len - at >= j->anchor_len - q)
            at += 1U + name->wire[at];
        else
            q += 1U + anchor[q];
    wire_write(&j->out, name->wire, at);
    if (name->wire[at] != 0)
        wire_write_u16(&j->out, (uint16_t)(0xc000 | (j->anchor_at + q)));
    else
        wire_write_u8(&j->out, 0);
}

/* Returns the offset of the first name in the RDATA of `type`, or NO_NAMES. Sets `*n` to the number of names. */
static uint8_t names_at(uint16_t type, int *n)
{
    *n = type == DNS_SOA || type == TYPE_MINFO || type == TYPE_RP ? 2 : 1;
    switch (type) {
    case DNS_NS ... TYPE_MR: /* Includes CNAME and SOA. */
    case TYPE_MINFO:
    case TYPE_RP:
    case DNS_PTR:
    case DNS_DNAME:
        return 0;
    case DNS_MX:
    case TYPE_AFSDB:
    case TYPE_RT:
        return 2;
    case DNS_SRV:
        return 6;
    default:
        return NO_NAMES;
    }
}

static void rewrite_rdata(struct rename_context *j, uint16_t type, size_t end)
{
    struct dns_name name;
    int n;
    uint8_t before = names_at(type, &n);
    if (before != NO_NAMES && before <= end - j->at) {
        wire_write(&j->out, j->packet + j->at, before);
        j->at += before;
        for (int i = 0; i < n && !j->is_malformed; i++) {
            read_renamed(j, &name);
            wire_write(&j->out, name.wire, name.len);
        }
    }
    j->is_malformed |= j->at > end;
    if (!j->is_malformed)
        wire_write(&j->out, j->packet + j->at, end - j->at);
}

/* Writes a record's owner name, fixed fields and RDATA. Returns the RDATA in the output. */
static const uint8_t *rewrite_fields(struct rename_context *j, const struct dns_name *owner, uint16_t type, size_t end)
{
    uint8_t fixed[DNS_RR_FIXED];
    memcpy(fixed, j->packet + j->at, sizeof(fixed));
    if (type != DNS_OPT && wire_get32(fixed + 4) > j->r->ttl_max_s)
        wire_put32(fixed + 4, j->r->ttl_max_s);
    put_owner(j, owner);
    wire_write(&j->out, fixed, sizeof(fixed));
    uint8_t *data = j->out.at;
    j->at += sizeof(fixed);
    rewrite_rdata(j, type, end);
    if (!j->out.failed)
        wire_put16(data - 2, (uint16_t)(j->out.at - data));
    return data;
}

/* Rewrites the next record. Returns false if it is omitted from the output. */
static bool rewrite_record(struct rename_context *j)
{
    const struct wire_writer before = j->out;
    struct dns_name owner;
    read_renamed(j, &owner);
    j->is_malformed |= j->len - j->at < DNS_RR_FIXED;
    if (j->is_malformed)
        return false;
    uint16_t type = wire_get16(j->packet + j->at);
    size_t end = j->at + DNS_RR_FIXED + wire_get16(j->packet + j->at + 8);
    j->is_malformed |= end > j->len;
    if (j->is_malformed)
        return false;
    const uint8_t *data = rewrite_fields(j, &owner, type, end);
    j->at = end;
    size_t space = (size_t)(j->out.end - j->out.at);
    bool is_written = !j->out.failed && (type == DNS_OPT ? !j->r->has_no_opt : space >= j->opt_reserve);
    if (!is_written)
        j->out = before;
    else if (type == DNS_CNAME && j->r->from == NULL && !j->is_malformed && j->out.at - j->start <= DNS_POINTER_MAX)
        set_anchor(j, (size_t)(data - j->start)); /* The target owns the next records. */
    return is_written;
}

/* Skips the next record and returns true if it is outside the zone. */
static bool skip_foreign(struct rename_context *j)
{
    struct dns_records r = {.packet = j->packet, .len = j->len, .at = j->at};
    if (j->r->zone == NULL || !dns_records_next(&r) || dns_records_is_in(&r, j->r->zone))
        return false;
    j->at = r.at;
    return true;
}

static void rewrite_section(struct rename_context *j, size_t count_at, uint8_t *out)
{
    uint16_t n = wire_get16(j->packet + count_at), n_written = 0;
    for (uint16_t rest = n; rest > 0 && !j->is_malformed; rest--)
        if (skip_foreign(j))
            n--;
        else
            n_written += rewrite_record(j);
    wire_put16(out + count_at, n_written);
    if (count_at == 6 && n_written < n && !j->r->is_tcp)
        out[2] |= DNS_TC >> 8;
}

size_t forward_rename(const struct forward_renaming *r, const uint8_t *packet, size_t len, uint8_t *out, size_t cap)
{
    struct rename_context j = {
        .r = r, .packet = packet, .len = len, .at = DNS_HEADER_LEN, .out = wire_writer(out, cap)};
    struct dns_name question;
    if (len < DNS_HEADER_LEN || wire_get16(packet + 4) != 1)
        return 0;
    wire_write(&j.out, packet, DNS_HEADER_LEN);
    read_renamed(&j, &question);
    if (j.is_malformed || len - j.at < 4)
        return 0;
    wire_write(&j.out, question.wire, question.len);
    wire_write(&j.out, packet + j.at, 4);
    if (j.out.failed)
        return 0;
    j.at += 4;
    j.start = out;
    set_anchor(&j, DNS_HEADER_LEN);
    j.opt_reserve = wire_get16(packet + 10) > 0 && !r->has_no_opt ? OPT_RESERVE : 0;
    for (size_t count_at = 6; count_at <= 10; count_at += 2)
        rewrite_section(&j, count_at, out);
    return j.is_malformed ? 0 : (size_t)(j.out.at - out);
}

/* ── appending ── */

static struct rename_context append_begin(const struct forward_renaming *r, const struct forward_prefix *p,
                                          const uint8_t *packet, size_t len, uint8_t *out, size_t cap)
{
    struct rename_context j = {
        .r = r, .packet = packet, .len = len, .out = wire_writer(out + p->len, cap - p->len), .start = out};
    j.at = DNS_HEADER_LEN + dns_name_len(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN) + 4;
    set_anchor(&j, p->name_at);
    return j;
}

bool forward_append_chain(struct forward_prefix *p, uint16_t n, const uint8_t *packet, size_t len, uint8_t *out,
                          size_t cap)
{
    const struct forward_renaming r = {.ttl_max_s = UINT32_MAX};
    struct rename_context j = append_begin(&r, p, packet, len, out, cap);
    for (uint16_t i = 0; i < n; i++)
        if (!rewrite_record(&j) || j.is_malformed)
            return false;
    if (wire_get16(out + 6) == 0)
        out[2] = packet[2] & DNS_AA >> 8; /* AA describes the first owner name (RFC 1035 section 4.1.1). */
    wire_put16(out + 6, (uint16_t)(wire_get16(out + 6) + n));
    *p = (struct forward_prefix){.len = (uint16_t)(j.out.at - out), .name_at = (uint16_t)j.anchor_at};
    return true;
}

size_t forward_append_final(const struct forward_prefix *p, bool is_tcp, const uint8_t *packet, size_t len,
                            uint8_t *out, size_t cap)
{
    const struct forward_renaming r = {.ttl_max_s = UINT32_MAX, .is_tcp = is_tcp};
    size_t opt_len = forward_opt_len(packet, len);
    if (p->len + opt_len > cap)
        return 0;
    struct rename_context j = append_begin(&r, p, packet, len, out, cap);
    uint16_t n_chain = wire_get16(out + 6), kept = wire_get16(out + 2) & (DNS_AA | DNS_CD); /* AD no longer holds. */
    wire_put16(out + 2, (uint16_t)(DNS_QR | kept | (wire_get16(packet + 2) & (DNS_TC | DNS_RCODE_MASK))));
    j.opt_reserve = opt_len;
    for (size_t count_at = 6; count_at <= 10; count_at += 2)
        rewrite_section(&j, count_at, out);
    bool is_denial_cut = wire_get16(out + 8) < wire_get16(packet + 8) && !forward_has_records(packet, len);
    wire_put16(out + 6, (uint16_t)(wire_get16(out + 6) + n_chain));
    return j.is_malformed || is_denial_cut ? 0 : (size_t)(j.out.at - out);
}

/* ── rotation ── */

/* Reads the next record and returns its weight for being placed first, or 0 if it is not rotated. `*priority` tracks
 * the priority field of the first SRV record. */
static uint32_t read_weight(struct wire_reader *r, uint16_t type, const uint8_t **priority)
{
    const uint8_t *data, *fixed = wire_take_record(r, &data);
    if (fixed == NULL || wire_get16(fixed) != type || (type == DNS_SRV && wire_get16(fixed + 8) < 6))
        return 0;
    if (type != DNS_SRV)
        return type == DNS_A || type == DNS_AAAA;
    *priority = *priority != NULL ? *priority : data;
    return memcmp(data, *priority, 2) == 0 ? wire_get16(data + 2) + 1U : 0;
}

static void reverse(uint8_t *from, uint8_t *to)
{
    while (from < to) {
        uint8_t byte = *from;
        *from++ = *--to;
        *to = byte;
    }
}

void forward_rename_rotate(uint8_t *packet, size_t len, uint64_t seed)
{
    struct wire_reader r = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    struct rng rng = {.state = seed};
    const uint8_t *priority = NULL;
    uint64_t sum = 0;
    wire_skip_name(&r);
    uint16_t type = wire_u16(&r);
    wire_take(&r, 2);
    uint8_t *begin = packet + (r.at - packet), *first = begin, *end = begin;
    for (uint16_t n = wire_get16(packet + 6); n > 0; n--) {
        uint32_t weight = read_weight(&r, type, &priority);
        if (weight == 0)
            break;
        sum += weight;
        if (rng_u64(&rng) % sum < weight)
            first = end;
        end = packet + (r.at - packet);
    }
    reverse(begin, first);
    reverse(first, end);
    reverse(begin, end);
}
