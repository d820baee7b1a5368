/* Lazy building and eviction of response templates. A name becomes cached when a worker requests it, and is built by
 * the flush of the same event loop iteration. It is evicted when it has not been queried for EVICT_MS.
 *
 * Each iteration handles build requests up to a cost budget, so that a flood of cache misses cannot starve the
 * registry. The other requests stay queued, and workers drop queries when the queues are full. Eviction is limited by
 * count.
 *
 * If memory runs out, the request stays queued or the name stays dirty, and the flush is retried. A request for a
 * nonexistent name needs no action: the worker finds that out when it repeats the lookup. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#define COOL_MS    60000 /* Idle time, on the lease clock, after which a cached name is evicted. */
#define COOL_TURN  512   /* Maximum number of names checked for eviction per event loop iteration. */
#define WANTS_COST 16384 /* Names plus instances to build per iteration; the last request may exceed it. */
#define DEPTH_MAX  3     /* Maximum number of labels that a service's names have below the domain. */

/* ── build requests ── */

struct labels {
    char text[DEPTH_MAX][DNS_LABEL_MAX + 1]; /* Lower case, with '-' for any '_' but a leading one. */
    size_t n;
};

/* Splits the part of a name below its domain into labels. Returns false if it cannot belong to a service. */
static bool split(struct labels *l, const struct dns_name *name, size_t apex_len)
{
    l->n = 0;
    for (const uint8_t *at = name->wire, *end = name->wire + name->len - apex_len; at < end; at += 1 + *at) {
        if (l->n == DEPTH_MAX || memchr(at + 1, 0, *at) != NULL)
            return false;
        char *text = l->text[l->n++];
        memcpy(text, at + 1, *at);
        text[*at] = '\0';
        label_fold(text + 1, text + 1);
    }
    return l->n > 0;
}

static struct pub_service *service_of(const struct publisher *p, const char *folded)
{
    struct service *s = registry_service(p->registry, folded);
    return s != NULL ? s->publish : NULL;
}

/* Finds a service's tag or instance name. Instance names are created here, on demand. */
static int label_wanted(struct publisher *p, const char *service, const char *label, struct pub_name **out)
{
    struct pub_service *s = service_of(p, service);
    *out = s != NULL ? pub_name_find(p, s, PUB_LABEL, label, false) : NULL;
    if (s == NULL || *out != NULL || registry_instance(s->service, label) == NULL)
        return 0;
    *out = pub_name_get(p, s, PUB_LABEL, label, false);
    return *out != NULL ? 0 : ERR_NOMEM;
}

/* Maps labels in one of the forms of plan_nodes (service.c) to their name. `*out` is NULL if there is none. */
static int name_wanted(struct publisher *p, const struct labels *l, struct pub_name **out)
{
    const char *first = l->text[0], *second = l->n > 1 ? l->text[1] : "", *service = first;
    bool is_alias = first[0] == '_' && second[0] == '_';
    bool is_protocol = strcmp(second, "_tcp") == 0 || strcmp(second, "_udp") == 0;
    *out = NULL;
    if (l->n == 3) {
        struct pub_service *s = is_alias && is_protocol ? service_of(p, l->text[2]) : NULL;
        if (s != NULL)
            *out = pub_name_find(p, s, PUB_PORT, first + 1, strcmp(second, "_udp") == 0);
        return 0;
    }
    if (l->n == 2 && !is_alias)
        return label_wanted(p, second, first, out);
    if (l->n == 2 && !is_protocol)
        return label_wanted(p, first + 1, second + 1, out);
    struct pub_service *s = service_of(p, l->n == 2 ? service + 1 : service);
    *out = s != NULL ? s->self : NULL;
    return 0;
}

static uint64_t cost_of(const struct pub_name *n)
{
    const struct service *s = n->service->service;
    return n->owner != NULL || s == NULL ? 1 : 1 + (uint64_t)s->n_registered;
}

/* Finds the pub_name of a DNS name. `*out` is NULL if the name does not belong to a local service. */
static int find_wanted(struct publisher *p, const struct world *w, const struct dns_name *name, struct pub_name **out)
{
    const struct world_domain *d = world_domain_of(w, name->wire, name->len);
    struct labels l;
    *out = NULL;
    return d != NULL && split(&l, name, d->apex.len) ? name_wanted(p, &l, out) : 0;
}

static void hot_again(struct publisher *p, struct pub_hot *hot)
{
    hot->since_ms = p->now_ms;
    list_remove(&hot->link);
    list_push(&p->hot, &hot->link);
}

/* Schedules the requested name for building and adds to `*cost`. On ERR_NOMEM the request must stay queued. */
static int want_one(struct publisher *p, const struct world *w, const struct want *want, uint64_t *cost)
{
    const struct dns_name *name = &want->name;
    uint64_t region = want->region != 0 ? UINT64_C(1) << (want->region - 1) : 0;
    const struct instance *at_address[REVERSE_MAX];
    uint64_t visits = p->visits;
    bool is_reverse = pub_reverse_members(p, name, at_address) > 0;
    struct pub_name *n;
    *cost += 1 + p->visits - visits;
    if (is_reverse)
        return pub_reverse_want(p, name);
    int rc = find_wanted(p, w, name, &n);
    if (rc != 0 || n == NULL || (n->hot != NULL && (n->hot->regions & region) == region))
        return rc;
    *cost += cost_of(n);
    if (n->hot == NULL) {
        rc = pub_name_warm(p, n);
    } else {
        hot_again(p, n->hot); /* Otherwise this flush could evict the name before the query is retried. */
        pub_name_mark(p, n);
    }
    if (rc == 0)
        n->hot->regions |= region;
    return rc;
}

