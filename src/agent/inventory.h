/* The inventory holds the instances that the agent has found in service files and containers, and the state of their
 * health checks. Performs no I/O.
 *
 *     source_put ──► inventory ──► inventory_manifest ──► uplink ──► server
 *                     │     ▲
 *          inventory_due   inventory_done
 *                     └► prober ┘
 *
 * Use only on the event loop's thread. Times are monotonic. */
#ifndef AGENT_INVENTORY_H
#define AGENT_INVENTORY_H

#include "agent/local.h"
#include "agent/manifest.h"
#include "agent/source.h"
#include "control/health/scheduler.h"

struct inventory_options {
    const char *host_name;
    uint64_t identity; /* With the host's address, it determines the suffix of the IDs. */
    uint64_t seed;
    /* Called when the status of a check changes. */
    void (*on_status)(const char *service, const struct instance_spec *registered, size_t check,
                      const struct check_state *state);
    /* Called if an instance that source_put has accepted is invalid with a new address of the host. */
    void (*on_rejected)(const struct source_instance *instance, const char *reason);
};

struct inventory *inventory_new(const struct inventory_options *o, uint64_t now_ms);
void inventory_free(struct inventory *v); /* also frees its sources; accepts NULL */
/* Sets the host's address, which must be valid for an instance. Until then nothing is checked or listed. `outer` is
 * that of struct agent_host. */
void inventory_set_address(struct inventory *v, const char *address, const char *outer);
/* Moves each instance without a stated address between that `outer` and loopback, as the function decides. */
typedef bool inventory_listener_fn(void *arg, const char *outer, const struct instance_spec *d, bool is_on_loopback);
void inventory_follow_listeners(struct inventory *v, inventory_listener_fn *needs_loopback, void *arg);

/* Returns whether every source has ended a listing. */
bool inventory_is_complete(const struct inventory *v);
/* Returns whether the manifest may differ from the last one that was built. */
bool inventory_has_changed(const struct inventory *v);
/* Builds a manifest, which the caller frees. */
struct manifest *inventory_manifest(struct inventory *v);

struct inventory_probe {
    struct probe_job job; /* Its `service` and `id` are valid only until the inventory changes. */
    char *const *argv;    /* the command of a script check, or NULL; valid until the inventory changes */
};
/* Returns false if no probe is due. Otherwise fills in one, which the caller must end with inventory_done. */
bool inventory_due(struct inventory *v, uint64_t now_ms, struct inventory_probe *out);
void inventory_done(struct inventory *v, uint64_t probe, const struct probe_result *result, uint64_t now_ms);
/* Returns the choice of a running probe's check, which is valid until the inventory changes. Returns NULL if the check
 * has none, or has changed since. */
struct address_choice *inventory_address_choice(const struct inventory *v, const struct probe_job *job);
/* Returns when to call inventory_due next, or UINT64_MAX. */
uint64_t inventory_next_ms(const struct inventory *v);
struct health *inventory_scheduler(const struct inventory *v); /* for what else the prober reports */

#endif
