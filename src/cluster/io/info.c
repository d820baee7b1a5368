/* INFO cluster: how this node sees the others, and etcd. Lists have a line for each item, as Redis has them for
 * replicas: "node0:name=a,address=10.0.0.5:5380,...". `rollcall status` makes tables of them. */
#include "config.h" /* _GNU_SOURCE */

#include <inttypes.h>
#include <stdio.h>

#include "cluster/io/private.h"

static void info_nodes(const struct cluster *c, struct buf *out)
{
    struct cluster_node node;
    char name[32];
    size_t n = 0;
    for (; cluster_node_at(c, n, &node); n++) {
        snprintf(name, sizeof(name), "node%zu", n);
        command_info_line(out, name, "name=%s,address=%s,live=%d,leader=%d,self=%d,instances=%" PRIu64, node.name,
                          node.address != NULL ? node.address : "", node.is_live, node.is_leader, node.is_self,
                          node.n_instances);
    }
    command_info_line(out, "nodes", "%zu", n);
}

static void info_members(const struct cluster *c, struct buf *out)
{
    struct cluster_member m;
    char name[32];
    size_t n = 0;
    for (; cluster_member_at(c, n, &m); n++) {
        snprintf(name, sizeof(name), "member%zu", n);
        command_info_line(out, name,
                          "endpoint=%s,version=%s,leader=%d,revision=%" PRId64 ",db_bytes=%" PRId64
                          ",db_in_use_bytes=%" PRId64 ",no_space=%d,failing=%s",
                          m.endpoint, m.version, m.is_leader, m.revision, m.db_bytes, m.db_in_use_bytes, m.has_no_space,
                          m.failing);
    }
    command_info_line(out, "members", "%zu", n);
}

static void info_counts(const struct node *n, const struct cluster_status *now, struct buf *out)
{
    const struct {
        const char *name;
        uint64_t value;
    } counts[] = {
        {"cluster_writes", now->writes},       {"cluster_transactions", now->transactions},
        {"cluster_overtaken", now->overtaken}, {"cluster_undecided", now->undecided},
        {"cluster_passed", now->passed},       {"cluster_taken_over", now->taken_over},
        {"cluster_adopted", now->adopted},     {"cluster_copies", now->copies},
        {"cluster_repaired", now->repaired},
    };
    struct peers_counts peers;
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++)
        command_info_line(out, counts[i].name, "%" PRIu64, counts[i].value);
    peers_counts(n->peers, &peers);
    command_info_line(out, "nodes_connected", "%" PRIu64, peers.connected);
    command_info_line(out, "nodes_asked", "%" PRIu64, peers.asked);
    command_info_line(out, "nodes_unanswered", "%" PRIu64, peers.unanswered);
}

void node_info(void *arg, struct buf *out)
{
    const struct node *n = arg;
    struct cluster_status now;
    cluster_status(n->cluster, &now);
    command_info_line(out, "node", "%s", n->name);
    command_info_line(out, "leader", "%s", now.leader != NULL ? now.leader : "");
    command_info_line(out, "ready", "%d", n->is_ready);
    command_info_line(out, "fresh", "%d", now.is_fresh);
    command_info_line(out, "stale", "%d", now.is_stale);
    if (now.age_ms != UINT64_MAX)
        command_info_line(out, "age_ms", "%" PRIu64, now.age_ms);
    command_info_line(out, "etcd_revision", "%" PRId64, now.etcd_revision);
    command_info_line(out, "lag", "%" PRId64, now.lag);
    command_info_line(out, "etcd_failing", "%s", now.failing);
    command_info_line(out, "etcd_quota", "%" PRIu64, n->config->etcd.quota);
    command_info_line(out, "compact_seconds", "%u", n->config->etcd.compact_ms / 1000);
    info_nodes(n->cluster, out);
    info_members(n->cluster, out);
    info_counts(n, &now, out);
}
