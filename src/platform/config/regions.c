/* Maps IP addresses to regions by the configured subnets.
 *
 * Subnets may be nested, and the longest prefix wins. They are flattened into disjoint ranges, so that a lookup is at
 * most one binary search. Flattening is one pass over the subnets sorted by first address, with the enclosing subnets
 * on a stack: a new range starts wherever a subnet starts or the innermost one ends. */
#include "platform/config/regions.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "base/minmax.h"
#include "model/spec/attribute.h"

struct subnet {
    struct region_key first;
    uint8_t prefix_len, value;
};

/* The subnets of one address family. */
struct subnets {
    struct subnet *items;
    size_t n;
};

#define DEPTH_MAX 129 /* Maximum nesting of subnets: prefix lengths 0 to 128. */

static struct region_key key_of(const uint8_t *address, bool is_v6)
{
    if (!is_v6)
        return (struct region_key){{(uint64_t)wire_get32(address) << 32}};
    return (struct region_key){{wire_get64(address), wire_get64(address + 8)}};
}

static inline bool is_before(const struct region_key *a, const struct region_key *b)
{
    if (a->at[0] != b->at[0])
        return a->at[0] < b->at[0];
    return a->at[1] < b->at[1];
}

/* ── flattening subnets into ranges ── */

static void subnets_add(struct subnets *s, const struct config_network *network, uint8_t value)
{
    struct subnet *at = &s->items[s->n++];
    at->first = key_of(network->address, network->is_v6);
    at->prefix_len = network->prefix_len;
    at->value = value;
}

static bool is_same_key(const struct region_key *a, const struct region_key *b)
{
    return a->at[0] == b->at[0] && a->at[1] == b->at[1];
}

/* Orders subnets by first address, then by prefix length, so that an enclosing subnet comes first. */
static int by_address(const void *a, const void *b)
{
    const struct subnet *x = a, *y = b;
    if (is_same_key(&x->first, &y->first))
        return x->prefix_len - y->prefix_len;
    return is_before(&x->first, &y->first) ? -1 : 1;
}

/* Returns the mask of the bits of a 64-bit word that follow a prefix, whose length may be negative or exceed 64. */
static uint64_t host_bits(int prefix_len)
{
    if (prefix_len <= 0)
        return UINT64_MAX;
    if (prefix_len >= 64)
        return 0;
    return UINT64_MAX >> prefix_len;
}

/* Computes the first address after the subnet. Returns false if the subnet reaches the end of the address space. */
static bool end_of(const struct subnet *s, struct region_key *out)
{
    out->at[0] = s->first.at[0] | host_bits(s->prefix_len);
    out->at[1] = s->first.at[1] | host_bits(s->prefix_len - 64);
    out->at[1]++;
    if (out->at[1] == 0)
        out->at[0]++;
    return (out->at[0] | out->at[1]) != 0;
}

struct flattening {
    struct region_range *ranges;
    uint32_t n;
    const struct subnet *open[DEPTH_MAX]; /* The subnets that contain the current address, outermost first. */
    uint32_t depth;
};

/* Starts a range at `from`, replacing any range with the same start. Adjacent ranges of equal value are merged. */
static void begin_range(struct flattening *f, const struct region_key *from, uint8_t value)
{
    if (f->n > 0 && is_same_key(&f->ranges[f->n - 1].from, from))
        f->n--;
    if (f->n > 0 && f->ranges[f->n - 1].value == value)
        return;
    f->ranges[f->n++] = (struct region_range){*from, value};
}

/* Closes the open subnets that end before `next` starts, or all of them if it is NULL. After each one, the subnet
 * around it applies again. A subnet that reaches the end of the address space stays open. */
static void close_subnets(struct flattening *f, const struct subnet *next)
{
    while (f->depth > 0) {
        struct region_key end;
        if (!end_of(f->open[f->depth - 1], &end))
            return;
        if (next != NULL && is_before(&next->first, &end))
            return;
        f->depth--;
        uint8_t value = 0;
        if (f->depth > 0)
            value = f->open[f->depth - 1]->value;
        begin_range(f, &end, value);
    }
}

