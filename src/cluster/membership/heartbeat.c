/* Detects failed nodes sooner than their etcd sessions can ("Failed nodes" in docs/design/lease-protocol.md).
 *
 * The nodes form a ring, and each one pings its successors. When a ping fails, it notifies all nodes, which then ping
 * that node as well. A node acts only if its own ping fails and a peer reports the same, so being cut off or receiving
 * an outdated report has no effect. The conclusions are never written to etcd. */
#include "cluster/membership/private.h"

#include "base/minmax.h"
#include "cluster/membership/messages.h"

#define WATCHERS    2    /* Responsive successors that each node pings. */
#define INTERVAL_MS 500  /* Between the starts of two pings of one node. */
#define LATE_MS     300  /* A timeout that is noticed this much too late shows that this node is overloaded. */
#define REPORT_MS   2500 /* Lifetime of a report. It is repeated after every failed ping. */
/* Connection attempts must go unanswered for this long. The first starts a second after the host's last sign of life,
 * so a pause of three seconds does not qualify. */
#define OFFLINE_MS 3500

/* Returns true for another node that takes part in the ring of heartbeats. Its token must be known. Without a session,
 * it matters only until its instances are adopted or it is down. */
static bool is_in_ring(const struct node *n)
{
    if (node_is_self(n) || n->token == NULL)
        return false;
    if (node_has_session(n))
        return true;
    return n->n_instances > 0 && !n->info.is_down;
}

static bool is_responsive_in_ring(const struct node *n)
{
    return is_in_ring(n) && !n->heartbeat.has_failed;
}

/* Returns how far ahead of this node `n` is in the ring. Positions are hashes, because neighbouring names often share a
 * rack. The subtraction wraps around. */
static uint64_t distance(const struct membership *m, const struct node *n)
{
    return n->name_hash - m->self->name_hash;
}

/* Returns the distance of the nearest responsive node that is further away than `after`, or UINT64_MAX. */
static uint64_t next_distance(const struct membership *m, uint64_t after)
{
    uint64_t nearest = UINT64_MAX;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link) {
        uint64_t d = distance(m, n);
        if (is_responsive_in_ring(n) && d > after && d < nearest)
            nearest = d;
    }
    return nearest;
}

/* Returns the distance in the ring up to which this node pings: that of its WATCHERS-th responsive successor, or
 * UINT64_MAX if there are fewer. Failing nodes do not count, because they cannot report. */
static uint64_t watched_distance(const struct membership *m)
{
    uint64_t watched = 0;
    for (unsigned i = 0; i < WATCHERS; i++)
        watched = next_distance(m, watched);
    return watched;
}

/* Tells all responsive nodes that `failed` has not replied to a ping, and whether its host is offline too. */
static void report_failure(struct membership *m, const struct node *failed)
{
    const struct proxy_request q = {
        .kind = PEER_FAILED, .service = "", .id = failed->name, .value = failed->heartbeat.is_offline_to_self};
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (is_responsive_in_ring(n))
            message_send(m, n, q);
}

void heartbeat_receive(struct membership *m, const struct proxy_request *q)
{
    struct node *n = node_find(m, q->id);
    if (n == NULL)
        return;
    bool is_offline = q->value != 0;
    n->heartbeat.reported_until_ms = m->ctx->now_ms + REPORT_MS;
    if (is_offline)
        n->heartbeat.reported_offline_until_ms = m->ctx->now_ms + REPORT_MS;
    context_wake(m->ctx);
}

/* Records the outcome of a ping of the node `arg`: whether it failed, whether peers must be told, and whether the host
 * has left connection attempts unanswered for OFFLINE_MS. */
static void on_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct node *n = arg;
    struct heartbeat *beat = &n->heartbeat;
    struct cluster_context *ctx = n->membership->ctx;

    beat->is_pending = false;
    if (!beat->has_failed)
        beat->failing_since_ms = ctx->now_ms;
    beat->has_failed = !peer_has_replied(code);
    if (!beat->has_failed)
        beat->heard_until_ms = ctx->now_ms + REPORT_MS;
    if (code == 0 && lease_ms == PEER_RELIEVED_MS)
        staleness_note_relief(n->membership);

    /* If this node is overloaded, reports to all nodes would only add to that. */
    bool is_late = ctx->now_ms - beat->sent_ms > PING_MS + LATE_MS;
    beat->needs_report = beat->has_failed && !is_late;

    bool is_host_unreachable = code == ERR_IO;
    if (!is_host_unreachable)
        beat->unreachable_since_ms = 0;
    else if (beat->unreachable_since_ms == 0)
        beat->unreachable_since_ms = beat->sent_ms;
    /* Every host is offline to an isolated node, so that time says nothing about this one. */
    uint64_t offline_since_ms = MAX(beat->unreachable_since_ms, n->membership->contact.isolated_ms);
    beat->is_offline_to_self = is_host_unreachable && ctx->now_ms - offline_since_ms >= OFFLINE_MS;

    if (beat->has_failed)
        context_wake(ctx);
}

