/* Sends a SYN about every 10 s to each address and port that this node owns and nothing else watches, and to each port
 * that its client doubts. Passes the results to the registry. Performs no I/O and reads no clock.
 *
 *     syn_table.h   which destinations there are     syn_pace.h    when each is due
 *     syn_judge.h   what a reply means
 *
 * Control thread only; `now_ms` must be monotonic. See "Every address" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_SYN_SCHEDULER_H
#define CONTROL_HEALTH_SYN_SCHEDULER_H

#include "control/health/syn_table.h"

#define SYN_TIMEOUT_MS 900 /* The kernel would send another after 1 s. */
#define SYN_NO_PEERS   (-1)

struct syn_scheduler;

struct syn_callbacks {
    void *arg;
    /* Starts a probe, whose result goes to syn_scheduler_probe_done. job->resolved is valid only during the call. */
    void (*probe)(void *arg, const struct probe_job *job);
    /* Asks other nodes to try one of the instance's addresses, and to pass `key` to syn_scheduler_peer_done. Returns
     * how many it has asked, or SYN_NO_PEERS if no other node can reach the address. */
    int (*ask_peers)(void *arg, const struct instance *i, unsigned address, uint64_t key);
};

/* Without `tries_all`, only a client's doubt causes SYNs. */
struct syn_scheduler *syn_scheduler_new(struct registry *registry, const struct health *health,
                                        struct syn_callbacks callbacks, bool tries_all, uint64_t seed);
void syn_scheduler_free(struct syn_scheduler *s); /* Does not access instances. */
/* Follows every EFFECT_CHANGE, because the scheduler points to instances. */
void syn_scheduler_change(struct syn_scheduler *s, const struct registry_change *change, uint64_t now_ms);
/* Follows a report that may have raised a doubt. `i` may be NULL. */
void syn_scheduler_report(struct syn_scheduler *s, struct instance *i, uint64_t now_ms);
/* Starts a batch of the SYNs that are due, as long as fewer than `max_running` are. */
void syn_scheduler_run(struct syn_scheduler *s, uint32_t max_running, uint64_t now_ms);
uint64_t syn_scheduler_next_ms(const struct syn_scheduler *s); /* UINT64_MAX for never */
void syn_scheduler_probe_done(struct syn_scheduler *s, uint64_t probe, const struct probe_result *result,
                              uint64_t now_ms);
/* Receives the syn_peer_status of another node. Ignores an unknown key. */
void syn_scheduler_peer_done(struct syn_scheduler *s, uint64_t key, enum check_status status, uint64_t now_ms);

/* Returns whether recent SYNs may have used up a rate limit at the address that the instance's checks use. */
bool syn_scheduler_has_tried_host(const struct syn_scheduler *s, const struct instance *i, uint64_t now_ms);

#endif
