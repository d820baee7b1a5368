/* A fair queue that divides a limited number of slots for work, such as health checks, among access tokens and then
 * among each token's services.
 *
 * Tokens take turns, as do the services of a token; the items of one service are FIFO. Running work cannot be
 * preempted, so each share may take only a part of what the others have left (docs/design/access.md).
 *
 * The same shares serve three simpler cases: a queue without slots (fair_pop), a table that discards items of its
 * largest user when it is full (fair_occupy), and a rate that is divided among tokens (fair_level). */
#ifndef BASE_FAIR_H
#define BASE_FAIR_H

#include "base/list.h"
#include "base/map.h"

/* Returns how many of `limit` places one token may have: half of what the others leave, rounded up. */
static inline int64_t fair_half(int64_t limit, int64_t n_others)
{
    int64_t left = limit - n_others;
    return left - left / 2;
}

struct fair_share {
    struct map_node node;
    struct fair_share *parent; /* a service's token, or a token's root */
    struct list turn;          /* in parent->waiting while `waiting` is not empty */
    struct list waiting;       /* of child shares, or of a service's items */
    struct list children, sibling;
    uint32_t refs, n_children;
    uint32_t running; /* slots taken by fair_start and fair_occupy */
    bool is_admin;
};

struct fair_queue {
    struct map shares;
    struct fair_share root;
    uint64_t seed;
    uint32_t limit; /* number of slots; the owner may change it at any time */
};

void fair_init(struct fair_queue *q, uint32_t limit, uint64_t seed);
void fair_fini(struct fair_queue *q); /* Frees all shares. */
/* Returns a reference to a service's share. `token` is NULL for administrators. */
struct fair_share *fair_get(struct fair_queue *q, const char *token, const char *service);
/* Releases a reference. The last one frees the share, and releases its reference to its parent. Accepts NULL. */
void fair_put(struct fair_queue *q, struct fair_share *s);
/* Queues an item. The caller keeps a reference to the share while the item waits. */
void fair_push(struct fair_share *s, struct list *item);
/* Unlinks an item from the queue of `s`. The item may also be in another list or in none. */
void fair_remove(struct fair_share *s, struct list *item);
/* Returns the next item that may start, or NULL. The cost grows with the number of full shares. */
struct list *fair_peek(const struct fair_queue *q);
/* Dequeues an item of the service `s`, and takes a slot and a reference to `s` until fair_finish. The service and its
 * token move to the back of their queues. */
void fair_start(struct fair_share *s, struct list *item);
/* Releases the slot and the reference that fair_start has taken, which may free `s`. */
void fair_finish(struct fair_queue *q, struct fair_share *s);
/* Returns whether a service, or its token, has all the slots that it may take now. */
bool fair_is_full(const struct fair_queue *q, const struct fair_share *s);

/* Like fair_push, but the item goes before the other items of its service. */
void fair_push_first(struct fair_share *s, struct list *item);
static inline bool fair_is_empty(const struct fair_queue *q)
{
    return list_is_empty(&q->root.waiting);
}
size_t fair_count(const struct fair_queue *q); /* Counts the queued items one by one. */
/* Dequeues the item whose turn it is, without regard to slots. Returns NULL if the queue is empty. */
struct list *fair_pop(struct fair_queue *q);

/* Appends an item that takes `n_slots` slots for as long as it is in the queue. Enforces no limit. */
void fair_occupy(struct fair_share *s, struct list *item, uint32_t n_slots);
/* Undoes fair_occupy. */
void fair_release(struct fair_share *s, struct list *item, uint32_t n_slots);
/* Returns the service that should give up an item: of the token with the most slots, one that has at least the
 * average. At least one slot must be occupied. The cost grows with the number of tokens, but not of services. */
struct fair_share *fair_largest(struct fair_queue *q);

struct fair_demand {
    struct list link;
    uint64_t amount;
};
/* Divides `total` among a list of demands by max-min fairness, and returns the most that each may get. Smaller demands
 * are met in full. Returns `total` if it suffices for all. */
uint64_t fair_level(const struct list *demands, uint64_t total);

#endif
