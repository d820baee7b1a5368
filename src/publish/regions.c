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
uint8_t pub_region_of(const struct regions *r, const struct description *d)
{
    const char *name = attribute_text(d, ATTRIBUTE_REGION);
    if (name != NULL)
        return regions_named(r, name);
    uint8_t region = d->has_v4 ? regions_at(r, d->v4, sizeof(d->v4)) : 0;
    return region == 0 && d->has_v6 ? regions_at(r, d->more->v6, sizeof(d->more->v6)) : region;
}

/* Returns the region to assign to an instance by default, or NULL if it already has one or this server has none. */
static const char *assumed_region(const struct publisher *p, const char *service, const struct description *d)
{
    if (p->regions == NULL || p->regions->own == 0 || attribute_text(d, ATTRIBUTE_REGION) != NULL ||
        pub_region_of(p->regions, d) != 0)
        return NULL;
    const struct service *s = registry_service(p->registry, service);
    const struct instance *i = s != NULL ? registry_instance(s, d->id) : NULL;
    const char *before = i != NULL ? attribute_text(i->desc, ATTRIBUTE_REGION) : NULL;
    return before != NULL ? before : p->regions->list[p->regions->own - 1].name;
}

int publish_describe(const struct publisher *p, const char *service, struct description_input *in,
                     const struct description_limits *limits, struct description **out, struct err *e)
{
    int rc = description_new(in, limits, out, e);
    const char *region = rc == 0 ? assumed_region(p, service, *out) : NULL;
    if (region == NULL)
        return rc;
    description_unref(*out);
    in->region = region;
    return description_new(in, limits, out, e);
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
    m->homes = m->reached = 0;
    for (size_t i = 0; p->regions != NULL && i < m->n; i++) {
        const struct description *d = m->items[i].instance->desc;
        const struct description_extra *r = description_extra(d);
        uint8_t region = n->owner == NULL ? pub_region_of(p->regions, d) : 0;
        m->items[i].region = region;
        m->is_regional |= region != 0 || r->n_addresses > 0;
        m->homes |= region != 0 ? bit_of(region) : UINT64_MAX;
        for (size_t k = 0; k < r->n_addresses; k++)
            m->reached |= bit_of(regions_named(p->regions, r->addresses[k].region));
    }
}

const struct region_address *pub_region_address(const struct publisher *p, const struct description *d, uint8_t client)
{
    const char *name = client != 0 ? p->regions->list[client - 1].name : NULL;
    const struct description_extra *r = description_extra(d);
    for (size_t i = 0; name != NULL && i < r->n_addresses; i++)
        if (strcmp(r->addresses[i].region, name) == 0)
            return &r->addresses[i];
    return NULL;
}

const struct host_addresses *pub_reach(const struct publisher *p, const struct pub_member *m,
                                       struct host_addresses *own)
{
    const struct description *d = m->instance->desc;
    const struct region_address *a = pub_region_address(p, d, p->view.client);
    if (a == NULL && d->has_host)
        return registry_addresses(p->registry, m->instance);
    own->n_v4 = a != NULL ? a->has_v4 : d->has_v4;
    own->n_v6 = a != NULL ? a->has_v6 : d->has_v6;
    if (own->n_v4 > 0)
        memcpy(own->v4[0], a != NULL ? a->v4 : d->v4, sizeof(own->v4[0]));
    if (own->n_v6 > 0)
        memcpy(own->v6[0], a != NULL ? a->v6 : d->more->v6, sizeof(own->v6[0]));
    return own;
}

/* ── spillover planning ── */

/* Weights are multiplied by the number of regions, so that an instance without a region can be divided equally. */
static void add_weight(struct spill_region *regions, size_t n, uint8_t in, uint64_t weight, bool is_served)
{
    for (size_t k = in != 0 ? in - 1U : 0; k < (in != 0 ? in : n); k++) {
        regions[k].expected += in != 0 ? weight * n : weight;
        regions[k].healthy += !is_served ? 0 : in != 0 ? weight * n : weight;
    }
}

/* Failed and drained instances count towards the expected weight, because their clients still send queries. */
bool pub_regions_weigh(const struct publisher *p, struct pub_name *n, struct spill_region *regions)
{
    bool is_regional = false;
    struct list *at = NULL;
    memset(regions, 0, p->regions->n * sizeof(regions[0]));
    for (const struct instance *i; (i = pub_next(n, &at)) != NULL;) {
        uint8_t region = pub_region_of(p->regions, i->desc);
        is_regional |= region != 0;
        if (instance_passes(i) || i->has_passed)
            add_weight(regions, p->regions->n, region, i->desc->weight, instance_passes(i));
    }
    return is_regional;
}

