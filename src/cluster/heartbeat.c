/* Detects failed nodes sooner than their etcd sessions can ("Failed nodes" in docs/design/lease-protocol.md).
 *
 * The nodes form a ring, and each one pings its successors. When a ping fails, it notifies all nodes, which then ping
 * that node as well. A node acts only if its own ping fails and a peer reports the same, so being cut off or receiving
 * an outdated report has no effect. The conclusions go to the overlay and are never written to etcd. */
#include "cluster/checks.h"

#define WATCHERS    2   /* Responsive successors that each node pings. */
#define INTERVAL_MS 500 /* Between the starts of two pings of one node. */
#define LATE_MS     300
#define REPORT_MS   2500 /* Lifetime of a report. It is repeated after every failed ping. */
/* Connection attempts must go unanswered for this long. The first starts a second after the host's last sign of life,
 * so a pause of three seconds does not qualify. */
#define SILENT_MS 3500

/* A node without a session matters until its instances are adopted or critical. */
static bool is_in_ring(const struct cluster *c, const struct node *n)
{
    if (n == c->self || n->token == NULL)
        return false;
    return n->mod != 0 || (n->n_keys > 0 && !n->owner.is_down);
}

static uint64_t distance(const struct cluster *c, const struct node *n)
{
    return n->ring_position - c->self->ring_position;
}

/* Returns the distance up to which this node pings. Failing nodes do not count, because they cannot report. */
static uint64_t watched_distance(const struct cluster *c)
{
    uint64_t passed = 0;
    for (unsigned k = 0; k < WATCHERS; k++) {
        uint64_t nearest = UINT64_MAX;
        LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
            bool is_responsive = is_in_ring(c, n) && !n->heartbeat.has_failed;
            if (is_responsive && distance(c, n) > passed && distance(c, n) < nearest)
                nearest = distance(c, n);
        }
        passed = nearest;
    }
    return passed;
}

static void report(struct cluster *c, const struct node *failed)
{
    struct proxy_request q = {.kind = PEER_FAILED, .service = "", .id = failed->name};
    q.value = failed->heartbeat.is_timed_out;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        if (is_in_ring(c, n) && !n->heartbeat.has_failed)
            checks_send(c, n, q);
}

void heartbeat_receive(struct cluster *c, const struct proxy_request *q)
{
    struct node *n = node_find(c, q->id);
    if (n == NULL)
        return;
    n->heartbeat.reported_until_ms = c->now_ms + REPORT_MS;
    if (q->value != 0)
        n->heartbeat.reported_silent_until_ms = c->now_ms + REPORT_MS;
    cluster_wake(c);
}

static void on_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct heartbeat *beat = arg;
    struct cluster *c = beat->cluster;
    beat->is_pending = false;
    beat->has_failed = !peer_has_replied(code);
    /* A late timeout shows that this node is overloaded too, and reports to all nodes would only add to that. */
    bool is_late = c->now_ms - beat->sent_ms > PING_MS + LATE_MS;
    beat->needs_report = beat->has_failed && !is_late;
    if (code != ERR_IO)
        beat->unreachable_since_ms = 0;
    else if (beat->unreachable_since_ms == 0)
        beat->unreachable_since_ms = beat->sent_ms;
    beat->is_timed_out = code == ERR_IO && c->now_ms - beat->unreachable_since_ms >= SILENT_MS;
    if (beat->has_failed)
        cluster_wake(c);
}

static void ping(struct cluster *c, struct node *n)
{
    struct heartbeat *beat = &n->heartbeat;
    if (!is_due(c, beat->sent_ms + INTERVAL_MS) || beat->is_pending)
        return;
    beat->cluster = c;
    beat->is_pending = true;
    beat->sent_ms = c->now_ms;
    (void)due_in(c, INTERVAL_MS);
    node_ping(c, n, on_reply, beat);
}

/* Silence lasts until the node itself replies, so that the instances of a rebooting host do not return too early. */
static void judge(struct cluster *c, struct node *n)
{
    struct heartbeat *beat = &n->heartbeat;
    bool is_unresponsive = beat->has_failed && c->now_ms < beat->reported_until_ms;
    bool is_silent_to_two = beat->is_timed_out && c->now_ms < beat->reported_silent_until_ms;
    bool is_silent = is_unresponsive && (beat->is_silent || is_silent_to_two);
    if (n->owner.is_down) /* The pings have ended. The conclusion stands until the critical states are stored. */
        is_silent = beat->is_silent;
    if (is_silent && !beat->is_silent)
        cluster_log(c, LOG_LEVEL_WARN, "node_silent", n->name, "its host does not respond to this node and a peer");
    if (is_unresponsive != beat->is_unresponsive || is_silent != beat->is_silent)
        overlay_scan_now(c);
    beat->is_unresponsive = is_unresponsive;
    beat->is_silent = is_silent;
    n->owner.unreachable_ms = 0;
    if (beat->unreachable_since_ms != 0) /* The first ping timed out on the established connection. */
        n->owner.unreachable_ms = PING_MS + c->now_ms - beat->unreachable_since_ms;
    if (is_unresponsive && n->n_keys > 0)
        c->checks->has_unresponsive_owner = true;
}

void heartbeat_begin(struct cluster *c)
{
    uint64_t watched = watched_distance(c);
    c->checks->has_unresponsive_owner = false;
    LIST_FOR_EACH (struct node, n, &c->nodes, link) {
        struct heartbeat *beat = &n->heartbeat;
        bool is_watched = is_in_ring(c, n) && distance(c, n) <= watched;
        bool is_reported = is_in_ring(c, n) && c->now_ms < beat->reported_until_ms;
        if (is_watched && beat->needs_report)
            report(c, n);
        beat->needs_report = false;
        if (is_watched || is_reported) {
            ping(c, n);
        } else {
            beat->has_failed = beat->is_timed_out = false;
            beat->unreachable_since_ms = 0;
        }
        judge(c, n);
    }
}
