/* Tracks the instances that are registered by host name. Each subscribes to its name in the resolver cache, and address
 * changes are passed to the registry.
 *
 *     EFFECT_CHANGE ──► host_instances_effect ──► cache ──► host_instances_peek ──► EVENT_RESOLVED ──► registry_step
 *
 * Control thread only. */
#ifndef RESOLVER_INSTANCES_H
#define RESOLVER_INSTANCES_H

#include "registry/registry.h"
#include "resolver/cache.h"

struct host_instances;

/* Creates the tracker. The resolver cache must outlive it. Returns 0 or ERR_NOMEM. */
int host_instances_new(struct host_cache *hosts, struct host_instances **out) MUST_CHECK;
void host_instances_free(struct host_instances *r); /* Accepts NULL. Does not access the instances. */
/* Updates an instance's subscription for an EFFECT_CHANGE, and ignores other effects. `now_ms` is on the cache's clock.
 * After ERR_NOMEM the instance has no subscription until host_instances_resync. */
int host_instances_effect(struct host_instances *r, const struct effect *x, uint64_t now_ms) MUST_CHECK;
/* Checks the subscription of every instance, to recover from an allocation failure. On ERR_NOMEM, retry later. */
int host_instances_resync(struct host_instances *r, const struct registry *registry, uint64_t now_ms) MUST_CHECK;
/* Fills in the next pending EVENT_RESOLVED, or returns false if there is none. The event is valid until the next call
 * to this module, and is returned again until host_instances_pop removes it. */
bool host_instances_peek(const struct host_instances *r, struct event *ev);
/* Removes the pending event that host_instances_peek has just returned. There must be one. */
void host_instances_pop(struct host_instances *r);
/* Returns why the instance's host name fails to resolve, or NULL if it resolves or there is none. `r` may be NULL. */
const char *host_instances_error(const struct host_instances *r, const struct instance *i);

#endif
