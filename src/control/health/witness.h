/* Tries the ports that refuse their own host. A redirect in PREROUTING looks like a closed port from there, so only a
 * connection from outside can tell them apart. The instance's owner sends one SYN at once, and another every 7 s for
 * as long as the port check reports the refusal. Performs no I/O and reads no clock.
 *
 * Control thread only; `now_ms` must be monotonic. See "The port check" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_WITNESS_H
#define CONTROL_HEALTH_WITNESS_H

#include "control/health/scheduler.h"

#define WITNESS_PROBE_BIT (UINT64_C(1) << 61) /* The highest that is set in the IDs of these probes. */

struct witnesses;

struct witnesses *witnesses_new(const struct registry *registry, uint64_t seed);
void witnesses_free(struct witnesses *w);
/* Follows a change of an instance, or a report. `i` may be NULL. */
void witnesses_note(struct witnesses *w, const struct instance *i);
/* Returns true and fills `out` if a SYN is due. Start it before the registry changes. */
bool witnesses_next_job(struct witnesses *w, uint64_t now_ms, struct probe_job *out);
uint64_t witnesses_next_ms(const struct witnesses *w); /* UINT64_MAX for never */
/* Returns true and fills `out` with an EVENT_WITNESS, which is valid until the next witnesses_next_job. Returns false
 * if the result is of no use. */
bool witnesses_probe_done(struct witnesses *w, uint64_t probe, const struct probe_result *result, struct event *out);

#endif
