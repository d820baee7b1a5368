/* Publishes virtual addresses, which are fixed IP addresses for services, and finds the instances behind them. Their
 * names are static names, so workers need no code for them.
 *
 * The targets of an address are computed on request, in three steps: collect the usable addresses of the served
 * instances, weigh them by region and priority, and keep one half if the name has two addresses. */
#include "nameserver/publish/virtual.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xalloc.h"
#include "nameserver/publish/private.h"

#define EXAMINED_MAX 5000                /* Addresses per name. Aliases could otherwise multiply them. */
#define SLOT_WEIGHT  (UINT64_C(1) << 24) /* The weight of one of the SPILLOVER_SLOTS during spillover. */

/* ── the table ── */

static int by_name(const void *a, const void *b)
{
    const struct config_virtual *x = a, *y = b;
    int order = strcmp(x->service, y->service);
    if (order == 0)
        order = strcmp(x->tag, y->tag);
    if (order == 0)
        order = ip_endpoint_compare(&x->at, &y->at);
    return order;
}

void pub_virtuals_init(struct pub_virtuals *t, const struct publish_options *o)
{
    size_t n = 0;
    for (size_t i = 0; i < o->n_services; i++)
        n += o->services[i].n_virtuals;
    *t = (struct pub_virtuals){.n = 0};
    if (n == 0)
        return;
    t->by_name = xcalloc(n, sizeof(*t->by_name));
    t->addresses = xcalloc(n, sizeof(*t->addresses));
    for (const struct config_service *s = o->services; s < o->services + o->n_services; s++) {
        for (size_t i = 0; i < s->n_virtuals; i++, t->n++) {
            t->by_name[t->n] = s->virtuals[i];
            t->addresses[t->n] = s->virtuals[i].at;
        }
    }
    qsort(t->by_name, n, sizeof(*t->by_name), by_name);
    qsort(t->addresses, n, sizeof(*t->addresses), ip_endpoint_compare);
}

void pub_virtuals_fini(struct pub_virtuals *t)
{
    free(t->by_name);
    free(t->addresses);
}

bool pub_virtual_name(const char *labels, const struct snapshot_domain *d, struct dns_name *out)
{
    char text[2 * DNS_NAME_TEXT_MAX];
    snprintf(text, sizeof(text), "%s.%s", labels, d->text);
    return dns_name_parse(text, out, NULL) == 0;
}

static int name_to_virtual(const void *folded, const void *item)
{
    const struct config_virtual *v = item;
    return strcmp(folded, v->service);
}

const struct config_virtual *publish_virtuals(const struct publisher *p, const char *service, size_t *n)
{
    const struct pub_virtuals *t = &p->virtuals;
    char folded[SERVICE_NAME_MAX + 1];
    *n = service == NULL ? t->n : 0;
    if (service == NULL || t->n == 0 || strlen(service) > SERVICE_NAME_MAX)
        return t->by_name;
    label_fold(service, folded);
    const struct config_virtual *first = bsearch(folded, t->by_name, t->n, sizeof(*first), name_to_virtual);
    if (first == NULL)
        return NULL;
    while (first > t->by_name && strcmp(first[-1].service, folded) == 0)
        first--;
    while (first + *n < t->by_name + t->n && strcmp(first[*n].service, folded) == 0)
        (*n)++;
    return first;
}

/* ── candidates ── */

struct virtual_candidate {
    struct ip_endpoint at;
    uint16_t priority;
    uint8_t region;  /* 0 if it is in all regions. */
    uint32_t weight; /* Its part of the instance's weight, in HOST_WEIGHT_UNIT. */
    uint64_t share;  /* Its weight as a target, or 0 if it is none. */
    bool is_up;
};

struct virtual_search {
    const struct publisher *p;
    bool is_v6;
    uint8_t client_region;
    struct virtual_candidate *items;
    size_t n, cap, n_examined;
};

/* Returns the addresses at which the client reaches the instance. They point into the registry. */
static struct address_set addresses_of(const struct virtual_search *s, const struct instance *i)
{
    const struct instance_spec *d = i->spec;
    const struct region_address *regional = regions_address(s->p->regions, d, s->client_region);
    if (regional != NULL)
        return (struct address_set){&regional->v4, &regional->v6, .n_v4 = regional->has_v4, .n_v6 = regional->has_v6};
    if (!d->has_host)
        return (struct address_set){&d->v4, d->has_v6 ? &d->more->v6 : NULL, .n_v4 = d->has_v4, .n_v6 = d->has_v6};
    const struct address_set *resolved = registry_addresses(s->p->registry, i);
    if (resolved == NULL)
        return (struct address_set){.n_v4 = 0};
    return *resolved;
}

