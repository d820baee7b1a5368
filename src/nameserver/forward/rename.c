/* Rewrites the domain names in a forwarded DNS response, or appends its records to another response.
 *
 * Each name is decompressed, renamed and written again. Owner names are compressed against the question. Names in RDATA
 * are not compressed, because some clients reject pointers there (RFC 2782, RFC 3597 section 4). The response can
 * therefore grow beyond the size limit. */
#include "nameserver/forward/rename.h"

#include "base/rng.h"
#include "nameserver/forward/wire.h"

#define OPT_RESERVE 64 /* Bytes reserved for a trailing OPT record and its options. */

/* Offsets in the RDATA of an SRV record, which begins with the priority. */
enum { SRV_WEIGHT_AT = 2, SRV_TARGET_AT = 6 };
enum { TYPE_MB = 7, TYPE_MR = 9, TYPE_MINFO = 14, TYPE_RP = 17, TYPE_AFSDB = 18, TYPE_RT = 21 };

struct rename_context {
    const struct forward_renaming *rule;
    const uint8_t *packet;
    size_t len, at; /* Length of `packet`, and the read offset. */
    bool is_malformed;
    struct wire_writer out;       /* out.failed means that the current record does not fit. */
    size_t opt_reserve;           /* Bytes of `out` that only an OPT record may use. */
    const uint8_t *start;         /* The beginning of the output. */
    size_t anchor_at, anchor_len; /* The name in the output that owner names are compressed against. */
};

/* Replaces the suffix rule->from of `name` with rule->to. Leaves other names unchanged. With rule->is_exact, only that
 * name itself is replaced. If the result would be too long, sets out.failed instead. */
static void rename_one(struct rename_context *ctx, struct dns_name *name)
{
    const struct dns_name *from = ctx->rule->from;
    const struct dns_name *to = ctx->rule->to;
    struct dns_name folded = *name;
    dns_name_fold_exact(&folded);
    if (!dns_name_is_under(&folded, from))
        return;
    if (ctx->rule->is_exact && name->len != from->len)
        return;
    size_t prefix_len = (size_t)name->len - from->len;
    if (prefix_len + to->len > DNS_NAME_MAX) {
        ctx->out.failed = true; /* The renamed name is too long for DNS, so the record is dropped. */
        return;
    }
    memcpy(name->wire + prefix_len, to->wire, to->len);
    name->len = (uint8_t)(prefix_len + to->len);
}

/* Reads the next name and renames it. A malformed name sets is_malformed. */
static void read_renamed(struct rename_context *ctx, struct dns_name *name)
{
    size_t next = dns_read_name(ctx->packet, ctx->len, ctx->at, name);
    if (next == 0) {
        ctx->is_malformed = true;
        *name = (struct dns_name){.len = 1};
        return;
    }
    ctx->at = next;
    if (ctx->rule->from != NULL)
        rename_one(ctx, name);
}

/* Makes the uncompressed name at offset `at` of the output the one that owner names are compressed against. */
static void set_anchor(struct rename_context *ctx, size_t at)
{
    ctx->anchor_at = at;
    ctx->anchor_len = dns_name_len(ctx->start + at, DNS_NAME_MAX);
}

/* Writes an owner name. The longest suffix that it shares with the anchor becomes a compression pointer. */
static void write_owner(struct rename_context *ctx, const struct dns_name *name)
{
    const uint8_t *anchor = ctx->start + ctx->anchor_at;
    size_t name_skipped = 0;
    size_t anchor_skipped = 0;
    while (name->wire[name_skipped] != 0) {
        const uint8_t *name_suffix = name->wire + name_skipped;
        const uint8_t *anchor_suffix = anchor + anchor_skipped;
        size_t name_left = name->len - name_skipped;
        size_t anchor_left = ctx->anchor_len - anchor_skipped;
        if (name_left == anchor_left && forward_name_equal(name_suffix, anchor_suffix, name_left)) {
            wire_write(&ctx->out, name->wire, name_skipped);
            wire_write_u16(&ctx->out, (uint16_t)(DNS_POINTER_FLAG | (ctx->anchor_at + anchor_skipped)));
            return;
        }

        /* Drop the first label of the longer suffix. */
        if (name_left >= anchor_left)
            name_skipped += 1U + name_suffix[0];
        else
            anchor_skipped += 1U + anchor_suffix[0];
    }
    wire_write(&ctx->out, name->wire, name->len);
}

