/* Detects within two seconds that an instance's host has died, by probing the host when its heartbeat is late. This
 * applies to instances whose client sends heartbeats (the attribute KEEPER). Performs no I/O and reads no clock.
 *
 *     late heartbeat ──► burst of SYNs to each of its addresses ──► none is answered, and a peer agrees ──► suspected
 *
 * A late heartbeat is only a reason to probe, because it also follows from a stalled process or a lost packet. A kernel
 * answers a SYN even while every process is stalled. A firewall may drop it, so a port must have answered this node
 * before; a few of each address are probed once for that. Any answer or heartbeat ends the suspicion.
 *
 * Control thread only; `now_ms` must be monotonic. See "Dead hosts" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_SUSPICION_H
#define CONTROL_HEALTH_SUSPICION_H

#include "control/health/scheduler.h"
#include "model/registry/host.h"

#define SUSPICION_SYN_MS 400 /* The wait for the answer to one SYN. A host that is further away is never suspected. */

struct suspicions;

enum suspicion_action {
    SUSPICION_PROBE,     /* Start `job`, and pass its result to suspicions_probe_done. */
    SUSPICION_ASK_PEERS, /* Have peers probe the port, and pass their results to suspicions_confirm. */
    SUSPICION_RAISE,     /* Submit EVENT_SUSPICION to the registry of the instance's owner. */
    SUSPICION_CLEAR,     /* Likewise. */
};

struct suspicion_task {
    enum suspicion_action action;
    struct probe_job job; /* Only `instance` is set for every action. */
    uint64_t key;         /* For suspicions_confirm. */
};

/* `seed` seeds the hashes. `is_clustered` prepares for suspicions_node_failed. */
struct suspicions *suspicions_new(uint64_t seed, bool is_clustered);
void suspicions_free(struct suspicions *s); /* Does not access instances. Accepts NULL. */
/* Follows an EFFECT_CHANGE. */
void suspicions_change(struct suspicions *s, const struct registry_change *change);

/* Notes a heartbeat. Returns the milliseconds until the next one is due, which grow if this node has many clients
 * or is behind with them. Here and in the next function, `client` is NULL for one without instances. */
uint32_t suspicions_heartbeat(struct suspicions *s, struct host_client *client, bool is_behind, uint64_t now_ms);
/* Notes that the connection of the heartbeats has been closed, which a dead host does not do. */
void suspicions_disconnected(struct suspicions *s, const struct host_client *client);
/* Treats every client that this node does not hear as late, because it may have used another node that has failed. */
void suspicions_node_failed(struct suspicions *s);
/* Makes a standalone server probe the hosts that it has not heard, so that the backlog excuses no dead one. */
void suspicions_note_backlog(struct suspicions *s);
bool suspicions_hear(const struct host_client *client); /* Its heartbeats reach this node on time. */
bool suspicions_include(const struct instance *i);

/* Returns true and fills `out` if there is something to do now. Carry it out before the registry changes. */
bool suspicions_next_task(struct suspicions *s, uint64_t now_ms, struct suspicion_task *out);
/* Returns when to call suspicions_next_task: 0 for immediately, or UINT64_MAX for never. */
uint64_t suspicions_next_ms(const struct suspicions *s);
void suspicions_probe_done(struct suspicions *s, uint64_t probe, const struct probe_result *result);
/* Notes whether the port has answered a peer. A node that has no peers passes false. Ignores an unknown key. */
void suspicions_confirm(struct suspicions *s, uint64_t key, bool has_answered);

/* Returns whether the result of a TCP probe shows that the host is alive: the port has accepted or refused it. */
static inline bool probe_has_reached_host(const struct probe_result *result)
{
    return result->status == CHECK_PASSING || result->kind == FAILURE_REFUSED;
}

#endif
