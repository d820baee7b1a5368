/* All allowances are equally long, so a list keeps them in the order in which they end. */
#include "control/notify/allowance.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

static uint64_t subject_hash(const struct allowances *all, const char *service, const struct instance *i)
{
    char folded[SERVICE_NAME_MAX + 1];
    if (i != NULL)
        return hash_bytes(&i, sizeof(i), all->hash_key);
    return hash_text(label_fold(service, folded), all->hash_key);
}

int allowances_init(struct allowances *all, uint64_t hash_key)
{
    all->hash_key = hash_key;
    list_init(&all->oldest_first);
    return map_init(&all->by_subject);
}

void allowances_fini(struct allowances *all)
{
    LIST_WHILE_FIRST (struct allowance, first, &all->oldest_first, link)
        allowance_end(all, first);
    map_fini(&all->by_subject);
}

struct allowance *allowance_of_instance(const struct allowances *all, const struct instance *i)
{
    if (all->by_subject.len == 0)
        return NULL;
    MAP_FOR_EACH_HASH (struct allowance, a, &all->by_subject, node, subject_hash(all, NULL, i))
        if (a->instance == i)
            return a;
    return NULL;
}

struct allowance *allowance_of_service(const struct allowances *all, const char *service, enum allowance_kind kind)
{
    if (all->by_subject.len == 0)
        return NULL;
    MAP_FOR_EACH_HASH (struct allowance, a, &all->by_subject, node, subject_hash(all, service, NULL))
        if (a->kind == kind && label_equal(a->service, service))
            return a;
    return NULL;
}

struct allowance *allowance_begin(struct allowances *all, enum allowance_kind kind, const char *service,
                                  const struct instance *i, uint64_t wall_us)
{
    struct allowance *a = i != NULL ? allowance_of_instance(all, i) : allowance_of_service(all, service, kind);
    if (a != NULL)
        return a;
    a = malloc(sizeof(*a) + strlen(service) + 1);
    if (a == NULL)
        return NULL;
    *a = (struct allowance){.kind = kind, .instance = i, .began_us = wall_us};
    strcpy(a->service, service);
    map_insert(&all->by_subject, &a->node, subject_hash(all, service, i));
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
