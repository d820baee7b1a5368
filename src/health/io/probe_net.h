/* HTTP, HTTPS and TCP probes. They use libcurl, which also resolves host names without blocking. */
#ifndef HEALTH_IO_PROBE_NET_H
#define HEALTH_IO_PROBE_NET_H

#include "health/io/prober.h"

struct probe_net;

/* Uses the options loop, ca_file (copied), max_idle, seed, lookups, done and arg. Returns 0 or ERR_NOMEM. */
int probe_net_new(const struct prober_options *o, struct probe_net **out) MUST_CHECK;
/* Cancels running probes. Accepts NULL. */
void probe_net_free(struct probe_net *n);
/* Implements prober_start for CHECK_HTTP, CHECK_HTTPS and CHECK_TCP. */
int probe_net_start(struct probe_net *n, const struct probe_job *job, struct err *e) MUST_CHECK;

#endif
