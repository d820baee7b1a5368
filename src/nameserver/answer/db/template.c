/* Builds a template in two passes. The first plans the groups and their schedules and computes the size; the second
 * fills a single allocation. A template of 5,000 records takes a few hundred kilobytes, so all work is linear.
 *
 * If an allocation fails, nothing is leaked and the caller keeps serving the old template. */
#include "nameserver/answer/db/template.h"

#include <stdlib.h>
#include <string.h>

#include "nameserver/answer/db/wrr.h"
#include "base/minmax.h"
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

/* The parts of the allocation follow the header and the RRsets: groups, 32-bit tables, 16-bit tables, then bytes. */
struct template_offsets {
    size_t groups, words, halves, bytes, end;
};

/* Write positions in those parts. */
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

/* Plans a group of `n` records of the source, from index `first`. `weights` is scratch space for `n` values. Appends it
 * to p->groups with its weighted rotation schedule. Returns 0 or ERR_NOMEM. */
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
    if (rc != 0)
        return rc;
    p->n_groups++;
    return 0;
}

/* Returns the length in bytes that all records have, or 0 if they differ or it does not fit in 16 bits. */
static size_t common_length(const struct template_rr *rrs, size_t n)
{
    for (size_t i = 1; i < n; i++)
        if (rrs[i].rdata_len != rrs[0].rdata_len)
            return 0;
    size_t len = RR_FIXED + (size_t)rrs[0].rdata_len;
    if (len > UINT16_MAX)
        return 0;
    return len;
}

