/* Runs the health probes that the core schedules, and returns their results to it. */
#ifndef CORE_IO_PROBES_H
#define CORE_IO_PROBES_H

#include "health/scheduler.h"
#include "sys/module.h"

extern const struct module probes_module;

/* Implements core_callbacks.probe. */
void probes_run(struct probes *p, const struct probe_job *job);

#endif
