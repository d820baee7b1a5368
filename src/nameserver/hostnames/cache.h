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
#ifndef NAMESERVER_HOSTNAMES_CACHE_H
#define NAMESERVER_HOSTNAMES_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/metrics.h"
#include "dns/name.h"
#include "model/spec/address.h"

#define HOST_CACHE_RUNNING_MAX    128
#define HOST_CACHE_IDLE_MAX       1024          /* Maximum number of cached names without subscribers. */
#define HOST_CACHE_TTL_MIN_MS     5000          /* Minimum cache time; also applies to entries from /etc/hosts. */
#define HOST_CACHE_CLUSTER_MS     1000          /* Refresh interval for remote clusters' names, also after a failure. */
#define HOST_CACHE_TTL_MAX_MS     (3600 * 1000) /* Maximum cache time; longer TTLs are capped. */
#define HOST_CACHE_BACKOFF_MAX_MS (60 * 1000)   /* The retry delay doubles from the minimum TTL up to this. */
/* How long stale addresses are kept while lookups fail (RFC 8767 section 5). */
#define HOST_CACHE_STALE_MS   (24 * 3600 * UINT64_C(1000))
#define HOST_CACHE_REASON_MAX 64

struct host_cache;
struct host;

/* A subscription to the addresses of one host name. The caller owns the memory. */
struct host_subscriber {
    /* Called when the addresses change, or when the lookup that a new subscriber waits for ends, successfully or not.
     * Runs only inside host_cache_done and host_cache_restore, and may call any function in this header. */
    void (*on_update)(struct host_subscriber *sub);
    bool is_urgent;              /* Look the name up first, ignoring the concurrency limit. */
    const char *token, *service; /* Select the share of that limit (base/fair.h) when subscribing; may be NULL. */

    struct list link; /* This and the following members are private to cache.c. */
    struct host *host;
    bool is_waiting;
};

/* Creates an empty cache; `key` seeds its hash table. */
struct host_cache *host_cache_new(uint64_t key, uint64_t now_ms);
void host_cache_free(struct host_cache *cache); /* Accepts NULL. Subscribers are not notified. */

/* Subscribes to a name, which is copied and case-insensitive. Set on_update and is_urgent, and zero the other members
 * first. Queues a lookup unless one is running or the cached result is current; in the latter case, on_update is not
 * called for it. */
void host_cache_subscribe(struct host_cache *cache, const char *name, uint64_t now_ms, struct host_subscriber *sub);
/* Ends a subscription. Does nothing if `sub` is not subscribed. */
void host_cache_unsubscribe(struct host_cache *cache, struct host_subscriber *sub);
/* Returns the known addresses of the subscribed name. The set is empty while the name is unresolved. */
const struct host_addresses *host_cache_addresses(const struct host_subscriber *sub);
/* Returns the name in this server's domains that the CNAME records of `name` lead to, or NULL. Such a host has no
 * addresses in the cache. Subscribers are called when this changes. Valid until the next host_cache_done. */
const struct dns_name *host_cache_local_name(const struct host_cache *cache, const char *name);
/* Returns the reason why the latest lookup failed, or "" if it succeeded or none has completed. */
const char *host_cache_error(const struct host_subscriber *sub);
/* Returns true if the hosts file gives the name a loopback address only because it is this host's. */
bool host_cache_is_own_name(const struct host_subscriber *sub);
/* Returns the next host that has addresses: the first if `after` is NULL, and NULL after the last. */
struct host *host_cache_each(const struct host_cache *cache, const struct host *after);
/* Returns the cached addresses of a host. */
const struct host_addresses *host_cache_known(const struct host *host);
/* Gives `name` the addresses that an earlier server process has resolved, and notifies its subscribers. Does nothing if
 * the name has no subscribers or already has addresses. */
void host_cache_restore(struct host_cache *cache, const char *name, const struct host_addresses *a, uint64_t now_ms);

/* Takes up to `cap` hosts that must be looked up now off the queues, stores them in `out` and returns their number.
 * Their lookups count as running, and they stay valid, until they are passed to host_cache_done or
 * host_cache_requeue. */
size_t host_cache_due(struct host_cache *cache, uint64_t now_ms, struct host **out, size_t cap);
/* Returns the host's name in lower case. The host owns the string. */
const char *host_cache_name(const struct host *host);

struct host_answer {
    struct host_addresses addresses; /* Empty if the lookup failed. */
    struct host_addresses fallback;  /* Used, as a success, if the host has no other addresses, not even stale ones. */
    struct dns_name local_name;      /* Replaces the addresses unless its length is 0; see host_cache_local_name. */
    uint32_t ttl_s;
    bool is_v4_unknown, is_v6_unknown; /* The A or AAAA query got no definite response (timeout or server error). */
    bool is_from_cluster; /* The name is in a remote cluster, so it follows health and is refreshed more often. */
    const char *reason;   /* Short human-readable explanation if the lookup failed. */
};

enum host_transition { HOST_UNCHANGED, HOST_STARTED_FAILING, HOST_RECOVERED };
/* Stores a lookup result and notifies subscribers. Returns whether the host started or stopped failing. Also schedules
 * the next lookup. A host without subscribers may be freed. */
enum host_transition host_cache_done(struct host_cache *cache, struct host *host, const struct host_answer *a,
                                     uint64_t now_ms);
/* Requeues a lookup that could not be carried out for a local reason. This does not count as a failure. A host without
 * subscribers becomes idle instead. */
void host_cache_requeue(struct host_cache *cache, struct host *host);
/* Makes the results for the lower-case `domain` and the names below it expire now. The subscribers keep the addresses
 * until the next lookup ends. Does not affect a running lookup. */
void host_cache_expire(struct host_cache *cache, const struct dns_name *domain, uint64_t now_ms);
/* Returns when host_cache_due next has work: 0 for immediately, UINT64_MAX for never. */
uint64_t host_cache_next_ms(const struct host_cache *cache);
bool host_cache_is_busy(const struct host_cache *cache); /* Returns true while lookups are queued or running. */

/* Cache statistics, which host_cache_counts copies and host_cache_collect reports as metrics. */
struct host_cache_counts {
    uint64_t names, failing; /* Names with subscribers, and those among them whose latest lookup failed. */
    uint64_t lookups, failures;
};
void host_cache_counts(const struct host_cache *cache, struct host_cache_counts *out);

extern const struct metric_table resolver_metrics;
void host_cache_collect(const struct host_cache *cache, struct metric_sink *sink); /* Emits the metrics. */

#endif
