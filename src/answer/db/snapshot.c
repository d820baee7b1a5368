/* The names of a snapshot form one tree per apex. Every published name and every name between it and its apex has a
 * node, so a name without a node does not exist (RFC 8020). A node lives while it is published or has children.
 *
 * Parents are created before their children and removed after them, so a reader never finds a name without its parent.
 * If an allocation fails, the parents created so far are removed again. */
#include "answer/db/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "dns/wire.h"

int snapshot_new(size_t n_domains, size_t n_clusters, struct snapshot **out)
{
    struct snapshot *snap = calloc(1, sizeof(*snap) + (n_domains + n_clusters) * sizeof(snap->domains[0]));
    if (snap == NULL)
        return ERR_NOMEM;
    table_init(&snap->table);
    snap->ttl_floor_s = 1;
    snap->n_domains = n_domains;
    snap->n_clusters = n_clusters;
    *out = snap;
    return 0;
}

static uint64_t name_hash(const struct answer_db *db, const struct dns_name *name)
{
    struct dns_name loose = *name;
    dns_name_fold_loose(&loose);
    return hash_bytes(loose.wire, loose.len, db->key);
}

/* ── nodes ── */

static void node_drop(struct answer_db *db, struct snapshot *snap, struct answer_node *n)
{
    while (n != NULL && n->n_children == 0 && !n->is_owned) {
        struct answer_node *parent = n->parent;
        table_remove(&snap->table, n);
        rotation_release(db, n->rotation);
        retire(&db->batch, &n->retired);
        if (parent != NULL)
            parent->n_children--;
        n = parent;
    }
}

static int node_new(struct answer_db *db, uint64_t hash, const struct dns_name *name, uint8_t n_loose,
                    const struct node_state *state, struct answer_node **out)
{
    struct answer_node *n = malloc(sizeof(*n) + name->len);
    if (n == NULL)
        return ERR_NOMEM;
    memset(n, 0, sizeof(*n));
    uint32_t rotation = 0;
    if (state->is_rotated && rotation_acquire(db, &rotation) != 0) {
        free(n);
        return ERR_NOMEM;
    }
    atomic_init(&n->rotation, rotation);
    atomic_init(&n->tmpl, state->tmpl);
    n->hash = hash;
    atomic_init(&n->role, state->role);
    n->n_loose = n_loose;
    n->len = name->len;
    memcpy(n->name, name->wire, name->len);
    *out = n;
    return 0;
}

static int node_ensure(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                       const struct dns_name *name, uint8_t n_loose, const struct node_state *state,
                       struct answer_node **out);

/* Finds or creates the node of the parent of `name`. */
static int parent_ensure(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                         const struct dns_name *name, uint8_t n_loose, struct answer_node **out)
{
    static const struct node_state empty;
    struct dns_name up;
    uint8_t skip = (uint8_t)(name->wire[0] + 1);
    up.len = (uint8_t)(name->len - skip);
    memcpy(up.wire, name->wire + skip, up.len);
    return node_ensure(db, snap, apex, &up, (uint8_t)(n_loose > skip ? n_loose - skip : 0), &empty, out);
}

static int node_ensure(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                       const struct dns_name *name, uint8_t n_loose, const struct node_state *state,
                       struct answer_node **out)
{
    uint64_t hash = name_hash(db, name);
    *out = table_get(&snap->table, hash, name, n_loose);
    if (*out != NULL)
        return 0;
    struct answer_node *parent = NULL, *n = NULL;
    int rc = 0;
    if (name->len > apex->len)
        rc = parent_ensure(db, snap, apex, name, n_loose, &parent);
    if (rc == 0)
        rc = node_new(db, hash, name, n_loose, state, &n);
    if (rc == 0)
        rc = table_insert(&snap->table, n, &db->batch);
    if (rc != 0) {
        if (n != NULL)
            rotation_release(db, n->rotation);
        free(n);
        node_drop(db, snap, parent);
        return rc;
    }
    n->parent = parent;
    if (parent != NULL)
        parent->n_children++;
    *out = n;
    return 0;
}

