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

#define RECOMPUTE_MS 100
#define MARGIN_MS    100 /* A bound is recomputed this long before it would start to shorten the TTL. */

static void name_set_expiry(const struct publisher *p, struct pub_name *n, uint64_t expiry_ms)
{
    n->cache->expiry_ms = expiry_ms;
    const struct snapshot *snap = publisher_snapshot(p);
    for (size_t d = 0; snap != NULL && d < snap->n_domains; d++)
        if (n->domains[d].tmpl != NULL)
            pub_template_set_expiry(n->domains[d].tmpl, expiry_ms);
}

static uint64_t lead_time_ms(const struct publisher *p, const struct pub_service *s)
{
    uint64_t ttl_s = s->service->policy.ttl_s > p->ttl_floor_s ? s->service->policy.ttl_s : p->ttl_floor_s;
    return ttl_s * 1000 + MARGIN_MS;
}

static void arm_at(struct publisher *p, struct pub_name *n, uint64_t at_ms)
{
    struct wheel_entry *timer = &n->cache->expiry_timer;
    if (!wheel_is_armed(timer) || at_ms < timer->deadline_ms)
        wheel_arm(&p->expiry_timers, timer, at_ms);
}

void pub_expiry_arm(struct publisher *p, struct pub_name *n)
{
    if (n->cache == NULL || n->service->service == NULL || n->owner != NULL || n->cache->expiry_ms == UINT64_MAX)
        return;
    uint64_t ahead = lead_time_ms(p, n->service);
    if (n->cache->expiry_ms > p->now_ms + ahead)
        arm_at(p, n, n->cache->expiry_ms - ahead);
}

static void lower_expiry(struct publisher *p, struct pub_name *n, uint64_t expiry_ms)
{
    if (expiry_ms >= n->cache->expiry_ms)
        return;
    name_set_expiry(p, n, expiry_ms);
    pub_expiry_arm(p, n);
}

static void update_shared_name(struct publisher *p, struct pub_name *n, const struct instance *i, bool is_shortened)
{
    if (n->cache == NULL || n->owner != NULL)
        return;
    uint64_t earliest = n->cache->recomputed_ms + RECOMPUTE_MS;
    if (is_shortened)
        lower_expiry(p, n, i->deadline_ms);
    else
        arm_at(p, n, earliest > p->now_ms ? earliest : p->now_ms);
}

void pub_expiry_update_id(struct publisher *p, const struct instance *i)
{
    struct pub_name *id_name = pub_id_find(p, i->service->publish, i->desc->id);
    if (id_name != NULL && id_name->cache != NULL)
        name_set_expiry(p, id_name, pub_expiry_of(i));
}

void pub_expiry_effect(struct publisher *p, const struct instance *i, uint64_t old_deadline_ms)
{
    const struct pub_instance *pi = i->publish;
    if (pi == NULL)
        return; /* The instance is not attached yet; the next flush loads it from the registry. */
    struct pub_service *s = i->service->publish;
    pub_expiry_update_id(p, i);
    bool is_shortened = i->deadline_ms < old_deadline_ms;
    bool is_late = old_deadline_ms <= p->now_ms + lead_time_ms(p, s);
    if (!is_shortened && !is_late)
        return;
    if (is_shortened)
        pub_reverse_changed(p, i);
    update_shared_name(p, s->self, i, is_shortened);
    for (size_t k = 0; k < pi->n; k++)
        update_shared_name(p, pi->links[k].name, i, is_shortened);
}

/* Recomputes the bound as the earliest expiry among the instances in the name's answer. An instance that is served only
 * because of protection mode expires no later than that mode ends. */
static void recompute(struct publisher *p, struct pub_name *n)
{
    uint64_t served_ms = UINT64_MAX, any_ms = UINT64_MAX,
             protection_ms = service_protection_end_ms(n->service->service);
    bool has_served = false;
    n->cache->recomputed_ms = p->now_ms;
    struct list *at = NULL;
    for (const struct instance *i; (i = pub_next(n, &at)) != NULL;) {
        p->visits++;
        uint64_t expiry_ms = pub_expiry_of(i);
        any_ms = expiry_ms < any_ms ? expiry_ms : any_ms;
        if (!instance_is_served(i))
            continue;
        has_served = true;
        expiry_ms = i->is_failed && protection_ms < expiry_ms ? protection_ms : expiry_ms;
        served_ms = expiry_ms < served_ms ? expiry_ms : served_ms;
    }
    bool is_all = !has_served && n->service->service->policy.on_empty == ON_EMPTY_ALL;
    name_set_expiry(p, n, is_all ? any_ms : served_ms);
    pub_expiry_arm(p, n);
}

void pub_expiry_run(struct publisher *p)
{
    for (struct wheel_entry *e; (e = wheel_pop(&p->expiry_timers, p->now_ms)) != NULL;) {
        struct pub_name *n = CONTAINER_OF(e, struct pub_cache_entry, expiry_timer)->name;
        if (n->service->service != NULL && n->owner == NULL)
            recompute(p, n);
    }
}
