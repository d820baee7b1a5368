/* A lock-free queue of DNS responses from one producer thread to one consumer thread. The producer never waits: if the
 * ring is full, it drops and counts the entry. */
#ifndef NAMESERVER_QUERYLOG_RING_H
#define NAMESERVER_QUERYLOG_RING_H

#include <stdbool.h>

#include "base/counter.h"

struct query_entry {
    uint64_t wall_us;    /* Unix time of the response */
    uint8_t address[16]; /* of the client */
    uint16_t port, len;  /* the client's port; the length of `message` */
    uint8_t address_len; /* 4 or 16 */
    bool is_tcp;
    uint8_t message[]; /* the response in wire format */
};

struct query_ring {
    _Alignas(64) _Atomic uint64_t head, dropped; /* Written by the producer. `head` and `tail` count bytes. */
    uint64_t wall_us;                            /* Private to a worker: its current time, or 0 while logging is off. */
    _Atomic bool is_on;                          /* Set by the consumer to request entries from a worker. */
    _Alignas(64) _Atomic uint64_t tail;
    _Alignas(64) uint8_t data[];
};

/* Returns an empty ring, which the caller releases with free(). Its 2 MiB are not touched until used. */
struct query_ring *query_ring_new(void);
/* Producer: copies the header `e` and e->len bytes of `message`. Returns false if the entry was dropped. */
bool query_ring_push(struct query_ring *r, const struct query_entry *e, const uint8_t *message);
/* Producer: logs a response to the client at `peer`, a sockaddr_in or sockaddr_in6, unless logging is off or `len`
 * is 0. */
void query_ring_log(struct query_ring *r, const void *peer, bool is_tcp, const uint8_t *message, size_t len);
/* Consumer: passes up to `max` of the oldest entries to `callback` and removes them. Returns their number. */
size_t query_ring_drain(struct query_ring *r, size_t max, void (*callback)(void *arg, const struct query_entry *e),
                        void *arg);

#endif
