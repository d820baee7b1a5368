/* Carries out requests to flush the caches of forwarded DNS responses and resolved host names.
 *
 * The requests run one at a time, in order. All workers flush at once, and each wakes the control thread when it has
 * finished. */
#include "nameserver/workers/flush.h"

#include "nameserver/workers/worker.h"
#include "nameserver/hostnames/io/cares.h"

struct flusher {
    struct resolver *resolver;
    struct worker *const *workers;
    unsigned n_workers;
    struct list waiting;
    struct flush_request *running;   /* It is no longer in `waiting`. May be NULL. */
    struct flush_request everything; /* The server's own request. It can wait again while it is running. */
};

void flush_module_start(struct flusher *f, struct resolver *resolver)
{
    f->resolver = resolver;
    f->everything.domain.len = 1;
    list_init(&f->everything.link);
    list_init(&f->waiting);
}

void flusher_set_workers(struct flusher *f, struct worker *const *workers, unsigned n_workers)
{
    f->workers = workers;
    f->n_workers = n_workers;
}

void flusher_submit(struct flusher *f, struct flush_request *request)
{
    list_push(&f->waiting, &request->link);
}

static bool is_everything_waiting(const struct flusher *f)
{
    return !list_is_empty(&f->everything.link);
}

static void flush_everything(struct flusher *f)
{
    if (!is_everything_waiting(f))
        flusher_submit(f, &f->everything);
}

/* Starts the first waiting request, which must exist. */
static void start_next(struct flusher *f)
{
    f->running = CONTAINER_OF(f->waiting.next, struct flush_request, link);
    list_remove(&f->running->link);
    resolver_flush(f->resolver, &f->running->domain);
    for (unsigned i = 0; i < f->n_workers; i++)
        worker_flush(f->workers[i], &f->running->domain);
}

static bool is_any_worker_flushing(const struct flusher *f)
{
    for (unsigned i = 0; i < f->n_workers; i++)
        if (worker_is_flushing(f->workers[i]))
            return true;
    return false;
}

/* Reports the result of the running request, which all workers have completed. */
static void finish_running(struct flusher *f)
{
    struct flush_request *request = f->running;
    uint64_t n_removed = 0;
    for (unsigned i = 0; i < f->n_workers; i++)
        n_removed += worker_flushed_responses(f->workers[i]);
    f->running = NULL;
    if (request->on_done != NULL)
        request->on_done(request, n_removed);
}

/* Finishes and starts requests until none is left, or until one has to wait for a worker. */
static void advance(struct flusher *f)
{
    for (;;) {
        if (f->running != NULL) {
            if (is_any_worker_flushing(f))
                return;
            finish_running(f);
        }
        if (list_is_empty(&f->waiting))
            return;
        start_next(f);
    }
}

/* ── module ── */

static void reloaded(void *self, const struct module_settings *settings)
{
    flush_everything(self);
}

static void on_event(void *self, enum module_event event)
{
    struct flusher *f = self;
    if (event == MODULE_AFTER_CORE)
        advance(f);
    else if (event == MODULE_DEFAULT_ROUTE_CHANGED)
        flush_everything(f);
}

/* A reload is complete only when the caches are empty. */
static void status(const void *self, struct module_status *out)
{
    const struct flusher *f = self;
    if (is_everything_waiting(f) || f->running == &f->everything)
        out->is_reloading = true;
}

/* The workers have stopped before this module, so all requests finish at once. */
static void stop(void *self)
{
    advance(self);
}

const struct module flush_module = {
    .size = sizeof(struct flusher),
    .reloaded = reloaded,
    .on_event = on_event,
    .status = status,
    .stop = stop,
};
