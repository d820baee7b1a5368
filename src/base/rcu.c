/* Read-copy-update (RCU): delays freeing memory until no reader thread can still use it.
 *
 * Memory ordering. Each side stores, executes a fence, and then loads the other side's variable: the control thread
 * unpublishes an object and reads `seen`, while a reader sets `seen` and reads the published pointers. At least one
 * side therefore observes the other's store. The control thread can find a reader in three states:
 *
 * - Offline. If the reader has just come online, it sees only the pointers that are published now.
 * - In an older epoch. The reader may hold an unpublished object, so the grace period continues.
 * - In the current epoch. The reader loaded `epoch` (acquire) after it was stored (release), so it also sees all
 *   earlier unpublishing.
 *
 * Both stores to `seen` are releases and the control thread's load is an acquire, so a reader's last access to an
 * object happens before the object is freed. */
#include "base/rcu.h"

#include <stdbool.h>
#include <stddef.h>

/* ThreadSanitizer does not model fences, so gcc warns about each one. This is harmless: the sanitizer tracks the
 * release and acquire operations, and the fences, which still execute, only prevent store-load reordering. */
#ifdef __SANITIZE_THREAD__
#pragma GCC diagnostic ignored "-Wtsan"
#endif

void rcu_init(struct rcu *g)
{
    *g = (struct rcu){.epoch = 1}; /* Epoch 0 is reserved to mark a reader as offline. */
}

void rcu_add_reader(struct rcu *g, struct rcu_reader *r)
{
    atomic_init(&r->seen, 0);
    r->next = g->first;
    g->first = r;
}

void rcu_online(const struct rcu *g, struct rcu_reader *r)
{
    uint64_t epoch = atomic_load_explicit(&g->epoch, memory_order_acquire);
    atomic_store_explicit(&r->seen, epoch, memory_order_release);
    atomic_thread_fence(memory_order_seq_cst);
}

void rcu_offline(struct rcu_reader *r)
{
    atomic_store_explicit(&r->seen, 0, memory_order_release);
}

/* Returns true if every reader is offline or has come online in the current epoch. */
static bool has_grace_period_ended(const struct rcu *g)
{
    uint64_t epoch = atomic_load_explicit(&g->epoch, memory_order_relaxed);
    for (const struct rcu_reader *r = g->first; r != NULL; r = r->next) {
        uint64_t seen = atomic_load_explicit(&r->seen, memory_order_acquire);
        if (seen != 0 && seen != epoch)
            return false;
    }
    return true;
}

/* Takes over the objects of `b`, which becomes empty, and starts a new epoch. They may be freed once no reader remains
 * in an older one. */
static void begin_grace_period(struct rcu *g, struct retire_batch *b)
{
    g->waiting = *b;
    *b = (struct retire_batch){0};
    atomic_fetch_add_explicit(&g->epoch, 1, memory_order_release);
    atomic_thread_fence(memory_order_seq_cst);
}

void rcu_flush(struct rcu *g, struct retire_batch *b)
{
    while (g->waiting.bytes == 0 || has_grace_period_ended(g)) {
        retire_free_all(&g->waiting);
        if (b->bytes == 0)
            return;
        begin_grace_period(g, b);
    }
}
