#include "api/explain/traffic.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/served.h"

#define MILLION   1000000
#define N_REGIONS (UINT8_MAX + 1) /* The number 0 stands for none. */

struct recipient {
    const struct instance *instance;
    const char *region; /* as a drain names it, or NULL */
    uint8_t region_number;
    bool is_tagged;
    uint16_t priority;
    uint16_t weight; /* 0 unless the service's name has the instance */
};

/* The instances among which some clients choose: those with the lowest priority value. */
struct pool {
    uint16_t priority;
    uint64_t weight;
};

/* ── pools ── */

static void pool_merge(struct pool *pool, struct pool other)
{
    if (other.weight == 0)
        return;
    if (pool->weight == 0 || other.priority < pool->priority)
        *pool = other;
    else if (other.priority == pool->priority)
        pool->weight += other.weight;
}

/* Fills in the pool of each region's clients, and at 0 that of the clients outside all regions. */
static void find_pools(const struct recipient *all, size_t n, struct pool pools[N_REGIONS])
{
    for (const struct recipient *r = all; r < all + n; r++)
        pool_merge(&pools[r->region_number], (struct pool){.priority = r->priority, .weight = r->weight});

    const struct pool without_region = pools[0]; /* These instances are served in every region. */
    for (size_t k = 1; k < N_REGIONS; k++) {
        pool_merge(&pools[0], pools[k]);
        pool_merge(&pools[k], without_region);
    }
}

static uint64_t weight_in(const struct pool *pool, const struct recipient *r)
{
    return r->priority == pool->priority ? r->weight : 0;
}

static uint64_t millionths(const struct pool *pool, uint64_t weight)
{
    return weight > 0 ? (MILLION * weight + pool->weight / 2) / pool->weight : 0;
}

/* ── groups ── */

/* The caller frees the result, which has s->n_registered items. */
static struct recipient *gather(const struct render_context *context, const struct service *s)
{
    struct served_name name = served_name_from(&s->tally, s);
    name.is_hidden = s->is_hidden || publish_is_withheld(context->publisher, s->folded);

    struct recipient *all = xcalloc(s->n_registered + 1, sizeof(*all));
    struct recipient *next = all;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        *next++ = (struct recipient){
            .instance = i,
            .region = instance_region_name(i),
            .region_number = instance_region_number(i),
            .is_tagged = s->share != NULL && override_group_has(s->share, i),
            .priority = instance_priority(i),
            .weight = served_rules[instance_reason(i, name)].is_in_name ? instance_srv_weight(i) : 0,
        };
    }
    return all;
}

/* Sorts by region, with the instances without one last, and then puts the tag first. */
static int compare_groups(const void *a, const void *b)
{
    const struct recipient *x = a, *y = b;
    if ((x->region == NULL) != (y->region == NULL))
        return x->region == NULL ? 1 : -1;
    int by_region = strcmp(cstr_or_empty(x->region), cstr_or_empty(y->region));
    return by_region != 0 ? by_region : y->is_tagged - x->is_tagged;
}

static void write_group(struct writer *w, const struct recipient *first, size_t n, const struct pool pools[N_REGIONS])
{
    uint64_t weight = 0, n_served = 0;
    writer_open_map(w, NULL);
    writer_text(w, "region", first->region);
    writer_bool(w, "tagged", first->is_tagged);

    writer_open_map(w, "instances");
    for (const struct recipient *r = first; r < first + n; r++) {
        const struct pool *own = &pools[r->region_number];
        writer_key(w, r->instance->spec->id);
        writer_number(w, NULL, millionths(own, weight_in(own, r)));
        weight += weight_in(&pools[0], r);
        n_served += r->weight > 0;
    }
    writer_close_map(w);

    writer_number(w, "registered", n);
    writer_number(w, "served", n_served);
    writer_number(w, "share_ppm", millionths(&pools[0], weight));
    writer_close_map(w);
}

static void write_groups(struct writer *w, const struct render_context *context, const struct service *s)
{
    struct pool pools[N_REGIONS] = {0};
    struct recipient *all = gather(context, s);
    size_t n = s->n_registered;
    find_pools(all, n, pools);

    qsort(all, n, sizeof(*all), compare_groups);
    for (size_t start = 0, end = 0; start < n; start = end) {
        while (end < n && compare_groups(&all[start], &all[end]) == 0)
            end++;
        write_group(w, all + start, end - start, pools);
    }
    free(all);
}

void traffic_write_groups(struct writer *w, const char *key, const struct render_context *context,
                          const struct service *s)
{
    writer_open_array(w, key);
    if (s != NULL)
        write_groups(w, context, s);
    writer_close_array(w);
}
