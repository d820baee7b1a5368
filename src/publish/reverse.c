/* Reverse lookups: PTR records for the instances at an address, whatever their state.
 *
 *     query ──► address index: any instance? ──► build request ──► pub_reverse: a node built from the instances
 *
 * A PTR name is evicted CACHE_MS after it was requested, and the next query requests it again. Lease renewals therefore
 * need no tracking: at worst the TTL is too short. A change to an instance at the address rebuilds the name in the same
 * event loop iteration. A static name takes precedence.
 *
 * If memory runs out, the name stays dirty, serves its old data and is retried. An instance that could not be indexed
 * is reloaded from the registry with its service. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "dns/reverse.h"

#define CACHE_MS    5000
#define EVICT_BATCH 4096 /* Maximum number of PTR names evicted per event loop iteration. */
#define SCAN_MAX    1000 /* Maximum number of instances at one address searched for the earliest registered. */
#define BYTES_MAX   400  /* Limit on PTR record bytes, so that any response with OPT fits in DNS_UDP_MIN. */

struct pub_reverse {
    struct map_node node; /* Entry in publisher->reverse.names. */
    struct list link;     /* Entry in publisher->reverse.cached. */
    struct list dirty;    /* In publisher->reverse.dirty while the name needs building. */
    uint64_t until_ms;
    struct answer_node *published; /* The snapshot owns this node and its template. NULL until built. */
    struct dns_name name;
};

/* ── addresses ── */

struct reverse_address {
    uint8_t bytes[REVERSE_ADDRESS_MAX];
    size_t len; /* 4 or 16 bytes, or 0 if the name does not encode an address. */
    uint32_t hash;
};

static struct reverse_address address_new(const struct publisher *p, const void *bytes, size_t len)
{
    struct reverse_address a = {.len = len, .hash = addr_index_hash(bytes, len, p->db->key)};
    memcpy(a.bytes, bytes, len);
    return a;
}

/* Stores the spec's IPv4 and IPv6 addresses in `out` and returns their number. `d` may be NULL. */
static size_t get_addresses(const struct publisher *p, const struct instance_spec *d, struct reverse_address out[2])
{
    size_t n = 0;
    if (d != NULL && d->has_v4)
        out[n++] = address_new(p, d->v4, sizeof(d->v4));
    if (d != NULL && d->has_v6)
        out[n++] = address_new(p, d->more->v6, sizeof(d->more->v6));
    return n;
}

static struct reverse_address address_read(const struct publisher *p, const struct dns_name *name)
{
    uint8_t bytes[REVERSE_ADDRESS_MAX];
    size_t len = reverse_parse(name->wire, name->len, bytes);
    return address_new(p, bytes, len);
}

static bool has_address(const struct instance_spec *d, const struct reverse_address *a)
{
    if (d == NULL || (a->len == sizeof(d->v4) ? !d->has_v4 : !d->has_v6))
        return false;
    return memcmp(a->bytes, a->len == sizeof(d->v4) ? d->v4 : d->more->v6, a->len) == 0;
}

/* ── finding the instances at an address ── */

static struct pub_reverse *find(const struct publisher *p, const struct reverse_address *a)
{
    MAP_FOR_EACH_HASH (struct pub_reverse, r, &p->reverse.names, node, a->hash) {
        struct reverse_address own = address_read(p, &r->name);
        if (own.len == a->len && memcmp(own.bytes, a->bytes, a->len) == 0)
            return r;
    }
    return NULL;
}

struct search {
    struct reverse_address address;
    const struct instance **found; /* The matching instances, in registration order. */
    size_t n, n_scanned;
};

static bool search_each(void *arg, struct instance *i)
{
    struct search *s = arg;
    bool is_found = has_address(i->desc, &s->address) && !i->service->is_hidden;
    size_t at = s->n;
    for (; is_found && at > 0 && s->found[at - 1]->order > i->order; at--)
        if (at < REVERSE_MAX)
            s->found[at] = s->found[at - 1];
    if (is_found && at < REVERSE_MAX)
        s->found[at] = i;
    s->n += is_found && s->n < REVERSE_MAX;
    return ++s->n_scanned < SCAN_MAX;
}

