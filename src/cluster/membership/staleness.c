/* Lets all nodes know that one of them serves old data. Its etcd session does not show that, because keepalives are
 * small and need no current member, so they can succeed while the watch delivers nothing.
 *
 * A stale node says so in its pings. A current node that hears it tells all others, to which the stale one may be
 * unable to connect. In an etcd outage no node is current, so there are no further messages. */
#include "cluster/membership/private.h"

#include "cluster/membership/messages.h"

#define INTERVAL_MS 1000
#define LIFETIME_MS 4000 /* Of a message. Several in a row may be lost or late. */

static void tell(struct membership *m, const struct node *to, const struct node *stale)
{
    message_send(m, to, (struct proxy_request){.kind = PEER_STALE, .service = "", .id = stale->name});
}

/* A new process counts as stale until etcd has confirmed its initial load, which is not worth telling. */
bool staleness_is_announced(const struct membership *m)
{
    return m->self->staleness.is_stale && m->ctx->now_ms >= m->not_stale_ms + INTERVAL_MS;
}

void staleness_tell_leader(struct membership *m)
{
    bool may_be_current = leader_node(m) != NULL && !m->node_list.is_outage_shared;
    if (!staleness_is_announced(m) || !may_be_current || !context_due_or_schedule(m->ctx, m->stale_message_ms))
        return;
    m->stale_message_ms = context_schedule_in(m->ctx, INTERVAL_MS);
    tell(m, leader_node(m), m->self);
}

void staleness_receive(struct membership *m, const struct node *from, const struct proxy_request *q)
{
    struct node *stale = node_find(m, q->id);
    uint64_t now_ms = m->ctx->now_ms;
    if (stale == NULL || node_is_self(stale))
        return;
    stale->staleness.stale_until_ms = now_ms + LIFETIME_MS;
    context_wake(m->ctx);

    /* The nodes resume at different times after an outage, and the first must not judge the others at once. */
    bool is_current = outage_own_status(m) != CHECK_CRITICAL;
    if (!is_current)
        return;
    if (now_ms >= stale->staleness.behind_until_ms)
        stale->staleness.behind_since_ms = now_ms;
    stale->staleness.behind_until_ms = now_ms + LIFETIME_MS;

    if (from != stale)
        return;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (n != stale && node_is_witness(n))
            tell(m, n, stale);
}

void staleness_begin(struct membership *m, bool is_self_stale)
{
    LIST_FOR_EACH (struct node, n, &m->nodes, link) {
        bool is_behind = m->ctx->now_ms < n->staleness.behind_until_ms;
        m->is_list_dirty |= is_behind != n->info.is_behind;
        n->info.is_behind = is_behind;
        n->staleness.is_stale = node_is_self(n) ? is_self_stale : m->ctx->now_ms < n->staleness.stale_until_ms;
    }
    if (!is_self_stale)
        m->not_stale_ms = m->ctx->now_ms;
}

uint64_t node_given_up_ms(const struct node *n)
{
    if (!n->info.is_behind)
        return UINT64_MAX;
    return n->staleness.behind_since_ms + STALE_PATIENCE_MS;
}

bool node_is_given_up(const struct node *n)
{
    return n->membership->ctx->now_ms >= node_given_up_ms(n);
}
