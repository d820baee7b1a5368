/* A batch is an intrusive list. Object sizes come from malloc_usable_size, so objects do not have to store them. */
#include "base/rcu_retire.h"

#include <malloc.h>
#include <stdlib.h>

static struct retired *pop(struct retired **list)
{
    struct retired *first = *list;
    *list = first != NULL ? first->next : NULL;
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
    for (struct retired *at; (at = pop(&from->first)) != NULL;)
        retire(to, at);
    for (struct retired *at; (at = pop(&from->holders)) != NULL;)
        retire_holder(to, at, from->release);
    from->bytes = 0;
}

void retire_free_all(struct retire_batch *b)
{
    for (struct retired *at; (at = pop(&b->holders)) != NULL; free(at))
        b->release(at);
    for (struct retired *at; (at = pop(&b->first)) != NULL;)
        free(at);
    b->bytes = 0;
}
