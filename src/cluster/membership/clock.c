/* Chooses the wall clock time that a cluster node uses: its own, or that of its peers if its own is wrong. Nodes must
 * agree, because they share times such as the end of a HOLD or a silence.
 *
 * Each ping carries the sender's own clock. The receiver keeps it as an origin: the wall clock at time 0 of its
 * monotonic clock. An origin does not change with time, so a step of this node's clock is noticed at once. */
#include "cluster/membership/private.h"

#include <stdlib.h>

#define TOLERANCE_MS 5000   /* Clocks that differ by less agree. */
#define JITTER_MS    250    /* Two pings in a row must agree this well, and be at least this far apart. */
#define LIFETIME_MS  300000 /* A peer's clock counts for this long after its latest ping. */

static bool agree(int64_t a_ms, int64_t b_ms)
{
    return llabs(a_ms - b_ms) < TOLERANCE_MS;
}

/* A ping that has waited in a buffer shows an old time, so the next one must confirm it. */
void clock_receive(struct node *from, uint64_t wall_ms)
{
    struct peer_clock *c = &from->clock;
    uint64_t now_ms = from->membership->ctx->now_ms;
    bool is_valid = wall_ms != 0 && wall_ms <= INT64_MAX / 2000;
    if (!is_valid || now_ms - c->received_ms < JITTER_MS)
        return;
    int64_t origin_ms = (int64_t)wall_ms - (int64_t)now_ms;
    if (llabs(origin_ms - c->unconfirmed_ms) < JITTER_MS) {
        c->origin_ms = origin_ms;
        c->expiry_ms = now_ms + LIFETIME_MS;
    }
    c->unconfirmed_ms = origin_ms;
    c->received_ms = now_ms;
}

static bool has_clock(const struct node *n)
{
    return n->membership->ctx->now_ms < n->clock.expiry_ms;
}

static size_t count_agreeing(const struct membership *m, int64_t origin_ms)
{
    size_t n_agreeing = 0;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (has_clock(n) && agree(n->clock.origin_ms, origin_ms))
            n_agreeing++;
    return n_agreeing;
}

/* Returns the origin of a clock that more nodes have than this node's, or else `own_ms`. Of only two nodes, the leader
 * decides. */
static int64_t choose_origin(const struct membership *m, int64_t own_ms)
{
    const struct node *other = NULL;
    size_t n_live = 0;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link) {
        if (node_has_session(n))
            n_live++;
        if (has_clock(n) && !agree(n->clock.origin_ms, own_ms))
            other = n;
    }
    if (other == NULL)
        return own_ms;
    size_t n_own = 1 + count_agreeing(m, own_ms);
    size_t n_other = count_agreeing(m, other->clock.origin_ms);
    bool wins_tie = n_live == 2 && other == leader_node(m);
    if (n_other > n_own || (n_other == n_own && wins_tie))
        return other->clock.origin_ms;
    return own_ms;
}

bool clock_begin(struct membership *m)
{
    struct cluster_context *ctx = m->ctx;
    int64_t own_ms = (int64_t)ctx->own_wall_ms - (int64_t)ctx->now_ms;
    int64_t skew_ms = own_ms - choose_origin(m, own_ms);
    bool has_changed = llabs(skew_ms - ctx->skew_ms) >= TOLERANCE_MS / 2; /* Not for every bit of jitter. */
    if (has_changed) {
        ctx->skew_ms = skew_ms;
        m->is_key_outdated = true;
        context_log(ctx, LOG_LEVEL_WARN, "clock_changed", m->self->name,
                    skew_ms != 0 ? "this host's clock differs from that of its peers, which the node now uses"
                                 : "the node uses this host's clock again");
    }
    ctx->wall_us -= (uint64_t)ctx->skew_ms * 1000;
    ctx->wall_ms = ctx->wall_us / 1000;
    return has_changed;
}
