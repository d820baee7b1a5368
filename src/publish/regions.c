/* Regional answers. If the answer depends on the client, a name's main template links to one variant for each region
 * whose clients query it:
 *
 *     template ──► by client region ──► template with the local instances
 *                                  └──► during spillover: at random ──► templates of the local and other regions
 *
 * A response contains the instances of a single region, because clients do not reliably use the first record, and a
 * mixture would always send some of them to a remote region. The region is chosen per query, by the shares from
 * answer/db/spillover.h. An instance without a region appears in every variant, and its weight is divided equally among
 * the regions.
 *
 * Variants are built and retired with their main template; only the rotation state is carried over. All clients sent to
 * a region share its template, so an instance is stored once more rather than once per client region. Client regions
 * for which an instance has a special address (ADDR) get their own templates. Variants are built lazily: the first
 * query from a region waits for a flush, like any cache miss. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

/* ── regions and addresses of instances ── */

/* An explicit region attribute takes precedence over the region of the instance's address. */
uint8_t pub_region_of(const struct regions *r, const struct instance_spec *d)
{
    const char *name = attribute_text(d, ATTRIBUTE_REGION);
    if (name != NULL)
        return regions_find(r, name);
    uint8_t region = d->has_v4 ? regions_at(r, d->v4, sizeof(d->v4)) : 0;
    return region == 0 && d->has_v6 ? regions_at(r, d->more->v6, sizeof(d->more->v6)) : region;
}

/* Returns the region to assign to an instance by default, or NULL if it already has one or this server has none. */
static const char *default_region(const struct publisher *p, const char *service, const struct instance_spec *d)
{
    if (p->regions == NULL || p->regions->local == 0 || attribute_text(d, ATTRIBUTE_REGION) != NULL ||
        pub_region_of(p->regions, d) != 0)
        return NULL;
    const struct service *s = registry_service(p->registry, service);
    const struct instance *i = s != NULL ? registry_instance(s, d->id) : NULL;
    const char *before = i != NULL ? attribute_text(i->desc, ATTRIBUTE_REGION) : NULL;
    return before != NULL ? before : p->regions->list[p->regions->local - 1].name;
}

int publish_spec_new(const struct publisher *p, const char *service, struct spec_input *in,
                     const struct spec_limits *limits, struct instance_spec **out, struct err *e)
{
    bool must_place = p->nodes != NULL && in->node == NULL;
    in->node = in->node != NULL && in->node[0] != '\0' ? in->node : NULL;
    int rc = spec_new(in, limits, out, e);
    bool is_placed = rc == 0 && must_place && pub_place(p, service, *out, in);
    const char *region = rc == 0 ? default_region(p, service, *out) : NULL;
    if (region == NULL && !is_placed)
        return rc;
    spec_unref(*out);
    in->region = region != NULL ? region : in->region;
    return spec_new(in, limits, out, e);
}

const char *publish_region_of(const struct publisher *p, const struct instance *i)
{
    uint8_t region = p->regions != NULL ? pub_region_of(p->regions, i->desc) : 0;
    return region != 0 ? p->regions->list[region - 1].name : NULL;
}

/* Returns the region's bit in a region mask, or 0 for region 0 (no region). */
static uint64_t bit_of(uint8_t region)
{
    return region != 0 ? UINT64_C(1) << (region - 1) : 0;
}

void pub_regions_find(const struct publisher *p, const struct pub_name *n, struct pub_members *m)
{
    m->is_regional = false;
    m->instance_regions = m->address_regions = 0;
    for (size_t i = 0; p->regions != NULL && i < m->n; i++) {
        const struct instance_spec *d = m->items[i].instance->desc;
        const struct spec_extra *r = spec_extra(d);
        uint8_t region = n->owner == NULL ? pub_region_of(p->regions, d) : 0;
        m->items[i].region = region;
        m->is_regional |= region != 0 || r->n_addresses > 0;
        m->instance_regions |= region != 0 ? bit_of(region) : UINT64_MAX;
        for (size_t k = 0; k < r->n_addresses; k++)
            m->address_regions |= bit_of(regions_find(p->regions, r->addresses[k].region));
    }
}

