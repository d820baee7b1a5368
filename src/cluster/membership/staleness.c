/* Lets all nodes know that one of them serves old data. Its etcd session does not show that, because keepalives are
 * small and need no current member, so they can succeed while the watch delivers nothing.
 *
 * A stale node says so in its pings. A current node that hears it tells all others, to which the stale one may be
 * unable to connect. In an etcd outage no node is current, so there are no further messages.
 *
 * The stale node cannot read in etcd that it has been relieved of its duties, so the replies to its pings say that. */
#include "cluster/membership/private.h"

#include "base/minmax.h"
#include "cluster/membership/messages.h"

#define INTERVAL_MS 1000
#define LIFETIME_MS 4000 /* Of a message. Several in a row may be lost or late. */

static void report_stale(struct membership *m, const struct node *to, const struct node *stale)
{
    message_send(m, to, (struct proxy_request){.kind = PEER_STALE, .service = "", .id = stale->name});
}

/* A new process counts as stale until etcd has confirmed its initial load, which is not worth telling. */
bool staleness_is_announced(const struct membership *m)
{
    return m->self->staleness.is_stale && m->ctx->now_ms >= m->not_stale_ms + INTERVAL_MS;
}

void staleness_notify_leader(struct membership *m)
{
    bool may_be_current = leader_node(m) != NULL && !m->node_list.is_outage_shared;
    if (!staleness_is_announced(m) || !may_be_current || !context_due_or_schedule(m->ctx, m->stale_message_ms))
        return;
    m->stale_message_ms = context_schedule_in(m->ctx, INTERVAL_MS);
    report_stale(m, leader_node(m), m->self);
}

/* The nodes resume at different times after an outage, and the first must not judge the others at once. But a short
 * pause ends no judgement, because the lagging etcd member of a stale node causes elections. */
static bool may_judge(const struct membership *m, const struct node *stale)
{
    if (stale->info.is_behind)
        return !m->self->staleness.is_stale;
    return outage_own_status(m) != CHECK_CRITICAL;
}

void staleness_receive(struct membership *m, const struct node *from, const struct proxy_request *q)
{
    struct node *stale = node_find(m, q->id);
    uint64_t now_ms = m->ctx->now_ms;
    if (stale == NULL || node_is_self(stale))
        return;
    stale->staleness.stale_until_ms = now_ms + LIFETIME_MS;
    context_wake(m->ctx);

    if (!may_judge(m, stale))
        return;
    if (now_ms >= stale->staleness.behind_until_ms)
        stale->staleness.behind_since_ms = now_ms;
    stale->staleness.behind_until_ms = now_ms + LIFETIME_MS;

    if (from != stale)
        return;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (n != stale && node_is_witness(n))
            report_stale(m, n, stale);
}

void staleness_note_relief(struct membership *m)
{
    m->relieved_until_ms = m->ctx->now_ms + LIFETIME_MS;
}

/* The fault that has made a node stale often breaks its connections too, so silence is no recovery. */
static void prolong_while_silent(struct membership *m, struct node *n)
{
    bool is_silent = n->heartbeat.has_failed && node_has_session(n);
    if (!n->info.is_behind || !is_silent || !may_judge(m, n))
        return;
    n->staleness.stale_until_ms = m->ctx->now_ms + LIFETIME_MS;
    n->staleness.behind_until_ms = n->staleness.stale_until_ms;
}

void staleness_begin(struct membership *m, bool is_self_stale)
{
    LIST_FOR_EACH (struct node, n, &m->nodes, link) {
        prolong_while_silent(m, n);
        bool is_behind = m->ctx->now_ms < n->staleness.behind_until_ms;
        m->is_list_dirty |= is_behind != n->info.is_behind;
        n->info.is_behind = is_behind;
        n->staleness.is_stale = node_is_self(n) ? is_self_stale : m->ctx->now_ms < n->staleness.stale_until_ms;
    }
    m->node_list.is_relieved = is_self_stale && m->ctx->now_ms < m->relieved_until_ms;
    if (!is_self_stale)
        m->not_stale_ms = m->ctx->now_ms;
}

bool node_is_in_doubt(const struct node *n)
{
    const struct membership *m = n->membership;
    if (node_is_self(n))
        return false;

    /* After a restart of either node, the first message takes a few seconds. */
    uint64_t unsettled_ms = MAX(m->self->joined_ms, n->staleness.behind_until_ms);
    return n->staleness.is_stale || n->heartbeat.has_failed || m->ctx->now_ms < unsettled_ms + STALE_PATIENCE_MS;
}

uint64_t node_relieved_ms(const struct node *n)
{
    if (!n->info.is_behind)
        return UINT64_MAX;
    return n->staleness.behind_since_ms + STALE_PATIENCE_MS;
}

bool node_is_relieved(const struct node *n)
{
    return n->membership->ctx->now_ms >= node_relieved_ms(n);
}
