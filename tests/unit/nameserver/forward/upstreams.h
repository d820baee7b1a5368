/* Fake upstreams on virtual time, for tests of nameserver/forward/forward.h. Each upstream responds after a delay,
 * refuses the connection or drops the query. Every event is logged as a line that starts with the time in milliseconds:
 *
 *     0 a              a query was sent to upstream a ("a+tcp" if over TCP)
 *     20 www NOERROR   the client that queried www received this RCODE
 *     0 own            failover used the local response, which contains no instances
 *
 * Upstream a has the address 192.0.2.1 or 2001:db8::1, b the next one, and so on. Those that no route lists can serve
 * as the servers of delegated zones. upstreams_script sets the response of a source to one question. */
#ifndef TESTS_UNIT_NAMESERVER_FORWARD_UPSTREAMS_H
#define TESTS_UNIT_NAMESERVER_FORWARD_UPSTREAMS_H

#include "nameserver/answer/db/failover.h"
#include "base/buf.h"
#include "base/rng.h"
#include "dns/query.h"
#include "nameserver/forward/forward.h"
#include "tests/unit/nameserver/forward/packets.h"

#define UPSTREAMS        40
#define UPSTREAM_SCRIPTS 64
#define UPSTREAM_LOCAL   'L'  /* The source that stands for local data. */
#define UPSTREAM_SENDS   8192 /* Maximum number of upstream queries per test. */

struct upstream {
    bool is_unresponsive, is_closed; /* The upstream drops queries; its port is closed. */
    bool has_no_tcp;                 /* Only the TCP port is closed. */
    uint32_t delay_ms;
    uint16_t rcode;
    bool sends_twice;    /* Sends each response twice. */
    bool is_header_only; /* Responses consist of only the DNS header. */
    size_t padding;      /* Number of zero bytes appended to each response. */
    bool is_upper;       /* Returns the query name in upper case. */
    bool is_truncated;
    uint32_t ttl_s;         /* TTL of the answer records, or 0 for an empty answer section. */
    bool is_alias;          /* Answers with only a CNAME to "cdn.example". */
    uint32_t soa_minimum_s; /* If nonzero, sends a negative response with this SOA MINIMUM. */
    size_t n_records;       /* Number of answer records in addition to the first. */
    bool has_no_instances;  /* Adds the EDE that means "no instances available". */
};

struct upstream_query {
    uint64_t at_ms; /* Time at which the response is due, or UINT64_MAX if none is pending. */
    uint32_t sock, serial;
    uint8_t server;
    uint16_t len;
    uint8_t bytes[300];
};

struct upstream_script {
    char source;
    char question[300];
    char *response; /* Allocated. */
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
    } sockets[FORWARD_SOCKETS_MAX];
    struct upstream_query queries[UPSTREAM_SENDS];
    size_t n_queries;
    size_t n_opened, n_open, n_responses;
    struct buf log;
    uint8_t response[DNS_TCP_MAX]; /* The last response sent to a client. */
    size_t response_len;
    char qnames[64][32];              /* Query names of the first 64 waiter slots. */
    bool is_quiet;                    /* Disables the event log. */
    uint16_t local_rcode;             /* RCODE of the local response during failover. */
    bool has_no_local_response;       /* Simulates a name that a reload has just made remote. */
    bool may_recurse, is_partial;     /* Copied to subsequent requests. */
    uint16_t port;                    /* Copied to subsequent requests. */
    bool has_no_ra;                   /* Copied to subsequent requests. */
    bool is_verbose;                  /* Logs the text of each query. */
    bool is_stale;                    /* Local data is stale. */
    bool cannot_open;                 /* Opening a socket fails. */
    bool fails_over_locally;          /* Local data sends unscripted queries with RD to the cluster with number 1. */
    const char *local_domain;         /* The only local domain, or NULL. */
    struct forward_local local_query; /* The latest query for local data; its pointers may be invalid. */
    uint8_t local_client[16];         /* The client address of that query. */
    struct upstream_script scripts[UPSTREAM_SCRIPTS];
    size_t n_scripts;
    struct cookie_client client;          /* Cookie secrets and client address for subsequent queries. */
    const struct failover_list *failover; /* If set, subsequent queries fail over to these clusters. */
};

/* Creates a forwarder whose default route uses the first `n` of the upstreams a, b and c. */
void upstreams_init(struct upstreams *u, size_t n, uint32_t outstanding);
void upstreams_fini(struct upstreams *u);
/* Submits an A query for `name` and returns the result of forward_submit(). */
size_t upstreams_submit(struct upstreams *u, const char *name, uint64_t client);
size_t upstreams_submit_packet(struct upstreams *u, const char *name, uint8_t *packet, size_t len, bool is_tcp,
                               uint64_t client);
/* Sets the response of a source, 'a' to 'z' or UPSTREAM_LOCAL, to a question such as "www.example A". */
void upstreams_script(struct upstreams *u, char source, const char *question, const char *response);
/* Adds a route, and applies the options. `servers` is a string such as "bc". Returns the route. */
struct forward_route *upstreams_route(struct upstreams *u, const char *domain, const char *servers);
void upstreams_configure(struct upstreams *u); /* Applies u->o. */
/* Submits a query in the text of packets.h, over TCP if it has the word tcp, and then advances time by `ms`. Returns
 * true if the response was immediate. */
bool upstreams_resolve(struct upstreams *u, const char *query, uint64_t ms);
/* Asserts that the latest query of upstreams_resolve has been answered with this response. */
#define upstreams_expect_response(u, text) assert_string_equal(upstreams_response_text(u), text)
const char *upstreams_response_text(const struct upstreams *u); /* Returns "none" if there is no response. */
/* Builds a query and returns its length. Adds an OPT record unless `udp_size` is 0. */
size_t upstreams_query(const char *name, uint16_t type, uint16_t udp_size, uint8_t out[512]);
/* Advances virtual time by `ms`, delivering responses and running timers. */
void upstreams_run(struct upstreams *u, uint64_t ms);
/* Asserts that the event log equals `lines`, then clears the log. */
#define upstreams_expect(u, lines) (assert_string_equal(buf_cstr(&(u)->log), lines), buf_reset(&(u)->log))
/* Delivers `packet` to the socket from which the query `to` was sent. */
void upstreams_inject(struct upstreams *u, const struct upstream_query *to, const uint8_t *packet, size_t len);
uint64_t upstreams_count(_Atomic const uint64_t *counter);
#define upstreams_counter(u, name) upstreams_count(&forward_counters((u)->forward)->name)

#endif