/* Any client that may register chooses these addresses, and every host will connect to them. */
static bool is_usable(const struct pub_virtuals *t, const struct ip_endpoint *at)
{
    bool is_virtual = t->n > 0 && bsearch(at, t->addresses, t->n, sizeof(*at), ip_endpoint_compare) != NULL;
    return ip_endpoint_is_ordinary(at) && !is_virtual;
}

/* Adds the instance's usable addresses, which share its weight. */
static void add_instance(struct virtual_search *s, const struct instance *i)
{
    const struct address_set set = addresses_of(s, i);
    unsigned n = s->is_v6 ? set.n_v6 : set.n_v4;
    for (unsigned k = 0; k < n && s->n_examined < EXAMINED_MAX; k++, s->n_examined++) {
        const struct ip_endpoint at = ip_endpoint_of(s->is_v6, s->is_v6 ? set.v6[k] : set.v4[k], i->spec->port);
        if (!is_usable(&s->p->virtuals, &at))
            continue;
        s->items = array_reserve(s->items, sizeof(*s->items), s->n, &s->cap, 16);
        s->items[s->n++] = (struct virtual_candidate){.at = at,
                                                      .is_up = instance_grade(i) == GRADE_UP,
                                                      .priority = instance_priority(i),
                                                      .region = pub_region_of(s->p->regions, i->spec),
                                                      .weight = MAX(instance_srv_weight(i) * HOST_WEIGHT_UNIT / n, 1)};
    }
}

/* Counts an instance of the name, and adds it if DNS serves it, even as a standby. */
static void consider(struct virtual_search *s, const struct instance *i, struct served_name rules,
                     struct virtual_targets *out)
{
    out->n_tag_holders++;
    if (!served_rules[instance_reason(i, rules)].is_in_name)
        return;
    size_t n_before = s->n;
    add_instance(s, i);
    if (s->n == n_before)
        out->n_unusable++;
}

/* Considers the members of the name. */
static void collect(struct virtual_search *s, const struct pub_name *name, struct virtual_targets *out)
{
    struct member_cursor at = {.list = pub_latest_list(name)};
    const struct served_name rules = pub_served_name(at.list, pub_head(name)->service);
    for (const struct instance *i = member_next_instance(&at); i != NULL; i = member_next_instance(&at)) {
        if (s->n_examined == EXAMINED_MAX)
            break;
        consider(s, i, rules, out);
    }
}

static bool has_tag(const struct instance_spec *d, const char *tag)
{
    for (size_t k = 0; k < d->n_tags; k++)
        if (label_equal(d->more->tags[k], tag))
            return true;
    return false;
}

/* Like collect, for a withheld service, which has no member lists. A host would believe an empty list of targets, and
 * unlike a resolver it would not ask another node. */
static void collect_withheld(struct virtual_search *s, const struct service *service, const char *tag,
                             struct virtual_targets *out)
{
    LIST_FOR_EACH (const struct instance, i, &service->ordered, link) {
        if (s->n_examined == EXAMINED_MAX)
            break;
        bool is_member = tag[0] == '\0' || has_tag(i->spec, tag);
        if (is_member)
            consider(s, i, served_name_of(service), out);
    }
}

static void collect_demoted(const struct virtual_search *s, const struct service *service, const char *tag,
                            struct virtual_targets *out)
{
    LIST_FOR_EACH (const struct instance, i, &service->ordered, link) {
        if (!i->spec->is_demoted || has_tag(i->spec, tag))
            continue;
        const struct address_set set = addresses_of(s, i);
        unsigned n = s->is_v6 ? set.n_v6 : set.n_v4;
        if (n > 0 && out->n_demoted < VIRTUAL_DEMOTED_MAX)
            out->demoted[out->n_demoted++] = ip_endpoint_of(s->is_v6, s->is_v6 ? set.v6[0] : set.v4[0], i->spec->port);
    }
}

/* ── weights ── */

static bool is_in_region(const struct virtual_candidate *c, uint8_t region)
{
    return region == 0 || c->region == 0 || c->region == region;
}

/* Divides `slots` of the SPILLOVER_SLOTS among the candidates with the lowest priority value in a region, or in all
 * regions for 0. If it has all slots, the weights keep their exact ratios. Returns false if it has no candidate. */
