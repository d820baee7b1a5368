/* All allowances are equally long, so a list keeps them in the order in which they end. */
#include "control/notify/allowance.h"

#include <stdlib.h>

#include "base/hash.h"

static uint64_t subject_hash(const struct service *s, const struct instance *i)
{
    const void *const subject[] = {s, i};
    return hash_bytes(subject, sizeof(subject), 0);
}

int allowances_init(struct allowances *all)
{
    list_init(&all->oldest_first);
    return map_init(&all->by_subject);
}

void allowances_fini(struct allowances *all)
{
    LIST_WHILE_FIRST (struct allowance, first, &all->oldest_first, link)
        allowance_end(all, first);
    map_fini(&all->by_subject);
}

struct allowance *allowance_find(const struct allowances *all, const struct service *s, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct allowance, a, &all->by_subject, node, subject_hash(s, i))
        if (a->service == s && a->instance == i)
            return a;
    return NULL;
}

struct allowance *allowance_begin(struct allowances *all, const struct service *s, const struct instance *i,
                                  uint64_t wall_us)
{
    struct allowance *a = allowance_find(all, s, i);
    if (a != NULL)
        return a;
    a = malloc(sizeof(*a));
    if (a == NULL)
        return NULL;
    *a = (struct allowance){.service = s, .instance = i, .began_us = wall_us};
    map_insert(&all->by_subject, &a->node, subject_hash(s, i));
    list_push(&all->oldest_first, &a->link);
    return a;
}

void allowance_end(struct allowances *all, struct allowance *a)
{
    if (a == NULL)
        return;
    map_remove(&all->by_subject, &a->node);
    list_remove(&a->link);
    free(a->reason);
    free(a);
}
