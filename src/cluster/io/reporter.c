/* Alerts about etcd and the other nodes.
 *
 * During an etcd outage, sessions do not show which nodes are alive, so the nodes choose a reporter for each notifier:
 * of those that have it, the last leader or, if it is unreachable, the first reachable node by name. Each node probes
 * the nodes before it in that order until those that respond have all its notifiers, and repeats this periodically.
 * Nodes that cannot reach each other report the outage independently. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "cluster/etcd_members.h"
#include "cluster/io/private.h"
#include "control/notify/io/module.h"

#define HISTORY_ROOM_BYTES (32 << 20)
#define SUBJECT_MAX        256
#define PROBE_TIMEOUT_MS   2000
#define PROBE_INTERVAL_MS  10000
#define RESTART_MS         10000  /* A node may be away for this long without an alert. */
#define REFRESH_MS         150000 /* Within this time, `rollcall cluster` drops a removed server's endpoint. */
/* Within this time, the status of every etcd member has been polled again. */
#define MEMBER_POLL_MS (ETCD_MEMBERS_POLL_MS + 5000)

/* Writes a key that sorts nodes in election order: the leader first, then by name, and this one last if it has been
 * relieved. */
static void sort_key(const struct local_node *n, const struct cluster_node *node, char out[HOST_NAME_SIZE + 1])
{
    char rank = node->is_leader ? '0' : '1';
    if (node->is_self && cluster_nodes(n->cluster)->is_relieved)
        rank = '2';
    snprintf(out, HOST_NAME_SIZE + 1, "%c%s", rank, node->name);
}

/* Finds the live node that follows reporter.after in election order, and advances that cursor. If there is none, resets
 * the cursor and returns false. */
static bool next_candidate(struct local_node *n, struct cluster_node *out)
{
    char key[HOST_NAME_SIZE + 1];
    char lowest_key[HOST_NAME_SIZE + 1] = "";
    bool is_found = false;
    struct cluster_node node;
    const void *cursor = NULL;
    while (cluster_node_next(n->cluster, &cursor, &node)) {
        sort_key(n, &node, key);
        if (!node.is_live || strcmp(key, n->reporter.after) <= 0)
            continue;
        if (!is_found || strcmp(key, lowest_key) < 0) {
            strcpy(lowest_key, key);
            *out = node;
            is_found = true;
        }
    }
    strcpy(n->reporter.after, lowest_key);
    return is_found;
}

/* Returns the mask of this node's notifiers that have no reporter in the current search. */
static uint64_t uncovered_notifiers(const struct local_node *n)
{
    return alerting_notifiers_of(n->late.alerting, n->name) & ~n->reporter.own & ~n->reporter.covered;
}

/* Lets the search start over after PROBE_INTERVAL_MS. */
static void end_search(struct local_node *n)
{
    n->reporter.after[0] = '\0';
    n->reporter.covered = 0;
    n->reporter.probe_ms = n->time->mono_ms + PROBE_INTERVAL_MS;
}

/* Receives the outcome of a probe of a candidate. If that node has replied, even with an error, it reports through its
 * notifiers: the outage if it shares that, and otherwise this node (check_node). The search continues with the next
 * candidate while this node has others. */
static void on_probe_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct local_node *n = arg;
    n->reporter.is_probing = false;
    if (code != ERR_UNAVAILABLE)
        n->reporter.covered |= n->reporter.probed;
    if (uncovered_notifiers(n) == 0)
        end_search(n);
}

/* Sends a request to find out whether the node is alive. on_probe_reply receives the outcome. */
static void probe(struct local_node *n, const struct cluster_node *node)
{
    const struct peer_address to = {
        .node = node->name, .address = node->address, .token = cluster_token_of(n->cluster, node->name)};
    /* Deliberately invalid: the error reply proves that the node is alive. */
    const struct proxy_request q = {.service = "", .id = "", .status = CHECK_NONE};
    n->reporter.is_probing = true;
    n->peers->vtable->request(n->peers, &to, &q, PROBE_TIMEOUT_MS, on_probe_reply, n);
}

