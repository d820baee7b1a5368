/* Defines the server's core, which connects the service registry to its storage, the published DNS names, the health
 * check scheduler and the changelog. The core has no event loop of its own: the control thread, or a test on virtual
 * time, drives it.
 *
 *     core_begin ──► updates from a cluster store
 *     core_event ──► registry_step ──► effects ──► store, publisher, scheduler, changelog; replies are queued
 *     core_tick  ──► store updates, timers ──► publish_flush ──► deliver replies ──► start probes
 *
 * Replies are delivered only after publishing, so an acknowledged write is visible to the next DNS query. */
#ifndef CONTROL_CORE_CORE_H
#define CONTROL_CORE_CORE_H

#include "base/clock.h"
#include "control/health/suspicion.h"
#include "nameserver/publish/publish.h"
#include "model/registry/changelog.h"
#include "model/registry/registry.h"
#include "nameserver/hostnames/instances.h"

struct core;

/* The top bits of event.request select the reply handler. The submitter chooses the low CORE_REQUEST_BITS. */
#define CORE_REQUEST_BITS 62
#define CORE_HANDLERS_MAX (1 << (64 - CORE_REQUEST_BITS))

/* Receives each EFFECT_REPLY, in order, from core_tick. The handler may submit events; their replies follow in a later
 * iteration. */
typedef void core_reply_fn(void *arg, const struct effect *reply);

struct core_callbacks {
    void *arg;
    /* Starts a probe, whose result goes to core_probe_done later. The callback may call core_probe_done directly only
     * with CHECK_NONE, meaning that the probe could not start and is retried after its interval. */
    void (*probe)(void *arg, const struct probe_job *job);
    /* Signals new changelog entries for the watchers. Called at most once per iteration, after the replies. */
    void (*changed)(void *arg);
    /* Logs an EFFECT_CHANGE, such as a registration or an expiry, or an EFFECT_SETTING. May be NULL. */
    void (*log)(void *arg, const struct effect *change);
    /* Receives every EFFECT_CHANGE as it is applied, including those hidden from watchers. May be NULL. */
    void (*change)(void *arg, const struct registry_change *change);
    void (*setting)(void *arg, const struct setting_change *change); /* The same for EFFECT_SETTING. */
    /* Called before replies are delivered. Returns true if the iteration took so long (for example, the process was
     * stopped) that the cluster replica may be stale. Successful replies then become ERR_UNAVAILABLE. May be NULL. */
    bool (*is_stalled)(void *arg);
};

struct core_deps { /* All members are borrowed and must outlive the core. */
    struct registry *registry;
    struct publisher *publisher;
    struct health *health;
    struct host_instances *host_instances; /* If NULL, host names of instances are not resolved. */
    struct changelog *changelog;
    const struct store_vtable *store_vtable;
    struct store *store;
    uint64_t first_revision; /* The value that was passed to registry_new. */
    uint64_t seed;           /* For hashes of what clients choose. */
    bool sends_syns;         /* also without a client's doubt; see control/health/syn_scheduler.h */
};

struct core *core_new(const struct core_deps *deps, const struct core_callbacks *callbacks);
/* Frees the core and drops undelivered replies. Does not free the dependencies. Accepts NULL. */
void core_free(struct core *c);
/* Registers one of at most CORE_HANDLERS_MAX reply handlers. Returns the tag that the caller must OR into
 * event.request; the first tag is 0. `arg` must stay valid while the core processes events. */
uint64_t core_add_reply_handler(struct core *c, core_reply_fn *fn, void *arg);
/* Starts an event loop iteration; call it before submitting requests. Applies all updates from a cluster store, because
 * one of them may pause the registry. The store limits their number. Does nothing in standalone mode. */
void core_begin(struct core *c, const struct loop_time *t);
/* Submits an event. core_tick delivers the reply, unless the event has no request ID. */
void core_event(struct core *c, const struct event *ev, const struct loop_time *t);
/* Submits a batch of renewals. This is faster than calling core_event for each. */
void core_renewals(struct core *c, struct event *renewals, size_t n, const struct loop_time *t);
/* Returns true once this event loop iteration has about 3 ms worth of writes. Further requests should then wait for
 * the next iteration. Always false right after core_tick. */
bool core_is_full(const struct core *c);
/* Calls registry_restore before the first iteration and returns its result. The instance is published and probed, but
 * not logged or reported to watchers. */
int core_restore(struct core *c, const struct store_record *rec, const struct loop_time *t) MUST_CHECK;
/* Deletes the saved health state of a static instance that no file defines any more. Does nothing unless the store is
 * durable. */
void core_delete_saved_health(struct core *c, const char *service, const char *id);
/* Does the same for a stored setting that was not passed to core_restore. */
void core_delete_unloaded_setting(struct core *c, const struct registry_setting *s);
/* Executes and clears the effects of direct registry calls, such as registry_configure and registry_reserve. */
void core_effects(struct core *c, struct effects *x, const struct loop_time *t);
/* Submits the result of a probe. CHECK_NONE means that the probe could not start. The result of a probe for another
 * node (CORE_PEER_PROBE) goes to the confirmer instead of the registry. */
void core_probe_done(struct core *c, uint64_t probe, const struct probe_result *result, const struct loop_time *t);

#define CORE_PEER_PROBE (UINT64_C(1) << 63) /* Set in the ID of a probe that another cluster node requested. */
struct core_confirmer {
    void *arg;
    bool (*intercept)(void *arg, const struct event *result); /* Returns true to withhold it from the registry. */
    void (*peer_probe_done)(void *arg, uint64_t probe, const struct probe_result *result);
    /* Carries out a task that needs another node, and returns false for any other. It gets no SUSPICION_PROBE. */
    bool (*delegate)(void *arg, const struct suspicion_task *task);
    int (*ask_about_port)(void *arg, const struct instance *i, unsigned address, uint64_t key); /* See syn_callbacks. */
};
/* Installs a cluster node's callbacks. They may withhold this server's probe results until peers confirm them, and
 * receive the results of the probes that run for peers. */
void core_set_confirmer(struct core *c, struct core_confirmer confirmer);
/* Starts a probe without the scheduler. It goes to the instance's served addresses, unless job->resolved is set. */
void core_start_probe(struct core *c, const struct probe_job *job);
struct syn_scheduler *core_syn_scheduler(const struct core *c);

/* Ends an event loop iteration: processes store updates and one batch of timers, publishes the changes, delivers the
 * replies, wakes the watchers and starts the probes that are due. */
void core_tick(struct core *c, const struct loop_time *t);
/* Returns the lease clock time at which core_tick next has work: 0 for immediately, or UINT64_MAX for never. */
uint64_t core_next_ms(const struct core *c);
const struct core_deps *core_deps(const struct core *c);
struct suspicions *core_suspicions(const struct core *c); /* The core owns the result. */
/* Returns true if no reply or store operation is pending. */
bool core_is_idle(const struct core *c);
/* Replaces the store, without closing the previous one. Aborts unless core_is_idle. */
void core_set_store(struct core *c, const struct store_vtable *vtable, struct store *store);

#endif
