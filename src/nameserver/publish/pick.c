/* The PICK command selects one instance with the same load balancing as DNS. The candidates are the served instances
 * with the requested tag and port and the lowest priority value. The k-th pick takes slot (k * step) mod W, where W is
 * the sum of the weights divided by their GCD and `step` is coprime with W, so W picks match the weights exactly. With
 * equal weights, `step` is 1 (plain round-robin). Otherwise it is close to 0.618 W, which spreads out heavy instances.
 *
 * Between rounds, k skips as in nameserver/answer/db/rotation.h.
 *
 * Having no candidate is not a server error; the message reports how many instances are registered. */
#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>

#include "nameserver/answer/db/rotation.h"
#include "nameserver/answer/db/wrr.h"

/* The filters of one PICK request, and totals over the matching instances. */
struct candidates {
    const struct service *service;
    struct pub_name *name;       /* The requested tag's name, or otherwise the service's name. */
    const struct instance *only; /* The instance requested by id, or NULL to consider all instances. */
    const char *port;            /* Normalised name of the requested port, or NULL for the main port. */
    struct served_name rules;
    const struct regions *regions;
    uint8_t region;               /* Region to pick from, or 0 for all regions. */
    char port_label[TAG_MAX + 1]; /* The storage of `port`. */
    /* The results of `collect`. */
    uint32_t n_registered; /* Instances with the requested ID and port, served or not. */
    uint16_t priority;     /* The lowest priority value of the candidates. The rest describes those that have it. */
    uint32_t n;
    uint64_t sum, divisor; /* The sum and the greatest common divisor of their weights. */
    bool are_weights_equal;
    uint16_t weight; /* That of the first one. */
};

/* Returns true if the instance has the requested ID and named port, as far as the request has them. */
static bool matches_request(const struct candidates *c, const struct instance *i)
{
    if (c->only != NULL && c->only != i)
        return false;
    return c->port == NULL || spec_any_port(i->spec, c->port) != NULL;
}

/* Returns true if the instance is in c->region or has no region, or if c->region is 0, which means all regions. */
static bool is_in_region(const struct candidates *c, const struct instance *i)
{
    if (c->region == 0)
        return true;
    uint8_t region = regions_of_spec(c->regions, i->spec);
    return region == 0 || region == c->region;
}

static bool is_candidate(const struct candidates *c, const struct instance *i)
{
    bool is_eligible = served_rules[instance_reason(i, c->rules)].is_in_name;
    return is_eligible && matches_request(c, i) && is_in_region(c, i);
}

