/* Internals of the forwarder. The sections below name the files that share them.
 *
 *     waiter ─┐
 *     waiter ─┴─► in-flight query ──► attempt {id} ──► socket ──► upstream
 *                                └──► attempt {id} ──► socket ──► another upstream
 *
 * A waiter is a client query that awaits its response. An in-flight query ends with the first usable response or its
 * timeout. All its attempts stay open until then, so a late response is still accepted. Sets of upstreams are bit masks
 * over the route table's `servers`. */
#ifndef FORWARD_PRIVATE_H
#define FORWARD_PRIVATE_H

#include <stdatomic.h>

#include "answer/db/failover.h"
#include "base/counter.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "forward/cache.h"
#include "forward/forward.h"
#include "forward/records.h"
#include "forward/rename.h"
#include "forward/wire.h"

#define FORWARD_PREFETCHES   64   /* Maximum concurrent background queries, for which no client waits. */
#define FORWARD_BUCKETS      4096 /* Hash buckets for per-client quotas. Colliding clients share a quota. */
#define FORWARD_UDP_SOCKETS  8    /* Active UDP sockets per upstream. */
#define FORWARD_RECENT_IDS   32
#define FORWARD_OPEN_MAX     (FORWARD_TRIES_MAX + 2) /* Maximum open attempts per in-flight query. */
#define FORWARD_OPTIONAL_MS  300                     /* How long a chase waits for a response that it can do without. */
#define FORWARD_CHAIN_MAX    2048                    /* Bytes for the question and the CNAME chain of a chase. */
#define FORWARD_ZONE_SERVERS 8                       /* Addresses used per delegation. */
#define FORWARD_GLUELESS     3                       /* Name servers without glue that are looked up per delegation. */

struct forward_waiter {
    struct list link; /* In inflight->waiters or in the free list. */
    struct forward_inflight *inflight;
    struct forward_query query; /* The client's query. */
    uint64_t started_ms;
    uint16_t id, limit;
    uint16_t bucket;
    struct forward_case name_case;
    bool has_cookie, wants_nsid;
    bool is_failover; /* Cross-cluster failover: its state is in forward.failovers. */
    bool is_chase;    /* The response has several sources: its state is in forward.chases. */
    bool may_recurse; /* The client may use forwarding and has set RD. */
    uint16_t flags;   /* Response flags: the client's RD bit, and RA. */
    uint8_t cookie[COOKIE_OPTION_LEN];
    struct answer_path path;
    uint8_t address_len, address[16];
    uint8_t subnet_len, subnet[4 + SUBNET_MAX]; /* The whole EDNS Client Subnet option, for local queries only. */
};

struct forward_zone { /* A delegated zone. */
    struct dns_name cut;
    size_t n_servers;
    struct forward_server servers[FORWARD_ZONE_SERVERS];
};

struct forward_referral {
    struct forward_zone zone;
    size_t n_names;
    struct dns_name names[FORWARD_GLUELESS]; /* Name servers whose addresses are unknown. */
};

/* For a reverse name, local data can replace an upstream's negative, failed or late response. */
enum forward_fallback { FALLBACK_NONE, FALLBACK_AVAILABLE, FALLBACK_ACTIVE };

struct forward_chase {
    struct wheel_entry timer; /* In forward.chase_wheel. */
    uint64_t deadline_ms;
    enum forward_fallback fallback;
    uint32_t n_restarts;
    struct forward_query step; /* The current query. */
    struct forward_zone zone;  /* Receives `step`, unless zone.cut is empty. */
    bool is_finding_servers;   /* `step` looks up a name server of `referral`, which is needed for `delegated_name`. */
    struct forward_referral referral;
    struct dns_name delegated_name;
    struct forward_prefix prefix; /* Describes `bytes`, the response so far. */
    uint8_t bytes[FORWARD_CHAIN_MAX];
};

/* Failover state of a waiter, which joins one in-flight query for each cluster that it tries. */
struct forward_failover {
    struct failover_list targets;
    uint8_t n_tried;            /* Number of clusters tried, including the current one. */
    uint8_t unanswered;         /* Bit i is set if cluster i has not responded. */
    bool name_exists;           /* The name exists in a remote cluster, possibly without an instance to serve. */
    bool is_outdated;           /* A reload has invalidated the cluster list. */
    struct forward_query query; /* The query for the local name. */
};

