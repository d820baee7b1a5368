/* Watches of the etcd model. Each watch has a position in the history and delivers a few revisions at a time, in order.
 * It can lag and catch up, but never splits a revision across callbacks. Two bugs seen in real etcd can be injected:
 * redelivering revisions and skipping a revision.
 *
 * A watch reports no error at first when its link or the leader is lost. The client detects the outage after a few
 * seconds, as the real client does through pings and etcd's "no leader" error. If the outage ends sooner, the watch
 * continues without losing events. */
#include "tests/lib/fakes/etcd_model_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

#define DETECT_US 1000000 /* A client detects a dead connection after one to five times this delay. */

struct etcd_watcher {
    struct etcd_client *client;
    struct list link;
    struct etcd_watch_handler handler;
    struct arena arena; /* Memory for `key` and `end`. */
    const char *key, *end;
    size_t key_len, end_len;
    int64_t next;   /* Next revision to deliver. */
    size_t log_pos; /* Index in the store's log at which the search for revision `next` starts. */
    struct vtimer deliver, timeout;
    /* Error that ends the watch when the `timeout` timer fires. If 0, the watch ends only if the outage persists. */
    int code;
    bool is_delivering, is_cancelled;
};

static void release(struct etcd_watcher *w)
{
    vtimer_disarm(&w->deliver);
    vtimer_disarm(&w->timeout);
    list_remove(&w->link);
    arena_fini(&w->arena);
    free(w);
}

static bool has_outage(const struct etcd_watcher *w)
{
    return w->client->is_send_blocked || w->client->is_receive_blocked || !model_has_leader(w->client->model);
}

static void end(struct etcd_watcher *w, int code, const char *reason)
{
    struct etcd_watch_handler h = w->handler;
    release(w);
    h.ended(h.arg, code, reason);
}

static void on_timeout(struct vtimer *t)
{
    struct etcd_watcher *w = CONTAINER_OF(t, struct etcd_watcher, timeout);
    if (w->code != 0 || has_outage(w))
        end(w, ERR_UNAVAILABLE, "the watch is silent");
}

static bool is_watched(const struct etcd_watcher *w, const struct etcd_kv *kv)
{
    size_t len = kv->key_len < w->key_len ? kv->key_len : w->key_len;
    int order = memcmp(kv->key, w->key, len);
    if (w->end == NULL)
        return order == 0 && kv->key_len == w->key_len;
    if (order < 0 || (order == 0 && kv->key_len < w->key_len))
        return false;
    len = kv->key_len < w->end_len ? kv->key_len : w->end_len;
    order = memcmp(kv->key, w->end, len);
    return order < 0 || (order == 0 && kv->key_len < w->end_len);
}

/* Delivers the changes that match the watched range in one callback. Returns false if none match. As in a real watch
 * that is catching up, the header may carry etcd's newest revision instead of that of the events. */
static bool deliver_changes(struct etcd_watcher *w, const struct etcd_change *changes, size_t n_changes)
{
    struct etcd_model *m = w->client->model;
    struct arena a = {0};
    struct etcd_event *events = arena_zalloc(&a, n_changes * sizeof(*events));
    size_t n = 0;
    for (size_t i = 0; i < n_changes; i++)
        if (is_watched(w, &changes[i].kv))
            events[n++] = (struct etcd_event){changes[i].is_delete, etcd_kv_copy(&a, &changes[i].kv)};
    if (n > 0 && !rng_chance(&m->rng, m->faults.skip_permille)) {
        bool is_behind = rng_chance(&m->rng, 500);
        const struct etcd_header header = {
            .cluster = m->store.cluster,
            .member = 1,
            .revision = is_behind ? m->store.revision : events[n - 1].kv.mod_revision,
        };
        w->is_delivering = true;
        w->handler.events(w->handler.arg, &header, events, n);
        w->is_delivering = false;
    }
    arena_fini(&a);
    return n > 0;
}

/* Delivers the next revision that has matching events, sometimes batched with the following revisions. Returns false if
 * there is none. */
