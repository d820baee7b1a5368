/* Executes the registry's effects.
 *
 * For a write, core_event steps the registry and submits the resulting operation to the store. At the end of the
 * iteration, core_tick polls the store and passes its updates to the registry, whose effects mark names for rebuilding
 * and extend the changelog. The reply is delivered only after those names are published.
 *
 * Only replies and operations that the store rejected outlive their step. They are moved to the front of the effects
 * vector, so queueing them needs no allocation.
 *
 * Error handling:
 * - An operation that the store rejects on submission is reported to the registry as failed at the end of the
 *   iteration. It is not ordered relative to the store's updates.
 * - A step that runs out of memory changes nothing. A request gets ERR_UNAVAILABLE; store updates, timers and closed
 *   sessions are retried after RETRY_MS. If a closed session cannot even be recorded, its leases expire normally.
 * - If cluster updates cannot be applied at the start of an iteration, its requests get ERR_UNAVAILABLE, because they
 *   would be evaluated against stale data.
 * - If the vector cannot grow, changes are published and replies are delivered early to free space.
 * - If publishing runs out of memory, replies wait until it succeeds, because a reply guarantees visibility in DNS. */
#include "core/core.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/must.h"

#define KEPT_MIN    64   /* Initial and minimum capacity of the effects queue. */
#define KEPT_SPARE  4096 /* An empty queue shrinks to this capacity after a burst. */
#define NEWS_BATCH  256  /* Updates fetched per poll of the store. */
#define WRITES_TURN 1024 /* A write takes about 10 µs from commit to reply, or 20 while a table grows. */
#define NEWS_TURN   2048 /* Higher than the write limit, so that the backlog of a slow store drains. */
#define PROBE_BATCH 32
#define HOSTS_TURN  512 /* Host address changes per iteration. Each rebuilds an instance's DNS names. */
#define RETRY_MS    20  /* Delay after an allocation failure. */

struct core {
    struct core_parts parts;
    struct core_hooks hooks;
    struct {
        core_reply_fn *fn;
        void *arg;
    } handlers[CORE_HANDLERS_MAX];
    size_t n_handlers;
    struct effects kept; /* Pending replies and rejected store operations, in order. */
    size_t n_refused;    /* Number of rejected store operations in `queue`. */
    size_t n_writes;     /* Store operations and changes in the current iteration. */
    struct store_news news[NEWS_BATCH];
    size_t news_at, news_n; /* Range of `updates` that has not been processed yet. */
    uint64_t *closed;       /* Closed sessions that still have to be reported to the registry. */
    size_t closed_n, closed_cap;
    uint64_t retry_ms; /* Lease clock time to retry after an allocation failure, or 0. */
    bool has_changes;  /* The changelog has changed since the watchers were last woken. */
    bool must_resync;  /* The probe scheduler or host resolver missed a change for lack of memory. */
    bool has_work;     /* core_tick has new events or unfinished work to process. */
    bool is_blind;     /* Cluster updates failed for lack of memory, so requests must be rejected. */
};

int core_new(const struct core_parts *parts, const struct core_hooks *hooks, struct core **out)
{
    struct core *c = calloc(1, sizeof(*c));
    if (c == NULL)
        return ERR_NOMEM;
    effects_init(&c->kept);
    c->kept.items = malloc(KEPT_MIN * sizeof(*c->kept.items));
    if (c->kept.items == NULL) {
        free(c);
        return ERR_NOMEM;
    }
    c->kept.cap = KEPT_MIN;
    c->parts = *parts;
    c->hooks = *hooks;
    *out = c;
    return 0;
}

void core_free(struct core *c)
{
    if (c == NULL)
        return;
    for (size_t i = 0; i < c->kept.n; i++)
        if (c->kept.items[i].type == EFFECT_REPLY)
            description_unref(c->kept.items[i].u.reply.desc); /* The reply was never delivered. */
    effects_fini(&c->kept);
    free(c->closed);
    free(c);
}

