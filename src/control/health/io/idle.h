/* Limits the connections that stay open between health probes, and reports when a target closes one. That is the
 * earliest sign that its process has died. */
#ifndef CONTROL_HEALTH_IO_IDLE_H
#define CONTROL_HEALTH_IO_IDLE_H

#include "control/health/io/prober.h"

struct idle_connections {
    struct ev_loop *loop;
    ev_io io;      /* its fd is an epoll set of the watched sockets, or -1 until the first one */
    size_t n, max; /* Each probe type counts its connections in `n`. */
    probe_closed_fn *closed;
    void *arg;
};

/* Uses the options loop, max_idle, closed and arg. */
void idle_init(struct idle_connections *c, const struct prober_options *o);
void idle_fini(struct idle_connections *c);
/* Returns whether a probe must close its connection when it ends. A token with more checks than the average leaves
 * an eighth of the connections to the others. */
bool idle_is_full(const struct idle_connections *c, bool has_large_token);
/* Calls `closed` with `endpoint` when the peer closes or resets the socket. The watch ends when the socket is closed.
 * If this host lacks the resources for it, the next regular probe finds the failure instead. */
void idle_watch(struct idle_connections *c, int fd, uint64_t endpoint);
void idle_unwatch(struct idle_connections *c, int fd);

#endif
