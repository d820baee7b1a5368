/* A TTL must not extend past the earliest lease expiry in the answer. This file maintains a lower bound on that expiry
 * for each name, from which the workers compute the TTL.
 *
 * A bound that is too low only shortens the TTL, so a renewal does not update the names that the instance shares with
 * others. A bound is recomputed when it is about to shorten the TTL; by then most instances have renewed, and it moves
 * a lease ahead. If an instance renews late, the renewal triggers another recomputation, at most once per RECOMPUTE_MS
 * and name. An instance name always has the exact expiry, and a shortened lease lowers all bounds at once.
 *
 * Only cached names have bounds. A newly cached name starts with the exact expiry. */
#include "publish/private.h"

#define LOOK_MS   100
#define MARGIN_MS 100 /* A bound is recomputed this long before it would start to shorten the TTL. */

static void name_set_lapse(const struct publisher *p, struct pub_name *n, uint64_t lapse_ms)
{
    n->hot->lapse_ms = lapse_ms;
    const struct world *w = publisher_world(p);
    for (size_t d = 0; w != NULL && d < w->n_domains; d++)
        if (n->places[d].body != NULL)
            pub_body_set_lapse(n->places[d].body, lapse_ms);
}

static uint64_t near_ms(const struct publisher *p, const struct pub_service *s)
{
    uint64_t ttl_s = s->service->policy.ttl_s > p->ttl_floor_s ? s->service->policy.ttl_s : p->ttl_floor_s;
    return ttl_s * 1000 + MARGIN_MS;
}

static void arm_at(struct publisher *p, struct pub_name *n, uint64_t at_ms)
{
    struct wheel_entry *bound = &n->hot->bound;
    if (!wheel_is_armed(bound) || at_ms < bound->deadline_ms)
        wheel_arm(&p->bounds, bound, at_ms);
}

void pub_lapse_arm(struct publisher *p, struct pub_name *n)
{
    if (n->hot == NULL || n->service->service == NULL || n->owner != NULL || n->hot->lapse_ms == UINT64_MAX)
        return;
    uint64_t ahead = near_ms(p, n->service);
    if (n->hot->lapse_ms > p->now_ms + ahead)
        arm_at(p, n, n->hot->lapse_ms - ahead);
}

static void lower(struct publisher *p, struct pub_name *n, uint64_t lapse_ms)
{
    if (lapse_ms >= n->hot->lapse_ms)
        return;
    name_set_lapse(p, n, lapse_ms);
    pub_lapse_arm(p, n);
}

static void shared_effect(struct publisher *p, struct pub_name *n, const struct instance *i, bool is_cut)
{
    if (n->hot == NULL || n->owner != NULL)
        return;
    uint64_t earliest = n->hot->looked_ms + LOOK_MS;
    if (is_cut)
        lower(p, n, i->deadline_ms);
    else
        arm_at(p, n, earliest > p->now_ms ? earliest : p->now_ms);
}

void pub_lapse_own(struct publisher *p, const struct instance *i)
{
    struct pub_name *own = pub_id_find(p, i->service->publish, i->desc->id);
    if (own != NULL && own->hot != NULL)
        name_set_lapse(p, own, pub_lapse_of(i));
}

void pub_lapse_effect(struct publisher *p, const struct instance *i, uint64_t old_deadline_ms)
{
    const struct pub_instance *pi = i->publish;
    if (pi == NULL)
        return; /* The instance is not attached yet; the next flush loads it from the registry. */
    struct pub_service *s = i->service->publish;
    pub_lapse_own(p, i);
    bool is_cut = i->deadline_ms < old_deadline_ms;
    bool is_late = old_deadline_ms <= p->now_ms + near_ms(p, s);
    if (!is_cut && !is_late)
        return;
    if (is_cut)
        pub_reverse_changed(p, i);
    shared_effect(p, s->self, i, is_cut);
    for (size_t k = 0; k < pi->n; k++)
        shared_effect(p, pi->carried[k].name, i, is_cut);
}

/* Recomputes the bound as the earliest expiry among the instances in the name's answer. An instance that is served only
 * because of protection mode expires no later than that mode ends. */
static void look(struct publisher *p, struct pub_name *n)
{
    uint64_t served_ms = UINT64_MAX, any_ms = UINT64_MAX, guard_ms = service_guard_end_ms(n->service->service);
    bool has_served = false;
    n->hot->looked_ms = p->now_ms;
    struct list *at = NULL;
    for (const struct instance *i; (i = pub_next(n, &at)) != NULL;) {
        p->visits++;
        uint64_t lapse_ms = pub_lapse_of(i);
        any_ms = lapse_ms < any_ms ? lapse_ms : any_ms;
        if (!instance_is_served(i))
            continue;
        has_served = true;
        lapse_ms = i->is_failed && guard_ms < lapse_ms ? guard_ms : lapse_ms;
        served_ms = lapse_ms < served_ms ? lapse_ms : served_ms;
    }
    bool is_all = !has_served && n->service->service->policy.on_empty == ON_EMPTY_ALL;
    name_set_lapse(p, n, is_all ? any_ms : served_ms);
    pub_lapse_arm(p, n);
}

void pub_lapse_run(struct publisher *p)
{
    for (struct wheel_entry *e; (e = wheel_pop(&p->bounds, p->now_ms)) != NULL;) {
        struct pub_name *n = CONTAINER_OF(e, struct pub_hot, bound)->name;
        if (n->service->service != NULL && n->owner == NULL)
            look(p, n);
    }
}
