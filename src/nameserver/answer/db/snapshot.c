/* Maintains the snapshot of DNS names from which the worker threads answer queries.
 *
 * The names of a snapshot form one tree per apex. Every published name and every name between it and its apex has a
 * node, so a name without a node does not exist (RFC 8020). A node lives while it is published or has children.
 *
 * Parents are created before their children and removed after them, so a reader never finds a name without its
 * parent. */
#include "nameserver/answer/db/snapshot.h"

#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "dns/wire.h"

struct snapshot *snapshot_new(size_t n_domains, size_t n_clusters)
{
    struct snapshot *snap = xcalloc(1, sizeof(*snap) + (n_domains + n_clusters) * sizeof(snap->domains[0]));
    table_init(&snap->table);
    table_init(&snap->supplements);
    snap->ttl_floor_s = 1;
    snap->n_domains = n_domains;
    snap->n_clusters = n_clusters;
    return snap;
}

/* Returns the table hash of a name, which ignores case and the difference between '_' and '-'. */
static uint64_t name_hash(const struct answer_db *db, const struct dns_name *name)
{
    struct dns_name loose = *name;
    dns_name_fold_loose(&loose);
    return hash_bytes(loose.wire, loose.len, db->key);
}

/* ── nodes ── */

/* Replaces a node's name and n_loose by those of its parent node. n_loose is the length of a registered name's labels
 * below the apex, or 0 for a static name. Returns false if there is no parent: for an apex, and for a registered name
 * directly below it, which can outlive the apex's node. */
static bool parent_of(const struct dns_name *apex, struct dns_name *name, uint8_t *n_loose)
{
    uint8_t skip = (uint8_t)(name->wire[0] + 1);
    if (name->len == apex->len || *n_loose == skip)
        return false;
    name->len = (uint8_t)(name->len - skip);
    memmove(name->wire, name->wire + skip, name->len);
    if (*n_loose != 0)
        *n_loose = (uint8_t)(*n_loose - skip);
    return true;
}

struct answer_node *snapshot_get(const struct answer_db *db, const struct snapshot *snap, const struct dns_name *name,
                                 uint8_t n_loose)
{
    return table_get(&snap->table, name_hash(db, name), name, n_loose);
}

/* Removes the node and then its ancestors, as long as they are unpublished and childless. */
static void node_drop(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex, struct answer_node *n)
{
    while (n != NULL && n->n_children == 0 && !n->is_published && !n->is_of_zone) {
        struct dns_name name = {.len = n->len};
        uint8_t n_loose = n->n_loose;
        memcpy(name.wire, n->name, n->len);
        struct answer_node *parent = NULL;
        if (parent_of(apex, &name, &n_loose))
            parent = snapshot_get(db, snap, &name, n_loose);
        table_remove(&snap->table, n);
        retire(&db->batch, &n->retired);
        if (parent != NULL)
            parent->n_children--;
        n = parent;
    }
}

/* Publishes a node's state to the workers. `tmpl` is stored last, because it tells them whether `members` is valid. */
static void node_set(struct answer_node *n, const struct node_state *state)
{
    if (state->members != NULL) /* Otherwise keep the pointer for a worker that has already read the old `tmpl`. */
        atomic_store_explicit(&n->members, state->members, memory_order_release);
    atomic_store_explicit(&n->role, state->role, memory_order_relaxed);
    atomic_store_explicit(&n->may_deny, state->may_deny, memory_order_relaxed);
    atomic_store_explicit(&n->tmpl, state->tmpl, memory_order_release);
}

/* Creates a node and inserts it into the table. */
static struct answer_node *node_add(struct answer_db *db, struct table *table, uint64_t hash,
                                    const struct dns_name *name, uint8_t n_loose, const struct node_state *state)
{
    struct answer_node *n = xmalloc(sizeof(*n) + name->len);
    memset(n, 0, sizeof(*n));
    node_set(n, state);
    n->hash = hash;
    n->n_loose = n_loose;
    n->len = name->len;
    memcpy(n->name, name->wire, name->len);
    table_insert(table, n, &db->batch);
    return n;
}

