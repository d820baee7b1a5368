/* Validates the record order of the response under test, encodes the expected response in that order, and compares the
 * two. See reference.h. */
#include "tests/unit/nameserver/answer/reference_private.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"

static char error_message[512];

static const char *mismatch(const char *fmt, ...) PRINTF_LIKE(1, 2);
static const char *mismatch(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(error_message, sizeof(error_message), fmt, ap);
    va_end(ap);
    return error_message;
}

/* ── Record order validation ── */

static bool is_rotation(const size_t *order, size_t n, size_t first, size_t group)
{
    for (size_t i = 1; i < n; i++)
        if (order[i] != first + (order[0] - first + i) % group)
            return false;
    return true;
}

static const char *check_order(const struct ref_model *w, const struct ref_set *set, uint16_t type, const size_t *order,
                               size_t n)
{
    bool weights_differ = false;
    for (size_t i = 0; i < n; i++) {
        weights_differ |= set->rrs[order[i]].weight != set->rrs[0].weight;
        for (size_t k = 0; k < i; k++)
            if (order[k] == order[i])
                return mismatch("a record comes twice");
    }
    for (size_t i = 0; i < set->n; i++)
        weights_differ |= set->rrs[i].weight != set->rrs[0].weight;
    if (!set->is_dynamic)
        return is_rotation(order, n, 0, set->n) && (set->is_rotated || n == 0 || order[0] == 0)
                   ? NULL
                   : mismatch("static order");
    for (size_t at = 0; at < n;) {
        size_t first = order[at], end = 0, count = at;
        while (first > 0 && set->rrs[first - 1].priority == set->rrs[order[at]].priority)
            first--;
        for (end = first; end < set->n && set->rrs[end].priority == set->rrs[first].priority; end++)
            ;
        while (count < n && set->rrs[order[count]].priority == set->rrs[first].priority)
            count++;
        if (type != T_SRV)
            first = 0, end = set->n, count = n;
        else if (first != at)
            return mismatch("priorities are out of order");
        bool is_any_order =
            type != T_SRV && (w->policy.order == REF_RANDOM || (weights_differ && set->n_expected < set->n));
        if (w->policy.order == REF_FIXED && order[at] != first)
            return mismatch("fixed order begins elsewhere");
        if ((!is_any_order || w->policy.order == REF_FIXED) && !is_rotation(order + at, count - at, first, end - first))
            return mismatch("not a rotation");
        at = count;
    }
    return NULL;
}

/* Returns the number of names that are compressed in the RDATA of a type. */
static int n_names(uint16_t type)
{
    return type == T_SOA ? 2 : type == T_NS || type == T_CNAME || type == T_PTR || type == T_MX;
}

/* Returns the offset of the label that the label or pointer at `at` stands for. */
static size_t label_at(const uint8_t *packet, size_t at)
{
    return packet[at] >= 0xc0 ? ref_get16(packet + at) & 0x3fffU : at;
}

/* Compares the name at `at` with an uncompressed one, including their case. */
static bool is_name(const uint8_t *packet, size_t at, const uint8_t *name)
{
    at = label_at(packet, at);
    return memcmp(packet + at, name, 1U + *name) == 0 &&
           (*name == 0 || is_name(packet, at + 1 + *name, name + 1 + *name));
}

/* Returns true if the record at `at` has the RDATA of `rr`. Most of an SOA is left to the final comparison. */
static bool has_rdata(const uint8_t *packet, size_t at, const struct ref_rr *rr)
{
    uint16_t type = ref_get16(packet + at + 2);
    size_t head = type == T_MX ? 2 : 0;
    if (n_names(type) > 0)
        return memcmp(rr->rdata, packet + at + 12, head) == 0 && is_name(packet, at + 12 + head, rr->rdata + head);
    return rr->len == ref_get16(packet + at + 10) && memcmp(rr->rdata, packet + at + 12, rr->len) == 0;
}

/* Reads `n` records whose owner names are compression pointers, and stores each record's index within `set` in
 * `order`. */
