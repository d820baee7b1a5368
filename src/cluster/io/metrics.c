/* Metrics of a cluster node. `rollcall status` parses the lists of nodes and etcd members. */
#include "config.h" /* _GNU_SOURCE */

#include <inttypes.h>

#include "base/log.h"
#include "cluster/io/private.h"

struct cluster_values {
    const struct cluster *cluster;
    struct cluster_status status;
    struct peers_counts peers;
    const char *name, *error, *compaction_error, *partition;
    uint64_t revision, lag, quota, compact_s, nodes, live_nodes, members, failing_members;
    bool is_ready;
};

static void emit_nodes(const void *values, struct metric_sink *sink)
{
    const struct cluster_values *v = values;
    struct cluster_node n;
    const void *at = NULL;
    for (size_t i = 0; cluster_node_next(v->cluster, &at, &n); i++)
        metric_field(sink, LOG_NUM(i),
                     "name=%s,address=%s,live=%d,leader=%d,self=%d,instances=%" PRIu64 ",stale=%d,unreachable=%d",
                     n.name, n.address, n.is_live, n.is_leader, n.is_self, n.n_instances, n.is_stale, n.is_unreachable);
}

static void emit_members(const void *values, struct metric_sink *sink)
{
    const struct cluster_values *v = values;
    struct cluster_member m;
    for (size_t i = 0; cluster_member_at(v->cluster, i, &m); i++)
        metric_field(sink, LOG_NUM(i),
                     "endpoint=%s,version=%s,leader=%d,revision=%" PRId64 ",db_bytes=%" PRId64
                     ",db_in_use_bytes=%" PRId64 ",no_space=%d,restricted=%d,failing=%s",
                     m.endpoint, m.version, m.is_leader, m.revision, m.db_bytes, m.db_in_use_bytes, m.has_no_space,
                     m.is_restricted, m.error);
}

#define AT(member) METRIC_MEMBER(struct cluster_values, member)
static const struct metric rows[] = {
    {"node", NULL, "Name of this node.", AT(name)},
    {"leader", NULL, "Name of the leader, or empty.", AT(status.leader)},
    {"ready", NULL, "1 once this node has loaded the registry, otherwise 0.", AT(is_ready)},
    {"fresh", NULL, "1 if the view of etcd is recent enough to accept writes, otherwise 0.", AT(status.is_fresh)},
    {"stale", NULL, "1 if DNS is served from a stale view of etcd, otherwise 0.", AT(status.is_stale)},
    {"relieved", NULL, "1 while it is stale, and current nodes have taken over its duties, otherwise 0.",
     AT(status.is_relieved)},
    {"recovering", NULL, "1 while etcd is not watched, or lacks what a restore has lost, otherwise 0.",
     AT(status.is_recovering)},
    {"age_ms", "rollcall_cluster_staleness_seconds", "Age of this node's view of etcd, once it has one.",
     AT(status.age_ms)},
    {"etcd_revision", NULL, "Latest known etcd revision.", AT(revision)},
    {"lag", "rollcall_cluster_lag_revisions", "Number of revisions by which this node trails etcd.", AT(lag)},
    {"etcd_failing", NULL, "Current etcd error, or empty.", AT(error)},
    {"relay", NULL, "Peer through which this node reads etcd after losing it, or empty.", AT(status.feeder)},
    {"etcd_quota", NULL, "Value of [etcd] quota, in bytes.", AT(quota)},
    {"compact_seconds", NULL, "Value of [etcd] compact.", AT(compact_s)},
    {"compaction_failing", NULL, "On the leader, why the latest compaction failed, or empty.", AT(compaction_error)},
    {"partition", NULL, "A live node or a healthy instance that this node cannot reach, or empty.", AT(partition)},
    {"node<n>", NULL, "Per node: name, address, live, leader, self, instances, stale and unreachable.",
     .emit = emit_nodes},
    {"nodes", NULL, "Known cluster nodes.", AT(nodes)},
    {NULL, "rollcall_cluster_nodes", "Cluster nodes that have an etcd session and respond.", AT(live_nodes)},
    {"member<n>", NULL, "One line per etcd member, with its endpoint, version, size and status.", .emit = emit_members},
    {"members", NULL, "Known etcd members.", AT(members)},
    {"members_failing", "rollcall_cluster_etcd_members_failing", "etcd members that did not respond to the last poll.",
     AT(failing_members)},
    {"cluster_writes", NULL, "Changes written to etcd.", AT(status.counts.writes)},
    {"cluster_transactions", NULL, "Write transactions, each with one or more changes.",
     AT(status.counts.transactions)},
    {"cluster_write_conflicts", NULL, "Write conflicts.", AT(status.counts.conflicts)},
    {"cluster_unknown_outcomes", NULL, "Writes with an unknown outcome.", AT(status.counts.unknown_outcomes)},
    {"cluster_writes_refused", NULL, "Writes refused because etcd could not keep up.", AT(status.counts.refused)},
    {"cluster_proxied", NULL, "Requests proxied to the lease owner.", AT(status.counts.proxied)},
    {"cluster_taken_over", NULL, "Instances taken over from a live node.", AT(status.counts.taken_over)},
    {"cluster_adopted", NULL, "Instances adopted from a node that left or failed.", AT(status.counts.adopted)},
    {"cluster_confirmations", NULL, "Failed probes that other nodes were asked to repeat.", AT(status.confirmations)},
    {"cluster_refuted", NULL, "Failed probes that succeeded on another node.", AT(status.refuted)},
    {"cluster_resyncs", NULL, "Full resyncs from etcd.", AT(status.counts.resyncs)},
    {"cluster_repaired", NULL, "Keys corrected by a resync.", AT(status.counts.repaired)},
    {"nodes_connected", NULL, "Open connections to other nodes.", AT(peers.connected)},
    {"peer_requests", NULL, "Requests sent to other nodes.", AT(peers.requests)},
    {"peer_requests_failed", NULL, "Requests to other nodes that received no reply.", AT(peers.failed)},
};
const struct metric_table cluster_metrics = METRIC_TABLE(INFO_CLUSTER, rows);

void node_collect(const struct local_node *n, struct metric_sink *sink)
{
    struct cluster_values v = {.cluster = n->cluster, .name = n->name, .is_ready = !n->role.is_joining};
    cluster_status(n->cluster, &v.status);
    peers_counts(n->peers, &v.peers);
    v.error = v.status.error;
    v.compaction_error = v.status.compaction_error;
    v.partition = v.status.partition;
    v.revision = (uint64_t)v.status.etcd_revision;
    v.lag = (uint64_t)v.status.lag;
    v.quota = n->config->quota;
    v.compact_s = n->config->compact_ms / 1000;

    struct cluster_node node;
    const void *cursor = NULL;
    while (cluster_node_next(n->cluster, &cursor, &node)) {
        v.nodes++;
        if (node.is_live && !node.is_unreachable)
            v.live_nodes++;
    }

    struct cluster_member member;
    for (; cluster_member_at(n->cluster, v.members, &member); v.members++)
        if (member.error[0] != '\0')
            v.failing_members++;

    metrics_emit(sink, &cluster_metrics, &v);
}
