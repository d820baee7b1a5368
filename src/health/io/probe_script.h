/* Checks by scripts: a program per probe (sys/exec.h). Exit 0 is passing, 1 warning, everything else critical. */
#ifndef HEALTH_IO_PROBE_SCRIPT_H
#define HEALTH_IO_PROBE_SCRIPT_H

#include "health/io/prober.h"
#include "sys/exec_table.h"

struct script_runner;

/* ERR_NOMEM. */
int script_runner_new(struct ev_loop *loop, probe_done_fn *done, void *arg, struct script_runner **out) MUST_CHECK;
/* Kills what runs. NULL is allowed. */
void script_runner_free(struct script_runner *r);
/* As prober_start, for CHECK_SCRIPT. `s` is needed during the call only. ERR_NOMEM, ERR_IO. */
int script_start(struct script_runner *r, const struct program *s, const struct probe_job *job,
                 struct err *e) MUST_CHECK;

#endif