static const char *read_order(const struct ref_set *set, const uint8_t *response, size_t at, size_t len, size_t n,
                              size_t *order, uint32_t *ttl_s)
{
    for (size_t i = 0; i < n; i++) {
        if (at + 12 > len || at + 12 + ref_get16(response + at + 10) > len)
            return mismatch("answer section ends early");
        size_t rdlen = ref_get16(response + at + 10), k = 0;
        while (k < set->n && !has_rdata(response, at, &set->rrs[k]))
            k++;
        if (k == set->n)
            return mismatch("answer %zu is none of the %zu records", i, set->n);
        order[i] = k;
        *ttl_s = ref_get32(response + at + 6);
        at += 12 + rdlen;
    }
    return NULL;
}

/* ── Response encoder ── */

struct encoder {
    uint8_t bytes[70000];
    size_t len, end, limit;
    unsigned an, ns, ar;
    bool tc;
    size_t labels[256], n_labels; /* Offsets that compressed RDATA may point to. */
};

static bool put_rr(struct encoder *o, const uint8_t *owner, size_t owner_len, uint16_t type, uint32_t ttl_s,
                   const uint8_t *rdata, size_t len)
{
    if (o->len + owner_len + 10 + len > o->end)
        return false;
    memcpy(o->bytes + o->len, owner, owner_len);
    uint8_t *p = o->bytes + o->len + owner_len;
    ref_put16(p, type);
    ref_put16(p + 2, 1);
    ref_put32(p + 4, ttl_s);
    ref_put16(p + 8, (unsigned)len);
    memcpy(p + 10, rdata, len);
    o->len += owner_len + 10 + len;
    return true;
}

static void add_labels(struct encoder *o, size_t at)
{
    for (; o->bytes[at] != 0 && o->bytes[at] < 0xc0; at += 1U + o->bytes[at])
        o->labels[o->n_labels++] = at;
}

/* Writes a name at `at`, with a pointer for the longest suffix that occurred before. Returns the end offset. */
static size_t put_compressed(struct encoder *o, size_t at, const uint8_t *name)
{
    for (size_t i = 0; i < o->n_labels; i++) {
        if (is_name(o->bytes, o->labels[i], name)) {
            ref_put16(o->bytes + at, 0xc000 | (unsigned)o->labels[i]);
            return at + 2;
        }
    }
    memcpy(o->bytes + at, name, 1U + *name);
    return *name == 0 ? at + 1 : put_compressed(o, at + 1 + *name, name + 1 + *name);
}

/* Stores in `out` the RDATA that `rr` has as the next record, and returns its length. */
static size_t compress_rdata(struct encoder *o, uint16_t type, const struct ref_rr *rr, uint8_t *out)
{
    char text[NAME_CAP];
    size_t from = type == T_MX ? 2 : 0, start = o->len + 12, at = start + from;
    memcpy(o->bytes + start, rr->rdata, from);
    for (int i = 0; i < n_names(type); i++) {
        size_t end = put_compressed(o, at, rr->rdata + from);
        add_labels(o, at);
        at = end;
        from += ref_get_name(rr->rdata + from, text);
    }
    memcpy(out, o->bytes + start, at - start);
    memcpy(out + at - start, rr->rdata + from, rr->len - from);
    return at - start + rr->len - from;
}

static size_t owner_of(uint8_t out[NAME_CAP], const uint8_t *packet, size_t at)
{
    if (at <= 0x3fff) {
        ref_put16(out, 0xc000 | (unsigned)label_at(packet, at));
        return 2;
    }
    char text[NAME_CAP];
    ref_get_name(packet + at, text);
    return ref_put_name(out, text);
}

static void put_additionals(struct encoder *o, const struct ref_set *set, const size_t *order, const size_t *at,
                            size_t n, uint32_t ttl_s)
{
    for (size_t i = 0; i < n; i++) {
        const struct ref_rr *rr = &set->rrs[order[i]];
        size_t len_before = o->len;
        unsigned ar_before = o->ar;
        uint8_t owner[NAME_CAP];
        size_t owner_len = rr->n_additionals > 0 ? owner_of(owner, o->bytes, at[i] + 12 + rr->target_at) : 0;
        for (size_t k = 0; k < rr->n_additionals; k++) {
            uint32_t additional_ttl = set->is_dynamic ? ttl_s : rr->additionals[k].ttl_s;
            if (!put_rr(o, owner, owner_len, rr->additionals[k].type, additional_ttl, rr->additionals[k].data,
                        rr->additionals[k].len)) {
                /* Out of space: drop all addresses of this target and skip the remaining targets. */
                o->len = len_before;
                o->ar = ar_before;
                return;
            }
            o->ar++;
        }
    }
}

