#include "base/slots.h"

#include <stdlib.h>

#include "base/xalloc.h"

uint32_t slots_add(struct slots *s, void *item)
{
    if (s->n_free == 0 && s->n == s->cap) {
        s->cap = 2 * s->cap + 1;
        s->items = xreallocarray(s->items, s->cap, sizeof(*s->items));
        s->free = xreallocarray(s->free, s->cap, sizeof(*s->free));
    }
    uint32_t index = s->n_free > 0 ? s->free[--s->n_free] : s->n++;
    s->items[index] = item;
    return index;
}

void slots_remove(struct slots *s, uint32_t index)
{
    s->items[index] = NULL;
    s->free[s->n_free++] = index;
}

void slots_fini(struct slots *s)
{
    free(s->items);
    free(s->free);
    *s = (struct slots){.items = NULL};
}
