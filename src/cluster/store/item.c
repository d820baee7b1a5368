/* Manages the queue items that carry a cluster node's pending etcd requests and writes, and then their results, to the
 * registry (updates.h). */
#include "cluster/store/private.h"

#include <stdlib.h>

#include "base/xalloc.h"

struct item *item_new(enum store_update_kind kind, uint64_t ticket)
{
    struct item *i = xcalloc(1, sizeof(*i));
    list_init(&i->link);
    i->update = (struct store_update){.kind = kind, .ticket = ticket};
    return i;
}

void item_free(struct item *i)
{
    if (i == NULL)
        return;
    list_remove(&i->link);
    spec_unref(i->record.spec);
    free(i->health_reason);
    free(i->drain_note);
    free(i->actor);
    free(i->setting);
    free(i->text);
    free(i);
}

void items_free(struct list *items)
{
    LIST_FOR_EACH_SAFE (struct item, i, items, link)
        item_free(i);
}

void item_complete(struct cluster_store *s, struct item *i, enum store_update_kind kind, int code, const char *text)
{
    i->update.kind = kind;
    i->update.code = code;
    i->update.text = text;
    list_move(&s->updates.results, &i->link);
    context_wake(s->ctx);
}