void snapshot_set(struct answer_db *db, struct answer_node *n, const struct node_state *state)
{
    atomic_store_explicit(&n->role, state->role, memory_order_relaxed);
    atomic_store_explicit(&n->tmpl, state->tmpl, memory_order_release);
    if (state->tmpl == &template_uncached && n->rotation != 0) {
        rotation_release(db, n->rotation);
        atomic_store_explicit(&n->rotation, 0, memory_order_relaxed);
    }
}

int snapshot_acquire(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                     const struct dns_name *name, uint8_t n_loose, const struct node_state *state,
                     struct answer_node **node)
{
    struct answer_node *n = *node;
    if (n == NULL) {
        int rc = node_ensure(db, snap, apex, name, n_loose, state, &n);
        if (rc != 0)
            return rc;
    }
    if (state->is_rotated && n->rotation == 0) {
        uint32_t id;
        if (rotation_acquire(db, &id) != 0) {
            node_drop(db, snap, n);
            return ERR_NOMEM;
        }
        atomic_store_explicit(&n->rotation, id, memory_order_release);
    }
    if (*node == NULL) {
        n->is_owned = true;
        snapshot_set(db, n, state);
        *node = n;
    }
    return 0;
}

void snapshot_unpublish(struct answer_db *db, struct snapshot *snap, struct answer_node *n)
{
    n->is_owned = false;
    if (n->n_children == 0) {
        node_drop(db, snap, n);
        return;
    }
    atomic_store_explicit(&n->tmpl, NULL, memory_order_release);
    atomic_store_explicit(&n->id_filter, NULL, memory_order_release);
}

/* ── static names ── */

struct answer_node *snapshot_static(const struct answer_db *db, const struct snapshot *snap,
                                    const struct dns_name *name)
{
    struct answer_node *n = table_get(&snap->table, name_hash(db, name), name, 0);
    return n != NULL && n->is_owned ? n : NULL;
}

struct static_search {
    const struct dns_name *loose;
    bool or_empty, found;
};

static void static_each(void *arg, struct answer_node *n)
{
    struct static_search *s = arg;
    if (n->n_loose != 0 || n->len != s->loose->len || !(n->is_owned || s->or_empty))
        return;
    struct dns_name folded = {.len = n->len};
    memcpy(folded.wire, n->name, n->len);
    dns_name_fold_loose(&folded);
    s->found |= dns_name_is_equal(&folded, s->loose);
}

bool snapshot_has_static(const struct answer_db *db, const struct snapshot *snap, const struct dns_name *name,
                         bool or_empty)
{
    struct dns_name loose = *name;
    dns_name_fold_loose(&loose);
    struct static_search s = {.loose = &loose, .or_empty = or_empty};
    table_each_hash(&snap->table, hash_bytes(loose.wire, loose.len, db->key), static_each, &s);
    return s.found;
}

/* ── snapshot replacement ── */

struct snapshot_walk {
    struct answer_db *db;
    struct snapshot *other;
};

static void move_rotation_each(void *arg, struct answer_node *old)
{
    struct snapshot_walk *h = arg;
    if (old->rotation == 0)
        return;
    struct dns_name name = {.len = old->len};
    memcpy(name.wire, old->name, old->len);
    struct answer_node *n = table_get(&h->other->table, old->hash, &name, old->n_loose);
    if (n == NULL || n->rotation == 0)
        return;
    uint32_t id = n->rotation;
    n->rotation = old->rotation;
    old->rotation = id;
}

static void release_each(void *arg, struct answer_node *n)
{
    struct snapshot_walk *h = arg;
    rotation_release(h->db, n->rotation);
    struct response_template *tmpl = atomic_load_explicit(&n->tmpl, memory_order_relaxed);
    if (n->n_loose == 0 && tmpl != NULL)
        retire(&h->db->batch, &tmpl->retired);
}