bool pub_has_wants(const struct publisher *p)
{
    bool has_wants = false;
    for (unsigned i = 0; i < p->answers->n_readers && !has_wants; i++)
        has_wants = want_next(&p->answers->readers[i]->wants) != NULL;
    return has_wants;
}

int pub_wants_take(struct publisher *p, const struct world *w)
{
    struct answers *a = p->answers;
    uint64_t cost = 0;
    unsigned idle = 0;
    int rc = 0;
    for (unsigned i = 0; idle < a->n_readers && cost < WANTS_COST && rc == 0; i = (i + 1) % a->n_readers) {
        const struct want *want = want_next(&a->readers[i]->wants);
        idle = want == NULL ? idle + 1 : 0;
        if (want == NULL)
            continue;
        rc = want_one(p, w, want, &cost);
        if (rc != 0)
            continue;
        want_take(&a->readers[i]->wants);
        p->counts.wants++;
    }
    p->has_wants = idle < a->n_readers;
    return rc;
}

/* ── caching and eviction ── */

int pub_name_warm(struct publisher *p, struct pub_name *n)
{
    pub_name_mark(p, n); /* Mark first, so that the flush frees an unused instance name if calloc fails. */
    n->hot = calloc(1, sizeof(*n->hot));
    if (n->hot == NULL)
        return ERR_NOMEM;
    n->hot->name = n;
    n->hot->lapse_ms = UINT64_MAX;
    n->hot->since_ms = p->now_ms;
    wheel_entry_init(&n->hot->bound);
    list_init(&n->hot->untold);
    list_push(&p->hot, &n->hot->link);
    p->counts.hot++;
    return 0;
}

void pub_name_cool(struct publisher *p, struct pub_name *n)
{
    if (n->hot == NULL)
        return;
    wheel_disarm(&p->bounds, &n->hot->bound);
    list_remove(&n->hot->link);
    pub_spilling_forget(p, n->hot);
    free(n->hot);
    n->hot = NULL;
    p->counts.hot--;
}

/* Returns whether the name was queried since the last call, and adds the querying regions to the mask `*regions`. */
static bool take_use(const struct publisher *p, const struct pub_name *n, uint64_t *regions)
{
    const struct world *w = publisher_world(p);
    bool is_used = false;
    for (size_t d = 0; d < w->n_domains; d++) {
        struct answer_body *b = n->places[d].body;
        if (b == NULL || !pub_body_is_used(b, regions))
            continue;
        is_used = true;
        pub_body_set_used(b, false, 0);
    }
    return is_used;
}

uint64_t pub_cool_next_ms(const struct publisher *p)
{
    if (list_is_empty(&p->hot))
        return UINT64_MAX;
    return CONTAINER_OF(p->hot.next, struct pub_hot, link)->since_ms + COOL_MS;
}

void pub_cool_run(struct publisher *p)
{
    for (int n = 0; n < COOL_TURN && pub_cool_next_ms(p) <= p->now_ms; n++) {
        struct pub_hot *hot = CONTAINER_OF(p->hot.next, struct pub_hot, link);
        struct pub_name *name = hot->name;
        uint64_t regions = 0;
        /* A name stays cached during spillover even without queries, so that the end of the spillover is reported. */
        if (take_use(p, name, &regions) || hot->spilling != 0) {
            hot_again(p, hot);
            /* Rebuild periodically while a region is below its baseline weight, so that the baseline can decay. */
            if (regions != hot->regions || pub_regions_miss(p, name) || hot->spilling != 0)
                pub_name_mark(p, name);
            hot->regions = regions;
        } else {
            pub_name_cool(p, name);
            pub_name_mark(p, name);
        }
    }
}

/* ── name lookup for diagnostics ── */

int publish_whose(struct publisher *p, const struct dns_name *name, struct publish_whose *out)
{
    const struct world *w = publisher_world(p);
    struct pub_name *n = NULL;
    *out = (struct publish_whose){.label = ""};
    out->n_at_address = pub_reverse_members(p, name, out->at_address);
    if (out->n_at_address > 0)
        return 0;
    int rc = w != NULL ? find_wanted(p, w, name, &n) : 0;
    if (rc == 0 && n != NULL && n->hot == NULL) /* Instance names exist only while cached. */
        rc = pub_name_warm(p, n);
    if (rc != 0 || n == NULL || !pub_name_exists(n))
        return rc;
    out->service = n->service->service;
    out->label = n->label;
    out->is_id = n->owner != NULL;
    out->name = n;
    return 0;
}

const struct instance *publish_whose_next(struct publish_whose *w)
{
    struct pub_name *n = w->name;
    struct list *at = w->at;
    const struct instance *next = NULL;
    if (n != NULL && n->owner != NULL)
        next = n->owner;
    else if (n != NULL)
        next = pub_next(n, &at);
    w->at = at;
    if (next == NULL || n->owner != NULL)
        w->name = NULL;
    return next;
}

const struct dns_name *publish_domain_at(const struct publisher *p, size_t i)
{
    const struct world *w = publisher_world(p);
    return w != NULL && i < w->n_domains ? &w->domains[i].apex : NULL;
}
