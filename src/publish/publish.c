/* publish_effect marks the names that a change affects; uncached names only if they appear or disappear. Then
 * publish_flush takes the workers' build requests (lazy.c), builds each dirty name once (service.c), swaps in the
 * templates and retires the old ones in one batch. Rebuilds of a large name are throttled unless a client waits for the
 * change. A reload builds and swaps in a new snapshot only if its inputs have changed (reload_key.c).
 *
 * If memory runs out in an effect, the service is later reloaded from the registry. In a flush, the name stays dirty,
 * serves its old data and is retried after RETRY_MS. In a reload, the new snapshot is discarded. A worker that stalls
 * in an RCU read section prevents freeing; above PUBLISH_RETIRED_MAX, builds stop as if memory had run out. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "dns/reverse.h"

#define RETRY_MS 100

static void fini_maps(struct publisher *p)
{
    map_fini(&p->services);
    map_fini(&p->names);
    map_fini(&p->reverse.names);
    map_fini(&p->failed.names);
}

int publisher_new(struct answer_db *db, const struct registry *r, struct publisher **out)
{
    struct publisher *p = calloc(1, sizeof(*p));
    if (p == NULL)
        return ERR_NOMEM;
    if (map_init(&p->services) != 0 || map_init(&p->names) != 0 || map_init(&p->reverse.names) != 0 ||
        map_init(&p->failed.names) != 0) {
        fini_maps(p);
        free(p);
        return ERR_NOMEM;
    }
    p->db = db;
    p->registry = r;
    p->key = hash_mix(db->key, UINT64_C(0x9fb21c651e98df25));
    p->ttl_floor_s = 1;
    list_init(&p->dirty);
    list_init(&p->throttled);
    p->throttled_ms = UINT64_MAX;
    list_init(&p->cached);
    list_init(&p->unreported);
    list_init(&p->reverse.cached);
    list_init(&p->reverse.dirty);
    list_init(&p->failed.order);
    template_source_init(&p->source);
    buf_init(&p->reload_key, 0);
    wheel_init(&p->expiry_timers, 0);
    *out = p;
    return 0;
}

void publisher_free(struct publisher *p)
{
    if (p == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct pub_service, s, &p->services, node) {
        struct list *head = s->service != NULL ? &s->service->ordered : NULL;
        for (struct list *i = head != NULL ? head->next : NULL; i != head; i = i->next)
            pub_instance_detach(p, s, CONTAINER_OF(i, struct instance, link),
                                CONTAINER_OF(i, struct instance, link)->desc->id);
        if (s->service != NULL)
            s->service->publish = NULL;
        pub_service_free(p, s);
    }
    pub_failed_expire(p, UINT64_MAX);
    pub_reverse_clear(p);
    fini_maps(p);
    template_source_fini(&p->source);
    buf_fini(&p->reload_key);
    pub_members_fini(&p->members);
    free(p->dedupe);
    free(p);
}

/* ── registry effects ── */

/* Returns true if the change can alter a response. A state change does if it affects which instances are served, or
 * which are starting (reported in the EDE text) or an SRV weight, or if the service is in protection mode. */
static bool is_visible(const struct effect *x)
{
    enum instance_state old_state = x->u.change.old_state, new_state = x->u.change.new_state;
    return x->u.change.kind != CHANGE_STATE ||
           instance_state_is_served(old_state) != instance_state_is_served(new_state) ||
           (old_state == STATE_STARTING) != (new_state == STATE_STARTING) || x->u.change.service->is_protected ||
           spec_meta(x->u.change.new_desc, META_WARNING_WEIGHT) != NULL;
}

static void request_sync(struct publisher *p, struct pub_service *s)
{
    s->needs_sync = true;
    pub_service_mark(p, s);
}

