/* The resolver cache holds the addresses of host names and their subscribers, and schedules lookups. It performs no I/O
 * and reads no clock.
 *
 *     subscribe ──► queue ──► host_cache_due ──► resolver/io/cares ──► host_cache_done ──► subscriber.on_update
 *                     ▲                                                      │
 *                     └───────── when the TTL or the retry backoff expires ──┘
 *
 * All subscribers of a name share one lookup. Urgent names are looked up first and immediately. The others, of which
 * there may be 100,000, are limited to HOST_CACHE_RUNNING_MAX concurrent lookups. After a timeout or server failure the
 * last addresses are kept for a day; a negative response removes them. A name without subscribers stays cached for a
 * while but is not refreshed. Control thread only; `now_ms` must come from one monotonic clock. */
#ifndef RESOLVER_CACHE_H
#define RESOLVER_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/metrics.h"
#include "registry/address.h"

#define HOSTS_RUNNING_MAX  128
#define HOSTS_IDLE_MAX     1024          /* Maximum number of cached names without subscribers. */
#define HOSTS_TTL_MIN_MS   5000          /* Minimum cache time; also applies to entries from /etc/hosts. */
#define HOSTS_TTL_MAX_MS   (3600 * 1000) /* Maximum cache time; longer TTLs are capped. */
#define HOSTS_PAUSE_MAX_MS (60 * 1000)   /* The retry delay doubles from the minimum TTL up to this. */
/* How long stale addresses are kept while lookups fail (RFC 8767 section 5). */
#define HOSTS_KEPT_MS (24 * 3600 * UINT64_C(1000))
#define HOSTS_WHY_MAX 64

struct hosts;
struct host;

/* A subscription to the addresses of one host name. The caller owns the memory. */
struct host_follower {
    /* Called when the addresses change, or when the lookup that a new subscriber waits for ends, successfully or not.
     * Runs only inside host_cache_done and host_cache_restore, and may call any function in this header. */
    void (*told)(struct host_follower *f);
    bool is_urgent; /* Look the name up first, ignoring the concurrency limit. */

    struct list link; /* This and the following members are private to cache.c. */
    struct host *host;
    bool is_waiting;
};

/* Creates an empty cache; `key` seeds its hash table. Returns 0 or ERR_NOMEM. */
int hosts_new(uint64_t key, uint64_t now_ms, struct hosts **out) MUST_CHECK;
void hosts_free(struct hosts *h); /* Accepts NULL. Subscribers are not notified. */

/* Subscribes to a name, which is copied and case-insensitive. Set on_update and is_urgent, and zero the other members
 * first. Returns 0 or ERR_NOMEM. */
int hosts_follow(struct hosts *h, const char *name, uint64_t now_ms, struct host_follower *f) MUST_CHECK;
/* Ends a subscription. Does nothing if `sub` is not subscribed. */
void hosts_leave(struct hosts *h, struct host_follower *f);
/* Returns the known addresses of the subscribed name. The set is empty while the name is unresolved. */
const struct host_addresses *hosts_addresses(const struct host_follower *f);
/* Returns the reason why the latest lookup failed, or "" if it succeeded or none has completed. */
const char *hosts_why(const struct host_follower *f);
/* Returns false while a new subscriber is still waiting for its first lookup to end. */
static inline bool hosts_is_settled(const struct host_follower *f)
{
    return !f->is_waiting;
}

/* Transfer the cache to a new server process. host_cache_each iterates over the hosts that have addresses (NULL starts
 * and ends the iteration), and host_cache_known returns those addresses. host_cache_restore imports them, unless the
 * name has no subscribers or already has addresses. */
struct host *hosts_each(const struct hosts *h, const struct host *after);
const struct host_addresses *hosts_known(const struct host *host);
void hosts_learn(struct hosts *h, const char *name, const struct host_addresses *a, uint64_t now_ms);

/* Stores up to `cap` hosts to look up now and returns their number. Each host, and its lower-case name from
 * host_cache_name, stays valid until it is passed to host_cache_done or host_cache_requeue. */
size_t hosts_due(struct hosts *h, uint64_t now_ms, struct host **out, size_t cap);
const char *hosts_name(const struct host *host);

struct host_answer {
    struct host_addresses addresses; /* Empty if the lookup failed. */
    uint32_t ttl_s;
    bool lacks_v4, lacks_v6; /* The A or AAAA query got no definite response (timeout or server error). */
    const char *why;         /* Short human-readable explanation if the lookup failed. */
};

enum host_turn { HOST_GOES_ON, HOST_BEGINS_TO_FAIL, HOST_IS_WELL_AGAIN };
/* Stores a lookup result and notifies subscribers. Returns whether the host started or stopped failing. */
enum host_turn hosts_done(struct hosts *h, struct host *host, const struct host_answer *a, uint64_t now_ms);
/* Requeues a lookup that could not be carried out for a local reason. This does not count as a failure. */
void hosts_again(struct hosts *h, struct host *host);
/* Returns when host_cache_due next has work: 0 for immediately, UINT64_MAX for never. */
uint64_t hosts_next_ms(const struct hosts *h);

/* Cache statistics, which host_cache_counts copies and host_cache_collect reports as metrics. */
struct hosts_counts {
    uint64_t names, failing; /* Names with subscribers, and those among them whose latest lookup failed. */
    uint64_t lookups, failures;
};
void hosts_counts(const struct hosts *h, struct hosts_counts *out);

extern const struct metric_table resolver_metrics;
void hosts_collect(const struct hosts *h, struct metric_sink *sink);

#endif
