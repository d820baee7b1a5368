/* Applies the configuration to the published DNS data. A reload takes the cheapest of three paths:
 *
 * - If the inputs of the snapshot are unchanged (reload_key.c), it stays.
 * - If the domains are unchanged, a new snapshot shares the nodes of the registered names.
 * - Otherwise the nodes of all registered names are created again.
 *
 * A new snapshot is complete before it is swapped in. */
#include "nameserver/publish/private.h"

#include <string.h>

/* Stores the two options that a reload may change in a snapshot that workers are reading. */
static void set_options(struct snapshot *snap, const struct answer_options *options)
{
    atomic_store_explicit(&snap->is_ra_always, options->is_ra_always, memory_order_relaxed);
    atomic_store_explicit(&snap->has_chaos, options->has_chaos, memory_order_relaxed);
}

/* Returns true below the top-level domains that the root zone denies, which would deny the domain too. */
static bool has_private_tld(const struct dns_name *name)
{
    const uint8_t *label = name->wire;
    while (*label != 0 && label[1 + *label] != 0)
        label += 1 + *label;
    const char *tld = (const char *)label;
    return strcmp(tld, "\5local") == 0 || strcmp(tld, "\10internal") == 0 || strcmp(tld, "\6consul") == 0;
}

/* Adds the options and the static names to an empty snapshot. */
static void fill_snapshot(struct publisher *p, const struct publish_options *o, struct snapshot *snap)
{
    snap->stamp = rng_u64(&p->rng);
    snap->version = o->answer.version;
    snap->server_id = o->answer.server_id;
    snap->ttl_floor_s = publish_ttl_floor_s(o);
    snap->has_failover = o->has_failover;
    CSTR_COPY(snap->txt_meta, cstr_or_empty(o->answer.txt_meta));
    set_options(snap, &o->answer);

    const struct snapshot *old = publisher_snapshot(p);
    if (old != NULL)
        table_reserve(&snap->table, &old->table);
    pub_zones_share(p, snap);

    for (size_t i = 0; i < o->n_domains; i++) {
        struct snapshot_domain *d = &snap->domains[i];
        d->has_parent = !has_private_tld(&d->apex);
        d->failover = (struct failover_list){.ttl_s = o->ttl_s, .apex_len = d->apex.len};
        memcpy(d->failover.clusters, o->failover, sizeof(o->failover));
        dns_name_text(d->apex.wire, d->text);
        private_domains_add(&snap->private_domains, &d->apex);
    }
    for (size_t i = 0; i < o->n_clusters; i++)
        snap->domains[o->n_domains + i].apex = o->clusters[i];

    if (o->regions.n > 0)
        snap->regions = regions_new(&o->regions);
    pub_static_build(p, snap, o);
}

/* ── registered names ── */

static bool has_same_domains(const struct snapshot *a, const struct snapshot *b)
{
    if (a->n_domains != b->n_domains || a->n_clusters != b->n_clusters)
        return false;
    for (size_t d = 0; d < a->n_domains + a->n_clusters; d++)
        if (!dns_name_is_equal(&a->domains[d].apex, &b->domains[d].apex))
            return false;
    return true;
}

struct sharing {
    struct publisher *p;
    struct snapshot *snap;
};

/* Called for a static node. Makes the next flush install the nodes of the registered name with the same DNS name again,
 * if there is one, because a static name may shadow a registered name or lie below it. */
static void mark_overlapped(void *arg, struct answer_node *node)
{
    const struct sharing *s = arg;
    struct dns_name name = {.len = node->len};
    memcpy(name.wire, node->name, node->len);
    for (const struct snapshot_domain *d = s->snap->domains; d < s->snap->domains + s->snap->n_domains; d++) {
        if (!dns_name_is_under(&name, &d->apex))
            continue;
        struct pub_name *n = pub_name_at(s->p, d, &name);
        if (n != NULL)
            pub_name_reinstall(s->p, n);
    }
}

/* Called for each node of the old snapshot. Inserts a registered node into the new one. For a static node, queues the
 * registered name that it may have shadowed to be installed again. */
static void share_node(void *arg, struct answer_node *node)
{
    struct sharing *s = arg;
    if (node_is_static(node))
        mark_overlapped(s, node);
    else
        table_insert(&s->snap->table, node, &s->p->db->batch);
}

/* Adds the nodes of registered names from `old` to `snap`, and marks the names that the new zone files may affect. The
 * static names are already in the table, so they come first in a lookup even before the flush. */
