/* Runs HTTP, HTTPS, TCP and TLS health probes through libcurl, which also resolves host names without blocking. */
#ifndef CONTROL_HEALTH_IO_PROBE_NET_H
#define CONTROL_HEALTH_IO_PROBE_NET_H

#include "control/health/io/prober.h"
#include "control/health/io/target.h"

struct probe_net;

/* Creates the prober that uses libcurl. Uses the options loop, ca_file (copied), seed, lookups, idle, done, cost and
 * arg. */
struct probe_net *probe_net_new(const struct prober_options *o);
/* Cancels running probes. */
void probe_net_free(struct probe_net *n);
/* Starts an HTTP, HTTPS, TCP or TLS probe, whose result goes to the `done` callback later. Returns 0, ERR_NOMEM from
 * libcurl, or ERR_BADARG for an invalid URL. */
int probe_net_start(struct probe_net *n, const struct probe_job *job, const struct probe_target *target,
                    struct err *e) MUST_CHECK;

#endif