/* Adds a candidate to the totals, which start again at a lower priority value and ignore a higher one. */
static void add_candidate(struct candidates *c, uint16_t weight, uint16_t priority)
{
    if (c->n == 0 || priority < c->priority) {
        c->n = 0;
        c->sum = 0;
        c->divisor = 0;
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
    return (struct member_cursor){.list = pub_latest_list(c->name)};
}

/* Advances the cursor and returns the next instance, or NULL at the end. If c->only is set, that is the only
 * instance. */
static const struct instance *next(const struct candidates *c, struct member_cursor *at)
{
    if (c->only == NULL)
        return member_next_instance(at);
    if (at->slot > 0)
        return NULL;
    at->slot++;
    return c->only;
}

/* Returns the choice among the instances that match the request. A tag and a port together have no DNS name. */
static struct name_choice choose(const struct candidates *c)
{
    struct name_tally tally = {.up_priority = UINT16_MAX};
    struct member_cursor at = begin(c);
    for (const struct instance *i = next(c, &at); i != NULL; i = next(c, &at)) {
        if (!matches_request(c, i))
            continue;
        name_count(&tally, i->spec, instance_finding(i), 1);
        if (instance_grade(i) == GRADE_UP)
            tally.up_priority = MIN(tally.up_priority, instance_priority(i));
    }
    return name_choose(&tally);
}

/* Counts the instances that match the request, and recomputes the number and the weights of the candidates that have
 * the lowest priority value. The results are stored in `c`. */
static void collect(struct candidates *c)
{
    struct member_cursor at = begin(c);
    c->n = 0;
    c->n_registered = 0;
    for (const struct instance *i = next(c, &at); i != NULL; i = next(c, &at)) {
        c->n_registered += matches_request(c, i);
        if (is_candidate(c, i))
            add_candidate(c, instance_weight(i), instance_priority(i));
    }
}

/* Chooses a region for the client by the spillover plan, and recounts the candidates with only those of that region. If
 * that leaves none or changes nothing, or if there is no plan or the client has no region, c->region ends as 0 and the
 * candidates of all regions count. */
static void collect_regional(struct publisher *p, struct candidates *c, const struct pick_request *rq)
{
    const struct member_list *list = name_list(&c->name->shared);
    if (list == NULL || list->plan == NULL)
        return;
    const struct member_plan *plan = list->plan;
    uint8_t client = pub_region_of_client(plan->regions, rq->client, rq->client_len);
    if (client == 0)
        return;
    const struct candidates all = *c;
    c->regions = plan->regions;
    c->region = spillover_pick(plan->shares, plan->regions->n, client, &p->rng);
    collect(c);
    bool is_unchanged = c->n == all.n && c->priority == all.priority;
    if (c->n == 0 || is_unchanged) {
        c->region = 0;
        collect(c);
    }
}

/* Chooses a slot by the service's order policy. Each candidate has weight / divisor slots. Returns a slot number below
 * c->sum / c->divisor. Rotation advances the name's PICK counter. */
static uint64_t pick_slot(struct publisher *p, const struct candidates *c)
{
    uint64_t slots = c->sum / c->divisor;
    enum answer_order order = service_answer_order(c->service);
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
    uint64_t k = rotation_distance(c->name->pick++, rotation_round(slots));
    if (c->are_weights_equal)
        return k % slots;
    return (k % slots) * wrr_step(slots) % slots;
}

/* Returns the candidate that has a slot. The slots are numbered in list order. */
static const struct instance *instance_at(const struct candidates *c, uint64_t slot)
{
    struct member_cursor at = begin(c);
    for (const struct instance *i = next(c, &at); i != NULL; i = next(c, &at)) {
        if (!is_candidate(c, i) || instance_priority(i) != c->priority)
            continue;
        uint64_t width = instance_weight(i) / c->divisor;
        if (slot < width)
            return i;
        slot -= width;
    }
    return NULL;
}

/* Chooses one of an alias's addresses at random, preferably IPv4. Any other host name has its first address chosen. */
static unsigned pick_resolved(struct publisher *p, const struct instance *i)
{
    const struct address_set *set = registry_addresses(p->registry, i);
    if (set == NULL || !set->is_service)
        return 0;
    return (unsigned)(rng_u64(&p->rng) % address_set_count_preferred(set));
}

/* Sets `e` to a message that says how many matching instances are registered, and returns ERR_NOTFOUND. */
static int no_candidates(const struct candidates *c, const struct pick_request *rq, struct err *e)
{
    char which[TAG_MAX + PORT_NAME_MAX + 32] = "";
    if (rq->tag != NULL)
        snprintf(which, sizeof(which), " with tag \"%.*s\"", TAG_MAX, rq->tag);
    else if (rq->port != NULL)
        snprintf(which, sizeof(which), " with port \"%.*s\"", PORT_NAME_MAX, rq->port);
    return err_set(e, ERR_NOTFOUND, "service \"%s\"%s: %u registered, 0 served", rq->service, which, c->n_registered);
}

/* Sets c->name, c->only and c->port for the request. Returns false if no instance can have its tag or port. */
static bool set_filters(const struct publisher *p, const struct pick_request *rq, struct candidates *c)
{
    c->name = c->service->publish;
    if (c->name == NULL)
        return false;

    if (rq->port != NULL) {
        if (strlen(rq->port) >= sizeof(c->port_label))
            return false;
        c->port = label_fold(rq->port, c->port_label);
    }

    if (rq->tag == NULL)
        return true;
    c->only = registry_instance(c->service, rq->tag);
    if (c->only != NULL) /* An ID takes precedence over a tag. */
        return true;

    char label[TAG_MAX + 1];
    if (strlen(rq->tag) >= sizeof(label))
        return false;
    const struct pub_name *stated = pub_stated_find(p, c->name, tag_fold(rq->tag, label));
    const struct member *sole = stated != NULL ? pub_stated_sole(pub_latest_list(stated)) : NULL;
    if (sole != NULL)
        c->only = sole->instance;
    else
        c->name = pub_name_find(p, c->name, NAME_LABEL, label);
    return c->name != NULL;
}

int publish_pick(struct publisher *p, const struct pick_request *rq, struct publish_pick *out, struct err *e)
{
    struct service *s = registry_service(p->registry, rq->service);
    if (s == NULL)
        return err_set(e, ERR_NOTFOUND, "unknown service \"%s\"", rq->service);
    if (publish_is_withheld(p, s->folded))
        return err_set(e, ERR_NOTFOUND, "service \"%s\" has crashed this server; see `rollcall alerts`", rq->service);

    struct candidates c = {.service = s};
    if (!set_filters(p, rq, &c))
        return no_candidates(&c, rq, e);
    c.rules.choice = choose(&c);
    collect(&c);
    c.rules.is_fallback = service_falls_back(s, c.n);
    if (c.rules.is_fallback)
        collect(&c);
    if (c.n == 0)
        return no_candidates(&c, rq, e);
    if (c.only == NULL)
        collect_regional(p, &c, rq);

    const struct instance *i = instance_at(&c, pick_slot(p, &c));
    out->instance = i;
    out->address = regions_address(p->regions, i->spec, pub_region_of_client(p->regions, rq->client, rq->client_len));
    out->resolved_index = pick_resolved(p, i);
    out->port = i->spec->port;
    if (c.port != NULL)
        out->port = spec_any_port(i->spec, c.port)->number;
    return 0;
}
