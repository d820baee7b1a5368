/* Builds a template in two passes. The first plans the groups and their schedules and computes the size; the second
 * fills a single allocation. A template of 5,000 records takes a few hundred kilobytes, so all work is linear.
 *
 * If an allocation fails, nothing is leaked and the caller keeps serving the old template. */
#include "answer/db/template.h"

#include <stdlib.h>
#include <string.h>

#include "answer/db/wrr.h"
#include "base/must.h"
#include "dns/proto.h"
#include "dns/wire.h"

struct response_template template_registered;

struct group_plan {
    size_t first, n;            /* The group's slice of the source's records. */
    size_t ring_len, extra_len; /* Bytes in one copy of the records, and of their additional records. */
    bool has_extra_at;          /* The additional records vary in length, so they need an offset table. */
    struct wrr_schedule schedule;
};

struct set_plan {
    const struct template_set_source *source;
    size_t first_group, n_groups;
    size_t rr_len; /* Length of each record in bytes, or 0 if the lengths differ. */
};

struct template_plan {
    const struct template_source *source;
    struct group_plan *groups;
    size_t n_groups;
    struct set_plan sets[TEMPLATE_SETS_MAX];
    size_t n_sets;
};

/* Write positions in the parts of the allocation: groups, 32-bit tables, 16-bit tables, then bytes. */
struct template_layout {
    uint8_t *base;
    struct template_group *groups;
    uint32_t *words;
    uint16_t *halves;
    uint8_t *bytes;
};

static uint32_t offset_in(const struct template_layout *layout, const void *at)
{
    return (uint32_t)((const uint8_t *)at - layout->base);
}

static int plan_group(struct template_plan *p, size_t first, size_t n, bool is_fixed, uint32_t *weights)
{
    struct group_plan *g = &p->groups[p->n_groups];
    *g = (struct group_plan){.first = first, .n = n};
    for (size_t i = 0; i < n; i++) {
        const struct template_rr *rr = &p->source->rrs[first + i];
        g->ring_len += RR_FIXED + rr->rdata_len;
        g->extra_len += rr->extra_len;
        g->has_extra_at |= rr->extra_len != p->source->rrs[first].extra_len;
        weights[i] = is_fixed ? 1 : rr->weight; /* Equal weights avoid a schedule, which a fixed order ignores. */
    }
    int rc = wrr_init(&g->schedule, weights, (uint32_t)n);
    if (rc == 0)
        p->n_groups++;
    return rc;
}

static size_t common_length(const struct template_rr *rrs, size_t n)
{
    for (size_t i = 1; i < n; i++)
        if (rrs[i].rdata_len != rrs[0].rdata_len)
            return 0;
    return RR_FIXED + (size_t)rrs[0].rdata_len;
}

static int plan_set(struct template_plan *p, const struct template_set_source *source, uint32_t *weights)
{
    const struct template_rr *rrs = p->source->rrs + source->first;
    size_t n = source->n < WRR_MEMBERS ? source->n : WRR_MEMBERS;
    struct set_plan *set = &p->sets[p->n_sets++];
    size_t rr_len = common_length(rrs, n);
    *set = (struct set_plan){.source = source, .first_group = p->n_groups, .rr_len = rr_len <= UINT16_MAX ? rr_len : 0};
    for (size_t i = 0; i < n;) {
        size_t end = i + 1;
        while (end < n && rrs[end].priority == rrs[i].priority)
            end++;
        int rc = plan_group(p, source->first + i, end - i, source->order == ORDER_FIXED, weights);
        if (rc != 0)
            return rc;
        set->n_groups++;
        i = end;
    }
    return 0;
}

static size_t balance_words(const struct template_set_source *set)
{
    return (set->balance_len + sizeof(uint32_t) - 1) / sizeof(uint32_t);
}

static size_t plan_size(const struct template_plan *p, struct template_layout *layout)
{
    size_t words = 0, halves = 0, bytes = p->source->ede_len;
    for (size_t s = 0; s < p->n_sets; s++) {
        words += balance_words(p->sets[s].source);
        for (size_t i = 0; i < p->sets[s].n_groups; i++) {
            const struct group_plan *g = &p->groups[p->sets[s].first_group + i];
            words += (p->sets[s].rr_len == 0 ? 2 * g->n + 1 : 0) + (g->has_extra_at ? 2 * g->n + 1 : 0);
            halves += g->schedule.n;
            bytes += 2 * (g->ring_len + g->extra_len);
        }
    }
    size_t at_groups = sizeof(struct response_template) + p->n_sets * sizeof(struct template_set);
    size_t at_words = at_groups + p->n_groups * sizeof(struct template_group);
    size_t at_halves = at_words + words * sizeof(uint32_t);
    size_t at_bytes = at_halves + halves * sizeof(uint16_t);
    *layout = (struct template_layout){NULL, (void *)at_groups, (void *)at_words, (void *)at_halves, (void *)at_bytes};
    return at_bytes + bytes;
}

