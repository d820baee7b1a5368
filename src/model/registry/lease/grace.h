/* Computes the extra time that clients get to renew their leases after this server was paused or overloaded. */
#ifndef MODEL_REGISTRY_LEASE_GRACE_H
#define MODEL_REGISTRY_LEASE_GRACE_H

#include "model/registry/backlog.h"
#include "model/registry/host.h"

/* Times on the lease clock. Each is 0 until it has happened. */
struct backlog {
    uint64_t first_ms, latest_ms;         /* The backlogs of the latest overload. */
    uint64_t first_excuse_ms, excused_ms; /* The latest series of those that count. */
    uint64_t proven_ms;                   /* The start of that series, or a later backlog of clients with a token. */
    uint64_t first_move_ms, moved_ms;     /* The latest stream of changes of owner. */
    uint64_t returned_ms;                 /* See backlog_note_return. */
};

/* Notes that the store has handled a client's return, which has been waiting since `since_ms`. */
void backlog_note_write(struct backlog *b, uint64_t since_ms, uint64_t now_ms);
/* Notes that another node has taken the instance of a lease client. While that goes on, clients may be waiting at any
 * node. Other programs may pick a node for each request, so their moves prove nothing. */
void backlog_note_move(struct backlog *b, uint64_t now_ms);
/* Notes that a lease client has registered an existing instance, as it does on a new connection. One that keeps doing
 * so counts once a minute. Accepts NULL. */
void backlog_note_return(struct backlog *b, struct host_client *client, uint64_t now_ms);

/* Returns when `percent` of `grace_ms` will have passed since the last pause or backlog. Backlogs may be frequent, so
 * their grace is at most 15 s. */
uint64_t grace_end_ms(const struct instance *i, uint64_t grace_ms, unsigned percent);

#endif
