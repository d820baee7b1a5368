/* Remembers the round-robin position of each recent DNS client, separately in each worker thread. With only one counter
 * per name, two clients that query in turn would each receive every second instance. The table is direct-mapped. A
 * client that is new, or whose entry was overwritten, starts one large step after the previous new client. Adjacent
 * starts would make clients that fill their connection pools together use nearly the same instances. */
#ifndef NAMESERVER_ANSWER_DB_ROTATION_H
#define NAMESERVER_ANSWER_DB_ROTATION_H

#include <stdbool.h>
#include <stdint.h>

#define ROTATION_CLIENTS 4096 /* A power of two. */
#define ROTATION_COPIES  2    /* musl sends each query to up to three server addresses. */

struct rotation_clients {
    struct rotation_client {
        uint32_t tag, position;
    } clients[ROTATION_CLIENTS];
    struct rotation_recent { /* The latest A query and the latest AAAA query. */
        uint64_t transaction, client;
        uint32_t index, copies_left;
    } recent[2];
};

struct rotation_query {
    uint64_t client;      /* Hash of the RRset, the client's address and the server address that it queried. */
    uint64_t transaction; /* Identifies the name, the source port and the message ID; 0 if unknown. */
    uint32_t *counter;    /* The position of the RRset's next new client. */
    uint32_t wrap, step;  /* See struct template_set. */
    uint8_t family;       /* 0 for A, 1 for AAAA. */
};

/* Returns the rotation index at a position, and advances the position. */
static inline uint32_t rotation_advance(uint32_t *position, uint32_t wrap)
{
    uint32_t index = *position;
    if (index >= wrap)
        index -= wrap;
    *position = index + 1;
    return index;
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
        *c = (struct rotation_client){tag, recent->index + 1};
        return recent->index;
    }
    if (c->tag != tag) { /* A new client. */
        *c = (struct rotation_client){tag, *q->counter};
        uint64_t next = (uint64_t)*q->counter + q->step;
        if (next >= q->wrap)
            next -= q->wrap;
        *q->counter = (uint32_t)next;
    }
    uint32_t index = rotation_advance(&c->position, q->wrap);
    *recent = (struct rotation_recent){q->transaction, q->client, index, ROTATION_COPIES};
    return index;
}

#endif