/* Pings the node every INTERVAL_MS, unless a ping is still in flight. on_reply receives the outcome. */
static void ping_if_due(struct membership *m, struct node *n)
{
    struct heartbeat *beat = &n->heartbeat;
    if (!context_due_or_schedule(m->ctx, beat->sent_ms + INTERVAL_MS))
        return;
    if (beat->is_pending)
        return;
    beat->is_pending = true;
    beat->sent_ms = m->ctx->now_ms;
    context_schedule_in(m->ctx, INTERVAL_MS);
    node_ping(n, on_reply, n);
}

/* Returns true if the node's host seems to be off: it has left the connection attempts of both this node and a peer
 * unanswered. It stays offline while the node is unresponsive, so that the instances of a rebooting host do not return
 * too early. */
static bool is_host_offline(const struct node *n, bool is_unresponsive, uint64_t now_ms)
{
    const struct heartbeat *beat = &n->heartbeat;
    if (n->info.is_down) /* The pings have ended. The conclusion stands until the critical states are stored. */
        return beat->is_offline;
    if (!is_unresponsive)
        return false;
    bool is_offline_to_two = beat->is_offline_to_self && now_ms < beat->reported_offline_until_ms;
    return beat->is_offline || is_offline_to_two;
}

/* Sets the node's is_unresponsive, is_offline and unreachable_ms from this node's pings and the reports of its peers,
 * and logs when it goes offline. Returns true if one of the two flags has changed. */
static bool conclude(struct membership *m, struct node *n)
{
    struct heartbeat *beat = &n->heartbeat;
    uint64_t now_ms = m->ctx->now_ms;
    bool is_unresponsive = beat->has_failed && now_ms < beat->reported_until_ms;
    bool is_offline = is_host_offline(n, is_unresponsive, now_ms);
    bool has_changed = is_unresponsive != beat->is_unresponsive || is_offline != beat->is_offline;
    if (is_offline && !beat->is_offline)
        context_log(m->ctx, LOG_LEVEL_WARN, "node_silent", n->name,
                    "its host does not respond to this node and a peer");
    beat->is_unresponsive = is_unresponsive;
    beat->is_offline = is_offline;
    n->info.unreachable_ms = 0;
    if (beat->unreachable_since_ms != 0) /* The first ping timed out on the established connection. */
        n->info.unreachable_ms = PING_MS + now_ms - beat->unreachable_since_ms;
    return has_changed;
}

/* Pings the node if it is a successor of this one (within the distance `watched`), or if a peer has reported it as
 * failed. Otherwise forgets its failed pings. Also reports a successor's failed ping to the other nodes. */
static void monitor(struct membership *m, struct node *n, uint64_t watched)
{
    struct heartbeat *beat = &n->heartbeat;
    bool is_watched = is_in_ring(n) && distance(m, n) <= watched;
    bool is_reported = is_in_ring(n) && m->ctx->now_ms < beat->reported_until_ms;
    if (is_watched && beat->needs_report)
        report_failure(m, n);
    beat->needs_report = false;
    if (is_watched || is_reported) {
        ping_if_due(m, n);
    } else {
        beat->has_failed = false;
        beat->is_offline_to_self = false;
        beat->unreachable_since_ms = 0;
    }
}

/* Returns true if some node has recently replied to a ping. */
static bool hears_peer(const struct membership *m)
{
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (m->ctx->now_ms < n->heartbeat.heard_until_ms)
            return true;
    return false;
}

bool node_may_be_running(const struct node *n)
{
    uint64_t now_ms = n->membership->ctx->now_ms;
    bool has_replied = now_ms < n->heartbeat.heard_until_ms;
    bool has_pinged = n->heartbeat.stated_ms != 0 && now_ms < n->heartbeat.stated_ms + REPORT_MS;
    return node_has_session(n) || has_replied || has_pinged;
}

bool node_is_unreachable(const struct node *n)
{
    /* A single ping may have met a pause, or a process that is being replaced. */
    return n->heartbeat.has_failed && n->membership->ctx->now_ms >= n->heartbeat.failing_since_ms + REPORT_MS;
}

bool heartbeat_is_isolated(const struct membership *m)
{
    if (!hears_peer(m))
        return true;
    uint64_t settling_ms = SETTLE_SESSIONS * (uint64_t)m->ctx->options.session_ms;
    return m->contact.isolated_ms != 0 && m->ctx->now_ms < m->contact.isolated_ms + settling_ms;
}

bool heartbeat_begin(struct membership *m)
{
    bool is_alone = !hears_peer(m);
    uint64_t watched = watched_distance(m);
    bool has_changed = false;
    LIST_FOR_EACH (struct node, n, &m->nodes, link) {
        monitor(m, n, watched);
        if (is_alone && n->heartbeat.has_failed)
            m->contact.isolated_ms = m->ctx->now_ms;
        if (conclude(m, n))
            has_changed = true;
    }
    staleness_notify_leader(m);
    return has_changed;
}
