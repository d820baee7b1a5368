/* Answers DNS queries from the published data, on a worker thread. Each response is built in place in the buffer of its
 * query, whose ID and question section do not move. This code does not lock, log or wait for another thread, and only
 * the feed of callers reads a clock. It allocates only to build a template that is not in the worker's cache. Call it
 * inside an RCU read section (the thread is registered and online). */
#ifndef NAMESERVER_ANSWER_ANSWER_H
#define NAMESERVER_ANSWER_ANSWER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "nameserver/answer/db/db.h"
#include "nameserver/answer/db/failover.h"
#include "nameserver/answer/rrl.h"
#include "dns/cookie.h"
#include "dns/proto.h"
#include "dns/query.h"

#define ANSWER_BATCH 32 /* Maximum number of queries per answer_batch call. */

struct caller_feed;

struct answer_request {
    uint64_t now_ms; /* Monotonic time, read once per batch. */
    bool is_tcp;
    uint16_t tcp_keepalive;      /* TCP idle timeout to advertise on request (RFC 7828), in 100 ms; 0 omits it. */
    struct rrl *rrl;             /* Response rate limiter; may be NULL if no item has is_unverified set. */
    struct caller_feed *callers; /* Learns who asks for local names; NULL if the server asks itself. */
};

/* How a client's out-of-zone queries are handled. */
enum answer_out_of_zone {
    OUT_OF_ZONE_REFUSED,
    OUT_OF_ZONE_PROHIBITED,         /* This client may not use forwarding: REFUSED with EDE 18. */
    OUT_OF_ZONE_FORWARDED = DNS_RA, /* Equals the RA flag, which all responses to this client carry. */
};

/* Distinguishes the copies of a query that a client sends to several addresses of this server. All zero for TCP. */
struct answer_path {
    uint32_t server; /* Any value that differs between the server's addresses. */
    uint16_t port;   /* The client's source port, in either byte order. */
};

struct answer_item {
    /* An untrusted query of `len` bytes. The buffer size `cap` must be at least `len`, and at least DNS_UDP_MAX for UDP
     * or DNS_TCP_MAX for TCP. */
    uint8_t *packet;
    size_t len; /* On return, the response length, or 0 to send nothing (QR was set, or under 12 bytes). */
    size_t cap;
    bool is_refused; /* The ACL denies this client: respond with REFUSED and EDE 18. */
    /* The client is rate limited unless it has a valid cookie. Over the limit it gets a BADCOOKIE or TC response. */
    bool is_unverified;
    struct cookie_client client; /* The client's address, used for cookies, regions and load balancing. */
    struct answer_path path;
    uint8_t out_of_zone; /* The enum answer_out_of_zone that applies to this client. */
    /* Output; initialise to 0. Nonzero if the query must be forwarded: `len` is 0 and `packet` holds a query of this
     * length, either as received or, if `failover` is set, reduced to the question, and OPT with only the cookie,
     * subnet and NSID. */
    size_t forward_len;
    bool is_ra; /* Output with forward_len: set RA in the response to the forwarded query. */
    /* Output with forward_len; initialise to false. Local data has a response, but it ends in an external CNAME target
     * or a referral, or an upstream may know better: a reverse name, or DS at an apex. The query is reduced. */
    bool is_partial;
    /* Output with forward_len; initialise to NULL. Set if the name is local and remote clusters are to be queried for
     * it. Points to `failover_list`. */
    const struct failover_list *failover;
    struct failover_list failover_list;
};

/* Writes the NSID option (RFC 5001). Returns its length, or 0 if it exceeds `cap` bytes or has_chaos is not set. */
size_t answer_nsid(const struct answer_reader *r, uint8_t *out, size_t cap);
/* Returns true while the responses for local names carry the Extended DNS Error "Stale Answer". */
bool answer_is_stale(const struct answer_reader *r);

/* Answers n <= ANSWER_BATCH queries on the reader's thread. Batching overlaps the memory latency of the lookups. */
void answer_batch(struct answer_reader *r, const struct answer_request *rq, struct answer_item *items, size_t n);

#endif