struct forward_attempt {
    struct map_node node; /* In forward.attempts, by socket and query ID. */
    struct list link;     /* In the socket's list of attempts. */
    struct forward_inflight *inflight;
    uint64_t sent_ms;
    uint16_t sock, id;
    uint8_t server;
    bool is_open;      /* The attempt awaits a response, and `node` and `link` are in use. */
    bool is_timed_out; /* The retransmission timeout has passed; a late response is still accepted. */
};

struct forward_inflight {
    struct map_node node; /* In forward.inflight, by query. */
    struct forward_inflight *next_free;
    struct wheel_entry timer; /* Fires at the next retry or at the deadline. */
    struct list waiters;
    struct forward_query query;
    uint64_t seed; /* Seed for randomising the letter case of the name, or 0 for lower case. */
    uint64_t deadline_ms;
    const struct forward_route *route; /* NULL if a reload has removed the route. */
    uint16_t bucket;                   /* Quota bucket of the first client, or FORWARD_BUCKETS for a prefetch. */
    uint32_t servers, untried;         /* Bit masks of the eligible upstreams, and of those not tried in this round. */
    uint8_t n_attempts, round;
    uint8_t domain_len; /* Length of the route's domain, which ends the query name. */
    bool is_done;       /* The query has ended, and this entry is free or about to be. */
    bool is_coalesced;  /* An identical query arrived while this one was in flight. */
    bool is_prefetch;   /* A background query, which continues without waiters. */
    bool is_stale;      /* The upstreams failed, and the result is an expired cache entry. */
    bool force_tcp;     /* Spoofing is suspected, so use TCP even for UDP clients. */
    uint16_t held_len;
    uint8_t *held; /* A spare's negative response (allocated), used if the preferred upstreams fail; or NULL. */
    struct forward_attempt attempts[FORWARD_OPEN_MAX];
};

struct forward_socket {
    struct list attempts;
    uint64_t opened_ms;
    uint32_t sent;
    uint32_t n_late;      /* Late responses that may still arrive for closed attempts. */
    uint32_t n_unmatched; /* Unmatched packets beyond the expected late responses. */
    uint32_t n_answered;
    uint16_t recent_ids[FORWARD_RECENT_IDS]; /* IDs of the latest responses, to recognise duplicates. */
    uint16_t bucket;                         /* Quota bucket that a TCP socket is charged to. */
    uint8_t server;
    bool is_open, is_tcp;
    bool is_active; /* New queries may be sent on this socket. */
};

struct forward_upstream { /* Health and sockets of one upstream server. */
    struct forward_server server;
    _Atomic uint32_t rtt_us, timeouts;
    _Atomic uint32_t errors, rcode; /* Consecutive error responses, and the RCODE of the latest. */
    uint32_t deviation_us;
    uint32_t tcp_timeouts;          /* Consecutive TCP timeouts, counted separately because many firewalls block TCP. */
    uint64_t tried_ms, observed_ms; /* When the upstream was last tried, and when it last responded or timed out. */
    uint64_t sent_ms;               /* When the last UDP query was sent. */
    uint64_t silent_ms[2];          /* When the first query since the last response was sent over UDP and TCP, or 0. */
    uint64_t unreachable_ms;        /* When the upstream was last found unreachable. */
    uint64_t probed_ms;             /* When the last forwarding loop probe was sent. */
    uint16_t sockets[FORWARD_UDP_SOCKETS]; /* Indexes of the active UDP sockets, or FORWARD_NO_SOCKET. */
};

#define FORWARD_NO_SOCKET UINT16_MAX
/* TCP needs a socket per query, so the slots below this index are reserved for UDP. */
#define FORWARD_TCP_FROM (FORWARD_SOCKETS_MAX / 2)

