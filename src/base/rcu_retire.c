/* A batch is an intrusive list. Object sizes come from malloc_usable_size, so objects do not have to store them. */
#include "base/rcu_retire.h"

#include <malloc.h>
#include <stdlib.h>

void retire(struct retire_batch *b, struct retired *object)
{
    object->next = b->first;
    b->first = object;
    b->bytes += malloc_usable_size(object);
}

void retire_free_all(struct retire_batch *b)
{
    for (struct retired *at = b->first, *next; at != NULL; at = next) {
        next = at->next;
        free(at);
    }
    *b = (struct retire_batch){0};
}