static void effect_instance(struct publisher *p, struct pub_service *s, const struct effect *x)
{
    struct instance *i = x->u.change.instance;
    const struct instance_spec *old = x->u.change.old_desc;
    if (x->u.change.is_removed) {
        pub_instance_detach(p, s, i, old->id);
        pub_reverse_detach(p, i, old, NULL);
    } else if (x->u.change.kind != CHANGE_STATE || !pub_instance_is_attached(i)) {
        if (pub_instance_attach(p, s, i) != 0)
            request_sync(p, s);
        if (old != i->desc)
            pub_reverse_detach(p, i, old, i->desc);
    } else {
        if (is_visible(x))
            pub_instance_changed(p, s, i);
        if (x->u.change.new_state == STATE_LOST || x->u.change.old_state == STATE_LOST)
            pub_expiry_update_id(p, i);
    }
}

/* Handles a service-level change: creation, a new policy, shadowing by a static name, or protection mode. */
static void effect_service(struct publisher *p, struct pub_service *s)
{
    uint8_t layout_key = pub_layout_key(s->service);
    if (s->layout_key != layout_key) {
        s->layout_key = layout_key;
        pub_service_mark_all(p, s);
        return;
    }
    pub_name_changed(p, s->self);
    LIST_FOR_EACH (struct pub_name, name, &s->names, link)
        pub_name_changed(p, name);
}

static void effect_change(struct publisher *p, const struct effect *x)
{
    struct service *service = x->u.change.service;
    struct instance *i = x->u.change.instance;
    struct pub_service *s = pub_service_get(p, service);
    if (s == NULL) { /* Out of memory. No instance of this service is attached, so nothing needs undoing. */
        p->needs_sync = true;
        return;
    }
    p->can_wait &= i != NULL; /* Service-level changes, as from a reload, are never postponed. */
    pub_regions_effect(p, s, x);
    if (i != NULL)
        effect_instance(p, s, x);
    else
        effect_service(p, s);
    if (x->u.change.is_service_removed) {
        pub_failed_update(p, s->folded, x->u.change.kind);
        service->publish = NULL;
        s->service = NULL;
        s->needs_sync = false;
        pub_service_mark_all(p, s);
    }
}

void publish_effect(struct publisher *p, const struct effect *x, bool can_wait)
{
    p->can_wait = can_wait;
    p->serial.is_outdated |= x->type == EFFECT_CHANGE;
    if (x->type == EFFECT_CHANGE)
        effect_change(p, x);
    else if (x->type == EFFECT_LEASE)
        pub_expiry_effect(p, x->u.lease.instance, x->u.lease.old_deadline_ms);
    p->can_wait = false;
}

/* ── flush ── */

/* Attaches the instances that an earlier allocation failure left unattached. */
static int service_sync(struct publisher *p, struct pub_service *s)
{
    struct list *head = &s->service->ordered;
    for (struct list *at = head->next; at != head; at = at->next) {
        struct instance *i = CONTAINER_OF(at, struct instance, link);
        if (!pub_instance_is_attached(i) && pub_instance_attach(p, s, i) != 0)
            return ERR_NOMEM;
    }
    s->needs_sync = false;
    pub_service_mark_all(p, s);
    return 0;
}

static int publisher_sync(struct publisher *p)
{
    for (struct service *service = registry_each(p->registry, NULL); service != NULL;
         service = registry_each(p->registry, service)) {
        struct pub_service *s = pub_service_get(p, service);
        if (s == NULL)
            return ERR_NOMEM;
        request_sync(p, s);
    }
    p->needs_sync = false;
    return 0;
}

/* Build order: instance names, then names that refer to them, then removals, so that SRV targets never dangle. */
static int name_rank(const struct pub_name *n)
{
    if (!pub_name_exists(n))
        return 2;
    return n->owner != NULL ? 0 : 1;
}

/* Returns true if the name's rebuild can be postponed: it is not urgent and the previous build was too recent. */
static bool is_throttled(const struct publisher *p, const struct pub_name *n)
{
    return !n->is_urgent && n->is_installed && n->cache != NULL && n->cache->next_build_ms > p->now_ms &&
           pub_name_exists(n);
}

