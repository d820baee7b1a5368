/* Builds the result of a health probe from its outcome, such as success, a timeout or a socket error. The kind of a
 * failure follows from what happened, never from its description. Each result borrows its `summary`. */
#ifndef CONTROL_HEALTH_IO_RESULT_H
#define CONTROL_HEALTH_IO_RESULT_H

#include "model/registry/check.h"

#define RESULT_TIMEOUT_MAX   64
#define RESULT_NO_CONNECTION "timeout while connecting"

struct probe_result result_passing(const char *summary);
/* This host lacked the resources to probe. */
struct probe_result result_unknown(const char *summary);
/* The target has responded wrongly, or the check cannot work as it is written. */
struct probe_result result_error(const char *summary);
struct probe_result result_timeout(enum timeout_phase phase, const char *summary);
/* A socket operation has failed with `os_errno`. DIAL_REJECTED has a summary of its own. */
struct probe_result result_of_errno(int os_errno, const char *summary);

/* Writes a summary such as "timeout after 2s", and returns `out`. A TCP probe passes its full timeout even after a
 * shorter connect timeout, because each change of the output wakes up blocking queries. */
char *result_timeout_text(uint32_t timeout_ms, char out[RESULT_TIMEOUT_MAX]);

#endif
