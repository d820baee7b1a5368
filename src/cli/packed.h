/* Holds the items of a long list in about 200 bytes each, for a command that sorts them or reads them twice. */
#ifndef CLI_PACKED_H
#define CLI_PACKED_H

#include "base/buf.h"
#include "client/pager.h"

/* Starts zeroed. */
struct packed_list {
    char **items;
    size_t n, cap;
    struct common_text *texts;
    struct reply *nodes; /* of the item that packed_get has returned */
    size_t n_nodes;
    struct buf scratch;
};

void packed_add(struct packed_list *l, const struct reply *item);
void packed_add_all(struct packed_list *l, struct pager *items);
/* Orders the items by their fields name, host, service and id, ignoring case. */
void packed_sort(struct packed_list *l);
void packed_drop_repeats(struct packed_list *l); /* Keeps one of the items of a sorted list that have equal fields. */
/* Returns an item, which is valid until the next call with this list. */
const struct reply *packed_get(const struct packed_list *l, size_t index);
/* Searches a sorted list for the item that has the same such fields. Returns its index, or l->n. */
size_t packed_find(struct packed_list *l, const struct reply *item);
void packed_replace(struct packed_list *l, size_t index, const struct reply *item);
void packed_fini(struct packed_list *l);

#endif
