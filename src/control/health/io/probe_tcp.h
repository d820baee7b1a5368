/* Runs the health probes that test whether a TCP port at an IP address accepts connections. They reset the connection
 * before its handshake is complete, so the target's program does not see it. Targets with a host name go to probe_net.h
 * instead, which caches lookups.
 *
 * MariaDB would log each completed handshake, and block the host after 100 of them. */
#ifndef CONTROL_HEALTH_IO_PROBE_TCP_H
#define CONTROL_HEALTH_IO_PROBE_TCP_H

#include "base/list.h"
#include "control/health/io/prober.h"
#include "control/health/io/target.h"

struct probe_tcp { /* The caller sets all members, and initialises the list. */
    struct ev_loop *loop;
    struct list running;
    probe_done_fn *done;
    void *arg;
};

/* Starts a TCP probe of a target that needs no name lookup. Its result goes to the `done` callback later. Returns 0, or
 * an error after which `done` is not called. */
int probe_tcp_start(struct probe_tcp *t, const struct probe_job *job, const struct probe_target *target,
                    struct err *e) MUST_CHECK;
/* Cancels running probes. */
void probe_tcp_fini(struct probe_tcp *t);

#endif