static void share_nodes(struct publisher *p, const struct snapshot *old, struct snapshot *snap,
                        const struct zone_names *old_names)
{
    struct sharing s = {.p = p, .snap = snap};
    if (old_names != p->zone_names) {
        pub_zones_each_overlap(p, old_names, mark_overlapped, &s);
        pub_zones_each_overlap(p, p->zone_names, mark_overlapped, &s);
    }
    table_each(&snap->table, mark_overlapped, &s);
    table_each(&old->table, share_node, &s);
    for (size_t d = 0; d < snap->n_domains; d++) {
        if (old->domains[d].has_wildcards == snap->domains[d].has_wildcards)
            continue;
        MAP_FOR_EACH (struct pub_name, n, &p->names, node)
            if (name_is_port(&n->shared) && (n->layout & LAYOUT_DENIED) != 0) /* See needs_aliases. */
                pub_name_reinstall(p, n);
    }
}

/* Creates the table nodes of all registered names in a new snapshot. */
static void create_nodes(struct publisher *p, struct snapshot *snap)
{
    MAP_FOR_EACH (struct pub_name, n, &p->names, node) {
        p->current_service = n->shared.service->label;
        pub_name_install(p, snap, n, n->layout);
        p->current_service = NULL;
    }
}

/* Makes the new snapshot's region map the current one, and queues all names to be published with it in the background.
 * If the region numbers have changed, also discards the names' regional state. If the map equals the current one, the
 * snapshot shares that instead and no name is queued. */
static void switch_regions(struct publisher *p, struct snapshot *snap)
{
    if (regions_are_equal(p->regions, snap->regions)) {
        regions_unref(snap->regions, &p->db->batch);
        snap->regions = p->regions;
        if (p->regions != NULL)
            p->regions->refs++;
        return;
    }
    bool is_renumbered = !regions_have_same_numbers(p->regions, snap->regions);
    p->regions = snap->regions;
    registry_set_regions(p->registry, (struct registry_regions){p->regions, regions_of_spec, regions_name});
    MAP_FOR_EACH (struct pub_name, n, &p->names, node) {
        if (is_renumbered)
            pub_regions_reset(p, n);
        n->has_old_regions = true;
        pub_name_defer(p, n);
    }
}

/* ── snapshots ── */

/* Builds a snapshot with the zone files' `names`, and swaps it in. */
static void replace_snapshot(struct publisher *p, const struct publish_options *o, struct zone_names *names)
{
    struct zone_names *old_names = p->zone_names;
    p->zone_names = names;
    struct snapshot *old = publisher_snapshot(p);
    struct snapshot *snap = snapshot_new(o->n_domains, o->n_clusters);
    fill_snapshot(p, o, snap);
    bool is_shared = old != NULL && has_same_domains(old, snap);
    if (is_shared)
        share_nodes(p, old, snap, old_names);
    else
        create_nodes(p, snap);
    switch_regions(p, snap);
    /* A name that the new zone files uncover must exist as soon as the snapshot is visible. It stays dirty. */
    LIST_FOR_EACH (struct pub_name, n, &p->dirty, dirty)
        pub_name_prepare(p, snap, n);
    atomic_store_explicit(&p->db->snapshot, snap, memory_order_release);
    p->own_subdomain = o->own_subdomain;
    p->zone_version++;
    if (old != NULL)
        snapshot_retire(p->db, old, is_shared);
    if (old_names != names)
        zone_names_discard(p, old_names);
}

/* Returns true if the current snapshot was built from the options that `key` serialises. */
static bool is_current_key(const struct publisher *p, const struct buf *key)
{
    if (publisher_snapshot(p) == NULL || key->len != p->reload_key.len)
        return false;
    return memcmp(key->data, p->reload_key.data, key->len) == 0;
}

/* Replaces the snapshot and the virtual addresses if the options that they are built from have changed, and returns
 * true. Otherwise updates only the snapshot's RA and CHAOS options. */
static bool update_snapshot(struct publisher *p, const struct publish_options *o)
{
    struct zone_names *names = o->zone_names;
    if (pub_zones_are_current(p, o)) {
        zone_names_discard(p, names);
        names = p->zone_names;
    } else if (names == NULL) {
        names = zone_names_new(p, o->domains, o->n_domains);
    }

    struct buf key = {0};
    pub_reload_key_write(&key, o);
    if (names == p->zone_names && is_current_key(p, &key)) {
        set_options(publisher_snapshot(p), &o->answer);
        buf_fini(&key);
        return false;
    }
    replace_snapshot(p, o, names);
    pub_virtuals_fini(&p->virtuals);
    pub_virtuals_init(&p->virtuals, o);
    buf_fini(&p->reload_key);
    p->reload_key = key;
    return true;
}

void publish_configure(struct publisher *p, const struct publish_options *o, uint64_t now_ms)
{
    bool is_replaced = update_snapshot(p, o);
    for (size_t d = 0; d < o->n_domains; d++)
        p->zones[d] = o->domains[d].zone;
    if (p->now_ms == 0) /* There has been no flush yet. */
        p->now_ms = now_ms;
    pub_flush_names(p);
    pub_serial_configure(p, o->serial_clock, is_replaced);
    rcu_flush(&p->db->rcu, &p->db->batch);
}
