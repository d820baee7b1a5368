/* Applies the configuration. A reload takes the cheapest of three paths:
 *
 * - If the inputs of the snapshot are unchanged (reload_key.c), it stays.
 * - If the domains are unchanged, a new snapshot gets new static names and shares the nodes of the registered names.
 * - Otherwise the nodes of all registered names are created again.
 *
 * A new snapshot is complete before it is swapped in, and is discarded if memory runs out. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "dns/reverse.h"

static void set_options(struct snapshot *snap, const struct answer_options *options)
{
    atomic_store_explicit(&snap->is_ra_always, options->is_ra_always, memory_order_relaxed);
    atomic_store_explicit(&snap->has_chaos, options->has_chaos, memory_order_relaxed);
}

/* Adds the options and the static names to an empty snapshot. */
static int fill_snapshot(struct publisher *p, const struct publish_options *o, struct snapshot *snap)
{
    snap->stamp = rng_u64(&p->rng);
    snap->version = o->answer.version;
    snap->server_id = o->answer.server_id;
    snap->ttl_floor_s = publish_ttl_floor_s(o);
    snap->has_failover = o->has_failover;
    set_options(snap, &o->answer);
    for (size_t i = 0; i < o->n_domains; i++) {
        struct snapshot_domain *d = &snap->domains[i];
        d->apex = o->domains[i].apex;
        d->is_reverse = reverse_is_arpa(d->apex.wire, d->apex.len);
        d->failover = (struct failover_list){.ttl_s = o->ttl_s, .apex_len = d->apex.len};
        memcpy(d->failover.clusters, o->failover, sizeof(o->failover));
        dns_name_text(d->apex.wire, d->text);
    }
    for (size_t i = 0; i < o->n_clusters; i++)
        snap->domains[o->n_domains + i].apex = o->clusters[i];
    const struct snapshot *old = publisher_snapshot(p);
    int rc = o->regions.n > 0 ? regions_new(&o->regions, &snap->regions) : 0;
    if (rc == 0 && old != NULL)
        rc = table_reserve(&snap->table, &old->table);
    return rc == 0 ? pub_static_build(p, snap, o) : rc;
}

/* ── registered names ── */

static bool has_same_domains(const struct snapshot *a, const struct snapshot *b)
{
    bool is_same = a != NULL && a->n_domains == b->n_domains && a->n_clusters == b->n_clusters;
    for (size_t d = 0; is_same && d < a->n_domains + a->n_clusters; d++)
        is_same = dns_name_is_equal(&a->domains[d].apex, &b->domains[d].apex);
    return is_same;
}

struct sharing {
    struct publisher *p;
    struct snapshot *snap;
    int rc;
};

static void reinstall(struct publisher *p, struct pub_name *n)
{
    n->layout &= (uint8_t)~LAYOUT_KNOWN;
    pub_name_mark(p, n);
}

/* A static name may shadow a registered name or lie below it, so that name is installed again by the next flush. */
static void mark_overlapped(void *arg, struct answer_node *node)
{
    const struct sharing *s = arg;
    struct dns_name name = {.len = node->len};
    memcpy(name.wire, node->name, node->len);
    for (const struct snapshot_domain *d = s->snap->domains; d < s->snap->domains + s->snap->n_domains; d++) {
        struct pub_name *n = dns_name_is_under(&name, &d->apex) ? pub_name_at(s->p, d, &name) : NULL;
        if (n != NULL)
            reinstall(s->p, n);
    }
}

static void share_node(void *arg, struct answer_node *node)
{
    struct sharing *s = arg;
    if (node->n_loose == 0)
        mark_overlapped(s, node);
    else if (s->rc == 0)
        s->rc = table_insert(&s->snap->table, node, &s->p->db->batch);
}

/* The static names are already in the table, so they come first in a lookup even before the flush. */
static int share_nodes(struct publisher *p, const struct snapshot *old, struct snapshot *snap)
{
    struct sharing s = {.p = p, .snap = snap};
    table_each(&snap->table, mark_overlapped, &s);
    table_each(&old->table, share_node, &s);
    for (size_t d = 0; d < snap->n_domains; d++) {
        if (old->domains[d].has_wildcards == snap->domains[d].has_wildcards)
            continue;
        MAP_FOR_EACH (struct pub_name, n, &p->names, node)
            if (n->shared.kind >= NAME_TCP_PORT && (n->layout & LAYOUT_DENIED) != 0) /* See plan_nodes. */
                reinstall(p, n);
    }
    return s.rc;
}

static int create_nodes(struct publisher *p, struct snapshot *snap)
{
    MAP_FOR_EACH (struct pub_name, n, &p->names, node)
        if (pub_name_install(p, snap, n, n->layout) != 0)
            return ERR_NOMEM;
    return 0;
}

/* Each list keeps the regions and the plan that belong together until its turn comes in the background. */
static void switch_regions(struct publisher *p, struct snapshot *snap)
{
    if (regions_are_equal(p->regions, snap->regions)) {
        regions_unref(snap->regions, &p->db->batch);
        if ((snap->regions = p->regions) != NULL)
            p->regions->refs++;
        return;
    }
    bool is_renumbered = !regions_are_same(p->regions, snap->regions);
    p->regions = snap->regions;
    MAP_FOR_EACH (struct pub_name, n, &p->names, node) {
        if (is_renumbered)
            pub_regions_reset(p, n);
        n->has_old_regions = true;
        pub_name_defer(p, n);
    }
}

/* A name that the new zone files uncover must exist as soon as the snapshot is visible. */
static void prepare_names(struct publisher *p, struct snapshot *snap)
{
    if (pub_sync(p) != 0)
        return;
    LIST_FOR_EACH (struct pub_name, n, &p->dirty, dirty)
        if (pub_name_prepare(p, snap, n) != 0)
            return; /* The next flush retries. */
}

/* ── snapshots ── */

static int replace_snapshot(struct publisher *p, const struct publish_options *o)
{
    struct snapshot *old = publisher_snapshot(p), *snap;
    int rc = snapshot_new(o->n_domains, o->n_clusters, &snap);
    if (rc != 0)
        return rc;
    rc = fill_snapshot(p, o, snap);
    bool is_shared = rc == 0 && has_same_domains(old, snap);
    if (rc == 0)
        rc = is_shared ? share_nodes(p, old, snap) : create_nodes(p, snap);
    if (rc == 0) {
        switch_regions(p, snap);
        prepare_names(p, snap);
        atomic_store_explicit(&p->db->snapshot, snap, memory_order_release);
    }
    if (rc != 0 || old != NULL)
        snapshot_retire(p->db, rc == 0 ? old : snap, is_shared);
    return rc;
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
        set_options(publisher_snapshot(p), &o->answer);
    else if (rc == 0)
        rc = replace_snapshot(p, o);
    buf_fini(rc == 0 ? &p->reload_key : &key);
    if (rc == 0) {
        p->reload_key = key;
        p->now_ms = p->now_ms != 0 ? p->now_ms : now_ms;
        p->needs_sync |= pub_flush_names(p) != 0; /* The next flush retries. */
        pub_serial_configure(p, o->serial_clock, !is_same);
    }
    rcu_flush(&p->db->rcu, &p->db->batch);
    return rc;
}
