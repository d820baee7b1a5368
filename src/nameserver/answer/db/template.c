/* Builds a response template, which holds the prebuilt DNS records of one name. The first of two passes plans the
 * groups and their schedules and computes the size; the second fills a single allocation. A template of 5,000 records
 * takes a few hundred kilobytes, so all work is linear. */
#include "nameserver/answer/db/template.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "nameserver/answer/db/rotation.h"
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
    struct set_plan sets[ZONE_TYPES_MAX];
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
 * to p->groups with its weighted rotation schedule. */
static void plan_group(struct template_plan *p, size_t first, size_t n, bool is_fixed, uint32_t *weights)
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
    wrr_init(&g->schedule, weights, (uint32_t)n);
    p->n_groups++;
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
static void plan_set(struct template_plan *p, const struct template_set_source *source, uint32_t *weights)
{
    const struct template_rr *rrs = p->source->rrs + source->first;
    size_t n = MIN(source->n, WRR_MEMBERS);
    struct set_plan *set = &p->sets[p->n_sets++];
    *set = (struct set_plan){.source = source, .first_group = p->n_groups, .rr_len = common_length(rrs, n)};
    for (size_t i = 0; i < n;) {
        size_t end = i + 1;
        while (end < n && rrs[end].priority == rrs[i].priority)
            end++;
        plan_group(p, source->first + i, end - i, source->order == ORDER_FIXED, weights);
        set->n_groups++;
        i = end;
    }
}

/* Plans each RRset of the source that is not empty. `weights` is scratch space. */
static void plan_sets(struct template_plan *p, uint32_t *weights)
{
    for (size_t i = 0; i < p->source->n_sets; i++) {
        const struct template_set_source *set = &p->source->sets[i];
        if (set->n == 0)
            continue;
        plan_set(p, set, weights);
    }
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
    set->round = (uint32_t)rotation_round(period);

    if (source->balance_len > 0) {
        set->step = (uint32_t)wrr_step(period);
        set->shape = TEMPLATE_BALANCED;
        set->balance = offset_in(layout, layout->words);
        memcpy(layout->words, p->source->bytes.data + source->balance, source->balance_len);
        layout->words += balance_words(source);
    }
}

/* Returns a block of `*size` bytes, which the caller frees, with the planned template `offset` bytes into it. */
static void *template_fill(const struct template_plan *p, size_t offset, size_t *size)
{
    const struct template_offsets at = plan_offsets(p);
    /* A static RRset fits in a DNS message. A registered name has one, of at most WRR_MEMBERS records of some 3 kB. */
    must(at.end <= UINT32_MAX);
    *size = offset + at.end;
    uint8_t *block = xmalloc(*size);
    uint8_t *base = block + offset;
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
    return block;
}

void *template_new_in(const struct template_source *s, size_t offset, size_t *size)
{
    struct template_plan p; /* Not zeroed, because `sets` is large. */
    p.source = s;
    p.n_groups = 0;
    p.n_sets = 0;
    /* Each record may start a group. The scratch space for the weights follows in the same allocation. */
    p.groups = xmalloc(s->n_rrs * (sizeof(*p.groups) + sizeof(uint32_t)));
    uint32_t *weights = (uint32_t *)(p.groups + s->n_rrs);
    plan_sets(&p, weights);
    void *block = template_fill(&p, offset, size);
    for (size_t i = 0; i < p.n_groups; i++)
        wrr_fini(&p.groups[i].schedule);
    free(p.groups);
    return block;
}

struct response_template *template_new(const struct template_source *s)
{
    size_t size;
    return template_new_in(s, 0, &size);
}
