/* The control plane without a loop: registry, store, publisher, health plan and history joined, so that one thread (or
 * a test on virtual time) drives them all.
 *
 *     core_begin ──► news of a shared store
 *     core_event ──► registry_step ──► effects ──► store, publisher, health, changes; replies are kept
 *     core_turn  ──► news of the store, deadlines ──► publish_flush ──► replies are given ──► probes to start
 *
 * Replies are given only after the flush of their turn: an acknowledged write is visible to the next DNS query. */
#ifndef CORE_CORE_H
#define CORE_CORE_H

#include "base/clock.h"
#include "health/scheduler.h"
#include "publish/publish.h"
#include "registry/changelog.h"
#include "registry/registry.h"
#include "resolver/instances.h"

struct core;

/* The top bits of event.request select the reply handler. The submitter chooses the low CORE_REQUEST_BITS. */
#define CORE_REQUEST_BITS 62
#define CORE_HANDLERS_MAX (1 << (64 - CORE_REQUEST_BITS))

/* Receives each EFFECT_REPLY, in order, from core_turn. If the core has no memory to queue replies, it calls the
 * handler from core_event instead. The handler may submit events; their replies follow in a later iteration. */
typedef void core_reply_fn(void *arg, const struct effect *reply);

struct core_hooks {
    void *arg;
    /* Start this probe; core_probe_done is called with its result later. From within only with CHECK_NONE: the probe
     * cannot be made, and is tried again after its interval. */
    void (*probe)(void *arg, const struct probe_job *job);
    /* Changes are in the history: wake the watchers. Once a turn, after the replies. */
    void (*changed)(void *arg);
    /* One line of log per change of state, registration, expiry; NULL: none. */
    void (*log)(void *arg, const struct effect *change);
    /* Each EFFECT_CHANGE when it takes effect, quiet ones, too; NULL: none. */
    void (*change)(void *arg, const struct effect *change);
    /* Of a shared store; NULL: never. Asked before the replies of a turn are given, of which each success then becomes
     * ERR_UNAVAILABLE: the turn has taken so long (a process that was stopped) that what it began with is too old to
     * promise anything. */
    bool (*is_outrun)(void *arg);
};

struct core_parts { /* borrowed for the core's life */
    struct registry *registry;
    struct publisher *publisher;
    struct health *health;
    struct residents *residents; /* NULL: host names of instances are not resolved */
    struct changes *changes;
    const struct store_vtable *store_vtable;
    struct store *store;
};

/* ERR_NOMEM. Frees none of its parts. */
int core_new(const struct core_parts *parts, const struct core_hooks *hooks, struct core **out) MUST_CHECK;
void core_free(struct core *c);
/* Registers one of at most CORE_HANDLERS_MAX reply handlers. Returns the tag that the caller must OR into
 * event.request; the first tag is 0. `arg` must stay valid while the core processes events. */
uint64_t core_add_reply_handler(struct core *c, core_reply_fn *fn, void *arg);
/* The beginning of a loop turn, before any request of it is fed: takes all that a shared store has to tell, because
 * that may be that nothing can be promised. How much it is in a turn is the store's to bound. Does nothing with other
 * stores. */
void core_begin(struct core *c, const struct loop_time *t);
/* Feeds an event; its reply (ERR_UNAVAILABLE if memory is short) comes at the end of the turn. */
void core_event(struct core *c, const struct event *ev, const struct loop_time *t);
/* The same for n renewals, faster than one by one. */
void core_renewals(struct core *c, struct event *renewals, size_t n, const struct loop_time *t);
/* The turn has as many changes as it can carry through in about ten milliseconds; further requests should wait for the
 * next one. Never true right after core_turn. */
bool core_is_full(const struct core *c);
/* registry_restore, before the first turn: what it brings back is published and probed, and is no change that anybody
 * is told of. Errors as there. */
int core_restore(struct core *c, const struct store_record *rec, const struct loop_time *t) MUST_CHECK;
/* No file defines this instance any more: the store's note of how it was goes. */
void core_forget(struct core *c, const char *service, const char *id);
/* Effects of registry_configure and registry_reserve are carried out by this. */
void core_effects(struct core *c, struct effects *x, const struct loop_time *t);
void core_probe_done(struct core *c, uint64_t probe, enum check_status status, const char *output,
                     const struct loop_time *t);
/* The end of a loop turn: news of the store, one slice of deadlines, publication, replies, the watchers, probes to
 * start. */
void core_turn(struct core *c, const struct loop_time *t);
/* Lease clock: when core_turn has work without an event; 0: at once; UINT64_MAX: none. */
uint64_t core_next_ms(const struct core *c);
const struct core_parts *core_parts(const struct core *c);
/* All that was asked is done and replied, and nothing is on its way to the store, which may be exchanged then. */
bool core_is_settled(const struct core *c);
void core_set_store(struct core *c, const struct store_vtable *vtable, struct store *store);

#endif