/* Converts n subnets into at most 2n + 1 disjoint ranges. Returns the number of ranges. Sorts the subnets in place. */
static uint32_t flatten(struct subnets *s, struct region_range *out)
{
    struct flattening f = {.ranges = out};
    qsort(s->items, s->n, sizeof(s->items[0]), by_address);
    begin_range(&f, &(struct region_key){{0, 0}}, 0);
    for (size_t i = 0; i < s->n; i++) {
        const struct subnet *next = &s->items[i];
        close_subnets(&f, next);
        if (f.depth > 0 && by_address(next, f.open[f.depth - 1]) == 0)
            continue; /* Skip duplicates: a resolver network may be configured twice. */
        f.open[f.depth++] = next;
        begin_range(&f, &next->first, next->value);
    }
    close_subnets(&f, NULL);
    return f.n;
}

/* Replaces the contents of `s` by all regions' subnets of one family, each with its region number as its value. */
static void gather_clients(const struct regions *r, const struct regions_options *o, bool is_v6, struct subnets *s)
{
    s->n = 0;
    for (size_t i = 0; i < o->n; i++)
        for (size_t k = 0; k < o->regions[i].n_subnets; k++)
            if (o->regions[i].subnets[k].is_v6 == is_v6)
                subnets_add(s, &o->regions[i].subnets[k], regions_find(r, o->regions[i].name));
}

/* Replaces the contents of `s` by the trusted resolver networks of one family, each with the value 1. */
static void gather_resolvers(const struct regions_options *o, bool is_v6, struct subnets *s)
{
    s->n = 0;
    for (size_t i = 0; i < o->n_resolvers; i++)
        if (o->resolvers[i].is_v6 == is_v6)
            subnets_add(s, &o->resolvers[i], true);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct region *)a)->name, ((const struct region *)b)->name);
}

/* Fills r->list in name order, which numbers the regions from 1, and resolves the names of the fallback regions and of
 * the local region. Also copies the spillover threshold. */
static void number_regions(const struct regions_options *o, struct regions *r)
{
    r->n = (uint8_t)o->n;
    for (size_t i = 0; i < o->n; i++)
        strcpy(r->list[i].name, o->regions[i].name);
    qsort(r->list, o->n, sizeof(r->list[0]), by_name);
    for (size_t i = 0; i < o->n; i++) {
        struct region *region = &r->list[regions_find(r, o->regions[i].name) - 1];
        for (size_t k = 0; k < o->regions[i].n_fallback; k++)
            region->fallback[region->n_fallback++] = (uint8_t)(regions_find(r, o->regions[i].fallback[k]) - 1);
    }
    if (o->local != NULL)
        r->local = regions_find(r, o->local);
    r->threshold = o->threshold;
}

/* Sets the region of each IPv4 /16, or REGION_MIXED if another range starts inside it. */
static void fill_v4_table(struct regions *r)
{
    const struct region_range *at = &r->ranges[r->clients[0].first];
    const struct region_range *end = at + r->clients[0].n;
    for (uint64_t i = 0; i < REGION_V4_PREFIXES; i++) {
        uint64_t first = i << 48;
        uint64_t last = first | (UINT64_MAX >> 16);
        while (at + 1 < end && at[1].from.at[0] <= first)
            at++;
        bool is_mixed = at + 1 < end && at[1].from.at[0] <= last;
        r->v4[i] = is_mixed ? REGION_MIXED : at->value;
    }
}

struct regions *regions_new(const struct regions_options *o)
{
    size_t n = o->n_resolvers;
    for (size_t i = 0; i < o->n; i++)
        n += o->regions[i].n_subnets;
    size_t n_ranges = 2 * n + 4; /* A start and an end for each subnet, and the first range of each of the four maps. */
    size_t size = sizeof(struct regions) + n_ranges * sizeof(struct region_range);

    struct regions *r = xcalloc(1, size);
    struct subnets s = {.items = xmalloc(n * sizeof(*s.items))};
    r->refs = 1;
    r->size = size;
    number_regions(o, r);

    uint32_t at = 0;
    for (int is_v6 = 0; is_v6 < 2; is_v6++) {
        gather_clients(r, o, is_v6, &s);
        r->clients[is_v6] = (struct region_map){at, flatten(&s, &r->ranges[at])};
        at += r->clients[is_v6].n;
        gather_resolvers(o, is_v6, &s);
        r->resolvers[is_v6] = (struct region_map){at, flatten(&s, &r->ranges[at])};
        at += r->resolvers[is_v6].n;
    }
    free(s.items);

    fill_v4_table(r);
    return r;
}

/* ── lookup ── */