uint64_t core_add_reply_handler(struct core *c, core_reply_fn *fn, void *arg)
{
    must(c->n_handlers < CORE_HANDLERS_MAX);
    c->handlers[c->n_handlers].fn = fn;
    c->handlers[c->n_handlers].arg = arg;
    return (uint64_t)c->n_handlers++ << CORE_REQUEST_BITS;
}

static void deliver_reply(const struct core *c, const struct effect *reply)
{
    size_t i = reply->u.reply.request >> CORE_REQUEST_BITS;
    must(i < c->n_handlers);
    c->handlers[i].fn(c->handlers[i].arg, reply);
}

const struct core_parts *core_parts(const struct core *c)
{
    return &c->parts;
}

bool core_is_settled(const struct core *c)
{
    return c->kept.n == 0 && c->news_at == c->news_n && registry_is_settled(c->parts.registry);
}

void core_set_store(struct core *c, const struct store_vtable *vtable, struct store *store)
{
    must(core_is_settled(c));
    c->parts.store_vtable = vtable;
    c->parts.store = store;
}

static void short_of_memory(struct core *c, const struct loop_time *t)
{
    c->retry_ms = t->now_ms + RETRY_MS;
}

/* Queues a reply. Takes a reference to its instance spec, which the next registry step could otherwise free. */
static void keep_reply(struct effect *to, const struct effect *from)
{
    if (to != from)
        *to = *from;
    if (to->u.reply.desc != NULL)
        description_ref(to->u.reply.desc);
}

/* Passes a change to the probe scheduler and to host name resolution. */
static void plan(struct core *c, const struct effect *change, const struct loop_time *t)
{
    int rc = c->parts.residents != NULL ? residents_effect(c->parts.residents, change, t->mono_ms) : 0;
    if (health_effect(c->parts.health, change, t->now_ms) != 0 || rc != 0) {
        c->must_resync = true;
        short_of_memory(c, t);
    }
}

/* Saves the health state of a static instance, so that it survives a restart. The result of the write is ignored. */
static void note_state(struct core *c, const struct effect *change)
{
    const struct instance *i = change->u.change.instance;
    if (!c->parts.store_vtable->is_durable || i == NULL || registry_file(c->parts.registry, i) == NULL)
        return;
    struct store_op op = {
        .kind = STORE_NOTE,
        .service = i->service->name,
        .id = i->desc->id,
        .state = (uint8_t)change->u.change.new_state,
        .is_draining = i->is_draining,
        .revision = change->u.change.revision,
    };
    /* If this fails, the instance is in the `starting` state after a restart. */
    (void)c->parts.store_vtable->submit(c->parts.store, &op);
}

void core_forget(struct core *c, const char *service, const char *id)
{
    struct store_op op = {.kind = STORE_NOTE, .service = service, .id = id, .state = STATE_NONE};
    if (c->parts.store_vtable->is_durable) {
        /* If this fails, the next startup finds the obsolete record again. */
        (void)c->parts.store_vtable->submit(c->parts.store, &op);
        c->has_work = true;
    }
}

static void apply_change(struct core *c, const struct effect *x, bool can_wait, const struct loop_time *t)
{
    publish_effect(c->parts.publisher, x, can_wait);
    if (x->type != EFFECT_CHANGE)
        return;
    plan(c, x, t);
    if (c->hooks.change != NULL)
        c->hooks.change(c->hooks.arg, x);
    if (x->u.change.is_quiet)
        return;
    note_state(c, x);
    changes_effect(c->parts.changes, x, t->wall_us);
    c->has_changes = true;
    if (c->hooks.log != NULL)
        c->hooks.log(c->hooks.arg, x);
}

/* Returns whether the effects from index `from` on include a reply, in which case publishing must not be delayed. */
static bool has_reply(const struct effects *x, size_t from)
{
    while (from < x->n && x->items[from].type != EFFECT_REPLY)
        from++;
    return from < x->n;
}

/* Executes the effects from index `from` on, in order, and leaves only replies and rejected store operations in the
 * vector. Returns the number of rejected operations. */
