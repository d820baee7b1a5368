/* Round-robin. A rotation advances by one place for each query, in *rounds* of whole cycles. Between rounds it may skip
 * a place, or a program that uses only every second or third response would never begin at some records.
 *
 * Each worker also remembers the position of each recent client of a balanced RRset, in a direct-mapped table. A
 * client that is new, or whose entry was overwritten, starts one large step after the previous new client. Adjacent
 * starts would make clients that fill their connection pools together use nearly the same instances. */
#ifndef NAMESERVER_ANSWER_DB_ROTATION_H
#define NAMESERVER_ANSWER_DB_ROTATION_H

#include <stdbool.h>
#include <stdint.h>

#define ROTATION_CLIENTS 4096 /* A power of two. */
#define ROTATION_COPIES  2    /* musl sends each query to up to three server addresses. */

#define ROTATION_ROUND_MIN 16 /* A round has at least this many queries. */
/* The rounds out of 65,536 that end with a skip. The golden ratio keeps in step with no pattern of queries. */
#define ROTATION_SKIPS 40503

struct rotation_clients {
    struct rotation_client {
        uint32_t tag, position;
    } clients[ROTATION_CLIENTS];
    struct rotation_recent { /* The latest A query and the latest AAAA query. */
        uint64_t transaction, client;
        uint32_t position, copies_left;
    } recent[2];
};

struct rotation_query {
    uint64_t client;      /* Hash of the RRset, the client's address and the server address that it queried. */
    uint64_t transaction; /* Identifies the name, the source port and the message ID; 0 if unknown. */
    uint32_t *counter;    /* The RRset's own position, which places its new clients. */
    uint32_t round, step; /* See struct template_set. */
    uint8_t family;       /* 0 for A, 1 for AAAA. */
};

/* Returns the length of a round for a cycle of `period` places. */
static inline uint64_t rotation_round(uint64_t period)
{
    return (ROTATION_ROUND_MIN + period - 1) / period * period;
}

/* Returns the number of places that a rotation has moved after `count` queries. The first two rounds have no skip
 * between them. */
static inline uint64_t rotation_distance(uint32_t count, uint64_t round)
{
    return count + (count / round * ROTATION_SKIPS >> 16);
}

/* Returns the position of a rotation that begins at `index`. A position has that index in its upper half and the number
 * of queries in the lower, so that the first round is a whole one wherever it begins. */
static inline uint32_t rotation_start(uint16_t index)
{
    return (uint32_t)index << 16;
}

/* Returns the rotation index at a position, and advances the position. */
static inline uint32_t rotation_advance(uint32_t *position, uint32_t round)
{
    uint32_t now = (*position)++;
    return (now >> 16) + (uint32_t)rotation_distance((uint16_t)now, round);
}

/* Returns true if the query is a copy of the latest one that was sent to another server address. */
static inline bool rotation_is_copy(const struct rotation_recent *recent, const struct rotation_query *q)
{
    if (q->transaction != recent->transaction || q->transaction == 0)
        return false;
    return q->client != recent->client && recent->copies_left > 0;
}

/* Returns the rotation index for a client's query. Copies of a query that arrive at several server addresses receive
 * the same index, so it does not matter which response the client uses. */
static inline uint32_t rotation_next(struct rotation_clients *r, const struct rotation_query *q)
{
    struct rotation_client *c = &r->clients[q->client % ROTATION_CLIENTS];
    struct rotation_recent *recent = &r->recent[q->family];
    uint32_t tag = (uint32_t)(q->client >> 32);
    if (rotation_is_copy(recent, q)) {
        recent->copies_left--;
        *c = (struct rotation_client){tag, recent->position};
        return rotation_advance(&c->position, q->round);
    }
    if (c->tag != tag) { /* A new client. */
        uint64_t start = (uint64_t)rotation_advance(q->counter, q->round) * q->step % q->round;
        *c = (struct rotation_client){tag, rotation_start((uint16_t)start)};
    }
    *recent = (struct rotation_recent){q->transaction, q->client, c->position, ROTATION_COPIES};
    return rotation_advance(&c->position, q->round);
}

#endif