/* Advances the election: probes the next candidate that has an uncovered notifier, if that is due. When none is left
 * before this node, it reports through these notifiers for the rest of the outage. */
static void advance_election(struct local_node *n)
{
    struct outage_reporter *reporter = &n->reporter;
    struct cluster_node candidate = {.name = NULL};
    uint64_t uncovered = uncovered_notifiers(n);
    if (uncovered == 0 || reporter->is_probing || n->time->mono_ms < reporter->probe_ms)
        return;
    while (next_candidate(n, &candidate) && !candidate.is_self) {
        reporter->probed = alerting_notifiers_of(n->late.alerting, candidate.name);
        if ((reporter->probed & uncovered) != 0) {
            probe(n, &candidate);
            return;
        }
    }
    reporter->own |= uncovered;
    end_search(n);
}

/* Advances the election, and raises the alert about an etcd outage. An elected reporter marks it as its own, because it
 * may not be the node that sends cluster-wide alerts. */
static void report_outage(struct local_node *n, const struct cluster_status *status)
{
    advance_election(n);
    struct condition outage = {.subject = CONDITION_ETCD,
                               .severity = SEVERITY_CRITICAL,
                               .is_cluster_wide = n->reporter.own == 0,
                               .age_ms = status->age_ms,
                               .reason = node_outage_reason(status)};
    if (n->reporter.own != 0)
        outage.excluded = ~n->reporter.own;
    alerting_report(n->late.alerting, &outage);
}

/* Raises an alert if an etcd member is near its storage quota. Otherwise resolves it, by reporting no reason. */
static void check_quota(struct local_node *n)
{
    struct condition condition = {.subject = "etcd storage", .severity = SEVERITY_WARNING, .is_cluster_wide = true};
    struct cluster_member member;
    char reason[SUBJECT_MAX];
    uint64_t threshold = n->config->quota / 100 * CLUSTER_QUOTA_WARN_PERCENT;
    for (size_t i = 0; cluster_member_at(n->cluster, i, &member); i++) {
        if ((uint64_t)member.db_bytes >= threshold) {
            snprintf(reason, sizeof(reason),
                     "%s has used %d %% of its quota and will reject writes at 100 %%; run `etcdctl defrag`",
                     member.endpoint, CLUSTER_QUOTA_WARN_PERCENT);
            condition.reason = reason;
            break;
        }
    }
    alerting_report(n->late.alerting, &condition);
}

/* Tells the alerts whether etcd has room for the history. A flood can use that much between two polls. */
static void check_room(struct local_node *n)
{
    struct cluster_member member;
    uint64_t used_bytes = 0;
    for (size_t i = 0; cluster_member_at(n->cluster, i, &member); i++)
        used_bytes = MAX(used_bytes, (uint64_t)member.db_bytes);
    n->role.is_near_quota = used_bytes + HISTORY_ROOM_BYTES > n->config->quota;
}

/* Raises an alert while some etcd members respond and others do not. If none does, that is an outage. */
static void check_members(struct local_node *n)
{
    struct condition condition = {.subject = "etcd members", .severity = SEVERITY_WARNING, .is_cluster_wide = true};
    struct cluster_member member;
    char reason[2 * SUBJECT_MAX];
    bool has_working = false;
    for (size_t i = 0; cluster_member_at(n->cluster, i, &member); i++) {
        has_working |= member.n_failures == 0;
        if (member.n_failures < 2) /* A single poll may have met a restart. */
            continue;
        snprintf(reason, sizeof(reason),
                 "%s does not respond, so another failure may cost the quorum (see `rollcall doctor`): %.200s",
                 member.endpoint, member.error);
        condition.reason = reason;
    }
    bool may_be_expected = condition.reason != NULL && n->time->mono_ms < n->members_ms;
    if (has_working && !may_be_expected)
        alerting_report(n->late.alerting, &condition);
}

