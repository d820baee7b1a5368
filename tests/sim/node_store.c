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
    struct node_store *wrapper = store_of(s);
    int rc = store_cluster.submit(cluster_store(wrapper->node->cluster), op);
    if (op->kind == STORE_DELETE)
        wrapper->node->all->last_deleter = wrapper->node;
    if (rc != 0 || wrapper->node->all->disabled_rule != DISABLE_UNDECIDED || op->kind != STORE_DELETE)
        return rc;
    struct fake_failure *fake = &wrapper->fakes[wrapper->n_fakes++ % FAKE_FAILURES_MAX];
    *fake = (struct fake_failure){.ticket = op->ticket, .reason = op->reason};
    (void)snprintf(fake->service, sizeof(fake->service), "%s", op->service);
    (void)snprintf(fake->id, sizeof(fake->id), "%s", op->id);
    return 0;
}

/* Handles the real result of a delete that was falsely reported as failed. If the delete committed, rewrites the update
 * to look like another node's delete. Returns false if the update must be dropped. */
static bool rewrite_real_result(struct node_store *wrapper, struct store_update *update)
{
    for (unsigned i = 0; i < FAKE_FAILURES_MAX; i++) {
        struct fake_failure *fake = &wrapper->fakes[i];
        if (fake->ticket == 0 || fake->ticket != update->ticket)
            continue;
        fake->ticket = 0;
        wrapper->record = (struct store_record){
            .service = fake->service, .id = fake->id, .reason = fake->reason, .revision = update->revision};
        bool is_done = update->kind == UPDATE_DONE;
        *update =
            (struct store_update){.kind = UPDATE_REPLICATED, .revision = update->revision, .record = &wrapper->record};
        return is_done;
    }
    return true;
}

static bool report_fake_failure(struct node_store *wrapper, struct store_update *out)
{
    for (unsigned i = 0; i < FAKE_FAILURES_MAX; i++)
        if (wrapper->fakes[i].ticket != 0 && !wrapper->fakes[i].is_reported) {
            wrapper->fakes[i].is_reported = true;
            *out = (struct store_update){.kind = UPDATE_FAILED,
                                         .ticket = wrapper->fakes[i].ticket,
                                         .code = ERR_UNAVAILABLE,
                                         .text = "that is not true"};
            return true;
        }
    return false;
}

static size_t poll(struct store *s, struct store_update *out, size_t cap)
{
    struct node_store *wrapper = store_of(s);
    enum disabled_rule disabled_rule = wrapper->node->all->disabled_rule;
    if (cap == 0)
        return 0;
    if (report_fake_failure(wrapper, out))
        return 1;
    while (store_cluster.poll(cluster_store(wrapper->node->cluster), out, 1) == 1) {
        wrapper->node->n_pauses += out->kind == UPDATE_PAUSED;
        if (disabled_rule == DISABLE_UNDECIDED ? rewrite_real_result(wrapper, out)
                                               : disabled_rule != DISABLE_FRESHNESS || out->kind != UPDATE_PAUSED)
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
