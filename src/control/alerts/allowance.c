#include "control/alerts/allowance.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"

static uint64_t subject_hash(const struct allowances *all, const char *service, const struct instance *i)
{
    char folded[SERVICE_NAME_MAX + 1];
    if (i != NULL)
        return hash_bytes(&i, sizeof(i), all->hash_key);
    return hash_text(label_fold(service, folded), all->hash_key);
}

void allowances_init(struct allowances *all, uint64_t hash_key)
{
    all->hash_key = hash_key;
    list_init(&all->starts);
    list_init(&all->outages);
}

void allowances_fini(struct allowances *all)
{
    list_splice(&all->starts, &all->outages);
    LIST_WHILE_FIRST (struct allowance, first, &all->starts, link)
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

struct allowance *allowance_of_name(const struct allowances *all, enum allowance_kind kind, const char *service,
                                    const char *tag)
{
    if (all->by_subject.len == 0)
        return NULL;
    MAP_FOR_EACH_HASH (struct allowance, a, &all->by_subject, node, subject_hash(all, service, NULL))
        if (a->kind == kind && label_equal(a->service, service) && strcmp(a->tag, tag) == 0)
            return a;
    return NULL;
}

static struct allowance *add(struct allowances *all, struct allowance fields, const char *service)
{
    size_t service_size = strlen(service) + 1;
    struct allowance *a = xmalloc(sizeof(*a) + service_size + strlen(fields.tag) + 1);
    *a = fields;
    strcpy(a->service, service);
    a->tag = strcpy(a->service + service_size, fields.tag);
    map_insert(&all->by_subject, &a->node, subject_hash(all, service, a->instance));
    list_push(a->kind == ALLOWANCE_OUTAGE ? &all->outages : &all->starts, &a->link);
    return a;
}

struct allowance *allowance_begin_instance(struct allowances *all, const struct instance *i, uint64_t wall_us)
{
    struct allowance *a = allowance_of_instance(all, i);
    const struct allowance fields = {.kind = ALLOWANCE_INSTANCE, .instance = i, .began_us = wall_us, .tag = ""};
    return a != NULL ? a : add(all, fields, i->service->name);
}

struct allowance *allowance_begin_name(struct allowances *all, enum allowance_kind kind, const char *service,
                                       const char *tag, uint64_t wall_us)
{
    struct allowance *a = allowance_of_name(all, kind, service, tag);
    return a != NULL ? a : add(all, (struct allowance){.kind = kind, .began_us = wall_us, .tag = tag}, service);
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