struct forward {
    struct forward_callbacks callbacks;
    struct forward_options o;
    struct forward_counters counters;
    struct wheel wheel, chase_wheel;
    struct map inflight, attempts;
    uint64_t key;
    uint32_t n_waiters, n_busy, n_used; /* Waiter slots: total, currently in use, and ever used. */
    struct list free_waiters;
    bool has_clusters;                /* At least one route leads to a remote cluster. */
    _Atomic uint32_t loops;           /* Bit i is set if upstream i forwards queries back to this server. */
    _Atomic uint32_t usable;          /* Bit i is set if upstream i has ever returned a usable response. */
    struct forward_route probe_route; /* The route used by forwarding loop probes. */
    struct forward_route zone_route;  /* The route of the latest query to a delegated zone. */
    uint32_t public_servers;          /* Bit i is set if upstream i is a well-known public resolver. */
    struct forward_waiter *waiters;
    struct forward_chase *chases;           /* Parallel to `waiters`. */
    struct forward_failover *failovers;     /* Parallel to `waiters`. */
    struct forward_inflight *pool;          /* Has n_waiters + FORWARD_PREFETCHES entries. */
    struct forward_inflight *free_inflight; /* Free list, linked by next_free. */
    uint32_t n_pool_used, n_prefetches;
    struct forward_cache *cache;
    uint8_t scratch[DNS_TCP_MAX]; /* The current response, if it comes from the cache or was rewritten. */
    uint8_t copy[DNS_TCP_MAX];    /* The current response, adapted to one waiter. */
    uint8_t joined[DNS_TCP_MAX];  /* The result of a chase. */
    uint16_t usage[FORWARD_BUCKETS];
    uint16_t tcp_usage[FORWARD_BUCKETS + 1]; /* Open TCP sockets per client quota bucket. */
    struct forward_upstream upstreams[FORWARD_SERVERS_MAX];
    struct forward_socket sockets[FORWARD_SOCKETS_MAX];
};

/* Returns the size limit that the upstream applied to its response. */
static inline size_t forward_inflight_limit(const struct forward_inflight *fl)
{
    return fl->query.is_tcp || fl->force_tcp ? DNS_TCP_MAX : fl->query.len > fl->query.end ? DNS_UDP_MAX : DNS_UDP_MIN;
}

static inline bool forward_route_is_root(const struct forward_route *r)
{
    return r == NULL || r->domain.len == 1;
}

/* ── upstream.c ── */

