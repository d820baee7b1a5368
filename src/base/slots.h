/* A set of pointers, each of which keeps its index until it is removed. An index therefore serves as a cursor that
 * survives all changes. The index that was freed last is used first. A zeroed struct is empty. */
#ifndef BASE_SLOTS_H
#define BASE_SLOTS_H

#include <stddef.h>
#include <stdint.h>

struct slots {
    void **items;   /* NULL in a free slot */
    uint32_t *free; /* a stack of the free slots' indexes */
    uint32_t n, n_free, cap;
};

uint32_t slots_add(struct slots *s, void *item); /* Returns its index. */
void slots_remove(struct slots *s, uint32_t index);
void slots_fini(struct slots *s);

#endif
