/* Probes that use the gRPC health checking protocol, in plain text (grpc) or over TLS (grpcs). */
#ifndef CONTROL_HEALTH_IO_PROBE_GRPC_H
#define CONTROL_HEALTH_IO_PROBE_GRPC_H

#include "control/health/io/prober.h"
#include "control/health/io/target.h"

struct probe_grpc;

/* Creates the prober for gRPC checks. Uses the options loop, ca_file (copied), seed, lookups, idle, done, cost and
 * arg. */
struct probe_grpc *probe_grpc_new(const struct prober_options *o);
/* Cancels running probes. */
void probe_grpc_free(struct probe_grpc *p);
/* Starts a CHECK_GRPC or CHECK_GRPCS probe, whose result goes to the `done` callback later. Returns 0, or an error
 * after which `done` is not called. */
int probe_grpc_start(struct probe_grpc *p, const struct probe_job *job, const struct probe_target *target,
                     struct err *e) MUST_CHECK;

#endif
