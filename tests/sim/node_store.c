/* Wrapper between a node's registry and its cluster store that can falsify store updates. The registry enforces two
 * rules of the lease protocol based on those updates: it acknowledges no lease while it is paused, nor while the
 * outcome of its own delete is unknown. Hiding these conditions from the registry disables the rules without changing
 * production code. */
#include "tests/sim/node.h"

#include <stdio.h>
#include <string.h>

static struct node_store *store_of(struct store *s)
{
    return (struct node_store *)(void *)s;
}

static int submit(struct store *s, const struct store_op *op)
{
    struct node_store *own = store_of(s);
    int rc = store_cluster.submit(cluster_store(own->node->cluster), op);
    if (op->kind == STORE_DELETE)
        own->node->all->deleting = own->node;
    if (rc != 0 || own->node->all->broken != BROKEN_UNDECIDED || op->kind != STORE_DELETE)
        return rc;
    struct node_lie *lie = &own->lies[own->n_lies++ % NODE_LIES];
    *lie = (struct node_lie){.ticket = op->ticket, .reason = op->reason};
    (void)snprintf(lie->service, sizeof(lie->service), "%s", op->service);
    (void)snprintf(lie->id, sizeof(lie->id), "%s", op->id);
    return 0;
}

/* Handles the real result of a delete that was falsely reported as failed. If the delete committed, rewrites the update
 * to look like another node's delete. Returns false if the update must be dropped. */
static bool admit(struct node_store *own, struct store_news *news)
{
    for (unsigned i = 0; i < NODE_LIES; i++) {
        struct node_lie *lie = &own->lies[i];
        if (lie->ticket == 0 || lie->ticket != news->ticket)
            continue;
        lie->ticket = 0;
        own->record = (struct store_record){
            .service = lie->service, .id = lie->id, .reason = lie->reason, .revision = news->revision};
        bool is_done = news->kind == NEWS_DONE;
        *news = (struct store_news){.kind = NEWS_COPIED, .revision = news->revision, .record = &own->record};
        return is_done;
    }
    return true;
}

static bool deny(struct node_store *own, struct store_news *out)
{
    for (unsigned i = 0; i < NODE_LIES; i++)
        if (own->lies[i].ticket != 0 && !own->lies[i].is_told) {
            own->lies[i].is_told = true;
            *out = (struct store_news){.kind = NEWS_FAILED,
                                       .ticket = own->lies[i].ticket,
                                       .code = ERR_UNAVAILABLE,
                                       .text = "that is not true"};
            return true;
        }
    return false;
}

static size_t poll(struct store *s, struct store_news *out, size_t cap)
{
    struct node_store *own = store_of(s);
    enum node_broken broken = own->node->all->broken;
    if (cap == 0)
        return 0;
    if (deny(own, out))
        return 1;
    while (store_cluster.poll(cluster_store(own->node->cluster), out, 1) == 1) {
        own->node->n_pauses += out->kind == NEWS_PAUSED;
        if (broken == BROKEN_UNDECIDED ? admit(own, out) : broken != BROKEN_FRESHNESS || out->kind != NEWS_PAUSED)
            return 1;
    }
    return 0;
}

void node_store_init(struct node *n)
{
    static const struct store_vtable vtable = {
        .name = "etcd", .is_durable = true, .is_shared = true, .submit = submit, .poll = poll};
    n->store = (struct node_store){.vtable = &vtable, .node = n};
}