size_t pub_reverse_members(struct publisher *p, const struct dns_name *name, const struct instance **out)
{
    const struct snapshot *snap = publisher_snapshot(p);
    struct search s = {.address = address_read(p, name), .found = out};
    if (s.address.len == 0)
        return 0;
    addr_index_each(&p->db->addresses, s.address.hash, search_each, &s);
    p->visits += s.n_scanned;
    const struct pub_reverse *r = find(p, &s.address);
    bool is_hidden =
        (r == NULL || r->published == NULL) && snap != NULL && snapshot_has_static(p->db, snap, name, false);
    return is_hidden ? 0 : s.n;
}

/* ── cached PTR names ── */

static void mark(struct publisher *p, const struct reverse_address *a)
{
    struct pub_reverse *r = p->reverse.names.len > 0 ? find(p, a) : NULL;
    if (r != NULL && list_is_empty(&r->dirty))
        list_push(&p->reverse.dirty, &r->dirty);
}

int pub_reverse_request(struct publisher *p, const struct dns_name *name)
{
    struct reverse_address a = address_read(p, name);
    struct pub_reverse *r = find(p, &a);
    if (r == NULL) {
        r = calloc(1, sizeof(*r));
        if (r == NULL)
            return ERR_NOMEM;
        r->name = *name;
        list_init(&r->link);
        map_insert(&p->reverse.names, &r->node, a.hash);
        list_push(&p->reverse.dirty, &r->dirty);
    }
    r->until_ms = p->now_ms + CACHE_MS;
    list_remove(&r->link);
    list_push(&p->reverse.cached, &r->link);
    return 0;
}

static void free_entry(struct publisher *p, struct pub_reverse *r)
{
    map_remove(&p->reverse.names, &r->node);
    list_remove(&r->link);
    list_remove(&r->dirty);
    free(r);
}

void pub_reverse_clear(struct publisher *p)
{
    while (!list_is_empty(&p->reverse.cached))
        free_entry(p, CONTAINER_OF(p->reverse.cached.next, struct pub_reverse, link));
}

/* ── address index updates ── */

int pub_reverse_attach(struct publisher *p, const struct instance *i)
{
    struct reverse_address at[2];
    int rc = 0;
    for (size_t k = 0, n = get_addresses(p, i->desc, at); k < n && rc == 0; k++) {
        rc = addr_index_add(&p->db->addresses, at[k].hash, i, &p->db->batch);
        mark(p, &at[k]);
    }
    return rc;
}

void pub_reverse_detach(struct publisher *p, const struct instance *i, const struct instance_spec *old,
                        const struct instance_spec *current)
{
    struct reverse_address at[2];
    for (size_t k = 0, n = get_addresses(p, old, at); k < n; k++) {
        if (has_address(current, &at[k]))
            continue;
        addr_index_remove(&p->db->addresses, at[k].hash, i, &p->db->batch);
        mark(p, &at[k]);
    }
}

void pub_reverse_changed(struct publisher *p, const struct instance *i)
{
    struct reverse_address at[2];
    for (size_t k = 0, n = get_addresses(p, i->desc, at); k < n; k++)
        mark(p, &at[k]);
}

/* ── building PTR templates ── */

static void unpublish(struct publisher *p, struct snapshot *snap, struct pub_reverse *r)
{
    if (r->published != NULL) {
        struct response_template *tmpl = atomic_load_explicit(&r->published->tmpl, memory_order_relaxed);
        snapshot_unpublish(p->db, snap, r->published);
        retire(&p->db->batch, &tmpl->retired);
    }
    free_entry(p, r);
}

/* Returns the domain of PTR targets: the first one that is not a reverse zone, or NULL if there is none. */
static const struct dns_name *target_apex(const struct snapshot *snap)
{
    for (size_t d = 0; d < snap->n_domains; d++)
        if (!snap->domains[d].is_reverse)
            return &snap->domains[d].apex;
    return NULL;
}