/* Raises an alert if this node leads and cannot compact etcd. Otherwise resolves it, by reporting no reason. */
static void check_compaction(struct local_node *n, const struct cluster_status *status)
{
    struct condition condition = {.subject = "etcd compaction", .severity = SEVERITY_WARNING, .is_cluster_wide = true};
    char reason[sizeof(CLUSTER_COMPACTION_ADVICE) + sizeof(": ") + ERR_TEXT_MAX];
    if (status->compaction_error[0] != '\0') {
        snprintf(reason, sizeof(reason), "%s: %s", CLUSTER_COMPACTION_ADVICE, status->compaction_error);
        condition.reason = reason;
    }
    alerting_report(n->late.alerting, &condition);
}

/* Raises an alert if this node cannot reach a live node, or recently only other nodes could reach an instance.
 * Otherwise resolves it, by reporting no reason. */
static void check_partition(struct local_node *n, const struct cluster_status *status)
{
    char subject[SUBJECT_MAX];
    snprintf(subject, sizeof(subject), "health checks of node %.64s", n->name);
    struct condition condition = {.subject = subject, .severity = SEVERITY_WARNING, .names_node = true};
    if (status->partition[0] != '\0')
        condition.reason = status->partition;
    alerting_report(n->late.alerting, &condition);
}

static void check_node(struct local_node *n, const struct cluster_node *node)
{
    char subject[SUBJECT_MAX];
    snprintf(subject, sizeof(subject), "node %s", node->name);
    struct condition condition = {.subject = subject, .severity = SEVERITY_WARNING, .is_cluster_wide = true};
    condition.is_removed = !node->is_live && node->is_forgotten;
    if (!node->is_live && !node->is_forgotten) {
        if (node->absent_ms < RESTART_MS)
            return;
        condition.reason = "the node left the cluster or its etcd session expired";
        condition.age_ms = node->absent_ms;
    } else if (node->is_live && node->is_in_doubt) {
        condition.reason = node->is_stale ? "the node serves stale data, because it receives no changes from etcd"
                                          : "the node has not been seen to be current yet";
        condition.is_tentative = !node->is_relieved; /* It may only be the last to resume after an outage. */
    }
    alerting_report(n->late.alerting, &condition);
}

/* Raises an alert for each listed node that has no session or stays stale, and resolves those of the others. */
static void check_nodes(struct local_node *n)
{
    struct cluster_node node;
    const void *cursor = NULL;
    unsigned n_forgotten = 0;
    while (cluster_node_next(n->cluster, &cursor, &node)) {
        check_node(n, &node);
        if (node.is_forgotten && node.is_live)
            n_forgotten++;
    }
    cursor = NULL;
    while (cluster_forgotten_next(n->cluster, &cursor, &node)) {
        check_node(n, &node);
        n_forgotten++;
    }
    /* The node's etcd member may go too. A new process may have read its endpoints just before that. */
    if (n_forgotten > n->n_forgotten)
        n->members_ms = n->time->mono_ms + REFRESH_MS;
    n->n_forgotten = n_forgotten;
}

const char *node_outage_reason(const struct cluster_status *status)
{
    if (status->error[0] == '\0')
        return "etcd is not responding";
    return status->error;
}

void node_self_check(struct local_node *n)
{
    struct cluster_status status;
    cluster_status(n->cluster, &status);
    check_partition(n, &status);
    if (status.is_stale || status.is_full) {
        n->members_ms = MAX(n->members_ms, n->time->mono_ms + MEMBER_POLL_MS);
        report_outage(n, &status);
        return;
    }
    alerting_report(n->late.alerting, &(struct condition){.subject = CONDITION_ETCD, .severity = SEVERITY_CRITICAL});
    check_nodes(n);
    check_members(n);
    check_quota(n);
    check_room(n);
    check_compaction(n, &status);
}
