/* Logs registry changes: registrations, state changes and removals. */
#ifndef CONTROL_CORE_IO_LOG_H
#define CONTROL_CORE_IO_LOG_H

#include "model/registry/registry.h"

/* Logs an EFFECT_CHANGE or an EFFECT_SETTING. Implements core_callbacks.log; `arg` is unused. */
void core_log_change(void *arg, const struct effect *change);

#endif