/* The names in the RDATA of a record type, which follow each other. */
struct rdata_names {
    size_t at; /* Offset of the first name. */
    int n;
};

/* Returns where the RDATA of `type` has domain names. `n` is 0 for a type that is copied as opaque data. */
static struct rdata_names names_of(uint16_t type)
{
    switch (type) {
    case DNS_SOA:
    case TYPE_MINFO:
    case TYPE_RP:
        return (struct rdata_names){.at = 0, .n = 2};
    case DNS_NS ... DNS_CNAME:
    case TYPE_MB ... TYPE_MR:
    case DNS_PTR:
    case DNS_DNAME:
        return (struct rdata_names){.at = 0, .n = 1};
    case DNS_MX:
    case TYPE_AFSDB:
    case TYPE_RT:
        return (struct rdata_names){.at = sizeof(uint16_t), .n = 1};
    case DNS_SRV:
        return (struct rdata_names){.at = SRV_TARGET_AT, .n = 1};
    default:
        return (struct rdata_names){.at = 0, .n = 0};
    }
}

/* Copies the RDATA, which ends at offset `end`, and decompresses and renames the names in it. Sets is_malformed if a
 * name is invalid or runs past `end`. */
static void rewrite_rdata(struct rename_context *ctx, uint16_t type, size_t end)
{
    struct rdata_names names = names_of(type);
    if (names.at <= end - ctx->at) {
        wire_write(&ctx->out, ctx->packet + ctx->at, names.at);
        ctx->at += names.at;
        for (int i = 0; i < names.n && !ctx->is_malformed; i++) {
            struct dns_name name;
            read_renamed(ctx, &name);
            wire_write(&ctx->out, name.wire, name.len);
        }
    }
    if (ctx->at > end)
        ctx->is_malformed = true;
    if (!ctx->is_malformed)
        wire_write(&ctx->out, ctx->packet + ctx->at, end - ctx->at);
}

/* Writes a record's owner name, fixed fields and RDATA. Returns the RDATA in the output. */
static const uint8_t *rewrite_fields(struct rename_context *ctx, const struct dns_name *owner, uint16_t type,
                                     size_t end)
{
    uint8_t fixed[DNS_RR_FIXED];
    memcpy(fixed, ctx->packet + ctx->at, sizeof(fixed));
    if (type != DNS_OPT && wire_get32(fixed + DNS_RR_TTL_AT) > ctx->rule->ttl_max_s)
        wire_put32(fixed + DNS_RR_TTL_AT, ctx->rule->ttl_max_s);
    write_owner(ctx, owner);
    wire_write(&ctx->out, fixed, sizeof(fixed));
    uint8_t *data = ctx->out.at;
    ctx->at += sizeof(fixed);
    rewrite_rdata(ctx, type, end);
    if (!ctx->out.failed)
        wire_put16(data - 2, (uint16_t)(ctx->out.at - data)); /* RDLENGTH precedes the RDATA. */
    return data;
}

/* Returns true if the record of `type` that has just been written may stay in the output. It must fit and leave room
 * for the OPT record, which itself stays unless the rule omits it. */
static bool may_keep_record(const struct rename_context *ctx, uint16_t type)
{
    if (ctx->out.failed)
        return false;
    if (type == DNS_OPT)
        return !ctx->rule->has_no_opt;
    return (size_t)(ctx->out.end - ctx->out.at) >= ctx->opt_reserve;
}

/* Copies the next record to the output, with its names renamed. Returns false if it is omitted: it does not fit, is an
 * unwanted OPT, or cannot be parsed. Any malformed record sets is_malformed, even if the result is true. */
static bool rewrite_record(struct rename_context *ctx)
{
    const struct wire_writer before = ctx->out;
    struct dns_name owner;
    read_renamed(ctx, &owner);
    if (ctx->is_malformed || ctx->len - ctx->at < DNS_RR_FIXED) {
        ctx->is_malformed = true;
        return false;
    }

    uint16_t type = wire_get16(ctx->packet + ctx->at);
    size_t end = ctx->at + DNS_RR_FIXED + wire_get16(ctx->packet + ctx->at + DNS_RR_RDLENGTH_AT);
    if (end > ctx->len) {
        ctx->is_malformed = true;
        return false;
    }

    const uint8_t *rdata = rewrite_fields(ctx, &owner, type, end);
    ctx->at = end;
    if (!may_keep_record(ctx, type)) {
        ctx->out = before;
        return false;
    }

    /* The target of a CNAME owns the next records. A renamed response keeps the question as its anchor. */
    bool can_be_anchor = ctx->rule->from == NULL && !ctx->is_malformed && ctx->out.at - ctx->start <= DNS_POINTER_MAX;
    if (type == DNS_CNAME && can_be_anchor)
        set_anchor(ctx, (size_t)(rdata - ctx->start));
    return true;
}