static size_t carry_out(struct core *c, struct effects *x, size_t from, const struct loop_time *t)
{
    size_t keep = from, refused = 0;
    bool can_wait = !has_reply(x, from);
    for (size_t i = from; i < x->n; i++) {
        const struct effect *e = &x->items[i];
        c->n_writes += e->type == EFFECT_PERSIST || e->type == EFFECT_CHANGE;
        switch (e->type) {
        case EFFECT_REPLY:
            keep_reply(&x->items[keep++], e);
            break;
        case EFFECT_PERSIST:
            if (c->parts.store_vtable->submit(c->parts.store, &e->u.persist) != 0) {
                if (keep != i)
                    x->items[keep] = *e;
                keep++;
                refused++;
            }
            break;
        case EFFECT_CHANGE:
        case EFFECT_LEASE:
            apply_change(c, e, can_wait, t);
            break;
        case EFFECT_GAP:
            changes_restart(c->parts.changes, e->u.gap.revision);
            c->has_changes = true;
            break;
        }
    }
    x->n = keep;
    return refused;
}

/* Turns a success reply into an error, because a stalled node cannot be sure that the result still holds. */
static void doubt(struct effect *reply)
{
    if (reply->u.reply.code != 0)
        return;
    reply->u.reply.code = ERR_UNAVAILABLE;
    reply->u.reply.text = "this node stalled; the request may or may not have been applied; try again";
}

/* Publishes changes, then delivers the queued replies. Replies to events that a handler submits wait for the next
 * call. */
static bool give_replies(struct core *c, const struct loop_time *t)
{
    if (publish_flush(c->parts.publisher, t->now_ms, t->mono_ms) != 0) {
        short_of_memory(c, t);
        return false;
    }
    size_t n = c->kept.n, left = 0;
    struct effect_texts *texts = c->kept.texts; /* Detach these replies' messages; new replies get a new block. */
    c->kept.texts = NULL;
    bool is_outrun = n > 0 && c->hooks.is_outrun != NULL && c->hooks.is_outrun(c->hooks.arg);
    for (size_t i = 0; i < n; i++) {
        struct effect x = c->kept.items[i]; /* Copied, because the handler may reallocate the vector. */
        if (x.type != EFFECT_REPLY) {
            c->kept.items[left++] = x;
            continue;
        }
        if (is_outrun)
            doubt(&x);
        deliver_reply(c, &x);
        description_unref(x.u.reply.desc);
    }
    effect_texts_free(texts);
    memmove(&c->kept.items[left], &c->kept.items[n], (c->kept.n - n) * sizeof(c->kept.items[0]));
    c->kept.n -= n - left;
    return true;
}

/* Ensures space for one more queued effect. If the queue cannot grow, delivers the pending replies early. */
static bool make_room(struct core *c, const struct loop_time *t)
{
    if (c->kept.n < c->kept.cap)
        return true;
    struct effect *items = realloc(c->kept.items, 2 * c->kept.cap * sizeof(*items));
    if (items != NULL) {
        c->kept.items = items;
        c->kept.cap *= 2;
        return true;
    }
    short_of_memory(c, t);
    return give_replies(c, t) && c->kept.n < c->kept.cap;
}

static int feed(struct core *c, const struct event *ev, const struct loop_time *t)
{
    size_t from = c->kept.n;
    int rc = registry_step(c->parts.registry, ev, t->now_ms, &c->kept);
    if (rc == 0) {
        c->n_refused += carry_out(c, &c->kept, from, t);
    } else {
        must(c->kept.n == from);
        short_of_memory(c, t);
    }
    return rc;
}

static void keep_closed(struct core *c, uint64_t session)
{
    uint64_t *closed = array_reserve(c->closed, sizeof(*closed), c->closed_n, &c->closed_cap, 16);
    if (closed == NULL)
        return; /* The session's leases will expire normally instead of being shortened. */
    c->closed = closed;
    c->closed[c->closed_n++] = session;
}

