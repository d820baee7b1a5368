/* The instances that are registered by the name of their host: each follows that name, and the registry hears what it
 * stands for.
 *
 *     EFFECT_CHANGE ──► residents_effect ──► hosts ──► residents_next ──► EVENT_RESOLVED ──► registry_step
 *
 * Control thread only. */
#ifndef RESOLVER_INSTANCES_H
#define RESOLVER_INSTANCES_H

#include "registry/registry.h"
#include "resolver/cache.h"

struct residents;

/* `hosts` outlives it. ERR_NOMEM. */
int residents_new(struct hosts *hosts, struct residents **out) MUST_CHECK;
void residents_free(struct residents *r); /* NULL is allowed. Touches no instance */
/* EFFECT_CHANGE; others are ignored. `now_ms` is the clock of `hosts`. ERR_NOMEM: the instance follows nothing until
 * residents_resync. */
int residents_effect(struct residents *r, const struct effect *x, uint64_t now_ms) MUST_CHECK;
/* Makes up for that: looks at every instance. ERR_NOMEM: again later. */
int residents_resync(struct residents *r, const struct registry *registry, uint64_t now_ms) MUST_CHECK;
/* Fills the next EVENT_RESOLVED, valid until the next call here; false: there is none. It comes again until
 * residents_took. */
bool residents_next(const struct residents *r, struct event *ev);
void residents_took(struct residents *r);
/* Why the name of this instance's host cannot be resolved now; NULL: it can, or it has none. `r` may be NULL. */
const char *residents_why(const struct residents *r, const struct instance *i);

#endif