/* Returns the range that contains the address, by binary search. */
static const struct region_range *range_at(const struct regions *r, const struct region_map *m,
                                           const struct region_key *a)
{
    const struct region_range *at = &r->ranges[m->first];
    uint32_t n = m->n;
    while (n > 1) {
        uint32_t half = n / 2;
        if (!is_before(a, &at[half].from))
            at += half;
        n -= half;
    }
    return at;
}

uint8_t regions_search(const struct regions *r, const uint8_t *address, size_t len)
{
    if (len != 4 && len != 16)
        return 0;
    struct region_key a = key_of(address, len == 16);
    return range_at(r, &r->clients[len == 16], &a)->value;
}

/* Returns the number of leading bits that two different addresses share. */
static uint8_t common_prefix_len(const struct region_key *a, const struct region_key *b)
{
    if (a->at[0] != b->at[0])
        return (uint8_t)__builtin_clzll(a->at[0] ^ b->at[0]);
    return (uint8_t)(64 + __builtin_clzll(a->at[1] ^ b->at[1]));
}

static struct region_key previous_address(struct region_key a)
{
    if (a.at[1] == 0)
        a.at[0]--;
    a.at[1]--;
    return a;
}

/* The scope is one bit longer than the longest prefix that the address shares with a neighbouring range. */
uint8_t regions_at_scope(const struct regions *r, const uint8_t *address, size_t len, uint8_t *scope)
{
    const struct region_map *m = &r->clients[len == 16];
    struct region_key a = key_of(address, len == 16);
    const struct region_range *first = &r->ranges[m->first];
    const struct region_range *at = range_at(r, m, &a);
    uint8_t scope_below = 0;
    if (at > first) {
        struct region_key last_below = previous_address(at->from);
        scope_below = (uint8_t)(common_prefix_len(&a, &last_below) + 1);
    }
    uint8_t scope_above = 0;
    if (at + 1 < first + m->n)
        scope_above = (uint8_t)(common_prefix_len(&a, &at[1].from) + 1);
    *scope = MAX(scope_below, scope_above);
    return at->value;
}

bool regions_is_trusted(const struct regions *r, const uint8_t *resolver, size_t len)
{
    if (len != 4 && len != 16)
        return false;
    struct region_key a = key_of(resolver, len == 16);
    return range_at(r, &r->resolvers[len == 16], &a)->value != 0;
}

uint8_t regions_find(const struct regions *r, const char *folded)
{
    const struct region *found = bsearch(folded, r->list, r->n, sizeof(r->list[0]), by_name);
    if (found == NULL)
        return 0;
    return (uint8_t)(found - r->list + 1);
}

const char *regions_name(const struct regions *r, uint8_t number)
{
    return number >= 1 && number <= r->n ? r->list[number - 1].name : NULL;
}

/* An explicit region attribute takes precedence over the region of the instance's address. */
uint8_t regions_of_spec(const struct regions *r, const struct instance_spec *d)
{
    if (r == NULL)
        return 0;
    const char *name = attribute_text(d, ATTRIBUTE_REGION);
    if (name != NULL)
        return regions_find(r, name);
    uint8_t region = 0;
    if (d->has_v4)
        region = regions_at(r, d->v4, sizeof(d->v4));
    if (region == 0 && d->has_v6)
        region = regions_at(r, d->more->v6, sizeof(d->more->v6));
    return region;
}

bool regions_have_same_numbers(const struct regions *a, const struct regions *b)
{
    if (a == NULL || b == NULL)
        return a == b;
    if (a->n != b->n)
        return false;
    for (uint8_t i = 0; i < a->n; i++)
        if (strcmp(a->list[i].name, b->list[i].name) != 0)
            return false;
    return true;
}

void regions_unref(struct regions *r, struct retire_batch *batch)
{
    if (r == NULL)
        return;
    r->refs--;
    if (r->refs == 0)
        retire(batch, &r->retired);
}

bool regions_are_equal(const struct regions *a, const struct regions *b)
{
    if (a == NULL || b == NULL)
        return a == b;
    /* The allocations were zeroed, and have no pointers from `n` on. */
    return a->size == b->size && memcmp(&a->n, &b->n, a->size - offsetof(struct regions, n)) == 0;
}

const struct region_address *regions_address(const struct regions *r, const struct instance_spec *d, uint8_t client)
{
    if (client == 0)
        return NULL;
    const struct spec_extra *extra = spec_extra(d);
    for (size_t i = 0; i < extra->n_addresses; i++)
        if (strcmp(extra->addresses[i].region, r->list[client - 1].name) == 0)
            return &extra->addresses[i];
    return NULL;
}
