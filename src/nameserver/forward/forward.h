/* Forwards out-of-zone queries: selects upstreams, retries, and validates responses. Each worker has its own instance.
 * This code performs no I/O: the time is an argument, and nameserver/forward/io/transport.h provides sockets through
 * callbacks.
 *
 *     forward_submit ──► immediate response: cache hits and locally served zones
 *                    └─► in-flight query, shared by all waiters (client queries) with the same question
 *                           └─► attempts, each with its own ID, on a socket to one upstream
 *
 * Each attempt has its own socket with a random source port, except under heavy load. A response is accepted only if
 * its socket, ID and question match an open attempt. */
#ifndef NAMESERVER_FORWARD_FORWARD_H
#define NAMESERVER_FORWARD_FORWARD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "nameserver/answer/answer.h"
#include "base/err.h"
#include "base/metrics.h"
#include "dns/cookie.h"
#include "dns/search_suffix.h"
#include "dns/upstream.h"

#define FORWARD_TRIES_MAX       8
#define FORWARD_SOCKETS_MAX     512
#define FORWARD_UDP_SOCKETS_MAX 128 /* The largest value of forward_options.udp_sockets. */

#define FORWARD_PROBE_SLOTS 256

/* The latest loop probes that have come back to this process. A probe may return to any worker, so they share this. */
struct forward_returned_probes {
    _Atomic uint64_t hashes[FORWARD_PROBE_SLOTS];
};

struct forward_options {
    struct forward_table table;
    /* The lower-case subdomain under which other clusters see this one, one label below a local domain; or empty. */
    struct dns_name own_subdomain;
    uint32_t timeout_ms;  /* Total timeout of a query, including retries. */
    uint32_t tries;       /* Attempts per query, or turns on an ordered route; at most FORWARD_TRIES_MAX. */
    uint32_t turn_max_ms; /* If not 0, an ordered route asks the next upstream after this time at the latest. */
    bool has_random_case;
    bool has_several_sources; /* The clients also ask name servers that are not among the upstreams. */
    bool is_behind_cache;     /* A client has a cache, so the responses of live routes get a TTL of 0. */
    uint32_t udp_sockets;     /* UDP sockets, beyond a few per upstream, that may be open before queries share them. */
    size_t cache_bytes;       /* Size of the response cache; see forward_cache_reset. */
    uint64_t stale_ms;        /* How long after expiry a cached response may be served if the upstreams fail. */
    /* Identifies this process in forwarding loop probes, and is visible to upstreams. 0 disables loop detection. */
    uint64_t loop_token;
    struct forward_returned_probes *returned_probes; /* Outlives the forwarder. May be NULL. */
    /* The domains that a default upstream with a fallback may route separately, as a VPN's resolver does. */
    struct search_list search;
    struct private_domains private_domains; /* those of this server or, on a local resolver, of its servers */
};

/* A name's position relative to the local domains. */
enum forward_place { PLACE_OUTSIDE, PLACE_LOCAL, PLACE_ANCESTOR };

struct forward_local { /* A query for local data. */
    uint8_t *packet;   /* The response overwrites the query, and has at most `cap` bytes. */
    size_t len, cap;
    bool is_tcp;
    struct cookie_client client;
    struct answer_path path;
    struct failover_list failover; /* Output: the clusters to fail over to, if clusters[0] is not 0. */
};

struct forward_callbacks {
    void *arg;
    /* Opens socket number `sock`, connected to the upstream from a random port. Returns false on failure. */
    bool (*open)(void *arg, uint32_t sock, const struct forward_server *to, bool is_tcp);
    void (*close)(void *arg, uint32_t sock);
    /* Sends a query. The transport reports a failure later, by calling forward_socket_failed. */
    void (*send)(void *arg, uint32_t sock, const uint8_t *query, size_t len);
    /* Delivers the response for a waiter, and may modify `packet`. Never called from within forward_submit. */
    void (*reply)(void *arg, uint32_t waiter, uint8_t *packet, size_t len);
    /* Responds from local data. Returns the length, or 0 if the query fails over. */
    size_t (*answer_locally)(void *arg, struct forward_local *query);
    /* Classifies a lower-case name in wire format. The subdomains of remote clusters are outside. */
    enum forward_place (*locate)(void *arg, const uint8_t *name, size_t len);
    /* Writes the NSID option as answer_nsid does. May be NULL. */
    size_t (*nsid)(void *arg, uint8_t *out, size_t cap);
    /* Returns true while the responses from local data get the stale mark. May be NULL. */
    bool (*is_stale)(void *arg);
    /* Returns cryptographically secure random bits, for query IDs and socket selection. */
    uint64_t (*random)(void *arg);
};

/* The table in metrics.c documents the members. */
struct forward_counters {
    _Atomic uint64_t queries, answered_locally, cached, stale, coalesced, refused, overload_rejected, displaced,
        servfail_cache_hits, answered, prefetched, failed;
    _Atomic uint64_t sent, timeouts, unreachable, unmatched_responses, spoofing_suspected, failovers,
        failover_succeeded, chased;
};