/* Returns the index of the first record omitted from a truncated response. If several records could have come next,
 * returns the longest. */
static size_t next_record(const struct ref_set *set, const size_t *order, size_t n)
{
    size_t first = 0, longest = 0;
    if (n > 0) {
        size_t last = order[n - 1], start = n - 1, end = last;
        while (end < set->n && set->rrs[end].priority == set->rrs[last].priority)
            end++;
        while (start > 0 && set->rrs[order[start - 1]].priority == set->rrs[last].priority)
            start--;
        for (first = last; first > 0 && set->rrs[first - 1].priority == set->rrs[last].priority; first--)
            ;
        if (n - start < end - first)
            return last + 1 < end ? last + 1 : first;
        first = end;
    }
    for (size_t k = longest = first; k < set->n && set->rrs[k].priority == set->rrs[first].priority; k++)
        longest = set->rrs[k].len > set->rrs[longest].len ? k : longest;
    return longest;
}

/* Encodes the `n` records found in the response under test. If records were omitted, checks that the next one would not
 * have fit. */
static const char *put_set(struct encoder *o, const struct ref_set *set, uint16_t type, const size_t *order, size_t n,
                           size_t name_at, uint32_t ttl_s, bool is_tcp)
{
    static size_t at[RRS_MAX];
    uint8_t owner[2];
    ref_put16(owner, 0xc000 | (unsigned)name_at);
    for (size_t i = 0; i < n; i++) {
        const struct ref_rr *rr = &set->rrs[order[i]];
        at[i] = o->len;
        uint8_t rdata[sizeof(rr->rdata)];
        if (!put_rr(o, owner, 2, type, ttl_s, rdata, compress_rdata(o, type, rr, rdata)))
            return mismatch("answer %zu passes the limit", i);
        o->an++;
    }
    if (n < set->n_expected) {
        if (o->len + 12 + set->rrs[next_record(set, order, n)].len <= o->end)
            return mismatch("cut after %zu of %zu though the next one fits", n, set->n_expected);
        o->tc |= !is_tcp;
        return NULL;
    }
    put_additionals(o, set, order, at, n, ttl_s);
    return NULL;
}

static void put_soa(struct encoder *o, const struct ref_model *w, const char *domain, size_t name_at, size_t name_len)
{
    for (size_t i = 0; i < w->n_statics; i++) {
        const struct ref_static *s = &w->statics[i];
        if (s->type != T_SOA || strcmp(s->owner, domain) != 0)
            continue;
        char mname[NAME_CAP], rname[NAME_CAP], folded[NAME_CAP];
        const char *names[2] = {mname, rname};
        size_t at = ref_get_name(s->rdata, mname);
        at += ref_get_name(s->rdata + at, rname);
        uint8_t rdata[600];
        size_t len = 0;
        for (; name_len > strlen(domain) + 2; name_at = label_at(o->bytes, name_at + 1 + o->bytes[name_at]))
            name_len -= 1U + o->bytes[name_at];
        unsigned apex_at = 0xc000 | (unsigned)name_at;
        for (int k = 0; k < 2; k++) {
            ref_fold(names[k], false, folded);
            len += ref_put_name(rdata + len, names[k]);
            if (ref_ends_with(folded, domain)) {
                len -= strlen(domain) + 2;
                ref_put16(rdata + len, apex_at);
                len += 2;
            }
        }
        memcpy(rdata + len, s->rdata + at, 20);
        ref_put32(rdata + len, w->serial);
        uint32_t minimum = ref_get32(rdata + len + 16), ttl_s = s->ttl_s < minimum ? s->ttl_s : minimum;
        uint8_t owner[2];
        ref_put16(owner, apex_at);
        if (put_rr(o, owner, 2, T_SOA, ttl_s < w->negative_ttl_s ? ttl_s : w->negative_ttl_s, rdata, len + 20))
            o->ns++;
        else
            o->tc = true;
    }
}

struct ref_query {
    char name[NAME_CAP];
    size_t name_len, end;
    uint16_t type, size;
    bool has_rd, has_opt, is_do, has_keepalive;
};

