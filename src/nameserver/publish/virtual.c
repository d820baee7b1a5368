/* Publishes virtual addresses, which are fixed IP addresses for services, and finds the instances behind them. Their
 * names are static names, so workers need no code for them.
 *
 * The targets of an address are computed on request, in three steps: collect the usable addresses of the served
 * instances, weigh them by region and priority, and keep one half if the name has two addresses. */
#include "nameserver/publish/virtual.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "nameserver/publish/private.h"
#include "nameserver/publish/targets.h"

#define EXAMINED_MAX 5000 /* Addresses per name. Aliases could otherwise multiply them. */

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

struct virtual_search {
    struct targets targets;
    bool is_v6;
    size_t n_examined;
};

/* Any client that may register chooses these addresses, and every host will connect to them. */
static bool is_usable(const struct pub_virtuals *t, const struct ip_endpoint *at)
{
    bool is_virtual = t->n > 0 && bsearch(at, t->addresses, t->n, sizeof(*at), ip_endpoint_compare) != NULL;
    return ip_endpoint_is_ordinary(at) && !is_virtual;
}

/* Adds the instance's usable addresses, which share its weight. */
static void add_instance(struct virtual_search *s, const struct instance *i)
{
    struct served_addresses room;
    const struct address_set set = targets_addresses_of(&s->targets, i, &room);
    unsigned n = s->is_v6 ? set.n_v6 : set.n_v4;
    for (unsigned k = 0; k < n && s->n_examined < EXAMINED_MAX; k++, s->n_examined++) {
        const struct ip_endpoint at = ip_endpoint_of(s->is_v6, s->is_v6 ? set.v6[k] : set.v4[k], i->spec->port);
        if (is_usable(&s->targets.publisher->virtuals, &at))
            targets_add(&s->targets, i, at, n);
    }
}

/* Counts an instance of the name, and adds it if DNS serves it, even as a standby. */
static void consider(struct virtual_search *s, const struct instance *i, struct served_name rules,
                     struct virtual_targets *out)
{
    out->n_tag_holders++;
    if (!served_rules[instance_reason(i, rules)].is_in_name)
        return;
    size_t n_before = s->targets.n;
    add_instance(s, i);
    if (s->targets.n == n_before)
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
        struct served_addresses room;
        const struct address_set set = targets_addresses_of(&s->targets, i, &room);
        unsigned n = s->is_v6 ? set.n_v6 : set.n_v4;
        if (n > 0 && out->n_demoted < VIRTUAL_DEMOTED_MAX)
            out->demoted[out->n_demoted++] = ip_endpoint_of(s->is_v6, s->is_v6 ? set.v6[0] : set.v4[0], i->spec->port);
    }
}

/* ── halves ── */

/* Appends the candidates that have a share, or half of them. The shares lie end to end on a line, which is cut in the
 * middle, so that a canary keeps its share. If all are equal, the cut moves to the gap between two targets, so that a
 * client which tries both addresses never meets the same instance twice. The shares are doubled to halve exactly. */
static void take_part(const struct targets *s, enum virtual_part part, struct virtual_targets *out)
{
    uint64_t middle = 0, largest = 0, n = 0;
    for (const struct name_target *c = s->items; c < s->items + s->n; c++) {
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
    for (const struct name_target *c = s->items; c < s->items + s->n; c++) {
        uint64_t start = MAX(position, from);
        position += 2 * c->share;
        uint64_t end = MIN(position, to);
        if (start < end)
            out->items[out->n++] = (struct virtual_target){c->at, end - start, instance_grade(c->instance) == GRADE_UP};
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

    struct virtual_search s = {.targets = targets_for(p, client, client_len), .is_v6 = v->at.is_v6};
    if (is_withheld)
        collect_withheld(&s, service, v->tag, out);
    else
        collect(&s, name, out);
    if (v->tag[0] != '\0')
        collect_demoted(&s, service, v->tag, out);

    if (s.targets.n > 0) {
        targets_share(&s.targets, is_withheld ? NULL : name);
        out->items = xcalloc(s.targets.n, sizeof(*out->items));
        take_part(&s.targets, v->part, out);
    }
    free(s.targets.items);
}
