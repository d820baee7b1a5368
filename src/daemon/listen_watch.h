/* Reports the listen addresses that this host does not have. Their sockets are open and work as soon as the address
 * appears (platform/net/listen.h), so these reports are the only sign of a mistyped address. Control thread only. */
#ifndef DAEMON_LISTEN_WATCH_H
#define DAEMON_LISTEN_WATCH_H

#include <stdio.h>

#include "base/buf.h"
#include "platform/config/config.h"
#include "platform/net/sockets.h"

#define LISTEN_WATCH_MAX (4 * CONFIG_LIST_MAX) /* DNS, the rollcall protocol, HTTP and HTTPS */

struct watched_address {
    const struct config_listen *at; /* borrowed */
    const char *option;             /* the option that lists it, such as "[dns] listen" */
    bool is_missing;                /* as last logged */
};

struct listen_watch {
    struct watched_address items[LISTEN_WATCH_MAX];
    size_t n;
};

/* Lists the addresses of `sockets`, which must outlive `w`, and logs a warning for each missing one. */
void listen_watch_init(struct listen_watch *w, const struct sockets *sockets);
/* Logs each address that has appeared or disappeared since the last call. */
void listen_watch_update(struct listen_watch *w);
/* Appends the missing addresses as a comma-separated list, and returns their number. */
size_t listen_watch_write_missing(const struct listen_watch *w, struct buf *out);

/* Prints a warning for each listen address in the configuration that this host does not have. For rollcalld --test. */
void listen_watch_test(const struct config *c, FILE *out);

#endif
