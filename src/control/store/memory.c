/* A store without persistence, for --dev and tests. Each operation only queues its completion in a ring buffer until
 * the next poll, so callers see the same asynchronous behaviour as with a disk. */
#include <stdlib.h>

#include "base/minmax.h"
#include "base/xalloc.h"
#include "model/registry/store.h"

#define RING_MIN 64

struct memory_store {
    struct store base; /* must be first */
    void (*wake)(void *);
    void *wake_arg;
    struct store_update *ring; /* completions that have not been polled; `cap` is a power of two */
    size_t cap, first, n;
    struct kv kv;
};

static void memory_close(struct store *store)
{
    struct memory_store *s = (struct memory_store *)store;
    if (s == NULL)
        return;
    kv_fini(&s->kv);
    free(s->ring);
    free(s);
}

static int memory_open(const char *path, void (*wake)(void *), void *wake_arg, struct store **out, struct err *e)
{
    struct memory_store *s = xcalloc(1, sizeof(*s));
    s->base.vtable = &store_memory;
    s->wake = wake;
    s->wake_arg = wake_arg;
    kv_init(&s->kv);
    *out = &s->base;
    return 0;
}

static uint64_t memory_revision(const struct store *s)
{
    return 0;
}

static int memory_load(struct store *s, store_record_fn *each, void *arg, struct err *e)
{
    (void)s, (void)each, (void)arg, (void)e;
    return 0;
}

/* Doubles the ring, and moves its completions to the front. */
static void grow(struct memory_store *s)
{
    size_t cap = MAX(2 * s->cap, RING_MIN);
    struct store_update *ring = xmalloc(cap * sizeof(*ring));
    for (size_t i = 0; i < s->n; i++)
        ring[i] = s->ring[(s->first + i) & (s->cap - 1)];
    free(s->ring);
    s->ring = ring;
    s->cap = cap;
    s->first = 0;
}

/* Stores nothing, and queues the operation's success for the next poll. */
static int memory_submit(struct store *store, const struct store_op *op)
{
    struct memory_store *s = (struct memory_store *)store;
    if (s->n == s->cap)
        grow(s);
    s->ring[(s->first + s->n) & (s->cap - 1)] = (struct store_update){.kind = UPDATE_DONE, .ticket = op->ticket};
    s->n++;
    if (s->n == 1 && s->wake != NULL)
        s->wake(s->wake_arg);
    return 0;
}

static size_t memory_poll(struct store *store, struct store_update *out, size_t cap)
{
    struct memory_store *s = (struct memory_store *)store;
    size_t n = 0;
    while (n < cap && s->n > 0) {
        out[n++] = s->ring[s->first];
        s->first = (s->first + 1) & (s->cap - 1);
        s->n--;
    }
    return n;
}

/* Sets a value, or deletes the key if `len` is 0. */
static int memory_kv_set(struct store *store, const char *key, const void *value, size_t len)
{
    struct memory_store *s = (struct memory_store *)store;
    int rc = kv_set(&s->kv, key, value, len);
    if (rc == 0 && len == 0)
        kv_remove(&s->kv, kv_find(&s->kv, key));
    return rc;
}

static int memory_kv_each(struct store *store, kv_visit_fn *each, void *arg, struct err *e)
{
    struct memory_store *s = (struct memory_store *)store;
    return kv_each(&s->kv, each, arg);
}

const struct store_vtable store_memory = {
    .name = "memory",
    .is_durable = false,
    .open = memory_open,
    .close = memory_close,
    .revision = memory_revision,
    .load = memory_load,
    .submit = memory_submit,
    .poll = memory_poll,
    .kv_put = memory_kv_set,
    .kv_load = memory_kv_each,
};
