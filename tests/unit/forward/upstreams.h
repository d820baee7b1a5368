/* Upstreams on virtual time, for tests of forward/forward.h: what is sent reaches servers that answer after a while, or
 * refuse, or are silent; everything that happens is a line of text.
 *
 *     0 a              a query left for server a (b+tcp: over TCP)
 *     20 www NOERROR   who asked for www got this
 *     0 own            the server's own answer was taken, which has nobody
 */
#ifndef TESTS_UNIT_FORWARD_UPSTREAMS_H
#define TESTS_UNIT_FORWARD_UPSTREAMS_H

#include "answer/db/failover.h"
#include "base/buf.h"
#include "base/rng.h"
#include "dns/query.h"
#include "forward/forward.h"

#define UPSTREAMS      3
#define UPSTREAM_SENDS 8192 /* queries that have left, at most */

struct upstream {
    bool is_silent, is_closed; /* closed: the kernel says that nobody listens */
    bool has_no_tcp;           /* closed for TCP alone */
    uint32_t delay_ms;
    uint16_t rcode;
    bool is_double; /* its answers come twice */
    bool is_bare;   /* the header is all that it sends */
    size_t padding; /* bytes more in its answers */
    bool is_upper;  /* gives names back in upper case */
    bool is_truncated;
    uint32_t ttl_s;         /* of an address in the answer; 0: there is none */
    bool is_alias;          /* it leads to "cdn.example", and there is no more */
    uint32_t soa_minimum_s; /* of the SOA, where that is not 0 */
    size_t n_records;       /* more addresses */
    bool has_nobody;        /* it says so in an EDE */
};

struct upstream_query {
    uint64_t at_ms; /* when its answer comes; UINT64_MAX: it has, or never will */
    uint32_t path, serial;
    uint8_t server;
    uint16_t len;
    uint8_t bytes[300];
};

struct upstreams {
    struct forward *forward;
    struct forward_options o;
    uint64_t start_ms, now_ms;
    struct rng rng;
    struct upstream servers[UPSTREAMS];
    struct {
        uint8_t server;
        uint32_t serial;
        bool is_open, is_tcp;
    } paths[FORWARD_PATHS_MAX];
    struct upstream_query queries[UPSTREAM_SENDS];
    size_t n_queries;
    size_t n_opened, n_open, n_replies;
    struct buf log;
    uint8_t reply[DNS_TCP_MAX]; /* the last one */
    size_t reply_len;
    char asked[64][32];                /* by waiter, where there are so few */
    bool is_quiet;                     /* nothing is logged */
    uint16_t own_rcode;                /* of the server's own answer */
    bool has_no_own;                   /* it is not built yet */
    struct cookie_client client;       /* the next questions get cookies, if they have one */
    const struct elsewhere *elsewhere; /* the next questions are for names of ours that nobody here can serve */
};

/* All questions go to the first `n` servers, which are a, b and c. */
void upstreams_init(struct upstreams *u, size_t n, uint32_t outstanding);
void upstreams_fini(struct upstreams *u);
/* Asks for the address of `name`, a label or more; returns what forward_ask does. */
size_t upstreams_ask(struct upstreams *u, const char *name, uint64_t client);
size_t upstreams_ask_packet(struct upstreams *u, const char *name, uint8_t *packet, size_t len, bool is_tcp,
                            uint64_t client);
/* Makes a query with an OPT if udp_size is not 0; returns its length. */
size_t upstreams_query(const char *name, uint16_t type, uint16_t udp_size, uint8_t out[512]);
/* Lets `ms` go by. */
void upstreams_run(struct upstreams *u, uint64_t ms);
/* Fails the test unless this is what happened since the last call. */
void upstreams_expect(struct upstreams *u, const char *lines);
/* Gives a packet to the path of a query. */
void upstreams_forge(struct upstreams *u, const struct upstream_query *to, const uint8_t *packet, size_t len);
uint64_t upstreams_count(_Atomic const uint64_t *counter);

#endif
