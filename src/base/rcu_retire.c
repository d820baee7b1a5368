/* A batch is an intrusive list. Object sizes come from malloc_usable_size, so objects do not have to store them. */
#include "base/rcu_retire.h"

#include <malloc.h>
#include <stdlib.h>

/* The list must not be empty. */
static struct retired *pop(struct retired **list)
{
    struct retired *first = *list;
    *list = first->next;
    return first;
}

static void push(struct retired **list, struct retired *object)
{
    object->next = *list;
    *list = object;
}

void retire(struct retire_batch *b, struct retired *object)
{
    push(&b->first, object);
    b->bytes += malloc_usable_size(object);
}

void retire_holder(struct retire_batch *b, struct retired *holder, void (*release)(struct retired *holder))
{
    push(&b->holders, holder);
    b->release = release;
    b->bytes += malloc_usable_size(holder);
}

void retire_move(struct retire_batch *to, struct retire_batch *from)
{
    while (from->first != NULL)
        retire(to, pop(&from->first));
    while (from->holders != NULL)
        retire_holder(to, pop(&from->holders), from->release);
    from->bytes = 0;
}

void retire_free_all(struct retire_batch *b)
{
    while (b->holders != NULL) {
        struct retired *holder = pop(&b->holders);
        b->release(holder);
        free(holder);
    }
    while (b->first != NULL)
        free(pop(&b->first));
    b->bytes = 0;
}
