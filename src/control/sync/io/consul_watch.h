/* Follows Consul's catalog with one blocking query, and passes each listing to the importer of instances
 * (control/sync/consul.h). Failed requests are retried every second. */
#ifndef CONTROL_SYNC_IO_CONSUL_WATCH_H
#define CONTROL_SYNC_IO_CONSUL_WATCH_H

#include <ev.h>

#include "control/sync/consul.h"
#include "platform/net/tls.h"

struct consul_watch_options {
    struct ev_loop *loop;
    struct consul_source *source;
    const char *url, *token; /* Both are copied. `token` may be NULL. */
    struct tls *trust;       /* NULL for plain HTTP. */
    /* Called after each request, with NULL if a listing was applied. `error` never quotes the response. */
    void (*done)(void *arg, const char *error);
    void *arg;
};

struct consul_watch;

/* Starts the watch, which borrows the objects in `o`. Returns 0, or ERR_NOMEM if libcurl fails. */
int consul_watch_new(const struct consul_watch_options *o, struct consul_watch **out) MUST_CHECK;
/* During `done`, returns whether Consul has said that the listing omits what the token may not read. */
bool consul_watch_is_filtered(const struct consul_watch *w);
void consul_watch_free(struct consul_watch *w); /* Accepts NULL. */

#endif