const struct region_address *pub_region_address(const struct publisher *p, const struct instance_spec *d,
                                                uint8_t client)
{
    const char *name = client != 0 ? p->regions->list[client - 1].name : NULL;
    const struct spec_extra *r = spec_extra(d);
    for (size_t i = 0; name != NULL && i < r->n_addresses; i++)
        if (strcmp(r->addresses[i].region, name) == 0)
            return &r->addresses[i];
    return NULL;
}

const struct host_addresses *pub_addresses(const struct publisher *p, const struct pub_member *m,
                                           struct host_addresses *scratch)
{
    const struct instance_spec *d = m->instance->desc;
    const struct region_address *a = pub_region_address(p, d, p->view.client);
    if (a == NULL && d->has_host)
        return registry_addresses(p->registry, m->instance);
    scratch->n_v4 = a != NULL ? a->has_v4 : d->has_v4;
    scratch->n_v6 = a != NULL ? a->has_v6 : d->has_v6;
    if (scratch->n_v4 > 0)
        memcpy(scratch->v4[0], a != NULL ? a->v4 : d->v4, sizeof(scratch->v4[0]));
    if (scratch->n_v6 > 0)
        memcpy(scratch->v6[0], a != NULL ? a->v6 : d->more->v6, sizeof(scratch->v6[0]));
    return scratch;
}

/* ── spillover planning ── */

/* Weights are multiplied by the number of regions, so that an instance without a region can be divided equally. */
static void add_weight(struct spillover_region *regions, size_t n, uint8_t region, uint64_t weight, bool is_served)
{
    for (size_t k = region != 0 ? region - 1U : 0; k < (region != 0 ? region : n); k++) {
        regions[k].expected += region != 0 ? weight * n : weight;
        regions[k].healthy += !is_served ? 0 : region != 0 ? weight * n : weight;
    }
}

/* Failed and drained instances count towards the expected weight, because their clients still send queries.
 * Overrides are ignored: they shift traffic within a region and do not change its capacity. */
bool pub_regions_weigh(const struct publisher *p, struct pub_name *n, struct spillover_region *regions)
{
    bool is_regional = false;
    struct list *at = NULL;
    memset(regions, 0, p->regions->n * sizeof(regions[0]));
    for (const struct instance *i; (i = pub_next(n, &at)) != NULL;) {
        uint8_t region = pub_region_of(p->regions, i->desc);
        is_regional |= region != 0;
        if (instance_is_healthy(i) || i->has_passed)
            add_weight(regions, p->regions->n, region, i->desc->weight, instance_is_healthy(i));
    }
    return is_regional;
}

void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spillover_region *regions,
                       uint8_t *shares)
{
    for (size_t k = 0; k < p->regions->n; k++) {
        regions[k].fallback = p->regions->list[k].fallback;
        regions[k].n_fallback = p->regions->list[k].n_fallback;
        if (n->baselines != NULL)
            regions[k].expected = spillover_expected(&n->baselines[k], &regions[k]);
    }
    spillover_plan(regions, p->regions->n, p->regions->threshold, shares);
}

void pub_regions_plan(struct publisher *p, struct pub_name *n)
{
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    if (!p->members.is_regional)
        n->cache->regions = 0;
    if ((n->cache->regions == 0 && n->cache->spillover == 0) || n->owner != NULL)
        return;
    (void)pub_regions_weigh(p, n, regions);
    if (n->baselines == NULL)
        /* If this allocation fails, the plan is computed without baselines. */
        n->baselines = calloc(p->regions->n, sizeof(*n->baselines));
    for (size_t k = 0; k < p->regions->n && n->baselines != NULL; k++)
        spillover_observe(&n->baselines[k], regions[k].expected, p->now_ms);
    pub_regions_share(p, n, regions, p->shares);
    if (n->kind == PUB_SERVICE)
        pub_spillover_update(p, n, regions);
}