static uint8_t *put_rr(uint8_t *at, const uint8_t *head, const struct template_rr *rr, const uint8_t *rdata)
{
    memcpy(at, head, RR_LEN_AT);
    wire_put16(at + RR_LEN_AT, rr->rdata_len);
    if (rr->rdata_len == 4) /* A constant length avoids the call for the commonest records. */
        memcpy(at + RR_FIXED, rdata, 4);
    else
        memcpy(at + RR_FIXED, rdata, rr->rdata_len);
    return at + RR_FIXED + rr->rdata_len;
}

/* Reserves a table of 2n + 1 offsets. Returns NULL if is_needed is false. */
static uint32_t *reserve_offsets(struct template_layout *layout, bool is_needed, size_t n)
{
    if (!is_needed)
        return NULL;
    uint32_t *at = layout->words;
    layout->words += 2 * n + 1;
    return at;
}

/* Appends a second copy of the records that start at `ring`, and extends their offset table `at`, if any. */
static void double_ring(struct template_layout *layout, const uint8_t *ring, uint32_t *at, size_t n)
{
    size_t len = (size_t)(layout->bytes - ring);
    memcpy(layout->bytes, ring, len);
    layout->bytes += len;
    if (at == NULL)
        return;
    for (size_t i = 0; i < n; i++)
        at[n + i] = at[i] + (uint32_t)len;
    at[2 * n] = (uint32_t)(2 * len);
}

static void fill_ring(struct template_group *g, const struct template_plan *p, const struct set_plan *set,
                      const struct group_plan *plan, struct template_layout *layout)
{
    uint32_t *at = reserve_offsets(layout, set->rr_len == 0, plan->n);
    const uint8_t *ring = layout->bytes;
    g->ring = offset_in(layout, ring);
    g->at = at != NULL ? offset_in(layout, at) : 0;
    uint8_t head[RR_LEN_AT], *to = layout->bytes;
    wire_put16(head, TEMPLATE_OWNER);
    wire_put16(head + 2, set->source->type);
    wire_put16(head + 4, DNS_IN);
    wire_put32(head + RR_TTL_AT, set->source->ttl_s);
    const struct template_rr *rrs = &p->source->rrs[plan->first];
    const uint8_t *bytes = p->source->bytes.data;
    for (size_t i = 0, n = plan->n; i < n; i++) {
        if (at != NULL)
            at[i] = (uint32_t)(to - ring);
        to = put_rr(to, head, &rrs[i], bytes + rrs[i].rdata);
    }
    layout->bytes = to;
    double_ring(layout, ring, at, plan->n);
}

static void fill_extra(struct template_group *g, const struct template_plan *p, const struct group_plan *plan,
                       struct template_layout *layout)
{
    if (plan->extra_len == 0)
        return;
    uint32_t *at = reserve_offsets(layout, plan->has_extra_at, plan->n);
    const uint8_t *extra = layout->bytes;
    g->extra = offset_in(layout, extra);
    g->extra_at = at != NULL ? offset_in(layout, at) : 0;
    g->extra_len = at != NULL ? 0 : p->source->rrs[plan->first].extra_len;
    for (size_t i = 0; i < plan->n; i++) {
        const struct template_rr *rr = &p->source->rrs[plan->first + i];
        if (at != NULL)
            at[i] = (uint32_t)(layout->bytes - extra);
        if (rr->extra_len > 0)
            memcpy(layout->bytes, p->source->bytes.data + rr->extra, rr->extra_len);
        layout->bytes += rr->extra_len;
    }
    double_ring(layout, extra, at, plan->n);
}

static void fill_group(struct template_group *g, const struct template_plan *p, const struct set_plan *set,
                       const struct group_plan *plan, struct template_layout *layout)
{
    *g = (struct template_group){.n = (uint32_t)plan->n, .n_slots = plan->schedule.n};
    if (plan->schedule.n > 0) {
        g->slots = offset_in(layout, layout->halves);
        memcpy(layout->halves, plan->schedule.slots, plan->schedule.n * sizeof(*layout->halves));
        layout->halves += plan->schedule.n;
    }
    fill_ring(g, p, set, plan, layout);
    fill_extra(g, p, plan, layout);
}

/* Returns true if records must be selected individually. Rotation with equal weights or with all records only varies
 * the first record, so a contiguous copy suffices. So it does for SRV, whose clients apply the weights (RFC 2782). */
static bool is_picked(const struct template_set *set, const struct template_group *first)
{
    if (set->n == 1 || set->n_answers > TEMPLATE_PICKED_MAX || set->n_groups > 1 || set->type == DNS_SRV)
        return false;
    return set->order == ORDER_RANDOM || (set->order == ORDER_ROTATE && set->n_answers < set->n && first->n_slots > 0);
}

