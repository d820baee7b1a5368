/* Runs a program as a health check: exit status 0 is passing, 1 is warning, and any other is critical. */
#ifndef CONTROL_HEALTH_IO_PROBE_SCRIPT_H
#define CONTROL_HEALTH_IO_PROBE_SCRIPT_H

#include "control/health/io/prober.h"
#include "platform/sys/exec_table.h"

struct script_runner;

/* Creates a runner that reports each probe's result to `done`. */
struct script_runner *script_runner_new(struct ev_loop *loop, probe_done_fn *done, void *arg);
/* Kills running scripts. */
void script_runner_free(struct script_runner *r);
/* Runs the script `s` for a probe, whose result goes to the `done` callback later. Does not retain `s`. Returns 0 or
 * ERR_IO. */
int script_start(struct script_runner *r, const struct program *s, const struct probe_job *job,
                 struct err *e) MUST_CHECK;

#endif