void snapshot_move_rotation(struct answer_db *db, struct snapshot *old, struct snapshot *next)
{
    struct snapshot_walk h = {.db = db, .other = next};
    table_each(&old->table, move_rotation_each, &h);
}

void snapshot_retire(struct answer_db *db, struct snapshot *snap)
{
    struct snapshot_walk h = {.db = db};
    table_clear(&snap->table, &db->batch, release_each, &h);
    if (snap->regions != NULL)
        retire(&db->batch, &snap->regions->retired);
    retire(&db->batch, &snap->retired);
}

/* ── SOA for negative responses ── */

/* Appends a name from the SOA RDATA, replacing an apex suffix by space for a compression pointer. Returns `len`. */
static size_t soa_put_name(struct snapshot_domain *d, const uint8_t *name, size_t len)
{
    struct snapshot_soa *soa = &d->soa;
    struct dns_name folded = {.len = (uint8_t)len};
    memcpy(folded.wire, name, len);
    dns_name_fold_exact(&folded);
    bool is_under = dns_name_is_under(&folded, &d->apex);
    size_t copy = is_under ? len - d->apex.len : len;
    memcpy(soa->bytes + soa->len, name, copy);
    soa->len = (uint16_t)(soa->len + copy);
    if (is_under) {
        soa->pointers_at[soa->n_pointers++] = soa->len;
        soa->len += 2;
    }
    return len;
}

void snapshot_soa_set(struct snapshot_domain *d, const uint8_t *rdata, size_t len, uint32_t ttl_s)
{
    struct snapshot_soa *soa = &d->soa;
    *soa = (struct snapshot_soa){.len = RR_FIXED, .n_pointers = 1};
    size_t at = 0;
    for (int i = 0; i < 2; i++) {
        size_t name = dns_name_len(rdata + at, len - at);
        must(name != 0); /* The zone file parser has validated the RDATA. */
        at += soa_put_name(d, rdata + at, name);
    }
    must(len - at == 20);
    memcpy(soa->bytes + soa->len, rdata + at, 20);
    soa->len += 20;
    wire_put16(soa->bytes + 2, DNS_SOA);
    wire_put16(soa->bytes + 4, DNS_IN);
    wire_put32(soa->bytes + RR_TTL_AT, ttl_s);
    wire_put16(soa->bytes + RR_LEN_AT, (uint16_t)(soa->len - RR_FIXED));
}

/* ── domain lookup ── */

static bool is_label_start(const uint8_t *name, size_t at)
{
    size_t i = 0;
    while (i < at && name[i] != 0)
        i += (size_t)name[i] + 1;
    return i == at;
}

static inline const struct snapshot_domain *find_domain(const struct snapshot *snap, size_t from, size_t end,
                                                        const uint8_t *exact, size_t len)
{
    for (size_t i = from; i < end; i++) {
        const struct dns_name *apex = &snap->domains[i].apex;
        if (len >= apex->len && memcmp(exact + len - apex->len, apex->wire, apex->len) == 0 &&
            is_label_start(exact, len - apex->len))
            return &snap->domains[i];
    }
    return NULL;
}

bool snapshot_is_ancestor(const struct snapshot *snap, const uint8_t *exact, size_t len)
{
    for (size_t i = 0; i < snap->n_domains; i++) {
        const struct dns_name *apex = &snap->domains[i].apex;
        if (apex->len > len && memcmp(apex->wire + apex->len - len, exact, len) == 0 &&
            is_label_start(apex->wire, apex->len - len))
            return true;
    }
    return false;
}

bool snapshot_is_remote(const struct snapshot *snap, const uint8_t *exact, size_t len)
{
    return find_domain(snap, snap->n_domains, snap->n_domains + snap->n_clusters, exact, len) != NULL;
}

const struct snapshot_domain *snapshot_domain_of(const struct snapshot *snap, const uint8_t *exact, size_t len)
{
    return snap->n_clusters > 0 && snapshot_is_remote(snap, exact, len)
               ? NULL
               : find_domain(snap, 0, snap->n_domains, exact, len);
}
