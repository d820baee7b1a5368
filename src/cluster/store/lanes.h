/* Queues the writes that wait to be sent to etcd, in one lane for each access token. A lane is FIFO, and the lanes take
 * turns, so a burst delays only the writes of its own token. See "Overload" in docs/design/cluster.md. */
#ifndef CLUSTER_STORE_LANES_H
#define CLUSTER_STORE_LANES_H

#include <stddef.h>

#include "base/list.h"
#include "base/map.h"

struct lane {
    struct map_node node;
    struct list link;  /* In lanes.turns or lanes.visited. */
    struct list items; /* An item leaves with list_remove. */
    struct list *next; /* The item that lanes_next returns next, or &items after the last. */
    char name[];
};

struct lanes {
    struct map by_name;
    struct list turns;   /* The first lane has the next turn. */
    struct list visited; /* The lanes whose items the current pass has all returned. */
};

void lanes_init(struct lanes *l);
void lanes_fini(struct lanes *l); /* The lanes must be empty. */
/* Returns the list of items of the lane whose name has `len` bytes. The lane is created if necessary, and lasts until
 * a lanes_rewind finds it empty. */
struct list *lanes_get(struct lanes *l, const char *name, size_t len);
/* Starts a pass over all items, and frees the empty lanes. Afterwards, all lanes are in l->turns. */
void lanes_rewind(struct lanes *l);
/* Returns the next item of the pass, from each lane in turn, or NULL at the end. During a pass, only items that it has
 * returned may be removed. The next pass begins with the lanes that this one has left out. */
struct list *lanes_next(struct lanes *l);

#endif