uint8_t pub_regions_pick(struct publisher *p, struct pub_name *n, uint8_t client)
{
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    uint8_t to = 0;
    (void)pub_regions_weigh(p, n, regions);
    pub_regions_share(p, n, regions, p->shares);
    const uint8_t *shares = &p->shares[(size_t)(client - 1) * p->regions->n];
    for (uint64_t slot = rng_u64(&p->db->rotation.rng) % SPILLOVER_SLOTS; slot >= shares[to]; to++)
        slot -= shares[to];
    return (uint8_t)(to + 1);
}

/* ── baseline weights ── */

bool pub_is_below_baseline(const struct publisher *p, const struct pub_name *n)
{
    bool is_less = false;
    for (size_t k = 0; n->baselines != NULL && k < p->regions->n; k++)
        is_less |= n->baselines[k].present < n->baselines[k].normal;
    return is_less;
}

static void lower_baseline(const struct publisher *p, struct pub_name *n, const struct effect *x)
{
    const struct instance_spec *d = x->u.change.old_desc;
    uint8_t region = pub_region_of(p->regions, d);
    if (n->baselines != NULL && region != 0)
        spillover_remove(&n->baselines[region - 1], (uint64_t)d->weight * p->regions->n);
}

void pub_regions_effect(struct publisher *p, struct pub_service *s, const struct effect *x)
{
    if (p->regions == NULL || x->u.change.kind != CHANGE_DEREGISTERED || x->u.change.old_desc == NULL)
        return;
    const struct pub_instance *i = x->u.change.instance->publish;
    lower_baseline(p, s->self, x);
    for (size_t k = 0; i != NULL && k < i->n; k++)
        lower_baseline(p, i->links[k].name, x);
}

static void clear_baselines(struct pub_name *n)
{
    free(n->baselines);
    n->baselines = NULL;
}

void pub_regions_reset(struct publisher *p)
{
    LIST_FOR_EACH (struct pub_cache_entry, entry, &p->cached, link) {
        pub_spillover_reset(p, entry);
        entry->regions = 0;
    }
    MAP_FOR_EACH (struct pub_service, s, &p->services, node) {
        clear_baselines(s->self);
        LIST_FOR_EACH (struct pub_name, name, &s->names, link)
            clear_baselines(name);
    }
}

/* ── building regional templates ── */

static struct response_template *next_variant(const struct response_template *t)
{
    return (struct response_template *)t->retired.next;
}

/* State for building the regional variants of one name in one domain. */
struct variant_builder {
    struct publisher *p;
    struct pub_name *n;
    const struct dns_name *apex;
    struct response_template *root; /* The main template, which heads the list of its variants. */
    /* Templates by target region, shared by all client regions that use the instances' default addresses. */
    struct response_template *targets[SPILLOVER_REGIONS_MAX + 1];
};

/* Builds a template from p->source and adds it to the main template's list of variants. */
static int add_variant(struct variant_builder *b, struct response_template **out)
{
    int rc = template_new(&b->p->source, out);
    if (rc != 0)
        return rc;
    (*out)->retired.next = b->root->retired.next;
    b->root->retired.next = &(*out)->retired;
    return 0;
}

/* Finds or builds the template with the instances of region `target` (0 for all) for clients in region `client`. */
static int get_variant(struct variant_builder *b, uint8_t client, uint8_t target, struct response_template **out)
{
    struct publisher *p = b->p;
    bool is_shared = (p->members.address_regions >> (client - 1) & 1) == 0;
    *out = is_shared ? b->targets[target] : NULL;
    if (*out != NULL)
        return 0;
    p->view = (struct pub_view){.client = is_shared ? 0 : client, .target = target};
    pub_source_fill(p, b->n, b->apex);
    p->view = (struct pub_view){0};
    int rc = add_variant(b, out);
    if (is_shared)
        b->targets[target] = *out;
    return rc;
}

struct target_region {
    uint8_t region;   /* Region whose instances are served, or 0 for all regions. */
    uint8_t slot_end; /* Exclusive upper bound of the spillover slots that select this region. */
};

