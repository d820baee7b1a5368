/* Shared by forward.c (questions and who waits for them), retry.c (asking, and whose answer it is),
 * upstream.c (which server, on which path), loop.c (servers that ask us in turn) and failover.c
 * (names of ours that others may have).
 *
 *     waiter ─┐
 *     waiter ─┴─► flight ──► try {id} ──► path ──► server
 *                       └──► try {id} ──► path ──► another server
 *
 * A flight ends with the first good answer, or with its time. Its tries are all open until then: a late answer
 * counts. */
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
#include "forward/wire.h"

#define FORWARD_PREFETCHES 64   /* flights for which nobody waits, at most */
#define FORWARD_SHARES     4096 /* clients are counted by a hash of so many values; two that share one share a share */
#define FORWARD_PATHS      8    /* current ones of a server */
#define FORWARD_ANSWERED   32
#define FORWARD_OPEN       (FORWARD_TRIES_MAX + 2) /* tries of a flight that are open at a time */

struct forward_waiter {
    struct list link; /* in its flight; or free */
    struct forward_flight *flight;
    uint16_t id, limit;
    uint16_t share;
    struct forward_spelling spelling;
    bool has_cookie;
    bool is_failover; /* its failovers[] says what it asked for */
    uint16_t flags;   /* RD as it sent it, and RA */
    uint8_t cookie[COOKIE_OPTION_LEN];
};

/* Of a waiter: it goes from flight to flight, one for each cluster. */
struct forward_failover {
    struct elsewhere where;
    uint8_t n_asked;            /* of its clusters; the last one is at hand */
    uint8_t unheard;            /* bit i: the cluster has not answered */
    bool is_known;              /* one of them has the name, if not somebody to serve */
    bool is_void;               /* the clusters are others now */
    struct forward_query query; /* as it came */
};

struct forward_try {
    struct map_node node; /* in f->tries, by path and id */
    struct list link;     /* of its path */
    struct forward_flight *flight;
    uint64_t sent_ms;
    uint16_t path, id;
    uint8_t server;
    bool is_open;   /* else it is in neither */
    bool is_silent; /* its server has had its time */
};

struct forward_flight {
    struct map_node node; /* in f->flights, by question */
    struct forward_flight *next_free;
    struct wheel_entry timer; /* to ask again, or to give up */
    struct list waiters;
    struct forward_query query;
    uint64_t seed; /* of the cases of its letters; 0: all are lower */
    uint64_t end_ms;
    const struct forward_route *route; /* NULL: there is none any more */
    uint16_t share;                    /* of who asked first; FORWARD_SHARES: nobody */
    uint32_t servers, untried;         /* who may be asked; and was not in this round */
    uint8_t n_tries, round;
    bool is_over;     /* free, or about to be */
    bool is_joined;   /* somebody has asked for the same while it was on its way */
    bool is_prefetch; /* it goes on when nobody waits */
    bool is_stale;    /* it ends with an old answer */
    bool is_careful;  /* somebody forges answers: asked over TCP, whoever it is for */
    struct forward_try tries[FORWARD_OPEN];
};

struct forward_path {
    struct list tries;
    uint64_t opened_ms;
    uint32_t sent;
    uint32_t owed;   /* answers that may still come, and that nobody waits for any more */
    uint32_t strays; /* packets beyond them that answer nothing */
    uint32_t n_answered;
    uint16_t answered[FORWARD_ANSWERED]; /* the latest ids, for answers that come twice */
    uint16_t share;                      /* of the flight, if it is TCP */
    uint8_t server;
    bool is_open, is_tcp;
    bool is_current; /* may be used for more */
};

struct forward_peer { /* a server */
    _Atomic uint32_t rtt_us, silent;
    _Atomic uint32_t errors, rcode; /* answers in a row that were no help, and what the last of them said */
    uint32_t deviation_us;
    uint32_t silent_tcp; /* as `silent`, over TCP, for questions that must go so: many firewalls let nobody use it */
    uint64_t asked_ms, known_ms;   /* known_ms: when it was last found to answer, or not to */
    uint64_t sent_ms;              /* the last query over UDP */
    uint64_t lost_ms;              /* when it last could not be reached */
    uint64_t tested_ms;            /* whether it asks us in turn */
    uint16_t paths[FORWARD_PATHS]; /* FORWARD_NO_PATH: none yet */
};

#define FORWARD_NO_PATH  UINT16_MAX
#define FORWARD_TCP_FROM (FORWARD_PATHS_MAX / 2) /* each question takes one: those below are left for UDP */

struct forward {
    struct forward_hooks hooks;
    struct forward_options o;
    struct forward_counters counters;
    struct wheel wheel;
    struct map flights, tries;
    uint64_t key;
    uint32_t n_waiters, n_busy, n_used; /* there are; those that wait; those that ever did */
    struct list free_waiters;
    bool has_clusters;               /* among the routes */
    _Atomic uint32_t loops;          /* bit i: servers[i] asks us what we ask it */
    _Atomic uint32_t helpful;        /* bit i: servers[i] has ever given an answer that is of help */
    struct forward_route test_route; /* of questions that find that out */
    struct forward_waiter *waiters;
    struct forward_failover *failovers;  /* of each waiter */
    struct forward_flight *all_flights;  /* as many as waiters, and FORWARD_PREFETCHES */
    struct forward_flight *free_flights; /* by next_free */
    uint32_t n_used_flights, n_prefetches;
    struct forward_cache *cache;
    uint8_t scratch[DNS_TCP_MAX]; /* the answer at hand, if it comes from the cache or from a server with other names */
    uint8_t copy[DNS_TCP_MAX];    /* of an answer, for one of them */
    uint16_t shares[FORWARD_SHARES];
    uint16_t tcp_shares[FORWARD_SHARES + 1]; /* paths over TCP that they have */
    struct forward_peer peers[FORWARD_SERVERS_MAX];
    struct forward_path paths[FORWARD_PATHS_MAX];
};

