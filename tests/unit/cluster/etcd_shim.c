/* Forwards each etcd call with a wrapper callback, which enables allocation failures while the node's callback runs. */
#include "tests/unit/cluster/etcd_shim.h"

#include <stdlib.h>

#include "base/must.h"
#include "tests/lib/c/heap.h"

struct call {
    union {
        etcd_range_done *range;
        etcd_txn_done *txn;
        etcd_lease_done *lease;
        etcd_status_done *status;
        etcd_done *plain;
    } done;
    void *arg;
};

/* Frees a completed call and returns a copy of it. Enables allocation failures for the node's callback. */
static struct call finish_call(void *arg)
{
    struct call c = *(struct call *)arg;
    free(arg);
    heap_resume();
    return c;
}

static struct etcd *real(struct etcd *e)
{
    heap_suspend();
    return ((struct etcd_shim *)(void *)e)->real;
}

static struct call *call_new(void *arg)
{
    struct call *c = malloc(sizeof(*c));
    must(c != NULL);
    c->arg = arg;
    return c;
}

static void range_done(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct call c = finish_call(arg);
    c.done.range(c.arg, code, reason, result);
    heap_suspend();
}

static void range(struct etcd *e, const struct etcd_range *r, uint32_t timeout_ms, etcd_range_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.range = done;
    to->vtable->range(to, r, timeout_ms, range_done, c);
    heap_resume();
}

static void txn_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct call c = finish_call(arg);
    c.done.txn(c.arg, code, reason, result);
    heap_suspend();
}

static void txn(struct etcd *e, const struct etcd_txn *t, uint32_t timeout_ms, etcd_txn_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.txn = done;
    to->vtable->txn(to, t, timeout_ms, txn_done, c);
    heap_resume();
}

static void lease_done(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct call c = finish_call(arg);
    c.done.lease(c.arg, code, reason, lease, ttl_s);
    heap_suspend();
}

static void grant(struct etcd *e, int64_t ttl_s, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.lease = done;
    to->vtable->grant(to, ttl_s, timeout_ms, lease_done, c);
    heap_resume();
}

static void keepalive(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.lease = done;
    to->vtable->keepalive(to, lease, timeout_ms, lease_done, c);
    heap_resume();
}

static void plain_done(void *arg, int code, const char *reason)
{
    struct call c = finish_call(arg);
    c.done.plain(c.arg, code, reason);
    heap_suspend();
}

static void revoke(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.plain = done;
    to->vtable->revoke(to, lease, timeout_ms, plain_done, c);
    heap_resume();
}

static void compact(struct etcd *e, int64_t revision, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.plain = done;
    to->vtable->compact(to, revision, timeout_ms, plain_done, c);
    heap_resume();
}

static void status_done(void *arg, int code, const char *reason, const struct etcd_status *status)
{
    struct call c = finish_call(arg);
    c.done.status(c.arg, code, reason, status);
    heap_suspend();
}

static void status(struct etcd *e, size_t endpoint, uint32_t timeout_ms, etcd_status_done *done, void *arg)
{
    struct etcd *to = real(e);
    struct call *c = call_new(arg);
    c->done.status = done;
    to->vtable->status(to, endpoint, timeout_ms, status_done, c);
    heap_resume();
}

/* ── Watches: each wraps a watcher of the simulated etcd and passes on its events to the node ── */

struct etcd_watcher {
    struct etcd_watch_handler handler;
    struct etcd *etcd;
    struct etcd_watcher *real;
    bool is_in_callback, is_cancelled;
};

static void watcher_free(struct etcd_watcher *w)
{
    if (!w->is_in_callback)
        free(w);
}

static void events(void *arg, const struct etcd_header *header, const struct etcd_event *all, size_t n)
{
    struct etcd_watcher *w = arg;
    w->is_in_callback = true;
    heap_resume();
    w->handler.events(w->handler.arg, header, all, n);
    heap_suspend();
    w->is_in_callback = false;
    if (w->is_cancelled)
        watcher_free(w);
}

static void ended(void *arg, int code, const char *reason)
{
    struct etcd_watcher *w = arg;
    struct etcd_watch_handler handler = w->handler;
    free(w);
    heap_resume();
    handler.ended(handler.arg, code, reason);
    heap_suspend();
}

static struct etcd_watcher *watch(struct etcd *e, const struct etcd_watch *range_, const struct etcd_watch_handler *h)
{
    struct etcd *to = real(e);
    struct etcd_watcher *w = calloc(1, sizeof(*w));
    must(w != NULL);
    w->handler = *h;
    w->etcd = to;
    w->real = to->vtable->watch(to, range_, &(struct etcd_watch_handler){w, events, ended});
    must(w->real != NULL);
    heap_resume();
    return w;
}

static void cancel(struct etcd_watcher *w)
{
    heap_suspend();
    w->etcd->vtable->cancel(w->real);
    w->is_cancelled = true;
    watcher_free(w);
    heap_resume();
}

void etcd_shim_init(struct etcd_shim *b, struct etcd *real_)
{
    static const struct etcd_vtable vtable = {range, txn, watch, cancel, grant, keepalive, revoke, status, compact};
    *b = (struct etcd_shim){{&vtable}, real_};
}
