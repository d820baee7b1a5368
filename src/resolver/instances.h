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

struct residents;

/* Creates the tracker. The resolver cache must outlive it. Returns 0 or ERR_NOMEM. */
int residents_new(struct hosts *hosts, struct residents **out) MUST_CHECK;
void residents_free(struct residents *r); /* Accepts NULL. Does not access the instances. */
/* Updates an instance's subscription for an EFFECT_CHANGE, and ignores other effects. `now_ms` is on the cache's clock.
 * After ERR_NOMEM the instance has no subscription until host_instances_resync. */
int residents_effect(struct residents *r, const struct effect *x, uint64_t now_ms) MUST_CHECK;
/* Checks the subscription of every instance, to recover from an allocation failure. On ERR_NOMEM, retry later. */
int residents_resync(struct residents *r, const struct registry *registry, uint64_t now_ms) MUST_CHECK;
/* Fills in the next pending EVENT_RESOLVED, or returns false if there is none. The event is valid until the next call
 * to this module, and is returned again until host_instances_pop removes it. */
bool residents_next(const struct residents *r, struct event *ev);
void residents_took(struct residents *r);
/* Returns why the instance's host name fails to resolve, or NULL if it resolves or there is none. `r` may be NULL. */
const char *residents_why(const struct residents *r, const struct instance *i);

#endif
