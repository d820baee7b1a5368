/* Tracks the instances that are registered by host name, and passes the addresses of those names to the registry. A
 * name in a local domain is resolved from the published data, and any other through the resolver cache.
 *
 *     EFFECT_CHANGE ──► host_instances_change ──┬──► host_instances_resolve ──► host_instances_peek ──► EVENT_RESOLVED
 *     the cache has a new result ───────────────┘
 *
 * Control thread only. */
#ifndef NAMESERVER_HOSTNAMES_INSTANCES_H
#define NAMESERVER_HOSTNAMES_INSTANCES_H

#include "nameserver/publish/publish.h"
#include "model/registry/registry.h"
#include "nameserver/hostnames/cache.h"

struct host_instances;

/* Creates the tracker; `key` seeds its hash tables. The resolver cache and the publisher must outlive it. It
 * charges its memory to the tokens in `registry`. */
struct host_instances *host_instances_new(struct host_cache *hosts, const struct publisher *p,
                                          struct registry *registry, uint64_t key);
void host_instances_free(struct host_instances *r); /* Accepts NULL. Does not access the registry. */
/* Takes note of a change, for the instance's own host name and for the names that lead to its service. */
void host_instances_change(struct host_instances *r, const struct registry_change *change);
/* Returns true if host_instances_resolve or host_instances_peek has something to do. */
bool host_instances_has_work(const struct host_instances *r);
/* Resolves the names that may have changed, for about a millisecond at most. publish_flush must have succeeded since
 * the last change of the registry. `now_ms` is on the cache's clock. */
void host_instances_resolve(struct host_instances *r, uint64_t now_ms);
/* Fills in the next pending EVENT_RESOLVED, or returns false if there is none. The event is valid until the next call
 * to this module, and is returned again until host_instances_pop removes it. */
bool host_instances_peek(const struct host_instances *r, struct event *ev);
/* Removes the pending event that host_instances_peek has just returned. There must be one. */
void host_instances_pop(struct host_instances *r);
/* Returns why the instance's host name fails to resolve, or NULL if it resolves or there is none. `r` may be NULL. */
const char *host_instances_error(const struct host_instances *r, const struct instance *i);
/* Returns true if the instance's host name leads to one for which host_cache_is_own_name holds. `r` may be NULL. */
bool host_instances_has_own_name(const struct host_instances *r, const struct instance *i);
/* Returns the search limit because of which an alias may have only some of its addresses, or NULL. `r` may be NULL. */
const char *host_instances_limit(const struct host_instances *r, const struct instance *i);

#endif
