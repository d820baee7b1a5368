/* Limits the host name lookups that timed-out probes leave behind. getaddrinfo cannot be cancelled, so its thread runs
 * until the resolver gives up. With unresponsive name servers, each check would accumulate ten such threads, and the
 * process would run out of threads or file descriptors. While the limit is reached, a client that has recently
 * left a lookup behind cannot start another. `client` is probe_target.client. */
#ifndef CONTROL_HEALTH_IO_LOOKUPS_H
#define CONTROL_HEALTH_IO_LOOKUPS_H

#include <stdbool.h>
#include <stdint.h>

#define LOOKUPS_ABANDONED_MAX 256
#define LOOKUPS_CLIENTS       4096
#define LOOKUPS_STALLED       "too many host name lookups are stalled; check this host's name servers"
#define LOOKUP_MS             30000 /* assumed lookup duration; by default libc tries two servers twice, 5 s each */

struct lookups {                             /* must be zero-initialised */
    uint64_t end_ms[LOOKUPS_ABANDONED_MAX];  /* ring of the estimated end times of abandoned lookups */
    uint64_t client_end_ms[LOOKUPS_CLIENTS]; /* the latest of these times, by hash of the client */
    unsigned next;                           /* index of the oldest entry of the ring */
};

/* Records that a probe timed out while its lookup was still running. */
static inline void lookups_abandon(struct lookups *l, uint64_t client, uint64_t now_ms)
{
    l->end_ms[l->next] = now_ms + LOOKUP_MS;
    l->client_end_ms[client % LOOKUPS_CLIENTS] = now_ms + LOOKUP_MS;
    l->next = (l->next + 1) % LOOKUPS_ABANDONED_MAX;
}

/* Returns whether `client` must not start a host name lookup: LOOKUPS_ABANDONED_MAX lookups of timed-out probes may
 * still be running, and so may one of its own. */
static inline bool lookups_at_limit(const struct lookups *l, uint64_t client, uint64_t now_ms)
{
    bool is_ring_full = l->end_ms[l->next] > now_ms; /* Even the oldest lookup may still be running. */
    bool has_client_abandoned_one = l->client_end_ms[client % LOOKUPS_CLIENTS] > now_ms;
    return is_ring_full && has_client_abandoned_one;
}

#endif
