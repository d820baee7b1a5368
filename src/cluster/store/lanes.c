/* Queues the writes to etcd, with one lane for each access token. Each host may have its own token, so thousands of
 * lanes can have writes after a power-on. */
#include "cluster/store/lanes.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "base/xalloc.h"

void lanes_init(struct lanes *l)
{
    l->by_name = (struct map){0};
    list_init(&l->turns);
    list_init(&l->visited);
}

void lanes_fini(struct lanes *l)
{
    lanes_rewind(l);
    must(list_is_empty(&l->turns));
    map_fini(&l->by_name);
}

struct list *lanes_get(struct lanes *l, const char *name, size_t len)
{
    list_splice(&l->turns, &l->visited);
    uint64_t hash = hash_bytes(name, len, 0); /* Only administrators choose the names. */
    MAP_FOR_EACH_HASH (struct lane, lane, &l->by_name, node, hash)
        if (strncmp(lane->name, name, len) == 0 && lane->name[len] == '\0')
            return &lane->items;
    struct lane *added = xcalloc(1, sizeof(*added) + len + 1);
    memcpy(added->name, name, len);
    list_init(&added->link);
    list_init(&added->items);
    list_push(&l->turns, &added->link);
    map_insert(&l->by_name, &added->node, hash);
    return &added->items;
}

void lanes_rewind(struct lanes *l)
{
    list_splice(&l->turns, &l->visited);
    LIST_FOR_EACH_SAFE (struct lane, lane, &l->turns, link) {
        lane->next = lane->items.next;
        if (list_is_empty(&lane->items)) {
            list_remove(&lane->link);
            map_remove(&l->by_name, &lane->node);
            free(lane);
        }
    }
}

struct list *lanes_next(struct lanes *l)
{
    if (list_is_empty(&l->turns))
        return NULL;
    struct lane *lane = CONTAINER_OF(l->turns.next, struct lane, link);
    struct list *item = lane->next;
    lane->next = item->next;
    list_remove(&lane->link);
    if (lane->next == &lane->items)
        list_push(&l->visited, &lane->link);
    else
        list_push(&l->turns, &lane->link);
    return item;
}