/* Plans an RRset, with one group for each run of records of equal priority. */
static int plan_set(struct template_plan *p, const struct template_set_source *source, uint32_t *weights)
{
    const struct template_rr *rrs = p->source->rrs + source->first;
    size_t n = MIN(source->n, WRR_MEMBERS);
    struct set_plan *set = &p->sets[p->n_sets++];
    *set = (struct set_plan){.source = source, .first_group = p->n_groups, .rr_len = common_length(rrs, n)};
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

/* Plans each RRset of the source that is not empty. `weights` is scratch space. Returns 0 or ERR_NOMEM. */
static int plan_sets(struct template_plan *p, uint32_t *weights)
{
    for (size_t i = 0; i < p->source->n_sets; i++) {
        const struct template_set_source *set = &p->source->sets[i];
        if (set->n == 0)
            continue;
        int rc = plan_set(p, set, weights);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Returns the length of a table with the offsets of `n` records that are stored twice, and of their end. */
static size_t offset_table_words(size_t n)
{
    return 2 * n + 1;
}

/* Returns the size of the RRset's load balancing data in 32-bit words, rounded up. */
static size_t balance_words(const struct template_set_source *set)
{
    return (set->balance_len + sizeof(uint32_t) - 1) / sizeof(uint32_t);
}

/* Computes the byte offset of each part of the planned template. `end` is its total size. */
static struct template_offsets plan_offsets(const struct template_plan *p)
{
    size_t n_words = 0;
    size_t n_halves = 0;
    size_t n_bytes = p->source->ede_len;
    for (size_t s = 0; s < p->n_sets; s++) {
        n_words += balance_words(p->sets[s].source);
        for (size_t i = 0; i < p->sets[s].n_groups; i++) {
            const struct group_plan *g = &p->groups[p->sets[s].first_group + i];
            if (p->sets[s].rr_len == 0)
                n_words += offset_table_words(g->n);
            if (g->has_extra_at)
                n_words += offset_table_words(g->n);
            n_halves += g->schedule.n;
            n_bytes += 2 * (g->ring_len + g->extra_len); /* Stored twice, so that any rotation is one copy. */
        }
    }
    struct template_offsets at;
    at.groups = sizeof(struct response_template) + p->n_sets * sizeof(struct template_set);
    at.words = at.groups + p->n_groups * sizeof(struct template_group);
    at.halves = at.words + n_words * sizeof(uint32_t);
    at.bytes = at.halves + n_halves * sizeof(uint16_t);
    at.end = at.bytes + n_bytes;
    return at;
}

/* Writes a record whose first RR_LEN_AT bytes are `head`. Returns the position after it. */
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

/* Reserves the offset table of `n` records. */
static uint32_t *reserve_offsets(struct template_layout *layout, size_t n)
{
    uint32_t *at = layout->words;
    layout->words += offset_table_words(n);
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

/* Writes a group's records twice, with an offset table if their lengths vary. */
static void fill_ring(struct template_group *g, const struct template_plan *p, const struct set_plan *set,
                      const struct group_plan *plan, struct template_layout *layout)
{
    uint32_t *at = NULL;
    if (set->rr_len == 0) {
        at = reserve_offsets(layout, plan->n);
        g->at = offset_in(layout, at);
    }
    const uint8_t *ring = layout->bytes;
    g->ring = offset_in(layout, ring);
    uint8_t *to = layout->bytes;
    uint8_t head[RR_LEN_AT];
    wire_put16(head, TEMPLATE_OWNER);
    wire_put16(head + RR_TYPE_AT, set->source->type);
    wire_put16(head + RR_CLASS_AT, DNS_IN);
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

/* Writes a group's additional records, if any, twice in a row, with an offset table if their lengths vary. */
static void fill_extra(struct template_group *g, const struct template_plan *p, const struct group_plan *plan,
                       struct template_layout *layout)
{
    if (plan->extra_len == 0)
        return;
    uint32_t *at = NULL;
    if (plan->has_extra_at) {
        at = reserve_offsets(layout, plan->n);
        g->extra_at = offset_in(layout, at);
    } else {
        g->extra_len = p->source->rrs[plan->first].extra_len;
    }
    const uint8_t *extra = layout->bytes;
    g->extra = offset_in(layout, extra);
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

/* Writes a priority group into the template: its rotation schedule, its records and their additional records. */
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
    if (set->n == 1 || set->type == DNS_SRV)
        return false;
    if (set->n_answers > TEMPLATE_PICKED_MAX || set->n_groups > 1)
        return false;
    if (set->order == ORDER_RANDOM)
        return true;
    bool is_weighted = first->n_slots > 0;
    return set->order == ORDER_ROTATE && set->n_answers < set->n && is_weighted;
}

/* Chooses how the RRset's records are copied into responses. `first` is its first priority group. */
static enum template_shape shape_of(const struct template_set *set, const struct template_group *first)
{
    if (template_compressible_names(set->type) > 0)
        return TEMPLATE_COMPRESSED;
    if (is_picked(set, first))
        return TEMPLATE_PICKED;
    if (set->n_groups == 1 && set->rr_len != 0)
        return TEMPLATE_RUN;
    return TEMPLATE_RUNS;
}

unsigned template_compressible_names(uint16_t type)
{
    enum { MD = 3, MF = 4, MB = 7, MG = 8, MR = 9, MINFO = 14 };
    static const uint8_t names[] = {[DNS_NS] = 1, [MD] = 1, [MF] = 1,      [DNS_CNAME] = 1, [DNS_SOA] = 2, [MB] = 1,
                                    [MG] = 1,     [MR] = 1, [DNS_PTR] = 1, [MINFO] = 2,     [DNS_MX] = 1};
    if (type >= sizeof(names))
        return 0;
    return names[type];
}

/* Writes an RRset into the template, with its priority groups and any load balancing data, and advances `layout`. */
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
    set->n_answers = set->n;
    if (source->max_answers != 0)
        set->n_answers = MIN(source->max_answers, set->n);
    set->shape = shape_of(set, first);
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

/* Allocates `*block` of `*size` bytes, which the caller frees, and writes the planned template `offset` bytes into it.
 * Returns ERR_NOMEM if out of memory or the template would exceed 4 GiB. */
static int template_fill(const struct template_plan *p, size_t offset, void **block, size_t *size)
{
    const struct template_offsets at = plan_offsets(p);
    if (at.end > UINT32_MAX)
        return ERR_NOMEM;
    *size = offset + at.end;
    *block = malloc(*size);
    if (*block == NULL)
        return ERR_NOMEM;
    uint8_t *base = (uint8_t *)*block + offset;
    struct response_template *t = (void *)base;
    struct template_layout layout = {
        .base = base,
        .groups = (void *)(base + at.groups),
        .words = (void *)(base + at.words),
        .halves = (void *)(base + at.halves),
        .bytes = base + at.bytes,
    };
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
    must(layout.bytes == base + at.end);
    return 0;
}

int template_new_in(const struct template_source *s, size_t offset, void **block, size_t *size)
{
    if (s->failed)
        return ERR_NOMEM;
    struct template_plan p; /* Not zeroed, because `sets` is large. */
    p.source = s;
    p.n_groups = 0;
    p.n_sets = 0;
    /* Each record may start a group, and a spare element avoids malloc(0). The scratch space for the weights follows in
     * the same allocation. */
    p.groups = malloc((s->n_rrs + 1) * (sizeof(*p.groups) + sizeof(uint32_t)));
    if (p.groups == NULL)
        return ERR_NOMEM;
    uint32_t *weights = (uint32_t *)(p.groups + s->n_rrs + 1);
    int rc = plan_sets(&p, weights);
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
