/* Probes by gRPC's health protocol, in the clear (grpc) and with TLS (grpcs). */
#ifndef HEALTH_IO_PROBE_GRPC_H
#define HEALTH_IO_PROBE_GRPC_H

#include "health/io/prober.h"

struct probe_grpc;

/* Of the options: loop, ca_file (copied), done, arg. ERR_NOMEM. */
int probe_grpc_new(const struct prober_options *o, struct probe_grpc **out) MUST_CHECK;
/* Cancels what runs. NULL is allowed. */
void probe_grpc_free(struct probe_grpc *p);
/* As prober_start, for CHECK_GRPC and CHECK_GRPCS. */
int probe_grpc_start(struct probe_grpc *p, const struct probe_job *job, struct err *e) MUST_CHECK;

#endif
