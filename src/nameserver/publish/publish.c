/* Publishes the changes of the registry to the threads that answer DNS queries.
 *
 * publish_effect edits the drafts of the member lists that a change affects (instances.c), and publish_flush swaps them
 * in (names.c). The cost depends on the names of the changed instances, not on the size of their services or on which
 * names clients query.
 *
 * A worker that stalls in an RCU read section prevents freeing. Above PUBLISH_RETIRED_MAX, a flush publishes nothing:
 * the names stay dirty and serve their old data, and further changes edit the same drafts. */
#include "nameserver/publish/private.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/xalloc.h"

#define STALL_CHECK_MS    100  /* Interval of the flushes while publishing is stalled. */
#define BACKGROUND_VISITS 1024 /* Work per flush on the names that a reload has outdated: about a millisecond. */

struct publisher *publisher_new(struct answer_db *db, struct registry *r)
{
    struct publisher *p = xcalloc(1, sizeof(*p));
    p->db = db;
    p->registry = r;
    p->key = hash_mix(db->key, UINT64_C(0x9fb21c651e98df25));
    p->rng.state = hash_mix(p->key, HASH_C1);
    list_init(&p->dirty);
    list_init(&p->background);
    list_init(&p->replan);
    list_init(&p->unreported);
    list_init(&p->failed.order);
    template_source_init(&p->source);
    return p;
}

/* Detaches a service and its instances from the publisher, and queues their members in p->replaced to be freed. */
static void retire_members(struct publisher *p, struct service *s)
{
    LIST_FOR_EACH (struct instance, i, &s->ordered, link) {
        if (i->publish != NULL)
            pub_member_retire(&p->replaced, i->publish);
        i->publish = NULL;
    }
    s->publish = NULL;
}

void publisher_free(struct publisher *p)
{
    if (p == NULL)
        return;

    MAP_FOR_EACH_SAFE (struct pub_name, n, &p->names, node)
        if (n != pub_head(n))
            pub_name_retire(p, n);
    MAP_FOR_EACH_SAFE (struct pub_name, head, &p->names, node) {
        if (head->service != NULL)
            retire_members(p, head->service);
        pub_name_retire(p, head);
        retire_free_all(&p->replaced);
    }
    retire_free_all(&p->replaced);

    zone_names_discard(p, p->zone_names);
    while (p->obsolete != NULL)
        pub_zones_retire_some(p);
    pub_failed_expire(p, UINT64_MAX);
    while (p->db->withheld != NULL) {
        struct withheld_service *w = p->db->withheld;
        p->db->withheld = w->next;
        free(w);
    }

    map_fini(&p->names);
    map_fini(&p->failed.names);
    template_source_fini(&p->source);
    buf_fini(&p->reload_key);
    pub_virtuals_fini(&p->virtuals);
    free(p);
}

/* ── registry effects ── */

/* Applies a change of one instance to the member lists. A deregistration also lowers its region's baseline weight. */
static void effect_instance(struct publisher *p, struct pub_name *head, const struct registry_change *x)
{
    struct instance *i = x->instance;
    if (x->kind == CHANGE_DEREGISTERED)
        pub_regions_deregistered(p, i);
    if (x->is_removed || i->spec == NULL) /* A later effect of the same step may report the removal. */
        pub_instance_remove(p, i);
    else
        pub_instance_update(p, head, i);
}

/* Handles a service-level change: creation, a new policy, or shadowing by a static name. Queues the service's names
 * to be published again. */
static void effect_service(struct publisher *p, struct pub_name *head)
{
    const struct member_list *list = name_list(&head->shared);
    bool has_same_visibility = list != NULL && list->is_hidden == head->service->is_hidden;
    /* A reload may change the policy of every service, so that alone is published in the background. */
    if (!has_same_visibility)
        pub_service_mark_dirty(p, head);
    pub_name_defer(p, head);
    LIST_FOR_EACH (struct pub_name, n, &head->link, link)
        pub_name_defer(p, n);
}

/* Applies a change of an instance or a service. If the service leaves the registry with it, records whether it failed
 * and queues its names for removal. */
static void effect_change(struct publisher *p, const struct registry_change *x)
{
    struct service *service = x->service;
    struct pub_name *head = pub_service_ensure_name(p, service);
    if (x->instance != NULL)
        effect_instance(p, head, x);
    else
        effect_service(p, head);
    if (x->is_service_removed) {
        pub_failed_update(p, head->shared.label, x->kind);
        service->publish = NULL;
        head->service = NULL;
        pub_service_mark_dirty(p, head);
    }
}

