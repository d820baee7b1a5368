/* publish_effect edits the drafts of the member lists that a change affects (instances.c), and publish_flush swaps them
 * in (names.c). The cost depends on the names of the changed instances, not on the size of their services or on which
 * names clients query.
 *
 * If memory runs out in an effect, a later flush updates the whole service from the registry. In a flush, the name
 * stays dirty, serves its old data and is retried after RETRY_MS. A worker that stalls in an RCU read section prevents
 * freeing; above PUBLISH_RETIRED_MAX, publishing stops as if memory had run out. */
#include "publish/private.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"

#define RETRY_MS          100
#define BACKGROUND_VISITS 1024 /* Work per flush on the names that a reload has outdated: about a millisecond. */

int publisher_new(struct answer_db *db, const struct registry *r, struct publisher **out)
{
    struct publisher *p = calloc(1, sizeof(*p));
    if (p == NULL)
        return ERR_NOMEM;
    if (map_init(&p->names) != 0 || map_init(&p->failed.names) != 0) {
        map_fini(&p->names);
        free(p);
        return ERR_NOMEM;
    }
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
    buf_init(&p->reload_key, 0);
    *out = p;
    return 0;
}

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
    for (struct member *m; (m = p->unlinking) != NULL; pub_member_retire(&p->replaced, m))
        p->unlinking = (struct member *)m->retired.next;
    retire_free_all(&p->replaced);
    pub_failed_expire(p, UINT64_MAX);
    map_fini(&p->names);
    map_fini(&p->failed.names);
    template_source_fini(&p->source);
    buf_fini(&p->reload_key);
    free(p);
}

/* ── registry effects ── */

static void effect_instance(struct publisher *p, struct pub_name *head, const struct effect *x)
{
    struct instance *i = x->u.change.instance;
    if (x->u.change.kind == CHANGE_DEREGISTERED)
        pub_regions_deregistered(p, i);
    if (x->u.change.is_removed || i->spec == NULL) /* A later effect of the same step may report the removal. */
        pub_instance_remove(p, i);
    else if (pub_instance_update(p, head, i) != 0)
        p->needs_sync = head->needs_sync = true;
}

/* Handles a service-level change: creation, a new policy, shadowing by a static name, or protection mode. */
static void effect_service(struct publisher *p, struct pub_name *head, const struct effect *x)
{
    const struct member_list *list = name_list(&head->shared);
    if (x->u.change.kind != CHANGE_POLICY || list == NULL || list->is_hidden != head->service->is_hidden)
        pub_name_mark_all(p, head);
    pub_name_defer(p, head);
    LIST_FOR_EACH (struct pub_name, n, &head->link, link)
        pub_name_defer(p, n);
    if (x->u.change.kind == CHANGE_POLICY && head->service->by_state[STATE_LOST] > 0)
        p->needs_sync = head->needs_sync = true; /* Their expiry depends on the policy. */
}

static void effect_change(struct publisher *p, const struct effect *x)
{
    struct service *service = x->u.change.service;
    struct pub_name *head = pub_service_get(p, service);
    if (head == NULL) { /* Out of memory. No instance of this service has a member, so nothing needs undoing. */
        p->needs_sync = true;
        return;
    }
    if (x->u.change.instance != NULL)
        effect_instance(p, head, x);
    else
        effect_service(p, head, x);
    if (x->u.change.is_service_removed) {
        pub_failed_update(p, head->shared.label, x->u.change.kind);
        service->publish = NULL;
        head->service = NULL;
        pub_name_mark_all(p, head);
    }
}

void publish_effect(struct publisher *p, const struct effect *x)
{
    p->serial.is_outdated |= x->type == EFFECT_CHANGE;
    if (x->type == EFFECT_CHANGE)
        effect_change(p, x);
    else if (x->type == EFFECT_LEASE && x->u.lease.instance->publish != NULL && x->u.lease.instance->spec != NULL)
        pub_instance_renewed(p, x->u.lease.instance);
}

/* ── flush ── */

int pub_flush_names(struct publisher *p)
{
    int rc = pub_sync(p);
    for (uint64_t end = p->visits + BACKGROUND_VISITS; rc == 0;) {
        struct list *from = list_is_empty(&p->dirty) && p->visits < end ? &p->background : &p->dirty;
        if (list_is_empty(from))
            break;
        uint64_t before = p->visits;
        rc = pub_name_publish(p, publisher_snapshot(p), CONTAINER_OF(from->next, struct pub_name, dirty));
        end += from == &p->dirty ? p->visits - before : 0; /* The background advances however many names are dirty. */
    }
    if (rc == 0)
        retire_move(&p->db->batch, &p->replaced);
    return rc;
}

bool publish_is_catching_up(const struct publisher *p)
{
    return !list_is_empty(&p->background);
}

static bool has_dirty(const struct publisher *p)
{
    return p->needs_sync || !list_is_empty(&p->dirty) || publish_is_catching_up(p);
}

/* Returns true if work is pending but too much retired memory is waiting to be freed. Updates stalled_since_ms. */
static bool is_stalled(struct publisher *p, uint64_t mono_ms)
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
    atomic_store_explicit(&db->lease_lag_ms, mono_ms > now_ms ? mono_ms - now_ms : 0, memory_order_relaxed);
    int rc = 0;
    if (publisher_snapshot(p) != NULL) {
        pub_regions_replan(p);
        rc = is_stalled(p, mono_ms) ? ERR_UNAVAILABLE : pub_flush_names(p);
        pub_failed_expire(p, now_ms);
        pub_spillover_report(p);
    }
    pub_serial_update(p, mono_ms);
    p->retry_ms = rc != 0 ? now_ms + RETRY_MS : 0;
    rcu_flush(&db->rcu, &db->batch);
    return rc;
}

uint64_t publish_next_ms(const struct publisher *p)
{
    if (has_dirty(p) || p->retry_ms != 0)
        return p->retry_ms;
    return clock_earlier(pub_regions_next_ms(p), pub_spillover_next_ms(p));
}

uint64_t publish_visits(const struct publisher *p)
{
    return p->visits;
}

uint64_t publish_name_count(const struct publisher *p)
{
    return p->names.len;
}
