/* The log lines of the registry: one for each registration, change of state and end. */
#ifndef CORE_IO_LOG_H
#define CORE_IO_LOG_H

#include "registry/registry.h"

/* An EFFECT_CHANGE; fits core_hooks.log. */
void journal_change(void *arg, const struct effect *change);

#endif
