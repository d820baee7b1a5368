/* Creates and frees the answer database and its cache-line-aligned readers, one per worker.
 *
 * Each reader has its own rotation positions, so workers advance them without sharing memory. The positions are stored
 * in chunks and indexed by a name's rotation id. The control thread allocates the chunk in every reader before it
 * publishes an id, so a worker never allocates. Freed ids are reused at once: a worker that still answers from the old
 * name only advances a position whose starting value is random anyway.
 *
 * If a chunk cannot be allocated for every reader, the next rotation_acquire allocates the missing ones. */
#include "answer/db/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

static int reader_new(struct answer_db *db, uint64_t seed, struct answer_reader **out)
{
    size_t size = (sizeof(**out) + 63) & ~(size_t)63;
    struct answer_reader *r = NULL;
    if (posix_memalign((void **)&r, 64, size) != 0)
        return ERR_NOMEM;
    memset(r, 0, size);
    r->db = db;
    rcu_add_reader(&db->rcu, &r->rcu);
    r->rng.state = seed;
    *out = r;
    return 0;
}

int answer_db_new(unsigned n_readers, uint64_t seed, struct answer_db **out)
{
    struct answer_db *db = calloc(1, sizeof(*db));
    if (db == NULL)
        return ERR_NOMEM;
    rcu_init(&db->rcu);
    struct rng rng = {.state = seed};
    db->key = rng_u64(&rng);
    db->rotation.rng.state = rng_u64(&rng);
    db->rotation.next = 1;
    db->readers = calloc(n_readers, sizeof(struct answer_reader *));
    int rc = db->readers == NULL ? ERR_NOMEM : answer_db_set_host(db, NULL, 0);
    for (unsigned i = 0; i < n_readers && rc == 0; i++) {
        rc = reader_new(db, rng_u64(&rng), &db->readers[i]);
        db->n_readers += rc == 0;
    }
    if (rc != 0) {
        answer_db_free(db);
        return rc;
    }
    *out = db;
    return 0;
}

void answer_db_free(struct answer_db *db)
{
    if (db == NULL)
        return;
    struct snapshot *snap = atomic_load_explicit(&db->snapshot, memory_order_relaxed);
    if (snap != NULL)
        snapshot_retire(db, snap);
    retire_free_all(&db->batch);
    retire_free_all(&db->rcu.waiting);
    addr_index_fini(&db->addresses);
    for (unsigned i = 0; i < db->n_readers; i++) {
        for (size_t k = 0; k < ROTATION_CHUNKS; k++)
            free(db->readers[i]->chunks[k]);
        free(db->readers[i]);
    }
    free(db->readers);
    free(db->host);
    free(db->rotation.free);
    free(db);
}

struct answer_reader *answer_db_reader(struct answer_db *db, unsigned index)
{
    must(index < db->n_readers);
    return db->readers[index];
}

void answer_db_set_view(struct answer_db *db, enum answer_db_view view)
{
    atomic_store_explicit(&db->view, view, memory_order_relaxed);
}

int answer_db_set_host(struct answer_db *db, const struct balance_source *sources, uint32_t n)
{
    struct answer_host *host = calloc(1, sizeof(*host) + n * sizeof(*sources));
    if (host == NULL)
        return ERR_NOMEM;
    if (n > 0)
        memcpy(host->sources, sources, n * sizeof(*sources));
    balance_host_init(&host->addresses, host->sources, n);
    struct answer_host *old = atomic_exchange(&db->host, host);
    if (old != NULL)
        retire(&db->batch, &old->retired);
    return 0;
}

bool answer_db_take_wakeup(struct answer_db *db, unsigned index)
{
    bool needs_wakeup = answer_db_reader(db, index)->needs_wakeup;
    db->readers[index]->needs_wakeup = false;
    return needs_wakeup;
}

const struct answer_counters *answer_reader_counters(const struct answer_reader *r)
{
    return &r->counters;
}

void answer_reader_online(struct answer_reader *r)
{
    rcu_online(&r->db->rcu, &r->rcu);
}

void answer_reader_offline(struct answer_reader *r)
{
    rcu_offline(&r->rcu);
}

size_t answer_db_retired(const struct answer_db *db)
{
    return db->batch.bytes + db->rcu.waiting.bytes;
}

static rotation_position *chunk_new(struct rng *rng)
{
    rotation_position *chunk = malloc(ROTATION_CHUNK * sizeof(*chunk));
    for (size_t i = 0; chunk != NULL && i < ROTATION_CHUNK; i++)
        for (size_t k = 0; k < TEMPLATE_POSITIONS; k++)
            chunk[i][k] = (uint32_t)rng_u64(rng);
    return chunk;
}

static int rotation_grow(struct answer_db *db, uint32_t chunk)
{
    if (chunk >= ROTATION_CHUNKS)
        return ERR_NOMEM;
    size_t cap = ((size_t)chunk + 1) * ROTATION_CHUNK;
    if (db->rotation.cap < cap) {
        uint32_t *ids = realloc(db->rotation.free, cap * sizeof(*ids));
        if (ids == NULL)
            return ERR_NOMEM;
        db->rotation.free = ids;
        db->rotation.cap = (uint32_t)cap;
    }
    for (unsigned i = 0; i < db->n_readers; i++) {
        struct answer_reader *r = db->readers[i];
        if (r->chunks[chunk] == NULL)
            r->chunks[chunk] = chunk_new(&db->rotation.rng);
        if (r->chunks[chunk] == NULL)
            return ERR_NOMEM;
    }
    return 0;
}

int rotation_acquire(struct answer_db *db, uint32_t *id)
{
    if (db->rotation.n_free > 0) {
        *id = db->rotation.free[--db->rotation.n_free];
        return 0;
    }
    uint32_t chunk = db->rotation.next / ROTATION_CHUNK;
    if (db->rotation.next == 1 || db->rotation.next % ROTATION_CHUNK == 0) {
        int rc = rotation_grow(db, chunk);
        if (rc != 0)
            return rc;
    }
    *id = db->rotation.next++;
    return 0;
}

void rotation_release(struct answer_db *db, uint32_t id)
{
    if (id != 0)
        db->rotation.free[db->rotation.n_free++] = id;
}