void pub_regions_share(const struct publisher *p, const struct pub_name *n, struct spill_region *regions,
                       uint8_t *shares)
{
    for (size_t k = 0; k < p->regions->n; k++) {
        regions[k].near = p->regions->list[k].near;
        regions[k].n_near = p->regions->list[k].n_near;
        if (n->normal != NULL)
            regions[k].expected = spill_expected(&n->normal[k], &regions[k]);
    }
    spill_plan(regions, p->regions->n, p->regions->threshold, shares);
}

void pub_regions_plan(struct publisher *p, struct pub_name *n)
{
    struct spill_region regions[SPILL_REGIONS_MAX];
    if (!p->members.is_regional)
        n->hot->regions = 0;
    if ((n->hot->regions == 0 && n->hot->spilling == 0) || n->owner != NULL)
        return;
    (void)pub_regions_weigh(p, n, regions);
    if (n->normal == NULL)
        /* If this allocation fails, the plan is computed without baselines. */
        n->normal = calloc(p->regions->n, sizeof(*n->normal));
    for (size_t k = 0; k < p->regions->n && n->normal != NULL; k++)
        spill_saw(&n->normal[k], regions[k].expected, p->now_ms);
    pub_regions_share(p, n, regions, p->shares);
    if (n->kind == PUB_SERVICE)
        pub_spilling_note(p, n, regions);
}

uint8_t pub_regions_draw(struct publisher *p, struct pub_name *n, uint8_t client)
{
    struct spill_region regions[SPILL_REGIONS_MAX];
    uint8_t to = 0;
    (void)pub_regions_weigh(p, n, regions);
    pub_regions_share(p, n, regions, p->shares);
    const uint8_t *shares = &p->shares[(size_t)(client - 1) * p->regions->n];
    for (uint64_t lot = rng_u64(&p->answers->rotation.rng) % SPILL_WHOLE; lot >= shares[to]; to++)
        lot -= shares[to];
    return (uint8_t)(to + 1);
}

/* ── baseline weights ── */

bool pub_regions_miss(const struct publisher *p, const struct pub_name *n)
{
    bool is_less = false;
    for (size_t k = 0; n->normal != NULL && k < p->regions->n; k++)
        is_less |= n->normal[k].present < n->normal[k].normal;
    return is_less;
}

static void take(const struct publisher *p, struct pub_name *n, const struct description *d)
{
    uint8_t region = pub_region_of(p->regions, d);
    if (n->normal != NULL && region != 0)
        spill_taken(&n->normal[region - 1], (uint64_t)d->weight * p->regions->n);
}

void pub_regions_effect(struct publisher *p, struct pub_service *s, const struct effect *x)
{
    if (p->regions == NULL || x->u.change.kind != CHANGE_DEREGISTERED || x->u.change.old_desc == NULL)
        return;
    const struct pub_instance *i = x->u.change.instance->publish;
    take(p, s->self, x->u.change.old_desc);
    for (size_t k = 0; i != NULL && k < i->n; k++)
        take(p, i->carried[k].name, x->u.change.old_desc);
}

static void forget(struct pub_name *n)
{
    free(n->normal);
    n->normal = NULL;
}

void pub_regions_forget(struct publisher *p)
{
    LIST_FOR_EACH (struct pub_hot, hot, &p->hot, link) {
        pub_spilling_forget(p, hot);
        hot->regions = 0;
    }
    MAP_FOR_EACH (struct pub_service, s, &p->services, node) {
        forget(s->self);
        LIST_FOR_EACH (struct pub_name, name, &s->names, link)
            forget(name);
    }
}

/* ── building regional templates ── */

static struct answer_body *next_of(const struct answer_body *b)
{
    return (struct answer_body *)b->retired.next;
}

/* State for building the regional variants of one name in one domain. */
struct building {
    struct publisher *p;
    struct pub_name *n;
    const struct dns_name *apex;
    struct answer_body *first; /* The main template, which heads the list of its variants. */
    /* Templates by target region, shared by all client regions that use the instances' default addresses. */
    struct answer_body *homes[SPILL_REGIONS_MAX + 1];
};

/* Builds a template from p->source and adds it to the main template's list of variants. */
static int add_body(struct building *b, struct answer_body **out)
{
    int rc = body_new(&b->p->source, out);
    if (rc != 0)
        return rc;
    (*out)->retired.next = b->first->retired.next;
    b->first->retired.next = &(*out)->retired;
    return 0;
}