/* After a successful flush, moves a service that still has dirty (postponed) names to the throttled list. */
static void service_throttle(struct publisher *p, struct pub_service *s)
{
    if (list_is_empty(&s->dirty))
        return;
    list_remove(&s->dirty_link);
    list_push(&p->throttled, &s->dirty_link);
    LIST_FOR_EACH (struct pub_name, name, &s->dirty, dirty) {
        uint64_t due_ms = name->cache->next_build_ms;
        p->throttled_ms = due_ms < p->throttled_ms ? due_ms : p->throttled_ms;
    }
}

static void resume_throttled(struct publisher *p)
{
    if (p->throttled_ms > p->now_ms)
        return;
    list_splice(&p->dirty, &p->throttled);
    p->throttled_ms = UINT64_MAX;
}

static int service_flush(struct publisher *p, struct snapshot *snap, struct pub_service *s)
{
    int rc = s->needs_sync ? service_sync(p, s) : 0;
    for (int rank = 0; rank < 3 && rc == 0; rank++) {
        LIST_FOR_EACH_SAFE (struct pub_name, n, &s->dirty, dirty) {
            if (name_rank(n) != rank || is_throttled(p, n))
                continue;
            rc = pub_name_install(p, snap, n, n->domains);
            if (rc != 0)
                break;
            list_remove(&n->dirty);
            n->is_installed = true;
            n->is_urgent = false;
            pub_expiry_arm(p, n);
            pub_name_sweep(p, n);
        }
    }
    return rc;
}

static int flush_names(struct publisher *p, struct snapshot *snap)
{
    int rc = p->needs_sync ? publisher_sync(p) : 0;
    int requests_rc = pub_take_requests(p, snap), reverse_rc = pub_reverse_flush(p, snap);
    rc = rc != 0 ? rc : requests_rc != 0 ? requests_rc : reverse_rc;
    pub_evict_run(p);
    struct list work;
    list_init(&work);
    list_splice(&work, &p->dirty);
    while (!list_is_empty(&work)) {
        struct pub_service *s = CONTAINER_OF(work.next, struct pub_service, dirty_link);
        list_remove(&s->dirty_link);
        int failed = service_flush(p, snap, s);
        if (failed != 0) {
            rc = failed;
            pub_service_mark(p, s);
        } else {
            service_throttle(p, s);
        }
        pub_service_sweep(p, s);
    }
    return rc;
}

static bool has_dirty(const struct publisher *p)
{
    return p->needs_sync || !list_is_empty(&p->dirty) || !list_is_empty(&p->reverse.dirty);
}

/* Returns the time of the next eviction check of a cached service name or PTR name. */
static uint64_t next_evict_ms(const struct publisher *p)
{
    return clock_earlier(pub_evict_next_ms(p), pub_reverse_next_ms(p));
}

