/* Derives the timeout and the shortest interval of an adaptive health check from its target's recent responses, so that
 * the check is neither a burden to a slow target nor a cause of its removal.
 *
 * The interval follows the fastest recent response, because slower ones include time in a queue, which is not the
 * probe's cost. */
#ifndef CONTROL_HEALTH_RESPONSES_H
#define CONTROL_HEALTH_RESPONSES_H

#include <stdint.h>

#include "model/registry/check.h"

#define RESPONSES_KEPT 4

/* Start with zeros. */
struct responses {
    uint16_t work_ms[RESPONSES_KEPT]; /* The latest response times without the network's share, newest first. */
    uint16_t round_trip_ms;           /* Of the latest new connection. */
    uint16_t n_limited_probes;        /* Further probes that stay slow after a rate limit. */
    uint16_t slowest_ms;              /* The longest probe since n_patient_probes was last 0. */
    uint8_t n_patient_probes;         /* Further probes that get a longer timeout after a slow response. */
};

/* Records the result of a probe that took `duration_ms` in all. Ignores a timeout, and a probe without a result. */
void responses_add(struct responses *r, const struct check_spec *check, const struct probe_result *result,
                   uint32_t duration_ms);
/* Returns how long the next response may take before it suggests a hang. */
uint32_t responses_timeout_ms(const struct responses *r);
/* Returns the shortest interval that the target can afford, which may be 0. */
uint32_t responses_min_interval_ms(const struct responses *r);

#endif