/* Finds the node of a name, or creates it with `state` after creating its missing ancestors as empty non-terminals. */
static struct answer_node *node_ensure(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                                       const struct dns_name *name, uint8_t n_loose, const struct node_state *state)
{
    uint64_t hash = name_hash(db, name);
    struct answer_node *n = table_get(&snap->table, hash, name, n_loose);
    if (n != NULL)
        return n;
    struct dns_name parent_name = *name;
    uint8_t parent_loose = n_loose;
    if (parent_of(apex, &parent_name, &parent_loose)) {
        struct answer_node *parent =
            node_ensure(db, snap, apex, &parent_name, parent_loose, &(struct node_state){.tmpl = NULL});
        parent->n_children++;
    }
    return node_add(db, &snap->table, hash, name, n_loose, state);
}

struct answer_node *snapshot_publish(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                                     const struct dns_name *name, uint8_t n_loose, const struct node_state *state)
{
    struct answer_node *n = node_ensure(db, snap, apex, name, n_loose, state);
    if (n->is_of_zone) { /* Other snapshots have this empty non-terminal too. */
        must(!n->is_published);
        const struct answer_node *shared = n;
        n = memcpy(xmalloc(sizeof(*n) + n->len), shared, sizeof(*n) + n->len);
        n->is_of_zone = false;
        table_replace(&snap->table, shared, n);
    }
    n->is_published = true;
    node_set(n, state);
    return n;
}

void snapshot_unpublish(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex, struct answer_node *n)
{
    n->is_published = false;
    if (n->n_children == 0) {
        node_drop(db, snap, apex, n);
        return;
    }
    atomic_store_explicit(&n->tmpl, NULL, memory_order_release);
}

/* ── static names ── */

void snapshot_add_supplement(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                             const struct dns_name *name, struct response_template *tmpl)
{
    struct answer_node *owner = node_ensure(db, snap, apex, name, 0, &(struct node_state){.tmpl = NULL});
    node_add(db, &snap->supplements, owner->hash, name, 0, &(struct node_state){.tmpl = tmpl});
    owner->n_children++; /* Keeps the name when a host gives it up. */
    snap->has_supplements = true;
}

const struct response_template *snapshot_get_supplement(const struct answer_db *db, const struct snapshot *snap,
                                                        const struct dns_name *name)
{
    const struct answer_node *n = table_get(&snap->supplements, name_hash(db, name), name, 0);
    return n != NULL ? node_template(n) : NULL;
}

struct static_search {
    const struct dns_name *loose;
    bool or_empty, found;
};

/* Called for each node with the hash of s->loose. Sets s->found if it is a static name that matches loosely. An empty
 * non-terminal counts only with s->or_empty. */
