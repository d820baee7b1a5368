/* The PICK command selects one instance with the same load balancing as DNS. The candidates are the served instances
 * with the requested tag and port and the lowest priority value. The k-th pick takes slot (k * step) mod W, where W is
 * the sum of the weights divided by their GCD and `step` is coprime with W, so W picks match the weights exactly. With
 * equal weights, `step` is 1 (plain round-robin). Otherwise it is close to 0.618 W, which spreads out heavy instances.
 *
 * Having no candidate is not a server error; the message reports how many instances are registered. */
#include "publish/private.h"

#include <stdio.h>
#include <string.h>

#include "answer/db/wrr.h"

/* The filters of one PICK request, and totals over the matching instances. */
struct candidates {
    const struct service *service;
    struct pub_name *name;       /* The requested tag's name, or otherwise the service's name. */
    const struct instance *only; /* The instance requested by id, or NULL to consider all instances. */
    const char *port;            /* Normalised name of the requested port, or NULL for the main port. */
    bool is_all;                 /* No instance is served and on_empty = all, so all instances are eligible. */
    const struct regions *regions;
    uint8_t region; /* Region to pick from, or 0 for all regions. */
    uint16_t priority;
    uint32_t n, n_registered;
    uint64_t sum, divisor;
    bool are_weights_equal;
    uint16_t weight;
};

static bool matches_request(const struct candidates *c, const struct instance *i)
{
    return (c->only == NULL || c->only == i) && (c->port == NULL || spec_any_port(i->spec, c->port) != NULL);
}

static bool is_in_region(const struct candidates *c, const struct instance *i)
{
    uint8_t region = c->region != 0 ? pub_region_of(c->regions, i->spec) : 0;
    return region == 0 || region == c->region;
}

static bool is_candidate(const struct candidates *c, const struct instance *i)
{
    return matches_request(c, i) && (c->is_all || instance_is_served(i)) && is_in_region(c, i);
}

static void add_candidate(struct candidates *c, uint16_t weight, uint16_t priority)
{
    if (c->n == 0 || priority < c->priority) {
        c->n = 0;
        c->sum = c->divisor = 0;
        c->priority = priority;
        c->weight = weight;
        c->are_weights_equal = true;
    }
    if (priority > c->priority)
        return;
    c->n++;
    c->sum += weight;
    c->divisor = wrr_gcd(weight, c->divisor);
    c->are_weights_equal &= weight == c->weight;
}

/* Returns a cursor for next(). */
static struct member_cursor begin(const struct candidates *c)
{
    return (struct member_cursor){.list = pub_list(c->name)};
}

/* Iterates like member_next_instance, but yields only c->only if that is set. */
static const struct instance *next(const struct candidates *c, struct member_cursor *at)
{
    if (c->only == NULL)
        return member_next_instance(at);
    return at->slot++ == 0 ? c->only : NULL;
}

static void collect(struct candidates *c)
{
    struct member_cursor at = begin(c);
    c->n = c->n_registered = 0;
    for (const struct instance *i; (i = next(c, &at)) != NULL;) {
        c->n_registered += matches_request(c, i);
        if (is_candidate(c, i))
            add_candidate(c, instance_weight(i), instance_priority(i));
    }
}

static uint8_t region_of_client(const struct regions *r, const struct pick_request *rq)
{
    uint8_t region = r != NULL ? regions_at(r, rq->client, rq->client_len) : 0;
    return region != 0 || r == NULL ? region : r->local;
}

/* Restricts the candidates to a region chosen for the client's region, unless that leaves none or changes nothing. */
static void collect_regional(struct publisher *p, struct candidates *c, const struct pick_request *rq)
{
    const struct member_list *list = name_list(&c->name->shared);
    const struct member_plan *plan = list != NULL ? list->plan : NULL;
    uint8_t client = plan != NULL ? region_of_client(plan->regions, rq) : 0;
    if (client == 0)
        return;
    const struct candidates all = *c;
    c->regions = plan->regions;
    c->region = spillover_pick(plan->shares, plan->regions->n, client, &p->rng);
    collect(c);
    if (c->n == 0 || (c->n == all.n && c->priority == all.priority)) {
        c->region = 0;
        collect(c);
    }
}