static bool deliver_next(struct etcd_watcher *w)
{
    struct etcd_model *m = w->client->model;
    const struct etcd_store *s = &m->store;
    while (w->log_pos < s->n) {
        if (s->log[w->log_pos].kv.mod_revision < w->next) {
            w->log_pos++;
            continue;
        }
        size_t from = w->log_pos;
        for (uint32_t more = rng_chance(&m->rng, 200) ? 5 : 1; more > 0 && w->log_pos < s->n; more--) {
            w->next = s->log[w->log_pos].kv.mod_revision + 1;
            while (w->log_pos < s->n && s->log[w->log_pos].kv.mod_revision < w->next)
                w->log_pos++;
        }
        if (deliver_changes(w, &s->log[from], w->log_pos - from))
            return true;
    }
    w->next = w->next > s->revision ? w->next : s->revision + 1;
    return false;
}

static void maybe_rewind(struct etcd_watcher *w, int64_t first)
{
    struct etcd_model *m = w->client->model;
    int64_t back = w->next - 1 - (int64_t)rng_below(&m->rng, 4);
    if (!rng_chance(&m->rng, m->faults.repeat_permille) || back < first || back <= m->store.compacted)
        return;
    w->next = back;
    w->log_pos = 0;
}

static void on_deliver(struct vtimer *t)
{
    struct etcd_watcher *w = CONTAINER_OF(t, struct etcd_watcher, deliver);
    struct etcd_model *m = w->client->model;
    if (w->client->is_send_blocked || w->client->is_receive_blocked) {
        vtimer_arm(&w->deliver, 10000 + rng_below(&m->rng, 200000));
        return;
    }
    if (w->next < m->store.compacted) {
        end(w, ERR_NOTFOUND, "required revision has been compacted");
        return;
    }
    int64_t first = w->next;
    for (uint32_t n = 1 + rng_below(&m->rng, 8); n > 0 && !w->is_cancelled; n--)
        if (!deliver_next(w))
            break;
    if (w->is_cancelled) {
        release(w);
        return;
    }
    maybe_rewind(w, first);
    if (w->next <= m->store.revision)
        vtimer_arm(&w->deliver, model_latency_us(m));
}

struct etcd_watcher *model_watch(struct etcd *e, const struct etcd_watch *watch, const struct etcd_watch_handler *h)
{
    struct etcd_client *c = client_of(e);
    struct etcd_model *m = c->model;
    struct etcd_watcher *w = calloc(1, sizeof(*w));
    must(w != NULL);
    w->client = c;
    w->handler = *h;
    w->key_len = watch->key_len;
    w->key = arena_copy(&w->arena, watch->key, watch->key_len);
    w->end_len = watch->end_len;
    w->end = watch->end != NULL ? arena_copy(&w->arena, watch->end, watch->end_len) : NULL;
    w->next = watch->from > 0 ? watch->from : m->store.revision + 1;
    vtimer_init(&w->deliver, m->time, c->host, on_deliver);
    vtimer_init(&w->timeout, m->time, c->host, on_timeout);
    list_push(&c->watchers, &w->link);
    vtimer_arm(&w->deliver, 2 * model_latency_us(m));
    if (has_outage(w))
        model_watch_outage(c);
    return w;
}

void model_cancel(struct etcd_watcher *w)
{
    if (w->is_delivering)
        w->is_cancelled = true;
    else
        release(w);
}

static void each_watcher(struct etcd_client *c, void (*visit)(struct etcd_watcher *w))
{
    for (struct list *at = c->watchers.next; at != &c->watchers; at = at->next)
        visit(CONTAINER_OF(at, struct etcd_watcher, link));
}

static void schedule_delivery(struct etcd_watcher *w)
{
    if (w->code == 0 && !vtimer_is_armed(&w->deliver) && !w->is_delivering)
        vtimer_arm(&w->deliver, model_latency_us(w->client->model));
}

void model_watch_committed(struct etcd_model *m)
{
    for (struct list *at = m->clients.next; at != &m->clients; at = at->next)
        each_watcher(CONTAINER_OF(at, struct etcd_client, link), schedule_delivery);
}

static void start_timeout(struct etcd_watcher *w)
{
    if (!vtimer_is_armed(&w->timeout))
        vtimer_arm(&w->timeout, DETECT_US + rng_below(&w->client->model->rng, 4 * DETECT_US));
}

void model_watch_outage(struct etcd_client *c)
{
    each_watcher(c, start_timeout);
}

static void reset_watch(struct etcd_watcher *w)
{
    w->code = ERR_UNAVAILABLE;
    vtimer_disarm(&w->deliver);
    vtimer_arm(&w->timeout, model_latency_us(w->client->model));
}

void model_watch_reset(struct etcd_client *c)
{
    each_watcher(c, reset_watch);
}
