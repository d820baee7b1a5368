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
    size_t bytes; /* Total allocated size of the objects. */
};

/* Adds `object` to the batch, which takes ownership. New readers must no longer be able to reach it. */
void retire(struct retire_batch *b, struct retired *object);
/* Frees all objects in the batch immediately. No reader may hold a pointer to any of them. */
void retire_free_all(struct retire_batch *b);

#endif