/* Chooses a slot by the service's order policy. Each candidate has weight / divisor slots. */
static uint64_t pick_slot(struct publisher *p, const struct candidates *c)
{
    uint64_t slots = c->sum / c->divisor;
    enum answer_order order = c->service->policy.order;
    if (order == ORDER_ROTATE && c->region != 0)
        order = ORDER_RANDOM; /* All regions share one counter, so rotation within a region would be skewed. */
    switch (order) {
    case ORDER_RANDOM:
        return rng_u64(&p->rng) % slots;
    case ORDER_FIXED:
        return 0;
    case ORDER_ROTATE:
        break;
    }
    uint64_t k = c->name->pick++;
    if (c->are_weights_equal)
        return k % slots;
    return (k % slots) * wrr_step(slots) % slots;
}

static const struct instance *instance_at(const struct candidates *c, uint64_t slot)
{
    struct member_cursor at = begin(c);
    for (const struct instance *i; (i = next(c, &at)) != NULL;) {
        if (!is_candidate(c, i) || instance_priority(i) != c->priority)
            continue;
        uint64_t width = instance_weight(i) / c->divisor;
        if (slot < width)
            return i;
        slot -= width;
    }
    return NULL;
}

static int no_candidates(const struct candidates *c, const struct pick_request *rq, struct err *e)
{
    char which[TAG_MAX + PORT_NAME_MAX + 32] = "";
    if (rq->tag != NULL)
        snprintf(which, sizeof(which), " with tag \"%.*s\"", TAG_MAX, rq->tag);
    else if (rq->port != NULL)
        snprintf(which, sizeof(which), " with port \"%.*s\"", PORT_NAME_MAX, rq->port);
    return err_set(e, ERR_NOTFOUND, "service \"%s\"%s: %u registered, 0 served", rq->service, which, c->n_registered);
}

int publish_pick(struct publisher *p, const struct pick_request *rq, struct publish_pick *out, struct err *e)
{
    char label[TAG_MAX + 1], port_label[TAG_MAX + 1];
    struct service *s = registry_service(p->registry, rq->service);
    if (s == NULL)
        return err_set(e, ERR_NOTFOUND, "unknown service \"%s\"", rq->service);
    if (pub_sync(p) != 0)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    struct candidates c = {.service = s};
    struct pub_name *n = s->publish;
    if (rq->port != NULL && strlen(rq->port) < sizeof(port_label))
        c.port = label_fold(rq->port, port_label);
    else if (rq->port != NULL)
        n = NULL;
    c.only = rq->tag != NULL ? registry_instance(s, rq->tag) : NULL; /* An id takes precedence over a tag. */
    if (rq->tag != NULL && c.only == NULL && n != NULL)
        n = strlen(rq->tag) < sizeof(label) ? pub_name_find(p, n, NAME_LABEL, label_fold(rq->tag, label)) : NULL;
    if (n == NULL)
        return no_candidates(&c, rq, e);
    c.name = n;
    collect(&c);
    if (c.n == 0 && s->policy.on_empty == ON_EMPTY_ALL) {
        c.is_all = true;
        collect(&c);
    }
    if (c.n == 0)
        return no_candidates(&c, rq, e);
    if (c.only == NULL)
        collect_regional(p, &c, rq);
    const struct instance *i = instance_at(&c, pick_slot(p, &c));
    const struct named_port *named = c.port != NULL ? spec_any_port(i->spec, c.port) : NULL;
    *out = (struct publish_pick){.instance = i,
                                 .address = regions_address(p->regions, i->spec, region_of_client(p->regions, rq)),
                                 .port = named != NULL ? named->number : i->spec->port};
    return 0;
}
