/* Memory for the pieces of one message: taken piece by piece, given back as a whole, and bounded, because a message
 * from outside says how many pieces it has.
 *
 *     struct scratch s = {0};
 *     scratch_reset(&s, 1 << 20);              // at most so much until the next reset
 *     struct thing *t = scratch_take(&s, sizeof(*t));
 *     scratch_fini(&s); */
#ifndef BASE_ARENA_H
#define BASE_ARENA_H

#include <stddef.h>

struct scratch_block;

struct scratch {
    struct scratch_block *blocks; /* the newest first; the last one is kept by a reset */
    size_t left;                  /* of the bound */
};

/* Not zeroed; aligned for anything. NULL: no memory, or over the bound. Valid until the next reset. */
void *scratch_take(struct scratch *s, size_t n);
void scratch_reset(struct scratch *s, size_t bound);
void scratch_fini(struct scratch *s);

#endif