static void static_each(void *arg, struct answer_node *n)
{
    struct static_search *s = arg;
    if (!node_is_static(n) || n->len != s->loose->len)
        return;
    if (node_template(n) == NULL && !s->or_empty)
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

void snapshot_retire_static(void *batch, struct answer_node *n)
{
    struct response_template *tmpl = atomic_load_explicit(&n->tmpl, memory_order_relaxed);
    if (tmpl != NULL)
        retire(batch, &tmpl->retired);
    retire(batch, &n->retired);
}

static void retire_static(void *batch, struct answer_node *n)
{
    if (node_is_static(n))
        snapshot_retire_static(batch, n);
}

/* Queues a node to be freed after an RCU grace period, together with its template if it is static. */
static void retire_any(void *batch, struct answer_node *n)
{
    if (!node_is_static(n))
        retire(batch, &n->retired);
    else
        snapshot_retire_static(batch, n);
}

void snapshot_retire(struct answer_db *db, struct snapshot *snap, bool is_shared)
{
    if (is_shared)
        table_each(&snap->table, retire_static, &db->batch);
    else
        table_each(&snap->table, retire_any, &db->batch);
    table_retire(&snap->table, &db->batch);
    regions_unref(snap->regions, &db->batch);
    retire(&db->batch, &snap->retired);
}

/* ── SOA for negative responses ── */

/* Appends a name from the SOA RDATA, replacing an apex suffix by space for a compression pointer. */
static void soa_put_name(struct snapshot_domain *d, const uint8_t *name, size_t len)
{
    struct snapshot_soa *soa = &d->soa;
    struct dns_name folded = {.len = (uint8_t)len};
    memcpy(folded.wire, name, len);
    dns_name_fold_exact(&folded);
    bool is_under = dns_name_is_under(&folded, &d->apex);
    if (is_under)
        len -= d->apex.len;
    memcpy(soa->bytes + soa->len, name, len);
    soa->len = (uint16_t)(soa->len + len);
    if (is_under) {
        soa->pointers_at[soa->n_pointers++] = soa->len;
        soa->len += 2;
    }
}

void snapshot_soa_set(struct snapshot_domain *d, const uint8_t *rdata, size_t len, uint32_t ttl_s)
{
    struct snapshot_soa *soa = &d->soa;
    *soa = (struct snapshot_soa){.len = RR_FIXED, .n_pointers = 1}; /* The first pointer is the owner, at offset 0. */
    size_t at = 0;
    for (int i = 0; i < 2; i++) { /* MNAME and RNAME. */
        size_t name_len = dns_name_len(rdata + at, len - at);
        must(name_len != 0); /* The zone file parser has validated the RDATA. */
        soa_put_name(d, rdata + at, name_len);
        at += name_len;
    }
    must(len - at == SOA_NUMBERS_LEN);
    memcpy(soa->bytes + soa->len, rdata + at, SOA_NUMBERS_LEN);
    soa->len += SOA_NUMBERS_LEN;
    wire_put16(soa->bytes + RR_TYPE_AT, DNS_SOA);
    wire_put16(soa->bytes + RR_CLASS_AT, DNS_IN);
    wire_put32(soa->bytes + RR_TTL_AT, ttl_s);
    wire_put16(soa->bytes + RR_LEN_AT, (uint16_t)(soa->len - RR_FIXED));
}

/* ── domain lookup ── */

/* Returns true if a label of the wire-format name begins at offset `at`. */
static bool is_label_start(const uint8_t *name, size_t at)
{
    size_t i = 0;
    while (i < at && name[i] != 0)
        i += (size_t)name[i] + 1;
    return i == at;
}

/* Returns true if a name is `suffix` or lies below it. Both are in wire format and in lower case. */
static inline bool ends_with(const uint8_t *name, size_t len, const uint8_t *suffix, size_t suffix_len)
{
    if (len < suffix_len)
        return false;
    size_t at = len - suffix_len;
    return memcmp(name + at, suffix, suffix_len) == 0 && is_label_start(name, at);
}

/* Returns the first of the domains with the indexes `from` to `end` - 1 that contains the name, or NULL. */
static inline const struct snapshot_domain *find_domain(const struct snapshot *snap, size_t from, size_t end,
                                                        const uint8_t *exact, size_t len)
{
    for (size_t i = from; i < end; i++) {
        const struct dns_name *apex = &snap->domains[i].apex;
        if (ends_with(exact, len, apex->wire, apex->len))
            return &snap->domains[i];
    }
    return NULL;
}

bool snapshot_is_ancestor(const struct snapshot *snap, const uint8_t *exact, size_t len)
{
    for (size_t i = 0; i < snap->n_domains; i++) {
        const struct dns_name *apex = &snap->domains[i].apex;
        if (apex->len > len && ends_with(apex->wire, apex->len, exact, len))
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
    if (snap->n_clusters > 0 && snapshot_is_remote(snap, exact, len))
        return NULL;
    return find_domain(snap, 0, snap->n_domains, exact, len);
}
