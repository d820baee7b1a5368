/* Looks the names of resolver/cache.h up, through c-ares on the loop: the hosts file first, then the servers that
 * questions are forwarded to. Names are asked as they are: search domains are not for them.
 *
 * It looks before each poll what is due, so to follow a name is enough. Followers are told from the loop only. */
#ifndef RESOLVER_IO_CARES_H
#define RESOLVER_IO_CARES_H

#include <ev.h>

#include "dns/upstream.h"
#include "resolver/cache.h"

struct resolver;

/* `hosts` outlives it. It asks nobody before resolver_configure. ERR_NOMEM. */
int resolver_new(struct ev_loop *loop, struct hosts *hosts, struct resolver **out) MUST_CHECK;
/* Lookups on their way are given up; nobody is told. NULL is allowed. */
void resolver_free(struct resolver *r);
/* Copies the table of upstreams. If it has changed, pending lookups are restarted. */
void resolver_configure(struct resolver *r, const struct forward_table *table);

#endif