void core_event(struct core *c, const struct event *ev, const struct loop_time *t)
{
    c->has_work = true;
    bool has_room = make_room(c, t);
    if (!(c->is_blind && ev->request != 0) && feed(c, ev, t) == 0)
        return;
    if (ev->type == EVENT_SESSION_CLOSED) {
        keep_closed(c, ev->u.closed.session);
    } else if (ev->request != 0) {
        struct effect no = {
            .type = EFFECT_REPLY,
            .u.reply = {.request = ev->request, .code = ERR_UNAVAILABLE, .text = "out of memory"},
        };
        if (has_room)
            c->kept.items[c->kept.n++] = no;
        else
            deliver_reply(c, &no);
    }
}

void core_renewals(struct core *c, struct event *renewals, size_t n, const struct loop_time *t)
{
    registry_look_ahead(c->parts.registry, renewals, n);
    for (size_t i = 0; i < n; i++)
        core_event(c, &renewals[i], t);
}

static int feed_refused(struct core *c, uint64_t ticket, const struct loop_time *t)
{
    const struct store_news news = {.kind = NEWS_FAILED, .ticket = ticket};
    const struct event ev = {.type = EVENT_STORE, .u.news = &news};
    return feed(c, &ev, t);
}

int core_restore(struct core *c, const struct store_record *rec, const struct loop_time *t)
{
    size_t from = c->kept.n;
    c->has_work = true;
    int rc = registry_restore(c->parts.registry, rec, t->now_ms, &c->kept);
    for (size_t i = from; i < c->kept.n; i++) {
        must(c->kept.items[i].type == EFFECT_CHANGE);
        publish_effect(c->parts.publisher, &c->kept.items[i], true);
        plan(c, &c->kept.items[i], t);
    }
    c->kept.n = from;
    return rc;
}

void core_effects(struct core *c, struct effects *x, const struct loop_time *t)
{
    c->has_work = true;
    (void)carry_out(c, x, 0, t);
    for (size_t i = 0; i < x->n; i++) {
        must(x->items[i].type == EFFECT_PERSIST); /* Without a client request, there are no replies. */
        if (make_room(c, t)) {
            c->kept.items[c->kept.n++] = x->items[i];
            c->n_refused++;
        } else if (feed_refused(c, x->items[i].u.persist.ticket, t) != 0) {
            short_of_memory(c, t); /* The change is dropped. */
        }
    }
    x->n = 0;
}

bool core_is_full(const struct core *c)
{
    return c->n_writes >= WRITES_TURN;
}

void core_probe_done(struct core *c, uint64_t probe, enum check_status status, const char *output,
                     const struct loop_time *t)
{
    struct event ev;
    if (health_done(c->parts.health, probe, status, output, t->now_ms, &ev))
        core_event(c, &ev, t); /* If memory runs out, this result is lost until the next probe. */
    c->has_work = true;
}

/* ── end of an iteration ── */

static bool feed_closed(struct core *c, const struct loop_time *t)
{
    while (c->closed_n > 0) {
        struct event ev = {.type = EVENT_SESSION_CLOSED, .u.closed.session = c->closed[c->closed_n - 1]};
        if (feed(c, &ev, t) != 0)
            return false;
        c->closed_n--;
    }
    return true;
}

/* Reports the operations that the store rejected to the registry as failed. If the registry retries one and it is
 * rejected again, it waits for the next iteration. */
static bool feed_all_refused(struct core *c, const struct loop_time *t)
{
    size_t n = c->n_refused;
    for (size_t i = 0; n > 0 && i < c->kept.n; n--) {
        while (c->kept.items[i].type != EFFECT_PERSIST)
            i++;
        if (feed_refused(c, c->kept.items[i].u.persist.ticket, t) != 0)
            return false;
        c->n_refused--;
        memmove(&c->kept.items[i], &c->kept.items[i + 1], (c->kept.n - i - 1) * sizeof(c->kept.items[0]));
        c->kept.n--;
    }
    return true;
}

/* Returns whether this is the result of an operation without a ticket, which the registry does not track. */
static bool is_idle(const struct store_news *news)
{
    return news->ticket == 0 && (news->kind == NEWS_DONE || news->kind == NEWS_FAILED);
}

