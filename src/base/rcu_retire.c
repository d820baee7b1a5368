/* Collects objects that reader threads may still be using into batches, which are freed after an RCU grace period. A
 * batch is an intrusive list. Object sizes come from malloc_usable_size, so objects do not have to store them. */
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

void retire_composite(struct retire_batch *b, struct retired *composite, void (*release)(struct retired *composite))
{
    push(&b->composites, composite);
    b->release = release;
    b->bytes += malloc_usable_size(composite);
}

void retire_move(struct retire_batch *to, struct retire_batch *from)
{
    while (from->first != NULL)
        retire(to, pop(&from->first));
    while (from->composites != NULL)
        retire_composite(to, pop(&from->composites), from->release);
    from->bytes = 0;
}

void retire_free_all(struct retire_batch *b)
{
    while (b->composites != NULL) {
        struct retired *composite = pop(&b->composites);
        b->release(composite);
        free(composite);
    }
    while (b->first != NULL)
        free(pop(&b->first));
    b->bytes = 0;
}