/* Returns true if work is pending but too much retired memory is waiting to be freed. Updates stalled_since_ms. */
static bool is_stalled(struct publisher *p, uint64_t mono_ms)
{
    struct answer_db *db = p->db;
    rcu_flush(&db->rcu, &db->batch);
    bool has_work = has_dirty(p) || pub_has_requests(p) || next_evict_ms(p) <= p->now_ms;
    bool stalled = has_work && db->batch.bytes > PUBLISH_RETIRED_MAX;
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

static void complete_requests(struct publisher *p)
{
    for (unsigned i = 0; i < p->db->n_readers; i++)
        p->db->readers[i]->needs_wakeup |= build_queue_complete(&p->db->readers[i]->build_queue);
}

int publish_flush(struct publisher *p, uint64_t now_ms, uint64_t mono_ms)
{
    struct answer_db *db = p->db;
    p->now_ms = now_ms;
    atomic_store_explicit(&db->lease_lag_ms, mono_ms > now_ms ? mono_ms - now_ms : 0, memory_order_relaxed);
    struct snapshot *snap = atomic_load_explicit(&db->snapshot, memory_order_relaxed);
    int rc = 0;
    if (snap != NULL) {
        resume_throttled(p);
        rc = is_stalled(p, mono_ms) ? ERR_UNAVAILABLE : flush_names(p, snap);
        pub_expiry_run(p);
        pub_failed_expire(p, now_ms);
        pub_spillover_report(p);
        if (rc == 0)
            complete_requests(p);
    }
    pub_serial_update(p, mono_ms);
    p->retry_ms = rc != 0 ? now_ms + RETRY_MS : 0;
    rcu_flush(&db->rcu, &db->batch);
    return rc;
}

uint64_t publish_next_ms(const struct publisher *p)
{
    if (has_dirty(p) || p->has_requests || p->retry_ms != 0)
        return p->retry_ms;
    uint64_t timer_ms = clock_earlier(wheel_next_ms(&p->expiry_timers), pub_spillover_next_ms(p));
    return clock_earlier(clock_earlier(timer_ms, next_evict_ms(p)), p->throttled_ms);
}

uint64_t publish_visits(const struct publisher *p)
{
    return p->visits;
}

void publish_counts(const struct publisher *p, struct publish_counts *out)
{
    *out = p->counts;
}

/* ── configuration ── */

static bool each_name(struct publisher *p, bool (*each)(struct publisher *p, struct snapshot *snap, struct pub_name *n),
                      struct snapshot *snap)
{
    MAP_FOR_EACH (struct pub_service, s, &p->services, node) {
        if (!each(p, snap, s->self))
            return false;
        LIST_FOR_EACH (struct pub_name, name, &s->names, link)
            if (!each(p, snap, name))
                return false;
    }
    return true;
}

static bool build_next(struct publisher *p, struct snapshot *snap, struct pub_name *n)
{
    n->next = calloc(snap->n_domains > 0 ? snap->n_domains : 1, sizeof(*n->next));
    return n->next != NULL && pub_name_install(p, snap, n, n->next) == 0;
}

static bool drop_next(struct publisher *p, struct snapshot *snap, struct pub_name *n)
{
    if (n->next != NULL)
        pub_name_uninstall(p, snap, n, n->next);
    free(n->next);
    n->next = NULL;
    return true;
}

/* Switches a name to the new snapshot and retires its old templates. The old nodes are retired with the old snapshot. A
 * removed name stays dirty so that the next flush frees it. */
static bool commit_next(struct publisher *p, struct snapshot *old, struct pub_name *n)
{
    for (size_t d = 0; old != NULL && d < old->n_domains; d++)
        if (n->domains[d].tmpl != NULL)
            pub_template_retire(p, n->domains[d].tmpl, NULL);
    free(n->domains);
    n->domains = n->next;
    n->next = NULL;
    n->is_installed = true;
    if (pub_name_exists(n))
        list_remove(&n->dirty);
    pub_expiry_arm(p, n);
    return true;
}

static void set_options(struct snapshot *snap, const struct answer_options *options)
{
    atomic_store_explicit(&snap->is_ra_always, options->is_ra_always, memory_order_relaxed);
    atomic_store_explicit(&snap->has_chaos, options->has_chaos, memory_order_relaxed);
}

/* Builds a complete snapshot without publishing it. Takes ownership of `regions`, even on failure. */
static int build_snapshot(struct publisher *p, const struct publish_options *o, struct regions *regions,
                          struct snapshot **out)
{
    struct snapshot *snap;
    int rc = snapshot_new(o->n_domains, o->n_clusters, &snap);
    if (rc != 0) {
        free(regions);
        return rc;
    }
    snap->regions = regions;
    snap->version = o->answer.version;
    snap->server_id = o->answer.server_id;
    snap->ttl_floor_s = p->ttl_floor_s;
    set_options(snap, &o->answer);
    for (size_t d = 0; d < o->n_domains; d++) {
        snap->domains[d].apex = o->domains[d].apex;
        snap->domains[d].is_reverse = reverse_is_arpa(o->domains[d].apex.wire, o->domains[d].apex.len);
        snap->domains[d].failover = (struct failover_list){.ttl_s = o->ttl_s, .apex_len = o->domains[d].apex.len};
        memcpy(snap->domains[d].failover.clusters, o->failover, sizeof(o->failover));
    }
    for (size_t i = 0; i < o->n_clusters; i++)
        snap->domains[o->n_domains + i].apex = o->clusters[i];
    snap->has_failover = o->has_failover;
    const struct snapshot *old = publisher_snapshot(p);
    rc = old != NULL ? table_reserve(&snap->table, &old->table) : 0;
    if (rc == 0)
        rc = pub_static_build(p, snap, o);
    if (rc == 0 && !each_name(p, build_next, snap))
        rc = ERR_NOMEM;
    if (rc != 0) {
        each_name(p, drop_next, snap);
        snapshot_retire(p->db, snap);
        return rc;
    }
    *out = snap;
    return 0;
}

/* Builds and publishes a new snapshot, and retires the current one, if any. */
static int replace_snapshot(struct publisher *p, const struct publish_options *o)
{
    struct answer_db *db = p->db;
    struct snapshot *old = atomic_load_explicit(&db->snapshot, memory_order_relaxed), *snap;
    uint32_t ttl_floor_s = p->ttl_floor_s;
    const struct regions *old_regions = p->regions;
    struct regions *regions = NULL;
    int rc = o->regions.n > 0 ? regions_new(&o->regions, &regions) : 0;
    if (rc != 0)
        return rc;
    if (!regions_are_same(old_regions, regions))
        pub_regions_reset(p);
    p->regions = regions;
    p->ttl_floor_s = publish_ttl_floor_s(o);
    rc = build_snapshot(p, o, regions, &snap);
    if (rc != 0) {
        p->regions = old_regions;
        p->ttl_floor_s = ttl_floor_s;
        return rc;
    }
    if (old != NULL)
        snapshot_move_rotation(db, old, snap);
    atomic_store_explicit(&db->snapshot, snap, memory_order_release);
    each_name(p, commit_next, old);
    pub_reverse_clear(p);
    if (old != NULL)
        snapshot_retire(db, old);
    return 0;
}

/* Applies a reload that keeps the current snapshot. Names that policy changes made dirty are rebuilt now, or by the
 * next flush if memory runs out. */
static void keep_snapshot(struct publisher *p, const struct publish_options *o)
{
    struct snapshot *snap = atomic_load_explicit(&p->db->snapshot, memory_order_relaxed);
    set_options(snap, &o->answer);
    (void)flush_names(p, snap);
}

int publish_configure(struct publisher *p, const struct publish_options *o, uint64_t now_ms)
{
    struct buf key;
    buf_init(&key, 0);
    pub_reload_key_write(&key, o);
    int rc = key.failed ? ERR_NOMEM : 0;
    bool is_same = publisher_snapshot(p) != NULL && key.len == p->reload_key.len &&
                   memcmp(key.data, p->reload_key.data, key.len) == 0;
    if (rc == 0 && is_same)
        keep_snapshot(p, o);
    else if (rc == 0)
        rc = replace_snapshot(p, o);
    struct buf *dropped = rc == 0 ? &p->reload_key : &key;
    buf_fini(dropped);
    if (rc == 0) {
        p->reload_key = key;
        pub_serial_configure(p, o->serial_clock, !is_same);
    }
    rcu_flush(&p->db->rcu, &p->db->batch);
    if (rc == 0 && p->now_ms == 0)
        p->now_ms = now_ms;
    return rc;
}