static bool share_out(struct virtual_search *s, uint8_t region, unsigned slots)
{
    uint16_t lowest = UINT16_MAX;
    uint64_t total = 0;
    for (const struct virtual_candidate *c = s->items; c < s->items + s->n; c++) {
        if (!is_in_region(c, region) || c->priority > lowest)
            continue;
        if (c->priority < lowest)
            total = 0;
        lowest = c->priority;
        total += c->weight;
    }

    for (struct virtual_candidate *c = s->items; c < s->items + s->n; c++) {
        if (!is_in_region(c, region) || c->priority != lowest)
            continue;
        if (slots == SPILLOVER_SLOTS)
            c->share = c->weight;
        else
            c->share += MAX(slots * SLOT_WEIGHT * c->weight / total, 1);
    }
    return total > 0;
}

/* Follows the spillover plan of the client's region. Returns false if none applies, or its regions have no
 * candidates. */
static bool share_by_region(struct virtual_search *s, const struct pub_name *name)
{
    if (s->client_region == 0 || name->region != REGION_MIXED)
        return false;
    struct spillover_region regions[SPILLOVER_REGIONS_MAX];
    uint8_t shares[SPILLOVER_REGIONS_MAX * SPILLOVER_REGIONS_MAX];
    pub_regions_weigh(s->p, name, regions);
    pub_regions_share(s->p, name, regions, shares);
    const uint8_t *slots = &shares[(s->client_region - 1) * s->p->regions->n];
    bool has_any = false;
    for (uint8_t k = 0; k < s->p->regions->n; k++)
        if (slots[k] > 0)
            has_any |= share_out(s, k + 1, slots[k]);
    return has_any;
}

/* Appends the candidates that have a share, or half of them. The shares lie end to end on a line, which is cut in the
 * middle, so that a canary keeps its share. If all are equal, the cut moves to the gap between two targets, so that a
 * client which tries both addresses never meets the same instance twice. The shares are doubled to halve exactly. */
static void take_part(const struct virtual_search *s, enum virtual_part part, struct virtual_targets *out)
{
    uint64_t middle = 0, largest = 0, n = 0;
    for (const struct virtual_candidate *c = s->items; c < s->items + s->n; c++) {
        middle += c->share;
        largest = MAX(largest, c->share);
        n += c->share > 0;
    }
    bool are_equal = middle == n * largest;
    if (are_equal && n > 1)
        middle = n / 2 * 2 * largest;
    uint64_t from = part == VIRTUAL_SECOND_HALF ? middle : 0;
    uint64_t to = part == VIRTUAL_FIRST_HALF ? middle : UINT64_MAX;

    uint64_t position = 0;
    for (const struct virtual_candidate *c = s->items; c < s->items + s->n; c++) {
        uint64_t start = MAX(position, from);
        position += 2 * c->share;
        uint64_t end = MIN(position, to);
        if (start < end)
            out->items[out->n++] = (struct virtual_target){c->at, end - start, c->is_up};
    }
}

void publish_virtual_targets(struct publisher *p, const struct config_virtual *v, const uint8_t *client,
                             size_t client_len, struct virtual_targets *out)
{
    *out = (struct virtual_targets){.n = 0};
    const struct pub_name *name = pub_name_find(p, NULL, NAME_SERVICE, v->service);
    if (name != NULL && v->tag[0] != '\0')
        name = pub_name_find(p, name, NAME_LABEL, v->tag);
    const struct service *service = registry_service(p->registry, v->service);
    bool is_withheld = publish_is_withheld(p, v->service);
    bool is_published = name != NULL && pub_latest_list(name) != NULL;
    if (service == NULL || (!is_published && !is_withheld))
        return;

    struct virtual_search s = {
        .p = p, .is_v6 = v->at.is_v6, .client_region = pub_region_of_client(p->regions, client, client_len)};
    if (is_withheld)
        collect_withheld(&s, service, v->tag, out);
    else
        collect(&s, name, out);
    if (v->tag[0] != '\0')
        collect_demoted(&s, service, v->tag, out);

    if (s.n > 0) {
        if (is_withheld || !share_by_region(&s, name))
            share_out(&s, 0, SPILLOVER_SLOTS);
        out->items = xcalloc(s.n, sizeof(*out->items));
        take_part(&s, v->part, out);
    }
    free(s.items);
}