/* ── upstream.c ── */

/* Of `servers`, which is not 0, the one that will probably answer first. */
uint8_t forward_server_best(const struct forward *f, uint32_t servers, bool is_tcp);
/* One that nobody has asked for a while: it gets a question beside the best one, so that it is known how it does; -1:
 * none. */
int forward_server_due(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* How long to wait for it before somebody else is asked. */
uint32_t forward_server_patience_ms(const struct forward *f, uint8_t server);
/* False: it could not be reached a moment ago, again and again. */
bool forward_server_is_there(const struct forward *f, uint8_t server, uint64_t now_ms);
/* None of them says anything: nobody should wait for them. */
bool forward_servers_are_silent(const struct forward *f, uint32_t servers, bool is_tcp);
/* For how long none of them has been asked. */
uint64_t forward_servers_rest_ms(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* `error`: 0: the answer was of help. */
void forward_server_answered(struct forward *f, const struct forward_try *t, uint16_t error, uint64_t now_ms);
/* A query of `sent_ms` is not answered. It counts if the server has said nothing at all since then: else it is the name
 * that nobody answers for. */
void forward_server_silent(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms);
/* It is asked now: if it has said nothing since the last time, though others were faster and nobody waited, it was
 * silent. */
void forward_server_asked(struct forward *f, uint8_t server, uint64_t now_ms);
/* An answer that nobody waits for any more. */
void forward_server_heard(struct forward *f, uint8_t server, uint64_t now_ms);
/* Another one was faster. */
void forward_server_beaten(struct forward *f, const struct forward_try *t, uint64_t now_ms);
/* A path to it, FORWARD_NO_PATH: there is none. */
uint16_t forward_path_take(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms);
/* Nothing more is sent on it. */
void forward_path_leave(struct forward *f, uint32_t path);
/* The same, and it closes, at once or when nobody waits for it any more. */
void forward_path_retire(struct forward *f, uint32_t path);

/* ── retry.c ── */

/* Asks the next server, and sets the time of what comes then. */
void forward_try_next(struct forward *f, struct forward_flight *fl, uint64_t now_ms);
void forward_try_close_all(struct forward *f, struct forward_flight *fl);
/* The time of a flight has come: others are asked, or it fails. */
void forward_try_due(struct forward *f, struct forward_flight *fl, uint64_t now_ms);

/* ── forward.c ── */

/* Everybody who waits gets the packet, or asks the next cluster; the flight is over. */
void forward_land(struct forward *f, struct forward_flight *fl, uint8_t *packet, size_t len, uint64_t now_ms);
/* Everybody who waits gets what is left from before, or else SERVFAIL. */
void forward_fail(struct forward *f, struct forward_flight *fl, int ede, uint64_t now_ms);
/* The one that is on its way, or a new one. */
struct forward_flight *forward_flight_get(struct forward *f, const struct forward_query *query,
                                          const struct forward_route *route, uint16_t share, uint64_t now_ms);
/* One that nobody waits for, unless there is one, or too many are. */
void forward_prefetch(struct forward *f, const struct forward_query *query, const struct forward_route *route,
                      uint64_t now_ms);

/* ── loop.c ── */

static inline uint32_t forward_loops(const struct forward *f)
{
    return atomic_load_explicit(&f->loops, memory_order_relaxed);
}
static inline uint32_t forward_helpful(const struct forward *f)
{
    return atomic_load_explicit(&f->helpful, memory_order_relaxed);
}
/* Whom to ask on a route, which may be NULL: those that do not ask us in turn. */
uint32_t forward_servers_of(const struct forward *f, const struct forward_query *q, const struct forward_route *r);
/* A good answer came from there. */
void forward_loop_helped(struct forward *f, const struct forward_query *q, uint8_t server);
/* Finds out whether these ask us in turn; each of them now and then only. */
void forward_loop_look(struct forward *f, uint32_t servers, uint64_t now_ms);
/* What came of it: the answer of that one server, or SERVFAIL. */
void forward_loop_take(struct forward *f, uint32_t server, const uint8_t *packet, size_t len);
/* Is it such a question of this process? Then this is the answer; returns its length. */
bool forward_loop_is_test(const struct forward *f, const struct question *q);
size_t forward_loop_answer(const struct forward *f, const struct forward_query *query, uint16_t id, uint8_t *out);

/* ── failover.c ── */

/* Asks the next cluster that may have somebody. 0: the waiter is in a flight; else there is its answer, of this length,
 * in f->copy. */
size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms);
/* The answer of the cluster that was asked last, as one to the question that came; into f->copy. 0: it has nobody.
 * Somebody without an address of the type that is asked for is somebody: the same cluster answers for all types. */
size_t forward_failover_take(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len);

#endif
