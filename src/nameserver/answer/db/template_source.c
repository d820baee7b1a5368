/* Collects the DNS records of one name in a template source, from which its prebuilt response (template) is then made.
 * Records refer to one byte buffer by offset, so both can be reallocated. Each thread reuses one source for all names,
 * so it soon stops allocating. */
#include "nameserver/answer/db/template.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "nameserver/answer/db/balance.h"
#include "nameserver/answer/db/wrr.h"
#include "base/minmax.h"
#include "base/must.h"
#include "dns/proto.h"
#include "dns/wire.h"

#define RRS_SPARE 64 /* Records by which the array grows at least. */

void template_source_init(struct template_source *s)
{
    *s = (struct template_source){.expiry_ms = UINT64_MAX};
    buf_init(&s->bytes, 0);
}

void template_source_fini(struct template_source *s)
{
    buf_fini(&s->bytes);
    free(s->rrs);
}

void template_source_reset(struct template_source *s)
{
    buf_reset(&s->bytes);
    s->n_rrs = 0;
    s->n_sets = 0;
    s->expiry_ms = UINT64_MAX;
    s->is_nxdomain = false;
    s->is_failing_over = false;
    s->has_records = false;
    s->ede_len = 0;
}

struct template_set_source *template_source_begin_set(struct template_source *s, uint16_t type, uint32_t ttl_s)
{
    must(s->n_sets < ZONE_TYPES_MAX);
    struct template_set_source *set = &s->sets[s->n_sets++];
    *set = (struct template_set_source){.type = type, .order = ORDER_FIXED, .ttl_s = ttl_s, .first = s->n_rrs};
    return set;
}

void template_source_reserve(struct template_source *s, size_t n, size_t len)
{
    if (s->n_rrs + n > s->rrs_cap) {
        s->rrs_cap = 2 * s->n_rrs + n + RRS_SPARE;
        s->rrs = xreallocarray(s->rrs, s->rrs_cap, sizeof(*s->rrs));
    }
    if (len > 0)
        buf_reserve(&s->bytes, len);
}

void template_put_ede_head(uint8_t *at, uint16_t info_code, size_t text_len)
{
    wire_put16(at, DNS_OPTION_EDE);
    wire_put16(at + 2, (uint16_t)(sizeof(info_code) + text_len));
    wire_put16(at + 4, info_code);
}

struct template_rr *template_source_begin_rr(struct template_source *s)
{
    must(s->n_sets > 0);
    template_source_reserve(s, 1, 0);
    struct template_rr *rr = &s->rrs[s->n_rrs++];
    *rr = (struct template_rr){.rdata = s->bytes.len, .weight = 1};
    s->sets[s->n_sets - 1].n++;
    return rr;
}

void template_source_end_rr(struct template_source *s, struct template_rr *rr)
{
    must(s->bytes.len - rr->rdata <= UINT16_MAX);
    rr->rdata_len = (uint16_t)(s->bytes.len - rr->rdata);
}

void template_source_add_extra(struct template_source *s, struct template_rr *rr, uint16_t type, uint32_t ttl_s,
                               const void *rdata, uint16_t len)
{
    if (rr->extra_len == 0)
        rr->extra = s->bytes.len;
    uint8_t head[RR_FIXED];
    wire_put16(head, TEMPLATE_OWNER);
    wire_put16(head + RR_TYPE_AT, type);
    wire_put16(head + RR_CLASS_AT, DNS_IN);
    wire_put32(head + RR_TTL_AT, ttl_s);
    wire_put16(head + RR_LEN_AT, len);
    buf_append(&s->bytes, head, sizeof(head));
    buf_append(&s->bytes, rdata, len);
    rr->extra_len = (uint32_t)(s->bytes.len - rr->extra);
}

/* Sorts n address records into member order and appends their balance_set to s->bytes. */
static void append_balance_set(struct template_source *s, struct template_rr *rrs, uint32_t n, bool is_v4_only)
{
    /* The set is built in place, with the inputs behind it. Addresses keep the bytes aligned to four. */
    size_t size = balance_set_size(n);
    size_t align = _Alignof(struct balance_input);
    template_source_reserve(s, 0, size + align + n * sizeof(struct balance_input));
    struct balance_set *b = (void *)(s->bytes.data + s->bytes.len);
    size_t inputs_at = (s->bytes.len + size + align) / align * align;
    struct balance_input *inputs = (void *)(s->bytes.data + inputs_at);

    *b = (struct balance_set){.n = n, .len = (uint8_t)rrs->rdata_len, .is_v4_only = is_v4_only};
    for (uint32_t i = 0; i < n; i++)
        inputs[i] = (struct balance_input){.address = balance_address(s->bytes.data + rrs[i].rdata, b->len),
                                           .weight = rrs[i].weight,
                                           .index = (uint32_t)rrs[i].rdata};
    balance_set_init(b, inputs);
    for (uint32_t i = 0; i < n; i++) {
        rrs[i].rdata = inputs[i].index;
        rrs[i].weight = inputs[i].weight;
    }
    s->bytes.len += size;
}

void template_source_balance(struct template_source *s, struct template_set_source *set, bool is_v4_only,
                             const char *ede_text)
{
    if (set->n < 2)
        return;
    struct template_rr *rrs = s->rrs + set->first;
    uint32_t n = (uint32_t)MIN(set->n, WRR_MEMBERS);
    uint32_t limit = MIN(n, BALANCE_MAX);
    if (set->max_answers == 0 || set->max_answers > limit)
        set->max_answers = limit;
    if (set->order == ORDER_FIXED)
        return; /* There are no shares to protect. */
    set->balance = s->bytes.len;
    append_balance_set(s, rrs, n, is_v4_only);
    size_t text_len = strlen(ede_text);
    uint8_t head[EDE_FIXED];
    template_put_ede_head(head, EDE_OTHER, text_len);
    buf_append(&s->bytes, head, sizeof(head));
    buf_append(&s->bytes, ede_text, text_len);
    set->balance_len = s->bytes.len - set->balance;
}