/* Lists the regions that serve clients in region `client`, local region first. Returns their number. */
static uint8_t choose_targets(const struct publisher *p, const struct pub_name *n, uint8_t client,
                              struct target_region targets[SPILLOVER_REGIONS_MAX])
{
    const uint8_t *shares = &p->shares[(size_t)(client - 1) * p->regions->n];
    uint8_t n_targets = 0, end = 0;
    for (uint8_t k = 0; n->owner == NULL && k < p->regions->n; k++) {
        uint8_t i = (uint8_t)((client - 1 + k) % p->regions->n);
        end = (uint8_t)(end + shares[i]);
        if (shares[i] > 0 && (p->members.instance_regions >> i & 1) != 0)
            targets[n_targets++] = (struct target_region){(uint8_t)(i + 1), end};
    }
    if (n_targets == 0)
        targets[n_targets++] = (struct target_region){0};
    targets[n_targets - 1].slot_end = SPILLOVER_SLOTS;
    return n_targets;
}

static int build_region(struct variant_builder *b, uint8_t client, struct template_variant *out)
{
    struct target_region targets[SPILLOVER_REGIONS_MAX];
    uint8_t n_targets = choose_targets(b->p, b->n, client, targets);
    if (n_targets == 1)
        return get_variant(b, client, targets[0].region, &out->tmpl);
    out->is_spillover = true;
    template_source_reset(&b->p->source);
    b->p->source.n_variants = n_targets;
    int rc = add_variant(b, &out->tmpl);
    for (uint8_t k = 0; rc == 0 && k < n_targets; k++) {
        struct template_variant *variant = &template_variants(out->tmpl)[k];
        variant->slot_end = targets[k].slot_end;
        rc = get_variant(b, client, targets[k].region, &variant->tmpl);
    }
    return rc;
}

/* Returns the template's rotation id for a client region, or 0 if it has none. The template may be NULL. */
static uint32_t rotation_of(const struct response_template *t, uint8_t region)
{
    return t != NULL && region < t->n_variants ? template_variants(t)[region].rotation : 0;
}

int pub_regions_build(struct publisher *p, struct pub_name *n, const struct dns_name *apex,
                      const struct response_template *before, struct response_template *t)
{
    struct variant_builder builder = {.p = p, .n = n, .apex = apex, .root = t, .targets = {t}};
    int rc = 0;
    for (uint8_t region = 1; rc == 0 && region < t->n_variants; region++) {
        struct template_variant *variant = &template_variants(t)[region];
        if ((n->cache->regions >> (region - 1) & 1) == 0)
            continue;
        variant->rotation = rotation_of(before, region);
        if (variant->rotation == 0)
            rc = rotation_acquire(p->db, &variant->rotation);
        if (rc == 0)
            rc = build_region(&builder, region, variant);
    }
    return rc;
}

/* ── operations on a template and its variants ── */

void pub_template_retire(struct publisher *p, struct response_template *t, const struct response_template *live)
{
    for (uint8_t region = 1; region < t->n_variants; region++)
        if (rotation_of(t, region) != rotation_of(live, region))
            rotation_release(p->db, rotation_of(t, region));
    for (struct response_template *next; t != NULL; t = next) {
        next = next_variant(t);
        retire(&p->db->batch, &t->retired);
    }
}

void pub_template_set_expiry(struct response_template *t, uint64_t expiry_ms)
{
    for (; t != NULL; t = next_variant(t))
        atomic_store_explicit(&t->expiry_ms, expiry_ms, memory_order_relaxed);
}

bool pub_template_is_used(const struct response_template *t, uint64_t *regions)
{
    bool is_used = atomic_load_explicit(&t->is_used, memory_order_relaxed);
    for (uint8_t region = 1; region < t->n_variants; region++) {
        if (!atomic_load_explicit(&template_variants(t)[region].is_used, memory_order_relaxed))
            continue;
        is_used = true;
        *regions |= UINT64_C(1) << (region - 1);
    }
    return is_used;
}

void pub_template_set_used(struct response_template *t, bool is_used, uint64_t regions)
{
    atomic_store_explicit(&t->is_used, is_used, memory_order_relaxed);
    for (uint8_t region = 1; region < t->n_variants; region++)
        atomic_store_explicit(&template_variants(t)[region].is_used, (regions >> (region - 1) & 1) != 0,
                              memory_order_relaxed);
}