/* Skips the next record if the rule does not want it. Returns true if it has done so. */
static bool skip_unwanted(struct rename_context *ctx)
{
    struct dns_records r = {.packet = ctx->packet, .len = ctx->len, .at = ctx->at};
    if (ctx->rule->is_unwanted == NULL)
        return false;
    if (!dns_records_next(&r))
        return false;
    if (!ctx->rule->is_unwanted(ctx->rule->arg, &r))
        return false;
    ctx->at = r.at;
    return true;
}

/* Rewrites the section whose record count is at offset `count_at` of the header, and sets that count in `out`. Returns
 * false if a record was omitted that the rule wants. */
static bool rewrite_section(struct rename_context *ctx, size_t count_at, uint8_t *out)
{
    uint16_t n_records = wire_get16(ctx->packet + count_at);
    uint16_t n_written = 0;
    bool is_complete = true;
    for (uint16_t i = 0; i < n_records && !ctx->is_malformed; i++) {
        if (skip_unwanted(ctx))
            continue;
        if (rewrite_record(ctx))
            n_written++;
        else
            is_complete = false;
    }
    wire_put16(out + count_at, n_written);
    return is_complete;
}

/* Rewrites the answer, authority and additional sections. Sets TC if an answer is omitted from a UDP response. */
static void rewrite_sections(struct rename_context *ctx, uint8_t *out)
{
    bool has_all_answers = rewrite_section(ctx, DNS_ANCOUNT_AT, out);
    if (!has_all_answers && !ctx->rule->is_tcp)
        dns_set_flags(out, DNS_TC);
    rewrite_section(ctx, DNS_NSCOUNT_AT, out);
    rewrite_section(ctx, DNS_ARCOUNT_AT, out);
}

size_t forward_rename(const struct forward_renaming *rule, const uint8_t *packet, size_t len, uint8_t *out, size_t cap)
{
    struct rename_context ctx = {
        .rule = rule, .packet = packet, .len = len, .at = DNS_HEADER_LEN, .out = wire_writer(out, cap)};
    struct dns_name question;
    if (len < DNS_HEADER_LEN || dns_question_count(packet) != 1)
        return 0;

    wire_write(&ctx.out, packet, DNS_HEADER_LEN);
    read_renamed(&ctx, &question);
    if (ctx.is_malformed || len - ctx.at < DNS_QUESTION_FIXED)
        return 0;
    wire_write(&ctx.out, question.wire, question.len);
    wire_write(&ctx.out, packet + ctx.at, DNS_QUESTION_FIXED);
    if (ctx.out.failed)
        return 0;
    ctx.at += DNS_QUESTION_FIXED;

    ctx.start = out;
    set_anchor(&ctx, DNS_HEADER_LEN);
    if (dns_additional_count(packet) > 0 && !rule->has_no_opt)
        ctx.opt_reserve = OPT_RESERVE;

    rewrite_sections(&ctx, out);
    if (ctx.is_malformed)
        return 0;
    return (size_t)(ctx.out.at - out);
}

/* ── appending ── */

/* Returns a context that reads the first record of `packet`, and writes after the unfinished response in `out`. */
static struct rename_context append_begin(const struct forward_renaming *rule, const struct forward_prefix *prefix,
                                          const uint8_t *packet, size_t len, uint8_t *out, size_t cap)
{
    struct rename_context ctx = {.rule = rule,
                                 .packet = packet,
                                 .len = len,
                                 .out = wire_writer(out + prefix->len, cap - prefix->len),
                                 .start = out};
    ctx.at = DNS_HEADER_LEN + dns_name_len(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN) + DNS_QUESTION_FIXED;
    set_anchor(&ctx, prefix->name_at);
    return ctx;
}

