/* Performs the lookups of nameserver/hostnames/cache.h with c-ares: first in the hosts file, then through the
 * forwarding upstreams. Search domains are not applied. Control thread only.
 *
 * Due lookups are started before each poll, so subscribing to a name is enough to trigger one. Subscribers are called
 * only from the event loop. */
#ifndef NAMESERVER_HOSTNAMES_IO_CARES_H
#define NAMESERVER_HOSTNAMES_IO_CARES_H

#include <ev.h>

#include "platform/config/config.h"
#include "dns/upstream.h"
#include "nameserver/hostnames/cache.h"

struct resolver;

/* Creates a resolver, which sends no query before resolver_configure. `hosts` must outlive it. Returns 0, or
 * ERR_NOMEM if c-ares cannot be initialized. */
int resolver_new(struct ev_loop *loop, struct host_cache *hosts, struct resolver **out) MUST_CHECK;
/* Frees the resolver and cancels pending lookups without notifying their subscribers. Accepts NULL. */
void resolver_free(struct resolver *r);
/* Copies the table of upstreams and the domains of `c`. If the table has changed, pending lookups are restarted. */
void resolver_configure(struct resolver *r, const struct forward_table *table, const struct config *c);
/* Borrows this host's default address, which may change in place. It replaces the loopback address that the hosts file
 * gives the host's own names, if DNS has none for them. */
void resolver_set_own_address(struct resolver *r, const char *address);
/* Looks up the lower-case `domain` and the names below it again, and restarts all pending lookups. */
void resolver_flush(struct resolver *r, const struct dns_name *domain);

#endif