/* Fills p->source with one PTR record per instance, up to BYTES_MAX bytes. */
static void fill_source(struct publisher *p, const struct dns_name *apex, const struct instance *const *members,
                        size_t n)
{
    struct template_source *s = &p->source;
    template_source_reset(s);
    struct template_set_source *set = template_source_set(s, DNS_PTR, UINT32_MAX);
    if (set == NULL)
        return;
    set->order = ORDER_FIXED;
    for (size_t k = 0, len = 0; k < n; k++) {
        const struct instance *i = members[k];
        uint32_t ttl_s = i->service->policy.ttl_s > p->ttl_floor_s ? i->service->policy.ttl_s : p->ttl_floor_s;
        struct dns_name target;
        if (!pub_target_suffix(&target, i->service, apex) ||
            dns_name_prepend(&target, i->desc->id, strlen(i->desc->id)) != 0 ||
            (label_is_all(i->desc->id) && dns_name_prepend(&target, "all", 3) != 0))
            continue; /* Unreachable, given the length limits on names and domains. */
        len += RR_FIXED + target.len;
        struct template_rr *rr = len <= BYTES_MAX ? template_source_rr(s) : NULL;
        if (rr == NULL)
            return;
        buf_append(&s->bytes, target.wire, target.len);
        template_source_end(s, rr);
        set->ttl_s = ttl_s < set->ttl_s ? ttl_s : set->ttl_s;
        s->expiry_ms = pub_expiry_of(i) < s->expiry_ms ? pub_expiry_of(i) : s->expiry_ms;
    }
}

static int publish(struct publisher *p, struct snapshot *snap, struct pub_reverse *r)
{
    struct node_state state = {0};
    int rc = template_new(&p->source, &state.tmpl);
    if (rc != 0)
        return rc;
    if (r->published != NULL) {
        struct response_template *old = atomic_load_explicit(&r->published->tmpl, memory_order_relaxed);
        snapshot_set(p->db, r->published, &state);
        retire(&p->db->batch, &old->retired);
        return 0;
    }
    const struct snapshot_domain *d = snapshot_domain_of(snap, r->name.wire, r->name.len);
    /* Empty non-terminals would hide a wildcard from the neighbouring addresses for as long as the name is cached. */
    const struct dns_name *top = d != NULL && !d->has_wildcards ? &d->apex : &r->name;
    rc = snapshot_acquire(p->db, snap, top, &r->name, 0, &state, &r->published);
    if (rc != 0)
        template_free(state.tmpl);
    return rc;
}

static int build(struct publisher *p, struct snapshot *snap, struct pub_reverse *r)
{
    const struct instance *members[REVERSE_MAX];
    const struct dns_name *apex = target_apex(snap);
    size_t n = apex != NULL ? pub_reverse_members(p, &r->name, members) : 0;
    p->visits++;
    if (n == 0) {
        unpublish(p, snap, r);
        return 0;
    }
    fill_source(p, apex, members, n);
    int rc = publish(p, snap, r);
    if (rc == 0)
        list_remove(&r->dirty);
    return rc;
}

int pub_reverse_flush(struct publisher *p, struct snapshot *snap)
{
    int rc = 0;
    for (int n = 0; n < EVICT_BATCH && pub_reverse_next_ms(p) <= p->now_ms; n++)
        unpublish(p, snap, CONTAINER_OF(p->reverse.cached.next, struct pub_reverse, link));
    while (!list_is_empty(&p->reverse.dirty) && rc == 0)
        rc = build(p, snap, CONTAINER_OF(p->reverse.dirty.next, struct pub_reverse, dirty));
    return rc;
}

uint64_t pub_reverse_next_ms(const struct publisher *p)
{
    if (list_is_empty(&p->reverse.cached))
        return UINT64_MAX;
    return CONTAINER_OF(p->reverse.cached.next, struct pub_reverse, link)->until_ms;
}
