/* Decides whether a cluster node that is overloaded or cut off from etcd should let its clients move to another node.
 * See "Clients during an outage" in docs/design/lease-protocol.md. Each ping states how well etcd has lately served its
 * sender, and if it has a backlog. */
#include "cluster/membership/private.h"

#define STATEMENT_MS         2500  /* What a ping states counts for this long. */
#define BACKLOG_STATEMENT_MS 10000 /* A backlog counts for longer, because it delays the pings too. */
#define STEADY_MS            3000 /* The nodes resume at different times, and the first must not attract all clients. */

enum check_status outage_own_status(const struct membership *m)
{
    if (m->ctx->now_ms < m->outage.critical_until_ms)
        return CHECK_CRITICAL;
    return m->ctx->now_ms < m->outage.warning_until_ms ? CHECK_WARNING : CHECK_PASSING;
}

void outage_receive(struct node *from, const struct proxy_request *ping)
{
    if (ping->status == CHECK_NONE)
        return;
    from->heartbeat.stated_ms = from->membership->ctx->now_ms;
    from->heartbeat.stated = ping->status;
    from->heartbeat.has_backlog = ping->has_backlog != 0;
}

/* A peer that misses pings but still sends its own is only busy. */
static bool has_statement(const struct membership *m, const struct heartbeat *peer)
{
    bool is_lost = peer->has_failed && peer->stated_ms < m->outage.since_ms;
    return !is_lost && m->ctx->now_ms < peer->stated_ms + STATEMENT_MS;
}

static bool may_do_better(const struct membership *m, const struct heartbeat *peer, bool is_feeder)
{
    bool is_lasting = m->ctx->now_ms >= m->outage.since_ms + m->ctx->options.session_ms / 2;
    /* A failed peer may be beyond a partition. But its death may also have caused a short election in etcd. */
    if (!has_statement(m, peer))
        return is_feeder || (peer->has_failed && is_lasting);
    if (peer->stated == CHECK_WARNING)
        return is_lasting;
    /* If etcd had stalled for all nodes, the peer would have found it slow by then. */
    return peer->stated == CHECK_PASSING && peer->stated_ms >= m->outage.since_ms + m->ctx->staleness_ms / 4;
}

bool outage_update(struct membership *m, struct replica_progress replica)
{
    uint64_t now_ms = m->ctx->now_ms;
    if (!m->outage.was_paused)
        m->outage.since_ms = now_ms;
    m->outage.was_paused = replica.is_paused;
    if (replica.age_ms > m->ctx->staleness_ms * 2 / 3)
        m->outage.warning_until_ms = now_ms + STEADY_MS;
    if (replica.is_paused)
        m->outage.critical_until_ms = now_ms + STEADY_MS;
    if (outage_own_status(m) != CHECK_CRITICAL)
        return false;
    bool has_witness = false;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link) {
        if (may_do_better(m, &n->heartbeat, n == replica.feeder))
            return false;
        has_witness |= has_statement(m, &n->heartbeat);
    }
    return has_witness;
}

bool outage_have_peers_backlog(const struct membership *m)
{
    bool has_witness = false;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link) {
        const struct heartbeat *peer = &n->heartbeat;
        if (!peer->has_backlog && has_statement(m, peer))
            return false;
        has_witness |= peer->has_backlog && m->ctx->now_ms < peer->stated_ms + BACKLOG_STATEMENT_MS;
    }
    return has_witness;
}
