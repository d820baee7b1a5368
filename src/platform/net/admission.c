/* Tracks a server's connections by tenant (token, address or user), and chooses which to close at a limit. A tenant
 * exists while it has connections. Its identity is a keyed 64-bit hash, which clients cannot make collide. */
#include "platform/net/admission.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/xalloc.h"
#include "platform/sys/random.h"
#include "platform/sys/slices.h"

#define ADDRESS_QUEUES 64 /* the first slice queues, for clients without a token */
#define TOKEN_QUEUES   (SLICE_QUEUES - ADDRESS_QUEUES)
#define TOKEN_SPREAD   4 /* queues per token, so that one busy host does not delay all hosts with the same token */

struct admission_tenant {
    struct map_node node;
    struct list link;    /* in admission.by_size */
    struct list entries; /* least recently used first */
    enum admission_rank rank;
    uint32_t n;
    size_t bytes;
    struct list bytes_link; /* in admission.with_bytes while `bytes` is not 0 */
    struct list charged;    /* its connections with bytes, in the order in which they got them */
};

static uint64_t token_id(const struct admission *a, const char *token)
{
    return hash_text(token, a->key + 1);
}

/* Returns the record of the connections that tenant `id`, a hashed address or token, has in `rank`, or NULL. */
static struct admission_tenant *find(const struct admission *a, enum admission_rank rank, uint64_t id)
{
    return map_entry(map_first(&a->tenants, id + rank), offsetof(struct admission_tenant, node));
}

/* Returns the tenant with the most connections in `rank`, to within a factor of two, or NULL if there is none. */
static struct admission_tenant *largest(const struct admission *a, enum admission_rank rank)
{
    for (int i = ADMISSION_SIZES - 1; i >= 0; i--)
        if (!list_is_empty(&a->by_size[rank][i]))
            return CONTAINER_OF(a->by_size[rank][i].next, struct admission_tenant, link);
    return NULL;
}

/* Sets a tenant's number of connections, and updates its rank's total and its size class. Frees the tenant if `n` is
 * 0. */
static void set_count(struct admission *a, struct admission_tenant *tenant, uint32_t n)
{
    a->n[tenant->rank] = a->n[tenant->rank] - tenant->n + n;
    tenant->n = n;
    list_remove(&tenant->link);
    if (n > 0) {
        list_push(&a->by_size[tenant->rank][ADMISSION_SIZES - 1 - __builtin_clz(n)], &tenant->link);
    } else {
        map_remove(&a->tenants, &tenant->node);
        free(tenant);
    }
}

void admission_charge(struct admission *a, struct admission_entry *entry, size_t bytes)
{
    struct admission_tenant *tenant = entry->tenant;
    if (tenant == NULL || bytes == entry->bytes)
        return;
    if (entry->bytes == 0) {
        list_init(&entry->charged);
        list_push(&tenant->charged, &entry->charged);
        a->n_charged++;
    } else if (bytes == 0) {
        list_remove(&entry->charged);
        a->n_charged--;
    }
    a->bytes = a->bytes - entry->bytes + bytes;
    tenant->bytes = tenant->bytes - entry->bytes + bytes;
    entry->bytes = bytes;
    list_remove(&tenant->bytes_link);
    if (tenant->bytes > 0)
        list_push(&a->with_bytes, &tenant->bytes_link);
}

struct admission_entry *admission_take_excess(struct admission *a)
{
    if (a->bytes <= ADMISSION_BYTES_MAX || a->n_charged == 1)
        return NULL;
    struct admission_tenant *heaviest = CONTAINER_OF(a->with_bytes.next, struct admission_tenant, bytes_link);
    LIST_FOR_EACH (struct admission_tenant, tenant, &a->with_bytes, bytes_link)
        if (tenant->bytes > heaviest->bytes)
            heaviest = tenant;
    struct admission_entry *victim = CONTAINER_OF(heaviest->charged.next, struct admission_entry, charged);
    admission_remove(a, victim);
    return victim;
}

void admission_remove(struct admission *a, struct admission_entry *entry)
{
    if (entry->tenant == NULL)
        return;
    admission_charge(a, entry, 0);
    list_remove(&entry->link);
    set_count(a, entry->tenant, entry->tenant->n - 1);
    entry->tenant = NULL;
}

/* Removes and closes the tenant's least recently used connection. Frees the tenant if that was its last. */
static void evict_from(struct admission *a, struct admission_tenant *tenant)
{
    struct admission_entry *victim = CONTAINER_OF(tenant->entries.next, struct admission_entry, link);
    admission_remove(a, victim);
    a->evict(victim);
}

