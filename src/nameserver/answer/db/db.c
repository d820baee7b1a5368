/* Creates and frees the database from which DNS queries are answered, and its cache-line-aligned state for each worker
 * thread. */
#include "nameserver/answer/db/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"

#define CACHES_BYTES    ((size_t)256 << 20) /* Limit on the cached templates of all readers together. */
#define CACHE_BYTES_MIN ((size_t)16 << 20)  /* The least that a reader may use, however many there are. */

static struct answer_reader *reader_new(struct answer_db *db, uint64_t seed, size_t cache_bytes)
{
    struct answer_reader *r = xaligned_alloc(_Alignof(struct answer_reader), sizeof(*r));
    memset(r, 0, sizeof(*r));
    r->db = db;
    rcu_add_reader(&db->rcu, &r->rcu);
    r->rng.state = seed;
    template_source_init(&r->scratch.source);
    buf_init(&r->scratch.members, 0);
    buf_init(&r->scratch.dedupe, 0);
    cache_init(&r->cache, MAX(cache_bytes, CACHE_BYTES_MIN));
    r->callers = xcalloc(1, sizeof(*r->callers));
    return r;
}

struct answer_db *answer_db_new(unsigned n_readers, uint64_t seed)
{
    struct answer_db *db = xcalloc(1, sizeof(*db));
    rcu_init(&db->rcu);
    struct rng rng = {.state = seed};
    db->key = rng_u64(&rng);
    answer_db_set_host(db, NULL, 0);
    db->n_readers = n_readers;
    db->readers = xcalloc(n_readers, sizeof(struct answer_reader *));
    for (unsigned i = 0; i < n_readers; i++)
        db->readers[i] = reader_new(db, rng_u64(&rng), CACHES_BYTES / n_readers);
    return db;
}

void answer_db_free(struct answer_db *db)
{
    if (db == NULL)
        return;
    struct snapshot *snap = atomic_load_explicit(&db->snapshot, memory_order_relaxed);
    if (snap != NULL)
        snapshot_retire(db, snap, false);
    retire_free_all(&db->batch);
    retire_free_all(&db->rcu.waiting);
    member_index_fini(&db->members);

    for (unsigned i = 0; i < db->n_readers; i++) {
        struct answer_reader *r = db->readers[i];
        cache_fini(&r->cache);
        template_source_fini(&r->scratch.source);
        buf_fini(&r->scratch.dedupe);
        buf_fini(&r->scratch.members);
        free(r->callers);
        free(r);
    }

    free(db->readers);
    free(db->host);
    free(db);
}

struct answer_reader *answer_db_reader(struct answer_db *db, unsigned index)
{
    must(index < db->n_readers);
    return db->readers[index];
}

void answer_db_set_view(struct answer_db *db, enum answer_db_view view)
{
    atomic_store_explicit(&db->view, view, memory_order_release);
}

void answer_db_set_host(struct answer_db *db, const struct balance_source *sources, uint32_t n)
{
    struct answer_host *host = xcalloc(1, sizeof(*host) + n * sizeof(*sources));
    if (n > 0)
        memcpy(host->sources, sources, n * sizeof(*sources));
    balance_host_init(&host->addresses, host->sources, n);
    struct answer_host *old = atomic_exchange(&db->host, host);
    if (old != NULL)
        retire(&db->batch, &old->retired);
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

void answer_reader_sweep(struct answer_reader *r, uint64_t now_ms)
{
    cache_sweep(&r->cache, now_ms);
}

size_t answer_db_retired(const struct answer_db *db)
{
    return db->batch.bytes + db->rcu.waiting.bytes;
}