/* Health of an upstream, as observed from forwarded queries. */
struct forward_health {
    uint32_t rtt_us;   /* Smoothed round-trip time, or 0 if the upstream has never responded. */
    uint32_t timeouts; /* Consecutive timeouts since the last response. */
    uint32_t errors;   /* Consecutive error responses; `rcode` is that of the latest. */
    uint32_t rcode;
    bool is_stale;        /* The upstream is a rollcall server whose registry is out of date. */
    bool is_loop;         /* The upstream forwards queries back to this server and is not used. */
    bool has_search_loop; /* It does so for a search domain, for which its fallback is used. */
};

struct forward;

/* Creates a forwarder for up to `outstanding` waiting queries. One client may hold only as many of these slots as
 * remain free; beyond that, its queries can only displace others. Copies `callbacks`. */
struct forward *forward_new(const struct forward_callbacks *callbacks, uint32_t outstanding, uint64_t now_ms);
void forward_free(struct forward *f); /* Runs no callbacks. Accepts NULL. */
/* Applies new options. If they differ, flushes the cache and restarts the in-flight queries. There are no routes before
 * the first call. */
void forward_configure(struct forward *f, const struct forward_options *options, uint64_t now_ms);
/* Starts to flush the lower-case `domain`, which may be the root, from the cache; see forward_cache_flush_begin. */
void forward_flush_begin(struct forward *f, const struct dns_name *domain);
/* Does a bounded part of the flush, and adds the responses that it removes to `*n_removed`. Returns true if the flush
 * is complete. Queries that are in flight then still serve their waiters, but neither the cache nor later clients. */
bool forward_flush_step(struct forward *f, uint64_t *n_removed);

struct forward_request {
    uint8_t *packet; /* A query that answer_batch has validated. An immediate response overwrites it. */
    size_t len, cap; /* `cap` must be at least DNS_UDP_MAX. */
    uint64_t client; /* Keyed hash of the client's address. */
    uint16_t port;   /* The client's port, in any byte order. It distinguishes the programs of one host. */
    bool is_tcp;
    struct cookie_client address; /* Used to compute the response cookie and to select local records. */
    struct answer_path path;
    bool has_no_ra;   /* Clear RA, because this client's out-of-zone queries are not forwarded. */
    bool may_recurse; /* The client may use forwarding, so CNAMEs and referrals are followed if it sets RD. */
    bool is_partial;  /* See answer_item.is_partial. */
    /* The clusters to query in order (a struct failover_list, possibly unaligned), or NULL for normal forwarding. If no
     * cluster has an instance, the client receives the local response. */
    const void *failover;
};

/* Handles a client query. Returns the length of an immediate response. Otherwise returns 0 and sets `*waiter` to the
 * index, below `outstanding`, with which the `reply` callback will deliver the response. */
size_t forward_submit(struct forward *f, const struct forward_request *req, uint64_t now_ms, uint32_t *waiter);
/* Cancels a waiter, which then receives no response. */
void forward_cancel(struct forward *f, uint32_t waiter);
/* Handles an untrusted packet received on an upstream socket. May modify `packet`. A response that matches a query is
 * cached and delivered to the waiters, or causes a retry. Too many packets that match none count as spoofing. */
void forward_receive(struct forward *f, uint32_t sock, uint8_t *packet, size_t len, uint64_t now_ms);
/* Reports that the socket's upstream is unreachable or has closed the connection. Closes the socket, and retries its
 * queries unless they have another attempt that has not timed out. */
void forward_socket_failed(struct forward *f, uint32_t sock, uint64_t now_ms);
/* Handles the retries and timeouts that are due, a few per call. May send queries and deliver responses. */
void forward_tick(struct forward *f, uint64_t now_ms);
/* Returns when forward_tick next has work: 0 for immediately, or UINT64_MAX if no timer is armed. */
uint64_t forward_next_ms(const struct forward *f);
/* From now on, a query that would have to wait gets SERVFAIL, so that its client turns to another server. */
void forward_close(struct forward *f);
bool forward_is_idle(const struct forward *f); /* True if no client is waiting for a response. */

/* Returns the forwarder's live counters. Safe to call from any thread. */
const struct forward_counters *forward_counters(const struct forward *f);
/* Returns the health of upstream number `server`. An upstream in a forwarding loop has is_loop set only if it has a
 * fallback or has never returned a usable response, because it otherwise remains in use. Safe to call from any
 * thread. */
struct forward_health forward_health(const struct forward *f, size_t server);

/* The state of forwarding, combined over all workers. */
struct forward_values {
    struct forward_counters sum;
    const char *files;    /* Comma-separated paths of the files from which upstreams are read. */
    const char *source;   /* The file that names the first default upstream, or "" if they are configured. */
    const char *fallback; /* Comma-separated addresses. */
    struct upstream_values {
        const char *address, *state;
        struct forward_health health;
    } upstreams[FORWARD_SERVERS_MAX];
    size_t n_upstreams;
    bool is_failing;
    const struct forward_table *table;
};
extern const struct metric_table forward_metrics; /* Describes a struct forward_values. */

#endif