static void read_query(const uint8_t *query, size_t len, struct ref_query *q)
{
    memset(q, 0, sizeof(*q));
    q->name_len = ref_get_name(query + 12, q->name);
    q->type = ref_get16(query + 12 + q->name_len);
    q->has_rd = (query[2] & 1) != 0;
    q->end = 12 + q->name_len + 4;
    q->has_opt = len > q->end;
    q->size = 512;
    if (!q->has_opt)
        return;
    const uint8_t *opt = query + q->end;
    q->size = ref_get16(opt + 3) < 512 ? 512 : ref_get16(opt + 3) > 1232 ? 1232 : ref_get16(opt + 3);
    q->is_do = (opt[7] & 0x80) != 0;
    q->has_keepalive = ref_get16(opt + 9) >= 4 && ref_get16(opt + 11) == 11;
}

static void put_opt(struct encoder *o, const struct ref_model *w, const struct ref_query *q)
{
    uint8_t *opt = o->bytes + o->len;
    memset(opt, 0, 11);
    ref_put16(opt + 1, T_OPT);
    ref_put16(opt + 3, 1232);
    opt[7] = q->is_do ? 0x80 : 0;
    size_t len = 0;
    if (q->has_keepalive && w->is_tcp) {
        ref_put16(opt + 11, 11);
        ref_put16(opt + 13, 2);
        ref_put16(opt + 15, w->keepalive);
        len = 6;
    }
    ref_put16(opt + 9, (unsigned)len);
    o->len += 11 + len;
    o->ar++;
}

/* Appends an EDE, if it fits, to the OPT record at offset `opt_at`. */
static void put_ede(struct encoder *o, size_t opt_at, int ede, const char *text)
{
    uint8_t *at = o->bytes + o->len;
    if (ede < 0 || o->len + 6 + strlen(text) > o->limit)
        return;
    ref_put16(at, 15);
    ref_put16(at + 2, (unsigned)(2 + strlen(text)));
    ref_put16(at + 4, (unsigned)ede);
    memcpy(at + 6, text, strlen(text));
    o->len += 6 + strlen(text);
    ref_put16(o->bytes + opt_at + 9, (unsigned)(o->len - opt_at - 11));
}

static const char *compare(const struct encoder *o, const uint8_t *response, size_t len)
{
    size_t n = o->len < len ? o->len : len, at = 0;
    while (at < n && o->bytes[at] == response[at])
        at++;
    if (at == o->len && at == len)
        return NULL;
    return mismatch("byte %zu of %zu is %02x, expected %02x of %zu (flags %04x/%04x, counts %u %u %u / %u %u %u)", at,
                    len, at < len ? response[at] : 0, at < o->len ? o->bytes[at] : 0, o->len, ref_get16(response + 2),
                    ref_get16(o->bytes + 2), ref_get16(response + 6), ref_get16(response + 8), ref_get16(response + 10),
                    o->an, o->ns, o->ar);
}

/* State for verifying one response while following its CNAME chain. */
struct verifier {
    const struct ref_model *w;
    const struct ref_query *q;
    const uint8_t *response;
    size_t response_len;
    struct encoder *o;
    int ede;
    char ede_text[64], subset_text[2 * NAME_CAP];
    unsigned rcode;
};

static const char *verify_rrset(struct verifier *j, struct ref_set *set, size_t name_at)
{
    static size_t order[RRS_MAX];
    uint32_t ttl_s = set->ttl_s;
    size_t n = set->has_cname ? 1 : ref_get16(j->response + 6) > j->o->an ? ref_get16(j->response + 6) - j->o->an : 0;
    if (n > set->n_expected)
        return mismatch("%zu answers, %zu are wanted", n, set->n_expected);
    const char *failure = read_order(set, j->response, j->o->len, j->response_len, n, order, &ttl_s);
    uint16_t type = set->has_cname ? T_CNAME : j->q->type;
    if (failure == NULL)
        failure = check_order(j->w, set, type, order, n);
    if (failure != NULL)
        return failure;
    if (set->is_dynamic && set->expiry_ms != UINT64_MAX) {
        uint64_t remaining_s = set->expiry_ms > j->w->now_ms ? (set->expiry_ms - j->w->now_ms) / 1000 : 0;
        uint32_t longest = remaining_s < 1 ? 1 : remaining_s < set->ttl_s ? (uint32_t)remaining_s : set->ttl_s;
        if (n > 0 && (ttl_s > longest || ttl_s < 1 || (j->w->is_ttl_exact && ttl_s != longest)))
            return mismatch("TTL %u, may be %u", ttl_s, longest);
    } else {
        ttl_s = set->ttl_s;
    }
    return put_set(j->o, set, type, order, n, name_at, ttl_s, j->w->is_tcp);
}