/* Puts a server of unknown health into a slot that has no open attempts. */
void forward_server_assign(struct forward *f, size_t slot, const struct forward_server *server);
/* Returns the first of `servers` that is not down, or else the best one. */
uint8_t forward_server_first(const struct forward *f, uint32_t servers, bool is_tcp);
/* Returns the upstream that is expected to respond fastest. The bit mask `servers` must not be 0. */
uint8_t forward_server_best(const struct forward *f, uint32_t servers, bool is_tcp);
/* Returns an idle upstream that should receive a duplicate of the query to update its health, or -1 if none is due. */
int forward_server_due(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* Returns the retransmission timeout: how long to wait for this upstream before trying the next. */
uint32_t forward_server_rto_ms(const struct forward *f, uint8_t server);
/* Returns false if the upstream should be skipped briefly, because it has been unreachable several times in a row. */
bool forward_server_is_reachable(const struct forward *f, uint8_t server, uint64_t now_ms);
/* Returns true if all of `servers` are timing out, so that clients should not wait for them. */
bool forward_servers_are_down(const struct forward *f, uint32_t servers, bool is_tcp);
/* Returns true if the upstream is down and has been silent for too long to be merely slow. */
bool forward_server_is_dead(const struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms);
/* Returns the time since any of `servers` was last queried. */
uint64_t forward_servers_idle_ms(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* Records a response in the upstream's health. `error` is the error RCODE, or 0 for a usable response. */
void forward_server_responded(struct forward *f, const struct forward_attempt *t, uint16_t error, uint64_t now_ms);
/* Records the timeout of a query sent at `sent_ms`. It is ignored if the upstream has responded to anything since,
 * because the fault then lies with the queried name. */
void forward_server_timed_out(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms);
/* Records that the upstream is being queried. Counts a timeout if its previous query is still unanswered, which goes
 * unnoticed when a faster upstream completes that query. */
void forward_server_queried(struct forward *f, uint8_t server, uint64_t now_ms);
/* Records a late response to a closed attempt, which shows that the upstream is alive. */
void forward_server_late_response(struct forward *f, uint8_t server, uint64_t now_ms);
/* Records that another attempt received its response before attempt `t`. */
void forward_server_lost_race(struct forward *f, const struct forward_attempt *t, uint64_t now_ms);
/* Returns a socket to the upstream, opening one if necessary, or FORWARD_NO_SOCKET on failure. */
uint16_t forward_socket_get(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms);
/* Stops using the socket for new queries. */
void forward_socket_deactivate(struct forward *f, uint32_t sock);
/* Deactivates the socket and closes it as soon as it has no open attempts. */
void forward_socket_retire(struct forward *f, uint32_t sock);

/* ── retry.c ── */

/* Sends the query to the next upstream, and arms the timer for the next retry or the deadline. */
void forward_attempt_next(struct forward *f, struct forward_inflight *fl, uint64_t now_ms);
/* Closes all open attempts of the query, so that their responses no longer match, and frees a held response. */
void forward_attempts_close(struct forward *f, struct forward_inflight *fl);
/* Handles the timer of an in-flight query: retries the query or fails it. */
void forward_attempt_timeout(struct forward *f, struct forward_inflight *fl, uint64_t now_ms);

/* ── forward.c ── */

/* Ends an in-flight query and sends the response to its waiters. Failover waiters may try their next cluster
 * instead. */
void forward_complete(struct forward *f, struct forward_inflight *fl, uint8_t *packet, size_t len, uint64_t now_ms);
/* Ends a failed query with a stale cached response, or else with SERVFAIL and the EDE code `ede` (-1 for none). */
void forward_fail(struct forward *f, struct forward_inflight *fl, int ede, uint64_t now_ms);
/* Allocate and release a waiter. The result is NULL if no slot is free or the client has reached its quota. */
struct forward_waiter *forward_waiter_new(struct forward *f, uint16_t bucket);
void forward_waiter_free(struct forward *f, struct forward_waiter *w);
/* Returns the identical in-flight query, or NULL. */
struct forward_inflight *forward_inflight_find(const struct forward *f, const struct forward_query *q);
/* Adds the waiter to the identical in-flight query if there is one, and otherwise to a new one. */
void forward_waiter_join(struct forward *f, struct forward_waiter *w, const struct forward_query *query,
                         const struct forward_route *route, uint64_t now_ms);
/* Undoes forward_waiter_join. A query without waiters ends, or with `should_cache` continues in the background. */
void forward_waiter_leave(struct forward *f, struct forward_waiter *w, bool should_cache);
/* Adds this server's NSID to a response if the result has at most `limit` bytes. Returns the new length. */
size_t forward_add_nsid(const struct forward *f, uint8_t *packet, size_t len, size_t limit);
/* Adapts a response to one waiter: size limit, options, name case, flags and ID. Returns `packet` or f->copy. */
uint8_t *forward_waiter_adapt(struct forward *f, const struct forward_waiter *w, uint8_t *packet, size_t *len);
/* Marks a remote cluster's response as authoritative, since the name is in a local domain, and rotates its records. */
void forward_adapt_remote(struct forward *f, const struct forward_route *r, uint8_t *packet, size_t len);
/* Prepares `q` in f->copy as a query for local data from the waiter's client. */
struct forward_local forward_local_query(struct forward *f, const struct forward_waiter *w,
                                         const struct forward_query *q);
/* Starts a background query, unless an identical one is in flight or FORWARD_PREFETCHES is reached. */
void forward_prefetch(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                      uint64_t now_ms);

/* ── submit.c ── */

/* Writes a response that needs no upstream query to `out`, with ID 0. Returns its length, or 0 if there is none. If
 * `route` is NULL, it is looked up when needed. */
size_t forward_respond_now(struct forward *f, const struct forward_query *q, const struct forward_route *route,
                           uint8_t *out, size_t limit, uint64_t now_ms);

/* ── chase.c ── */

/* Reconciles a response with the local domains. May change its RCODE. Returns true if a chase must complete it. */
bool forward_chase_inspect(const struct forward *f, const struct forward_query *q, uint8_t *packet, size_t len);
/* Removes the additional records, except OPT, if any has a local name. `at` ends the question. Returns the length. */
size_t forward_strip_additional(const struct forward *f, uint8_t *packet, size_t len, size_t at);
/* Starts a chase whose first step is the client's query. */
void forward_chase_begin(struct forward *f, struct forward_waiter *w, enum forward_fallback fallback);
/* Passes a response from `route` to any waiter. Returns the client's response and updates `*len`, or returns NULL if
 * forward_chase_next must follow. Starts no query and preserves f->scratch, which other waiters may still need. */
uint8_t *forward_chase_result(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                              uint8_t *packet, size_t *len);
/* Continue a chase or failover, and handle the timer of a chase. Both return the client's response, or NULL to wait. */
uint8_t *forward_chase_next(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);
uint8_t *forward_chase_timeout(struct forward *f, struct forward_waiter *w, size_t *len, uint64_t now_ms);

/* ── delegation.c: `at` is the offset of the response's first record ── */

/* Returns true and fills `out` if the response is a referral for `name`. */
bool forward_referral_read(struct forward_referral *out, const struct dns_name *name, const uint8_t *packet, size_t len,
                           size_t at);
/* Adds the addresses that the response has for `name`. Returns true if there are any, or if the zone was full. */
bool forward_zone_add_addresses(struct forward_zone *zone, const struct dns_name *name, const uint8_t *packet,
                                size_t len, size_t at);
/* Returns a delegated server's response without the records outside its zone, in `packet` or f->scratch. Sets `*len` to
 * 0 if the response is malformed, or is a referral that does not lead downwards. */
uint8_t *forward_zone_filter(struct forward *f, const struct forward_inflight *fl, uint8_t *packet, size_t *len);
/* Returns the route to the zone's servers, valid until the next call, or NULL if none is available. */
const struct forward_route *forward_zone_route(struct forward *f, const struct forward_zone *zone);

/* ── loop.c ── */

static inline uint32_t forward_loops(const struct forward *f)
{
    return atomic_load_explicit(&f->loops, memory_order_relaxed);
}
static inline uint32_t forward_usable(const struct forward *f)
{
    return atomic_load_explicit(&f->usable, memory_order_relaxed);
}
/* Returns the bit mask of eligible upstreams on route `r`, which may be NULL. Avoids upstreams in a forwarding loop. */
uint32_t forward_servers_of(const struct forward *f, const struct forward_query *q, const struct forward_route *r);
/* Records that the upstream has returned a usable response. */
void forward_loop_mark_usable(struct forward *f, const struct forward_query *q, uint8_t server);
/* Sends a forwarding loop probe to each of `servers` that has not been probed recently. */
void forward_loop_probe(struct forward *f, uint32_t servers, uint64_t now_ms);
/* Handles a loop probe's response, or the SERVFAIL after its timeout. `server` is the probed upstream's bit mask. */
void forward_loop_result(struct forward *f, uint32_t server, const uint8_t *packet, size_t len);
/* Recognise a loop probe that this process has sent, and write its response to `out`, returning the length. */
bool forward_loop_is_probe(const struct forward *f, const struct parsed_query *q);
size_t forward_loop_respond(const struct forward *f, const struct forward_query *query, uint8_t *out);

/* ── failover.c ── */

/* Starts a failover of `q` to `targets`, a possibly unaligned struct failover_list. */
void forward_failover_begin(struct forward *f, struct forward_waiter *w, const struct forward_query *q,
                            const void *targets);
/* Tries the waiter's next cluster. Returns 0 if the waiter has joined an in-flight query, and otherwise the length of
 * its final response in f->copy. */
size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms);
/* Converts the current cluster's response into the client's response in f->copy. Returns its length, or 0 if the
 * cluster has no instance. An instance without the queried record type counts, so that one cluster serves all types. */
size_t forward_failover_result(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len);

#endif
