/* Runs the health probes that send a check's `body` and look for its `match` in the response. These are UDP probes, and
 * TCP and TLS probes with one of these options.
 *
 * A UDP probe sends one datagram, by default an empty one, and fails on an ICMP error. Without `match` a timeout
 * passes, as in Consul, because many UDP services never respond. A TCP or TLS probe without `match` passes once it has
 * sent its body. */
#ifndef CONTROL_HEALTH_IO_PROBE_EXCHANGE_H
#define CONTROL_HEALTH_IO_PROBE_EXCHANGE_H

#include "control/health/io/prober.h"
#include "control/health/io/target.h"

struct probe_exchange;

/* Uses the options loop, ca_file (copied), lookups, done, cost and arg. */
struct probe_exchange *probe_exchange_new(const struct prober_options *o);
/* Cancels running probes. */
void probe_exchange_free(struct probe_exchange *p);
/* Starts a probe, whose result goes to the `done` callback later. Returns 0, or an error after which `done` is not
 * called. */
int probe_exchange_start(struct probe_exchange *p, const struct probe_job *job, const struct probe_target *target,
                         struct err *e) MUST_CHECK;

#endif
