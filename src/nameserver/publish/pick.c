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

#define BATCH_MAX 256

/* The filters of one PICK request, and totals over the matching instances. */
struct candidates {
    const struct service *service;
    struct pub_name *name;        /* The requested tag's name, or otherwise the service's name. */
    const struct instance *only;  /* The instance requested by id, or NULL to consider all instances. */
    const char *port;             /* Normalised name of the requested port, or NULL for the main port. */
    char port_label[TAG_MAX + 1]; /* The storage of `port`. */
    /* The results of `choose`. */
    uint32_t n_registered; /* Instances with the requested ID and port, served or not. */
    struct served_name rules;
    struct member_filter filter; /* Its region is the one to pick from, or 0 for all regions. */
    bool ignores_weights;        /* All members of the name have the same one. */
    /* The results of `collect`. */
    uint16_t priority; /* The lowest priority value of the candidates. The rest describes those that have it. */
    uint32_t n;
    uint64_t sum, divisor; /* The sum and the greatest common divisor of their weights. */
};

static bool has_port(const struct candidates *c, const struct instance *i)
{
    return c->port == NULL || spec_any_port(i->spec, c->port) != NULL;
}

static void tally_instance(struct candidates *c, struct name_tally *tally, const struct instance *i)
{
    if (!has_port(c, i))
        return;
    c->n_registered++;
    name_count(tally, i->spec, instance_finding(i), 1);
    if (instance_grade(i) == GRADE_UP)
        tally->up_priority = MIN(tally->up_priority, instance_priority(i));
}

/* Decides which of the instances that match the request are served. A tag and a port together have no DNS name, and so
 * no list with a tally. */
static void choose(struct candidates *c)
{
    const struct member_list *list = pub_latest_list(c->name);
    struct name_tally tally = {.up_priority = UINT16_MAX};
    if (c->only != NULL) {
        tally_instance(c, &tally, c->only);
    } else if (c->port != NULL) {
        struct member_cursor at = {.list = list};
        for (const struct instance *i; (i = member_next_instance(&at)) != NULL;)
            tally_instance(c, &tally, i);
    } else if (list != NULL) {
        tally = member_list_tally(list);
        c->n_registered = list->n;
    }
    c->rules = served_name_from(&tally, c->service);
    c->filter.members = pub_selection_of(c->rules);
    c->ignores_weights = list != NULL && list->n > 0 && member_list_has_equal_weights(list);
}

static bool is_candidate(const struct candidates *c, const struct instance *i)
{
    return has_port(c, i) && served_rules[instance_reason(i, c->rules)].is_in_name;
}

/* Stores the next members that are candidates, apart from their priority. Returns their number, or 0 at the end. It
 * reads only the list unless it must, because a large service's instances are not in the CPU's cache. */
static size_t next_batch(const struct candidates *c, struct member_cursor *at, const struct member *out[BATCH_MAX])
{
    bool must_inspect = c->port != NULL || c->rules.is_fallback; /* A fallback would select unresolved instances. */
    for (;;) {
        size_t n = member_collect(at, c->filter, out, BATCH_MAX);
        if (n == 0 || !must_inspect)
            return n;
        size_t n_kept = 0;
        for (size_t k = 0; k < n; k++)
            if (is_candidate(c, out[k]->instance))
                out[n_kept++] = out[k];
        if (n_kept > 0)
            return n_kept;
    }
}

static uint16_t weight_of(const struct candidates *c, const struct member *m)
{
    return c->ignores_weights ? 1 : member_weight(m);
}

/* Computes the number and the weights of the candidates that have the lowest priority value, which a list has first. */
static void collect(struct candidates *c)
{
    struct member_cursor at = {.list = pub_latest_list(c->name)};
    const struct member *batch[BATCH_MAX];
    c->n = 0;
    c->sum = c->divisor = 0;
    for (size_t n; (n = next_batch(c, &at, batch)) > 0;) {
        if (c->n == 0)
            c->priority = batch[0]->priority;
        bool has_standbys = batch[n - 1]->priority > c->priority;
        while (n > 0 && batch[n - 1]->priority > c->priority)
            n--;

        c->n += (uint32_t)n;
        for (size_t k = 0; k < n; k++) {
            uint16_t weight = weight_of(c, batch[k]);
            c->sum += weight;
            if (c->divisor != 1)
                c->divisor = wrr_gcd(weight, c->divisor);
        }
        if (has_standbys)
            return;
    }
}

/* Chooses a region for the client by the spillover plan, and recounts the candidates with only those of that region. If
 * that leaves none or changes nothing, or if there is no plan or the client has no region, the candidates of all
 * regions count. */
static void collect_regional(struct publisher *p, struct candidates *c, const struct pick_request *rq)
{
    const struct member_list *list = name_list(&c->name->shared);
    if (list == NULL || list->plan == NULL)
        return;
    const struct member_plan *plan = list->plan;
    bool is_renumbered = c->name->draft != NULL && plan->regions != p->regions; /* by a reload, until the next flush */
    uint8_t client = pub_region_of_client(plan->regions, rq->client, rq->client_len);
    if (client == 0 || is_renumbered)
        return;

    const struct candidates all = *c;
    c->filter.region = spillover_pick(plan->shares, plan->regions->n, client, &p->rng);
    collect(c);
    bool is_unchanged = c->n == all.n && c->priority == all.priority;
    if (c->n == 0 || is_unchanged)
        *c = all;
}

/* Chooses a slot by the service's order policy. Each candidate has weight / divisor slots. Returns a slot number below
 * c->sum / c->divisor. Rotation advances the name's PICK counter. */
static uint64_t pick_slot(struct publisher *p, const struct candidates *c)
{
    uint64_t slots = c->sum / c->divisor;
    enum answer_order order = service_answer_order(c->service);
    if (order == ORDER_ROTATE && c->filter.region != 0)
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
    if (slots == c->n) /* The weights are equal. */
        return k % slots;
    return (k % slots) * wrr_step(slots) % slots;
}

/* Returns the candidate that has a slot. The slots are numbered in list order. */
static const struct instance *instance_at(const struct candidates *c, uint64_t slot)
{
    struct member_cursor at = {.list = pub_latest_list(c->name)};
    const struct member *batch[BATCH_MAX];
    uint64_t distance = slot * c->divisor;
    for (size_t n; (n = next_batch(c, &at, batch)) > 0;) {
        for (size_t k = 0; k < n; k++) {
            if (distance < weight_of(c, batch[k]))
                return batch[k]->instance;
            distance -= weight_of(c, batch[k]);
        }
    }
    return NULL;
}

/* Returns the instance whose turn it is, or NULL if there is no candidate. */
static const struct instance *pick_instance(struct publisher *p, struct candidates *c, const struct pick_request *rq)
{
    choose(c);
    if (c->n_registered == 0)
        return NULL;
    if (c->only != NULL)
        return is_candidate(c, c->only) ? c->only : NULL;

    collect(c);
    if (c->n == 0)
        return NULL;
    collect_regional(p, c, rq);
    return instance_at(c, pick_slot(p, c));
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
    const struct instance *i = set_filters(p, rq, &c) ? pick_instance(p, &c, rq) : NULL;
    if (i == NULL)
        return no_candidates(&c, rq, e);

    out->instance = i;
    out->address = regions_address(p->regions, i->spec, pub_region_of_client(p->regions, rq->client, rq->client_len));
    out->resolved_index = pick_resolved(p, i);
    out->port = i->spec->port;
    if (c.port != NULL)
        out->port = spec_any_port(i->spec, c.port)->number;
    return 0;
}