/* Finds or builds the template with the instances of region `target` (0 for all) for clients in region `client`. */
static int get_home(struct building *b, uint8_t client, uint8_t home, struct answer_body **out)
{
    struct publisher *p = b->p;
    bool is_shared = (p->members.reached >> (client - 1) & 1) == 0;
    *out = is_shared ? b->homes[home] : NULL;
    if (*out != NULL)
        return 0;
    p->view = (struct pub_view){.client = is_shared ? 0 : client, .home = home};
    pub_source_fill(p, b->n, b->apex);
    p->view = (struct pub_view){0};
    int rc = add_body(b, out);
    if (is_shared)
        b->homes[home] = *out;
    return rc;
}

struct home {
    uint8_t region; /* Region whose instances are served, or 0 for all regions. */
    uint8_t until;  /* Exclusive upper bound of the spillover slots that select this region. */
};

/* Lists the regions that serve clients in region `client`, local region first. Returns their number. */
static uint8_t choose_homes(const struct publisher *p, const struct pub_name *n, uint8_t client,
                            struct home homes[SPILL_REGIONS_MAX])
{
    const uint8_t *shares = &p->shares[(size_t)(client - 1) * p->regions->n];
    uint8_t n_homes = 0, end = 0;
    for (uint8_t k = 0; n->owner == NULL && k < p->regions->n; k++) {
        uint8_t i = (uint8_t)((client - 1 + k) % p->regions->n);
        end = (uint8_t)(end + shares[i]);
        if (shares[i] > 0 && (p->members.homes >> i & 1) != 0)
            homes[n_homes++] = (struct home){(uint8_t)(i + 1), end};
    }
    if (n_homes == 0)
        homes[n_homes++] = (struct home){0};
    homes[n_homes - 1].until = SPILL_WHOLE;
    return n_homes;
}

static int build_region(struct building *b, uint8_t client, struct body_other *out)
{
    struct home homes[SPILL_REGIONS_MAX];
    uint8_t n_homes = choose_homes(b->p, b->n, client, homes);
    if (n_homes == 1)
        return get_home(b, client, homes[0].region, &out->body);
    out->is_spread = true;
    body_source_reset(&b->p->source);
    b->p->source.n_others = n_homes;
    int rc = add_body(b, &out->body);
    for (uint8_t k = 0; rc == 0 && k < n_homes; k++) {
        struct body_other *other = &body_others(out->body)[k];
        other->until = homes[k].until;
        rc = get_home(b, client, homes[k].region, &other->body);
    }
    return rc;
}

/* Returns the template's rotation id for a client region, or 0 if it has none. The template may be NULL. */
static uint32_t rotation_of(const struct answer_body *b, uint8_t region)
{
    return b != NULL && region < b->n_others ? body_others(b)[region].rotation : 0;
}

int pub_regions_build(struct publisher *p, struct pub_name *n, const struct dns_name *apex,
                      const struct answer_body *before, struct answer_body *b)
{
    struct building building = {.p = p, .n = n, .apex = apex, .first = b, .homes = {b}};
    int rc = 0;
    for (uint8_t region = 1; rc == 0 && region < b->n_others; region++) {
        struct body_other *other = &body_others(b)[region];
        if ((n->hot->regions >> (region - 1) & 1) == 0)
            continue;
        other->rotation = rotation_of(before, region);
        if (other->rotation == 0)
            rc = rotation_acquire(p->answers, &other->rotation);
        if (rc == 0)
            rc = build_region(&building, region, other);
    }
    return rc;
}

/* ── operations on a template and its variants ── */

void pub_body_retire(struct publisher *p, struct answer_body *b, const struct answer_body *kept)
{
    for (uint8_t region = 1; region < b->n_others; region++)
        if (rotation_of(b, region) != rotation_of(kept, region))
            rotation_release(p->answers, rotation_of(b, region));
    for (struct answer_body *next; b != NULL; b = next) {
        next = next_of(b);
        retire(&p->answers->batch, &b->retired);
    }
}

void pub_body_set_lapse(struct answer_body *b, uint64_t lapse_ms)
{
    for (; b != NULL; b = next_of(b))
        atomic_store_explicit(&b->lapse_ms, lapse_ms, memory_order_relaxed);
}

bool pub_body_is_used(const struct answer_body *b, uint64_t *regions)
{
    bool is_used = atomic_load_explicit(&b->is_used, memory_order_relaxed);
    for (uint8_t region = 1; region < b->n_others; region++) {
        if (!atomic_load_explicit(&body_others(b)[region].is_used, memory_order_relaxed))
            continue;
        is_used = true;
        *regions |= UINT64_C(1) << (region - 1);
    }
    return is_used;
}

void pub_body_set_used(struct answer_body *b, bool is_used, uint64_t regions)
{
    atomic_store_explicit(&b->is_used, is_used, memory_order_relaxed);
    for (uint8_t region = 1; region < b->n_others; region++)
        atomic_store_explicit(&body_others(b)[region].is_used, (regions >> (region - 1) & 1) != 0,
                              memory_order_relaxed);
}