bool forward_append_chain(struct forward_prefix *prefix, uint16_t n, const uint8_t *packet, size_t len, uint8_t *out,
                          size_t cap)
{
    const struct forward_renaming rule = {.ttl_max_s = UINT32_MAX};
    struct rename_context ctx = append_begin(&rule, prefix, packet, len, out, cap);
    for (uint16_t i = 0; i < n; i++) {
        bool is_written = rewrite_record(&ctx);
        if (!is_written || ctx.is_malformed)
            return false;
    }
    if (dns_answer_count(out) == 0) { /* AA describes the first owner name (RFC 1035 section 4.1.1). */
        dns_clear_flags(out, DNS_AA);
        dns_set_flags(out, dns_flags(packet) & DNS_AA);
    }
    wire_put16(out + DNS_ANCOUNT_AT, (uint16_t)(dns_answer_count(out) + n));
    *prefix = (struct forward_prefix){.len = (uint16_t)(ctx.out.at - out), .name_at = (uint16_t)ctx.anchor_at};
    return true;
}

size_t forward_append_final(const struct forward_prefix *prefix, bool is_tcp, const uint8_t *packet, size_t len,
                            uint8_t *out, size_t cap)
{
    const struct forward_renaming rule = {.ttl_max_s = UINT32_MAX, .is_tcp = is_tcp};
    size_t opt_len = forward_opt_len(packet, len);
    if (prefix->len + opt_len > cap)
        return 0;
    struct rename_context ctx = append_begin(&rule, prefix, packet, len, out, cap);
    uint16_t n_chain = dns_answer_count(out);
    uint16_t chain_flags = dns_flags(out) & (DNS_AA | DNS_CD); /* AD does not apply to the combined response. */
    uint16_t final_flags = dns_flags(packet) & (DNS_TC | DNS_RCODE_MASK);
    wire_put16(out + DNS_FLAGS_AT, DNS_QR | chain_flags | final_flags);
    ctx.opt_reserve = opt_len;
    rewrite_sections(&ctx, out);
    /* A negative response needs its whole authority section. */
    bool is_denial_cut = dns_authority_count(out) < dns_authority_count(packet) && !forward_has_records(packet, len);
    if (ctx.is_malformed || is_denial_cut)
        return 0;
    wire_put16(out + DNS_ANCOUNT_AT, (uint16_t)(dns_answer_count(out) + n_chain));
    return (size_t)(ctx.out.at - out);
}

/* ── rotation ── */

/* Reads the next record and returns its weight for being placed first, or 0 if it is not rotated. `*priority` tracks
 * the priority field of the first SRV record. */
static uint32_t read_weight(struct wire_reader *reader, uint16_t type, const uint8_t **priority)
{
    const uint8_t *rdata;
    const uint8_t *fixed = wire_take_record(reader, &rdata);
    if (fixed == NULL || wire_get16(fixed) != type)
        return 0;
    if (type == DNS_A || type == DNS_AAAA)
        return 1;
    if (type != DNS_SRV || wire_get16(fixed + DNS_RR_RDLENGTH_AT) < SRV_TARGET_AT)
        return 0;
    if (*priority == NULL)
        *priority = rdata;
    if (wire_get16(rdata) != wire_get16(*priority))
        return 0;
    return wire_get16(rdata + SRV_WEIGHT_AT) + 1U; /* A weight of 0 keeps a small chance (RFC 2782). */
}

/* Reverses the bytes from `from` up to, but not including, `to`. */
static void reverse(uint8_t *from, uint8_t *to)
{
    while (from < to) {
        to--;
        uint8_t byte = *from;
        *from = *to;
        *to = byte;
        from++;
    }
}

void forward_rename_rotate(uint8_t *packet, size_t len, uint64_t seed)
{
    struct wire_reader reader = wire_reader(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    wire_skip_name(&reader);
    uint16_t type = wire_u16(&reader);
    wire_u16(&reader); /* The class. */

    /* Choose one of the records between `begin` and `end` by weighted reservoir sampling. */
    struct rng rng = {.state = seed};
    const uint8_t *priority = NULL;
    uint64_t total_weight = 0;
    uint8_t *begin = packet + (reader.at - packet);
    uint8_t *chosen = begin;
    uint8_t *end = begin;
    for (uint16_t i = 0; i < dns_answer_count(packet); i++) {
        uint32_t weight = read_weight(&reader, type, &priority);
        if (weight == 0)
            break;
        total_weight += weight;
        if (rng_u64(&rng) % total_weight < weight)
            chosen = end;
        end = packet + (reader.at - packet);
    }

    /* Three reversals rotate the chosen record to the front. */
    reverse(begin, chosen);
    reverse(chosen, end);
    reverse(begin, end);
}
