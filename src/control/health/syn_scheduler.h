/* Schedules a SYN about every 10 s to each address and port that this node owns and nothing else watches, and passes
 * the results to the registry. Performs no I/O and reads no clock.
 *
 * Control thread only; `now_ms` must be monotonic. See "Every address" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_SYN_SCHEDULER_H
#define CONTROL_HEALTH_SYN_SCHEDULER_H

#include "control/health/scheduler.h"

#define SYN_PROBE_BIT  (UINT64_C(1) << 60) /* The highest that is set in the IDs of these probes. */
#define SYN_TIMEOUT_MS 900                 /* The kernel would send another after 1 s. */
#define SYN_NO_PEERS   (-1)

struct syn_scheduler;

struct syn_callbacks {
    void *arg;
    /* Starts a probe, whose result goes to syn_scheduler_probe_done. job->resolved is valid only during the call. */
    void (*probe)(void *arg, const struct probe_job *job);
    /* Asks other nodes to try one of the instance's addresses, and to pass `key` to syn_scheduler_peer_done. Returns
     * how many it has asked, or SYN_NO_PEERS if no other node could ever tell. */
    int (*ask_peers)(void *arg, const struct instance *i, unsigned address, uint64_t key);
};

struct syn_scheduler *syn_scheduler_new(struct registry *registry, const struct health *health,
                                        struct syn_callbacks callbacks, uint64_t seed);
void syn_scheduler_free(struct syn_scheduler *s); /* Does not access instances. Accepts NULL. */
/* Follows every EFFECT_CHANGE, because the scheduler points to instances. */
void syn_scheduler_change(struct syn_scheduler *s, const struct registry_change *change, uint64_t now_ms);
/* Starts a batch of the SYNs that are due, as long as fewer than `max_running` are. */
void syn_scheduler_run(struct syn_scheduler *s, uint32_t max_running, uint64_t now_ms);
uint64_t syn_scheduler_next_ms(const struct syn_scheduler *s); /* UINT64_MAX for never */
void syn_scheduler_probe_done(struct syn_scheduler *s, uint64_t probe, const struct probe_result *result,
                              uint64_t now_ms);

/* Returns what a peer replies after its own SYN: CHECK_PASSING if the port accepts, CHECK_CRITICAL if it fails,
 * CHECK_WARNING if it is silent although heartbeats speak for its host, and CHECK_NONE if it cannot tell. */
enum check_status syn_peer_status(const struct registry *r, const struct instance *i, unsigned address,
                                  const struct probe_result *result);
/* Receives such a reply. Ignores an unknown key. */
void syn_scheduler_peer_done(struct syn_scheduler *s, uint64_t key, enum check_status status, uint64_t now_ms);

#endif
