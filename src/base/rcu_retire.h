/* Collects unpublished objects that readers may still be using, to be freed together after an RCU grace period
 * (base/rcu.h). Each object is a single allocation that starts with a `struct retired`, so retiring never allocates and
 * cannot fail. Control thread only. */
#ifndef BASE_RCU_RETIRE_H
#define BASE_RCU_RETIRE_H

#include <stddef.h>

struct retired {
    struct retired *next; /* Links the batch. The owner may use it before retirement; readers never do. */
};

struct retire_batch {
    struct retired *first;
    struct retired *composites;                 /* Objects that hold other resources. */
    void (*release)(struct retired *composite); /* Releases those resources just before the composite is freed. */
    size_t bytes;                               /* Total allocated size of the objects; 0 if the batch is empty. */
};

/* Adds `object` to the batch, which takes ownership. New readers must no longer be able to reach it. */
void retire(struct retire_batch *b, struct retired *object);
/* Adds an unpublished object that holds other resources to the batch, which takes ownership and calls `release` just
 * before freeing it. All composites in a batch must have the same `release`. */
void retire_composite(struct retire_batch *b, struct retired *composite, void (*release)(struct retired *composite));
/* Moves all objects of `from` to `to`. */
void retire_move(struct retire_batch *to, struct retire_batch *from);
/* Frees all objects in the batch immediately. No reader may hold a pointer to any of them. */
void retire_free_all(struct retire_batch *b);

#endif
