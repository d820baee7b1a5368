/* UDP probes. A probe sends the check's `body`, by default an empty datagram, and fails on an ICMP error. As in Consul,
 * a timeout passes, because many UDP services never respond. A check with `match` requires a matching response. */
#ifndef CONTROL_HEALTH_IO_PROBE_UDP_H
#define CONTROL_HEALTH_IO_PROBE_UDP_H

#include "base/list.h"
#include "control/health/io/prober.h"
#include "control/health/io/target.h"

/* The owner initialises all members. */
struct probe_udp {
    struct ev_loop *loop;
    struct lookups *lookups;
    probe_done_fn *done;
    void *arg;
    struct list running;
};

/* Starts a UDP probe, whose result goes to the `done` callback later. Returns 0, or an error after which `done` is not
 * called. */
int probe_udp_start(struct probe_udp *u, const struct probe_job *job, const struct probe_target *target,
                    struct err *e) MUST_CHECK;
/* Cancels running probes. */
void probe_udp_fini(struct probe_udp *u);

#endif