/* Passes at most `max` store updates to the registry. Returns true if none remain. */
static bool feed_news(struct core *c, size_t max, const struct loop_time *t)
{
    for (size_t fed = 0; fed < max; fed++) {
        if (c->news_at == c->news_n) {
            c->news_at = 0;
            c->news_n = c->parts.store_vtable->poll(c->parts.store, c->news, NEWS_BATCH);
            if (c->news_n == 0)
                return true;
        }
        const struct event ev = {.type = EVENT_STORE, .u.news = &c->news[c->news_at]};
        if (!is_idle(ev.u.news) && feed(c, &ev, t) != 0)
            return false;
        c->news_at++;
    }
    return false;
}

/* Passes a batch of host name resolution results to the registry. Returns true if none remain. */
static bool feed_hosts(struct core *c, const struct loop_time *t)
{
    struct event ev;
    for (int n = 0; c->parts.residents != NULL && residents_next(c->parts.residents, &ev); n++) {
        if (n == HOSTS_TURN || feed(c, &ev, t) != 0)
            return false;
        residents_took(c->parts.residents);
    }
    return true;
}

static void start_probes(struct core *c, const struct loop_time *t)
{
    if (c->must_resync && c->retry_ms == 0) {
        c->must_resync =
            health_resync(c->parts.health, c->parts.registry, t->now_ms) != 0 ||
            (c->parts.residents != NULL && residents_resync(c->parts.residents, c->parts.registry, t->mono_ms) != 0);
        if (c->must_resync)
            short_of_memory(c, t);
    }
    /* Start one batch per iteration, because a probe may fork. core_next_ms reports whether more are due. */
    struct probe_job jobs[PROBE_BATCH];
    size_t n = health_due(c->parts.health, t->now_ms, jobs, PROBE_BATCH);
    for (size_t i = 0; i < n; i++) {
        jobs[i].resolved = registry_addresses(c->parts.registry, jobs[i].instance);
        c->hooks.probe(c->hooks.arg, &jobs[i]);
    }
}

static void give_back_spare(struct core *c)
{
    if (c->kept.n == 0 && c->kept.cap > KEPT_SPARE) {
        struct effect *items = realloc(c->kept.items, KEPT_SPARE * sizeof(*items));
        if (items != NULL) {
            c->kept.items = items;
            c->kept.cap = KEPT_SPARE;
        }
    }
}

void core_begin(struct core *c, const struct loop_time *t)
{
    if (!c->parts.store_vtable->is_shared)
        return; /* Updates from a standalone store can wait until the end of the iteration. */
    c->is_blind = !feed_news(c, SIZE_MAX, t);
    c->n_writes = 0; /* Replicated writes do not count towards this iteration's limit. */
}

void core_turn(struct core *c, const struct loop_time *t)
{
    c->has_work = false;
    c->retry_ms = 0;
    bool is_done = feed_closed(c, t) && feed_all_refused(c, t) && feed_news(c, NEWS_TURN, t) && feed_hosts(c, t);
    if (c->retry_ms == 0 && registry_next_ms(c->parts.registry) <= t->now_ms) {
        /* Run one batch of timers even if store updates remain, so that leases expire on time; core_next_ms reports
         * whether more are due. Polling again lets the memory store commit these writes in the same iteration. */
        is_done = feed(c, &(struct event){.type = EVENT_TIME}, t) == 0 && is_done && feed_news(c, NEWS_TURN, t);
    }
    if (!is_done || c->n_refused > 0)
        c->has_work = true;
    if (!give_replies(c, t))
        c->has_work = true;
    c->n_writes = 0;
    give_back_spare(c);
    if (c->has_changes) {
        c->has_changes = false;
        c->hooks.changed(c->hooks.arg);
    }
    start_probes(c, t);
}

uint64_t core_next_ms(const struct core *c)
{
    if (c->retry_ms != 0)
        return c->retry_ms; /* Memory is short, so any earlier attempt would fail again. */
    struct event news;
    if (c->has_work || (c->parts.residents != NULL && residents_next(c->parts.residents, &news)))
        return 0;
    uint64_t next = clock_earlier(registry_next_ms(c->parts.registry), publish_next_ms(c->parts.publisher));
    return clock_earlier(next, health_next_ms(c->parts.health));
}
