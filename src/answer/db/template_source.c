/* Collects the input for a template. Records refer to one byte buffer by offset, so both can be reallocated. The
 * publisher reuses one source for all names, so it soon stops allocating. Errors are sticky and are reported by
 * template_new. */
#include "answer/db/template.h"

#include <stdlib.h>

#include "base/must.h"
#include "dns/proto.h"
#include "dns/wire.h"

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
    s->n_rrs = s->n_sets = 0;
    s->n_variants = 0;
    s->expiry_ms = UINT64_MAX;
    s->is_nxdomain = s->is_failing_over = s->failed = false;
    s->ede_len = 0;
    s->failover.clusters[0] = 0;
}

struct template_set_source *template_source_set(struct template_source *s, uint16_t type, uint32_t ttl_s)
{
    if (s->n_sets == TEMPLATE_SETS_MAX)
        s->failed = true;
    if (s->failed)
        return NULL;
    struct template_set_source *set = &s->sets[s->n_sets++];
    *set = (struct template_set_source){.type = type, .order = ORDER_FIXED, .ttl_s = ttl_s, .first = s->n_rrs};
    return set;
}

static bool rrs_grow(struct template_source *s)
{
    size_t cap = s->rrs_cap == 0 ? 64 : 2 * s->rrs_cap;
    struct template_rr *rrs = realloc(s->rrs, cap * sizeof(*rrs));
    if (rrs == NULL)
        return false;
    s->rrs = rrs;
    s->rrs_cap = cap;
    return true;
}

struct template_rr *template_source_rr(struct template_source *s)
{
    must(s->failed || s->n_sets > 0);
    if (!s->failed && s->n_rrs == s->rrs_cap && !rrs_grow(s))
        s->failed = true;
    if (s->failed)
        return NULL;
    struct template_rr *rr = &s->rrs[s->n_rrs++];
    *rr = (struct template_rr){.rdata = s->bytes.len, .weight = 1};
    s->sets[s->n_sets - 1].n++;
    return rr;
}

void template_source_end(struct template_source *s, struct template_rr *rr)
{
    if (s->bytes.failed)
        s->failed = true;
    if (rr == NULL || s->failed)
        return;
    must(s->bytes.len - rr->rdata <= UINT16_MAX);
    rr->rdata_len = (uint16_t)(s->bytes.len - rr->rdata);
}

void template_source_extra(struct template_source *s, struct template_rr *rr, uint16_t type, uint32_t ttl_s,
                           const void *rdata, uint16_t len)
{
    if (rr == NULL || s->failed)
        return;
    if (rr->extra_len == 0)
        rr->extra = s->bytes.len;
    uint8_t head[RR_FIXED];
    wire_put16(head, TEMPLATE_OWNER);
    wire_put16(head + 2, type);
    wire_put16(head + 4, DNS_IN);
    wire_put32(head + RR_TTL_AT, ttl_s);
    wire_put16(head + RR_LEN_AT, len);
    buf_append(&s->bytes, head, sizeof(head));
    buf_append(&s->bytes, rdata, len);
    rr->extra_len = (uint32_t)(s->bytes.len - rr->extra);
    s->failed = s->bytes.failed;
}
