#include "nameserver/querylog/callers.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/xalloc.h"

struct name_group {
    struct list names; /* least recently asked for first */
    size_t n, max;
    uint64_t forgotten_us; /* the latest query for a name that the group has dropped */
};

struct called_name {
    struct map_node node;
    struct list link;
    struct name_group *group;
    uint64_t asked_us, since_us;
    struct caller *callers;
    size_t n, cap;
    char service[];
};

struct callers {
    struct map by_service;
    struct name_group services, unknown;
    size_t n_pooled; /* the capacity of all names beyond CALLERS_RESERVED */
    uint64_t seed, gap_us, unregistered_gap_us;
};

struct callers *callers_new(uint64_t seed)
{
    struct callers *all = xmalloc(sizeof(*all));
    *all = (struct callers){.seed = seed, .services.max = CALLERS_SERVICES_MAX, .unknown.max = CALLERS_UNKNOWN_MAX};
    list_init(&all->services.names);
    list_init(&all->unknown.names);
    return all;
}

void callers_free(struct callers *all)
{
    if (all == NULL)
        return;
    MAP_FOR_EACH (struct called_name, name, &all->by_service, node)
        free(name->callers);
    map_free_entries(&all->by_service, offsetof(struct called_name, node));
    free(all);
}

/* ── names ── */

static size_t pooled_part(size_t cap)
{
    return cap > CALLERS_RESERVED ? cap - CALLERS_RESERVED : 0;
}

static struct called_name *find_name(const struct callers *all, const char *service)
{
    MAP_FOR_EACH_HASH (struct called_name, name, &all->by_service, node, hash_text(service, all->seed))
        if (strcmp(name->service, service) == 0)
            return name;
    return NULL;
}

/* Returns the latest time at which a client may have asked for a name that has no record. An unregistered one may have
 * been a service. What a service was asked before it was registered does not matter. */
static uint64_t forgotten_us(const struct callers *all, bool is_registered)
{
    if (is_registered)
        return all->services.forgotten_us;
    return MAX(all->services.forgotten_us, all->unknown.forgotten_us);
}

static void leave_group(struct called_name *name)
{
    list_remove(&name->link);
    name->group->n--;
}

static void forget_oldest_name(struct callers *all, struct name_group *group)
{
    struct called_name *name = CONTAINER_OF(group->names.next, struct called_name, link);
    group->forgotten_us = MAX(group->forgotten_us, name->asked_us);
    all->n_pooled -= pooled_part(name->cap);
    leave_group(name);
    map_remove(&all->by_service, &name->node);
    free(name->callers);
    free(name);
}

static void join_group(struct callers *all, struct name_group *group, struct called_name *name)
{
    if (group->n == group->max)
        forget_oldest_name(all, group);
    name->group = group;
    list_push(&group->names, &name->link);
    group->n++;
}

static struct called_name *add_name(struct callers *all, const char *service, bool is_registered)
{
    size_t size = strlen(service) + 1;
    struct called_name *name = xcalloc(1, sizeof(*name) + size);
    memcpy(name->service, service, size);
    name->since_us = forgotten_us(all, is_registered);
    map_insert(&all->by_service, &name->node, hash_text(service, all->seed));
    join_group(all, is_registered ? &all->services : &all->unknown, name);
    return name;
}

/* ── the callers of one name ── */

/* Doubles the name's capacity, unless a limit forbids that. */
static void try_to_grow(struct callers *all, struct called_name *name)
{
    size_t max = name->group == &all->services ? CALLERS_PER_SERVICE : CALLERS_RESERVED;
    size_t cap = MAX(2 * name->cap, 1);
    size_t n_pooled = all->n_pooled - pooled_part(name->cap) + pooled_part(cap);
    if (cap > max || n_pooled > CALLERS_POOL)
        return;
    name->callers = xreallocarray(name->callers, cap, sizeof(*name->callers));
    name->cap = cap;
    all->n_pooled = n_pooled;
}

static struct caller *find_caller(const struct called_name *name, const struct in6_addr *address)
{
    for (size_t i = 0; i < name->n; i++)
        if (memcmp(&name->callers[i].address, address, sizeof(*address)) == 0)
            return &name->callers[i];
    return NULL;
}

/* Returns the place for a further caller. If the name is full, that is the place of its oldest one. */
static struct caller *make_room(struct callers *all, struct called_name *name)
{
    if (name->n == name->cap)
        try_to_grow(all, name);
    if (name->n < name->cap)
        return &name->callers[name->n++];

    struct caller *oldest = &name->callers[0];
    for (size_t i = 1; i < name->n; i++)
        if (name->callers[i].wall_us < oldest->wall_us)
            oldest = &name->callers[i];
    name->since_us = MAX(name->since_us, oldest->wall_us);
    return oldest;
}

void callers_add(struct callers *all, const char *service, bool is_registered, const struct caller *caller)
{
    struct called_name *name = find_name(all, service);
    if (name == NULL) {
        name = add_name(all, service, is_registered);
    } else if (is_registered && name->group == &all->unknown) {
        leave_group(name);
        join_group(all, &all->services, name);
    } else {
        list_move(&name->group->names, &name->link);
    }
    name->asked_us = MAX(name->asked_us, caller->wall_us);

    struct caller *known = find_caller(name, &caller->address);
    if (known != NULL)
        known->wall_us = MAX(known->wall_us, caller->wall_us); /* The workers' queries arrive in any order. */
    else
        *make_room(all, name) = *caller;
}

void callers_note_gap(struct callers *all, uint64_t wall_us)
{
    all->gap_us = MAX(all->gap_us, wall_us);
}

void callers_note_unregistered_gap(struct callers *all, uint64_t wall_us)
{
    all->unregistered_gap_us = MAX(all->unregistered_gap_us, wall_us);
}

static int compare_newest_first(const void *left, const void *right)
{
    const struct caller *a = left;
    const struct caller *b = right;
    if (a->wall_us != b->wall_us)
        return a->wall_us > b->wall_us ? -1 : 1;
    return memcmp(&a->address, &b->address, sizeof(a->address));
}

struct caller_list callers_of(struct callers *all, const char *service, bool is_registered)
{
    uint64_t gap_us = all->gap_us;
    if (!is_registered)
        gap_us = MAX(gap_us, all->unregistered_gap_us);

    struct called_name *name = find_name(all, service);
    if (name == NULL)
        return (struct caller_list){.since_us = MAX(gap_us, forgotten_us(all, is_registered))};
    qsort(name->callers, name->n, sizeof(*name->callers), compare_newest_first);
    return (struct caller_list){.items = name->callers, .n = name->n, .since_us = MAX(gap_us, name->since_us)};
}