unsigned template_compressible_names(uint16_t type)
{
    enum { MD = 3, MF = 4, MB = 7, MG = 8, MR = 9, MINFO = 14 };
    static const uint8_t names[] = {[DNS_NS] = 1, [MD] = 1, [MF] = 1,      [DNS_CNAME] = 1, [DNS_SOA] = 2, [MB] = 1,
                                    [MG] = 1,     [MR] = 1, [DNS_PTR] = 1, [MINFO] = 2,     [DNS_MX] = 1};
    return type < sizeof(names) ? names[type] : 0;
}

static void fill_set(struct template_set *set, const struct template_plan *p, const struct set_plan *plan,
                     struct template_layout *layout)
{
    const struct template_set_source *source = plan->source;
    *set = (struct template_set){
        .type = source->type,
        .order = source->order,
        .target_at = source->target_at,
        .may_omit = source->may_omit,
        .rr_len = (uint16_t)plan->rr_len,
        .n_groups = (uint16_t)plan->n_groups,
        .ttl_s = source->ttl_s,
        .groups = offset_in(layout, layout->groups),
    };
    const struct template_group *first = layout->groups;
    for (size_t i = 0; i < plan->n_groups; i++) {
        const struct group_plan *g = &p->groups[plan->first_group + i];
        fill_group(layout->groups, p, plan, g, layout);
        set->n += layout->groups->n;
        layout->groups++;
    }
    set->n_answers = source->max_answers != 0 && source->max_answers < set->n ? source->max_answers : set->n;
    if (template_compressible_names(set->type) > 0)
        set->shape = TEMPLATE_COMPRESSED;
    else if (is_picked(set, first))
        set->shape = TEMPLATE_PICKED;
    else
        set->shape = set->n_groups == 1 && set->rr_len != 0 ? TEMPLATE_RUN : TEMPLATE_RUNS;
    uint32_t period = first->n_slots > 0 ? first->n_slots : first->n;
    set->wrap = UINT32_MAX - UINT32_MAX % period;
    if (source->balance_len > 0) {
        set->step = (uint32_t)wrr_step(period);
        set->shape = TEMPLATE_BALANCED;
        set->balance = offset_in(layout, layout->words);
        memcpy(layout->words, p->source->bytes.data + source->balance, source->balance_len);
        layout->words += balance_words(source);
    }
}

static int template_fill(const struct template_plan *p, size_t offset, void **block, size_t *size)
{
    struct template_layout layout;
    size_t len = plan_size(p, &layout);
    *size = offset + len;
    *block = len <= UINT32_MAX ? malloc(*size) : NULL;
    if (*block == NULL)
        return ERR_NOMEM;
    uint8_t *base = (uint8_t *)*block + offset;
    struct response_template *t = (void *)base;
    layout.base = base;
    layout.groups = (void *)(base + (uintptr_t)layout.groups);
    layout.words = (void *)(base + (uintptr_t)layout.words);
    layout.halves = (void *)(base + (uintptr_t)layout.halves);
    layout.bytes = base + (uintptr_t)layout.bytes;
    t->n_sets = (uint16_t)p->n_sets;
    t->expiry_ms = p->source->expiry_ms;
    t->has_records = p->n_sets > 0 || p->source->has_records;
    t->salt = 0;
    t->is_nxdomain = p->source->is_nxdomain;
    t->ede_len = p->source->ede_len;
    t->ede = offset_in(&layout, layout.bytes);
    memcpy(layout.bytes, p->source->ede, t->ede_len);
    layout.bytes += t->ede_len;
    t->is_failing_over = p->source->is_failing_over;
    for (size_t i = 0; i < p->n_sets; i++)
        fill_set(&t->sets[i], p, &p->sets[i], &layout);
    must(layout.bytes == base + len);
    return 0;
}

int template_new_in(const struct template_source *s, size_t offset, void **block, size_t *size)
{
    if (s->failed)
        return ERR_NOMEM;
    struct template_plan p; /* Not zeroed, because `sets` is large. */
    p.source = s;
    p.n_groups = p.n_sets = 0;
    p.groups = malloc((s->n_rrs + 1) * (sizeof(*p.groups) + sizeof(uint32_t)));
    if (p.groups == NULL)
        return ERR_NOMEM;
    uint32_t *weights = (uint32_t *)(p.groups + s->n_rrs + 1);
    int rc = 0;
    for (size_t i = 0; i < s->n_sets && rc == 0; i++)
        if (s->sets[i].n > 0)
            rc = plan_set(&p, &s->sets[i], weights);
    if (rc == 0)
        rc = template_fill(&p, offset, block, size);
    for (size_t i = 0; i < p.n_groups; i++)
        wrr_fini(&p.groups[i].schedule);
    free(p.groups);
    return rc;
}

int template_new(const struct template_source *s, struct response_template **out)
{
    void *block = NULL;
    size_t size;
    int rc = template_new_in(s, 0, &block, &size);
    *out = block;
    return rc;
}

void template_free(struct response_template *t)
{
    free(t);
}
