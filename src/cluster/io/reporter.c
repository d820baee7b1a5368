/* Alerts about etcd and the other nodes.
 *
 * During an etcd outage there is no leader to send notifications, so the nodes choose a reporter: the last leader or,
 * if it is unreachable, the first reachable node by name. Each node probes the nodes before it in that order until one
 * responds, and repeats this periodically. Nodes that cannot reach each other report the outage independently. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>

#include "cluster/io/private.h"
#include "notify/io/module.h"
#include "registry/check.h"

#define SUBJECT_MAX       256
#define PROBE_TIMEOUT_MS  2000
#define PROBE_INTERVAL_MS 10000

/* Writes a key that sorts nodes in election order: the leader first, then by name. */
static void sort_key(const struct cluster_node *x, char out[HOST_NAME_SIZE + 1])
{
    (void)snprintf(out, HOST_NAME_SIZE + 1, "%d%s", !x->is_leader, x->name);
}

/* Finds the next live node after reporter.after and advances that cursor. Returns false if there is none. */
static bool next_candidate(struct local_node *n, struct cluster_node *out)
{
    char key[HOST_NAME_SIZE + 1], first[HOST_NAME_SIZE + 1] = "";
    struct cluster_node x;
    for (const void *at = NULL; cluster_node_next(n->cluster, &at, &x);) {
        sort_key(&x, key);
        if (x.is_live && strcmp(key, n->reporter.after) > 0 && (first[0] == '\0' || strcmp(key, first) < 0)) {
            strcpy(first, key);
            *out = x;
        }
    }
    strcpy(n->reporter.after, first);
    return first[0] != '\0';
}

static void on_probe_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct local_node *n = arg;
    (void)lease_ms, (void)text;
    n->reporter.is_probing = false;
    if (code != ERR_UNAVAILABLE) {
        n->reporter.after[0] = '\0';
        n->reporter.probe_ms = n->time->mono_ms + PROBE_INTERVAL_MS;
    }
}

static bool is_reporter(struct local_node *n)
{
    struct outage_reporter *s = &n->reporter;
    struct cluster_node x = {.name = NULL};
    if (s->is_self || s->is_probing || n->time->mono_ms < s->probe_ms)
        return s->is_self;
    if (!next_candidate(n, &x) || x.is_self) {
        s->is_self = true;
        return true;
    }
    const struct peer_address to = {
        .node = x.name, .address = x.address, .token = cluster_token_of(n->cluster, x.name)};
    /* Deliberately invalid: the error reply proves that the node is alive. */
    const struct proxy_request q = {.service = "", .id = "", .status = CHECK_NONE};
    s->is_probing = true;
    n->peers->vtable->request(n->peers, &to, &q, PROBE_TIMEOUT_MS, on_probe_reply, n);
    return false;
}

static void check_quota(struct local_node *n)
{
    struct cluster_member m;
    char reason[SUBJECT_MAX] = "";
    uint64_t threshold = n->config->quota / 100 * CLUSTER_QUOTA_WARN_PERCENT;
    for (size_t i = 0; reason[0] == '\0' && cluster_member_at(n->cluster, i, &m); i++) {
        if ((uint64_t)m.db_bytes >= threshold) {
            snprintf(reason, sizeof(reason),
                     "%s has used %d %% of its quota and will reject writes at 100 %%; run `etcdctl defrag`",
                     m.endpoint, CLUSTER_QUOTA_WARN_PERCENT);
        }
    }
    const struct condition x = {.subject = "etcd storage",
                                .severity = SEVERITY_WARNING,
                                .is_cluster_wide = true,
                                .reason = reason[0] != '\0' ? reason : NULL};
    alerting_report(n->late.alerting, &x);
}

void node_self_check(struct local_node *n)
{
    const struct cluster *c = n->cluster;
    struct cluster_status st;
    struct cluster_node node;
    char subject[SUBJECT_MAX];
    cluster_status(c, &st);
    snprintf(subject, sizeof(subject), "health checks of node %.64s", n->name);
    const struct condition partition = {
        .subject = subject, .severity = SEVERITY_WARNING, .reason = st.partition[0] != '\0' ? st.partition : NULL};
    alerting_report(n->late.alerting, &partition);
    if (st.is_stale || st.is_full) {
        const struct condition lost = {.subject = "etcd",
                                       .severity = SEVERITY_CRITICAL,
                                       .is_cluster_wide = !is_reporter(n),
                                       .reason = st.error[0] != '\0' ? st.error : "etcd is not responding"};
        alerting_report(n->late.alerting, &lost);
        return;
    }
    alerting_report(n->late.alerting, &(struct condition){.subject = "etcd", .severity = SEVERITY_CRITICAL});
    for (const void *at = NULL; cluster_node_next(c, &at, &node);) {
        snprintf(subject, sizeof(subject), "node %s", node.name);
        const struct condition x = {.subject = subject,
                                    .severity = SEVERITY_WARNING,
                                    .is_cluster_wide = true,
                                    .reason =
                                        node.is_live ? NULL : "the node left the cluster or its etcd session expired"};
        alerting_report(n->late.alerting, &x);
    }
    check_quota(n);
}