void publish_effect(struct publisher *p, const struct effect *x)
{
    if (x->type == EFFECT_CHANGE) {
        p->serial.is_outdated = true;
        p->current_service = x->u.change.service->folded;
        if (!publish_is_withheld(p, x->u.change.service->folded))
            effect_change(p, &x->u.change);
    } else if (x->type == EFFECT_LEASE) {
        const struct instance *i = x->u.lease.instance;
        p->current_service = i->service->folded;
        if (i->publish != NULL && i->spec != NULL)
            pub_instance_renewed(p, i);
    } else if (x->type == EFFECT_SETTING && x->u.setting.setting->kind == SETTING_TOKEN) {
        pub_nodes_note_token(p);
    }
    p->current_service = NULL;
}

/* ── flush ── */

/* Publishes the first name of a queue that is not empty, which takes it off the queue. */
static void publish_first(struct publisher *p, struct list *queue)
{
    struct pub_name *n = CONTAINER_OF(queue->next, struct pub_name, dirty);
    p->current_service = n->shared.service->label;
    pub_name_publish(p, publisher_snapshot(p), n);
    p->current_service = NULL;
}

/* Publishes all dirty names, including those that become dirty meanwhile, and a bounded part of the background. */
void pub_flush_names(struct publisher *p)
{
    uint64_t background_visits = 0; /* Counted separately, so that they advance however many names are dirty. */
    for (;;) {
        if (pub_nodes_are_outdated(p)) {
            pub_nodes_update(p);
        } else if (!list_is_empty(&p->dirty)) {
            publish_first(p, &p->dirty);
        } else if (!list_is_empty(&p->background) && background_visits < BACKGROUND_VISITS) {
            uint64_t before = p->visits;
            publish_first(p, &p->background);
            background_visits += p->visits - before;
        } else {
            break;
        }
    }
    retire_move(&p->db->batch, &p->replaced);
}

bool publish_is_catching_up(const struct publisher *p)
{
    return !list_is_empty(&p->background);
}

/* Returns true if a flush has work to do, including that in the background. */
static bool has_dirty(const struct publisher *p)
{
    return !list_is_empty(&p->dirty) || publish_is_catching_up(p) || pub_nodes_are_outdated(p);
}

/* Frees the retired memory that no worker can still read. Returns true if work is pending but too much is still waiting
 * to be freed. Updates stalled_since_ms. */
static bool check_stall(struct publisher *p, uint64_t mono_ms)
{
    struct answer_db *db = p->db;
    rcu_flush(&db->rcu, &db->batch);
    bool stalled = has_dirty(p) && db->batch.bytes > PUBLISH_RETIRED_MAX;
    if (!stalled)
        p->stalled_since_ms = 0;
    else if (p->stalled_since_ms == 0)
        p->stalled_since_ms = mono_ms;
    return stalled;
}

uint64_t publish_stalled_since_ms(const struct publisher *p)
{
    return p->stalled_since_ms;
}

int publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms)
{
    struct answer_db *db = p->db;
    p->now_ms = now_ms;
    uint64_t lag_ms = 0;
    if (mono_ms > now_ms)
        lag_ms = mono_ms - now_ms;
    atomic_store_explicit(&db->lease_lag_ms, lag_ms, memory_order_relaxed);

    int rc = 0;
    if (publisher_snapshot(p) != NULL) {
        pub_regions_queue_reviews(p);
        bool is_stalled = check_stall(p, mono_ms);
        if (is_stalled)
            rc = ERR_UNAVAILABLE;
        else
            pub_flush_names(p);
        pub_failed_expire(p, now_ms);
        pub_spillover_report(p);
    }

    pub_zones_retire_some(p);
    pub_serial_update(p, mono_ms);
    rcu_flush(&db->rcu, &db->batch);
    return rc;
}

uint64_t publish_next_ms(const struct publisher *p)
{
    if (p->stalled_since_ms != 0)
        return p->now_ms + STALL_CHECK_MS;
    if (has_dirty(p) || p->obsolete != NULL)
        return 0; /* At once. */
    return clock_earlier(pub_regions_next_ms(p), pub_spillover_next_ms(p));
}

uint64_t publish_visits(const struct publisher *p)
{
    return p->visits;
}

uint64_t publish_queried_ms(const struct service *s)
{
    const struct pub_name *head = s->publish;
    if (head == NULL)
        return 0;
    return (uint64_t)atomic_load_explicit(&head->shared.queried_s, memory_order_relaxed) * 1000;
}

uint64_t publish_name_count(const struct publisher *p)
{
    return p->names.len;
}
