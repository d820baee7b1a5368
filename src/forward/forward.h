/* Questions outside our domains: to whom they go, when they are asked again, and whose answer is believed. One for each
 * worker; a pure step: time is an argument, and sockets are the driver's (forward/io/transport.h), which is told by
 * hooks what to do.
 *
 *     forward_ask ──► answered at once: what the cache has, and names that never leave this host
 *                 └─► a flight: one question on its way, and everybody who waits for the same one
 *                        └─► tries: an id of its own each, on a path to one server
 *
 * A path is a socket. Each server has several, with ports that nobody can guess; they are replaced after a while. An
 * answer counts if it comes on the path, with the id and the question of a try that is open. */
#ifndef FORWARD_FORWARD_H
#define FORWARD_FORWARD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/metrics.h"
#include "dns/cookie.h"
#include "dns/upstream.h"

#define FORWARD_TRIES_MAX 8
#define FORWARD_PATHS_MAX 512

struct forward_options {
    struct forward_table table;
    uint32_t timeout_ms; /* of a question, however often it is asked */
    uint32_t tries;      /* at most FORWARD_TRIES_MAX */
    bool has_random_case;
    size_t cache_bytes; /* for answers that are kept; 0: none are */
    uint64_t stale_ms;  /* how long after their time they are given if no upstream answers */
    /* of this process, for all who see its questions; 0: it does not look for servers that ask it in turn */
    uint64_t mark;
};

struct forward_hooks {
    void *arg;
    /* A new socket that is connected to the server, from a port that nobody can guess. False: there is none. */
    bool (*open)(void *arg, uint32_t path, const struct forward_server *to, bool is_tcp);
    void (*close)(void *arg, uint32_t path);
    /* If the server cannot be reached, forward_lost says so later. */
    void (*send)(void *arg, uint32_t path, const uint8_t *query, size_t len);
    /* The answer for somebody who waits; never called by forward_ask. The packet may be written to. */
    void (*reply)(void *arg, uint32_t waiter, uint8_t *packet, size_t len);
    /* Answers a query without RD, of `len` bytes in room for `cap`, from what this server has itself. 0: it cannot.
     * Used where forward_question.elsewhere is. */
    size_t (*answer)(void *arg, uint8_t *packet, size_t len, size_t cap, bool is_tcp);
    /* Bits that nobody can guess: ids and choices of paths depend on them. */
    uint64_t (*draw)(void *arg);
};

/* The table in metrics.c documents the members. */
struct forward_counters {
    _Atomic uint64_t questions, kept, cached, stale, merged, refused, crowded, remembered, answered, prefetched, failed;
    _Atomic uint64_t sent, unanswered, unreachable, strays, suspected, failovers, rescued;
};

/* What is known of a server from the traffic with it. */
struct forward_health {
    uint32_t rtt_us; /* smoothed; 0: it has never answered */
    uint32_t silent; /* queries without an answer since its last one */
    uint32_t errors; /* answers in a row that were errors; `rcode`: the last one */
    uint32_t rcode;
    bool is_loop; /* it asks us for what we ask it, and is asked for nothing */
};

struct forward;

/* At most `outstanding` questions are on their way, and nobody has more of them than are free. The hooks are copied.
 * ERR_NOMEM. */
int forward_new(const struct forward_hooks *hooks, uint32_t outstanding, uint64_t now_ms,
                struct forward **out) MUST_CHECK;
void forward_free(struct forward *f); /* NULL is allowed; no hook is called */
/* Other options: what is on its way is asked anew, and the cache forgets, if anything changed. There are no routes
 * before the first call. */
void forward_configure(struct forward *f, const struct forward_options *o, uint64_t now_ms);

struct forward_question {
    uint8_t *packet; /* a sound query, as answer_batch gives it back; replaced by an answer that is there at once */
    size_t len, cap; /* cap: at least DNS_UDP_MAX */
    uint64_t client; /* a keyed hash of its address */
    bool is_tcp;
    struct cookie_client address; /* its cookie goes into the answer, if it sent one */
    bool has_no_ra;               /* the answer is to say so: other questions of this client are not forwarded */
    /* A struct elsewhere of any alignment: clusters to ask one after the other. If none has somebody, the answer is
     * what this server has itself. NULL: the name is asked for as it is. */
    const void *elsewhere;
};

/* Returns the length of an answer that is there at once; 0: it will be given to `*waiter`, a number below
 * `outstanding`. */
size_t forward_ask(struct forward *f, const struct forward_question *ask, uint64_t now_ms, uint32_t *waiter);
/* Nobody waits any more. */
void forward_forget(struct forward *f, uint32_t waiter);
/* What came on a path; any bytes at all, in a buffer that may be written to. */
void forward_receive(struct forward *f, uint32_t path, uint8_t *packet, size_t len, uint64_t now_ms);
/* The path failed: its server cannot be reached, or has closed it. */
void forward_lost(struct forward *f, uint32_t path, uint64_t now_ms);
/* Does what is due; and when that is the next time: UINT64_MAX: never. */
void forward_turn(struct forward *f, uint64_t now_ms);
uint64_t forward_next_ms(const struct forward *f);
bool forward_is_idle(const struct forward *f); /* nobody waits */

/* Any thread. */
const struct forward_counters *forward_counters(const struct forward *f);
struct forward_health forward_health(const struct forward *f, size_t server);

/* The state of forwarding, combined over all workers. */
struct forward_values {
    struct forward_counters sum;
    const char *files; /* comma-separated */
    struct upstream_values {
        const char *address, *state;
        struct forward_health health;
    } upstreams[FORWARD_SERVERS_MAX];
    size_t n_upstreams;
    bool is_failing;
};
extern const struct metric_table forward_metrics; /* describes a struct forward_values */

#endif