/* Moves a connection from its current tenant, if any, to tenant `id` in `rank`, which is created if necessary. */
static void assign(struct admission *a, struct admission_entry *entry, enum admission_rank rank, uint64_t id)
{
    struct admission_tenant *tenant = find(a, rank, id);
    if (tenant == NULL) {
        tenant = xcalloc(1, sizeof(*tenant));
        tenant->rank = rank;
        list_init(&tenant->link);
        list_init(&tenant->entries);
        list_init(&tenant->bytes_link);
        list_init(&tenant->charged);
        map_insert(&a->tenants, &tenant->node, id + rank);
    }
    size_t bytes = entry->bytes;
    admission_remove(a, entry);
    entry->tenant = tenant;
    list_push(&tenant->entries, &entry->link);
    set_count(a, tenant, tenant->n + 1);
    admission_charge(a, entry, bytes);
}

void admission_add(struct admission *a, struct admission_entry *entry, const char *address)
{
    entry->source = hash_text(address, a->key);
    struct admission_tenant *own = find(a, RANK_NEW, entry->source);
    bool is_full = a->n[RANK_NEW] + a->n[RANK_READER] + a->n[RANK_TRUSTED] >= a->limit;
    if (own != NULL && own->n >= a->source_limit)
        evict_from(a, own);
    else if (is_full && a->n[RANK_NEW] >= ADMISSION_RESERVE(a->limit))
        evict_from(a, largest(a, RANK_NEW));
    assign(a, entry, RANK_NEW, entry->source);
}

/* Returns true if a new connection can be promoted to `rank`, where its tenant has `n_own` connections. At the limit,
 * this evicts a connection of a lower rank, or of a tenant in the same rank that has at least two more. */
static bool make_room(struct admission *a, enum admission_rank rank, uint32_t n_own)
{
    if (a->n[RANK_READER] + a->n[RANK_TRUSTED] < a->limit)
        return true;
    enum admission_rank victim_rank = rank;
    if (a->n[RANK_READER] > 0)
        victim_rank = RANK_READER;
    struct admission_tenant *tenant = largest(a, victim_rank);
    if (tenant == NULL)
        return false;
    bool is_larger = tenant->n > n_own + 1;
    if (tenant->rank == rank && !is_larger)
        return false;
    evict_from(a, tenant);
    return true;
}

void admission_use(struct admission *a, struct admission_entry *entry, enum admission_rank rank, const char *token)
{
    if (entry->tenant == NULL)
        return;
    list_move(&entry->tenant->entries, &entry->link);
    if (rank <= entry->tenant->rank)
        return;

    uint64_t id = entry->source;
    if (token != NULL)
        id = token_id(a, token);
    const struct admission_tenant *own = find(a, rank, id);
    uint32_t n_own = 0;
    if (own != NULL)
        n_own = own->n;
    if (token == NULL && n_own >= a->source_limit)
        return;
    bool needs_place = entry->tenant->rank == RANK_NEW;
    if (needs_place) {
        if (!make_room(a, rank, n_own))
            return;
    }

    assign(a, entry, rank, id);
}

void admission_demote(struct admission *a, struct admission_entry *entry)
{
    if (entry->tenant != NULL && entry->tenant->rank != RANK_NEW)
        assign(a, entry, RANK_NEW, entry->source);
}

uint64_t admission_queue(const struct admission *a, const struct admission_entry *entry, const char *token)
{
    if (token == NULL)
        return entry->source % ADDRESS_QUEUES;
    uint64_t spread = entry->source % TOKEN_SPREAD;
    return ADDRESS_QUEUES + (token_id(a, token) + spread) % TOKEN_QUEUES;
}

uint64_t admission_login_queue(const struct admission_entry *entry)
{
    return (entry->source + 1) % ADDRESS_QUEUES;
}

void admission_init(struct admission *a, void (*evict)(struct admission_entry *entry))
{
    *a = (struct admission){.evict = evict, .source_limit = UINT32_MAX, .key = random_u64()};
    for (int rank = 0; rank < N_RANKS; rank++)
        for (int i = 0; i < ADMISSION_SIZES; i++)
            list_init(&a->by_size[rank][i]);
    list_init(&a->with_bytes);
}

void admission_fini(struct admission *a)
{
    map_fini(&a->tenants);
}