static const char *verify_name(struct verifier *j, struct ref_set *set)
{
    char name[NAME_CAP], exact[NAME_CAP];
    memcpy(name, j->q->name, sizeof(name));
    size_t name_at = 12;
    for (int links = 0;; links++) {
        ref_fold(name, false, exact);
        const char *domain = ref_domain_of(j->w, exact);
        if (domain == NULL)
            return NULL;
        ref_find(j->w, domain, name, j->q->type, set);
        if (links == LINKS_MAX && set->has_cname)
            return NULL;
        bool is_for_instances = j->q->type == T_A || j->q->type == T_AAAA || j->q->type == T_SRV;
        if (set->is_vacant && is_for_instances && !j->q->has_rd) {
            set->ede = 0;
            set->ede_text[0] = '\0';
        }
        j->ede = set->ede;
        strcpy(j->subset_text, set->subset_text);
        snprintf(j->ede_text, sizeof(j->ede_text), "%s", set->ede_text);
        if (set->n > 0) {
            size_t at = j->o->len;
            const char *failure = verify_rrset(j, set, name_at);
            if (failure != NULL || !set->has_cname || j->q->type == T_ANY)
                return failure;
            name_at = label_at(j->o->bytes, at + 12);
            memcpy(name, set->target, sizeof(name));
            continue;
        }
        if (j->q->type == T_ANY && set->has_records) {
            static const uint8_t hinfo[] = "\7RFC8482";
            uint8_t owner[2];
            ref_put16(owner, 0xc000 | (unsigned)name_at);
            j->o->an += put_rr(j->o, owner, 2, T_HINFO, 3600, hinfo, sizeof(hinfo));
            return NULL;
        }
        j->rcode = set->name_exists ? 0 : 3;
        put_soa(j->o, j->w, domain, name_at, strlen(name) + 2);
        return NULL;
    }
}

const char *reference_verify(const struct ref_model *w, const uint8_t *query, size_t query_len, const uint8_t *response,
                             size_t response_len)
{
    static struct encoder o;
    static struct ref_rr rrs[RRS_MAX + 1];
    struct ref_query q;
    read_query(query, query_len, &q);
    memset(&o, 0, offsetof(struct encoder, len));
    o = (struct encoder){.len = q.end, .limit = w->is_tcp ? 65535 : q.size};
    memcpy(o.bytes, query, q.end);
    add_labels(&o, 12);
    o.end = o.limit - (q.has_opt ? 11 + (q.has_keepalive && w->is_tcp ? 6 : 0) : 0);
    struct verifier j = {.w = w, .q = &q, .response = response, .response_len = response_len, .o = &o, .ede = -1};
    struct ref_set set = {.rrs = rrs};
    char exact[NAME_CAP];
    ref_fold(q.name, false, exact);
    bool is_authoritative = ref_domain_of(w, exact) != NULL;
    if (!is_authoritative) {
        j.rcode = 5;
        j.ede = 20;
    } else {
        const char *failure = verify_name(&j, &set);
        if (failure != NULL)
            return failure;
    }
    if (q.has_opt) {
        size_t opt_at = o.len;
        put_opt(&o, w, &q);
        put_ede(&o, opt_at, j.ede, j.ede_text);
        put_ede(&o, opt_at, j.subset_text[0] != '\0' ? 0 : -1, j.subset_text);
    }
    uint16_t flags = ref_get16(query + 2);
    ref_put16(o.bytes + 2, 0x8000 | (flags & 0x0110) | (is_authoritative ? 0x0400 : 0) | (o.tc ? 0x0200 : 0) | j.rcode);
    ref_put16(o.bytes + 6, o.an);
    ref_put16(o.bytes + 8, o.ns);
    ref_put16(o.bytes + 10, o.ar);
    return compare(&o, response, response_len);
}
