/* Decides whether a query for a local name without served instances fails over to a remote cluster.
 *
 * An existing name has this information in its member list. A tag or named port that no local instance has does not
 * exist as a name, so its service decides. [dns] failover covers services that are unknown here.
 *
 * Peers names never fail over, because a member that finds no peers must not join the cluster of another site.
 *
 * Queries without RD never fail over. Clusters query each other without RD, which prevents loops. */
#include <string.h>

#include "answer/match.h"

#define LABELS_MAX 8 /* Maximum number of labels before the service name, as in all.v1.2.3.web. */

/* A, AAAA and SRV queries with RD fail over. So does any type that would get NXDOMAIN, which denies all types. */
static bool may_fail_over(const struct parsed_query *q, bool is_nxdomain)
{
    return (q->flags & DNS_RD) != 0 && (is_nxdomain || q->type == DNS_A || q->type == DNS_AAAA || q->type == DNS_SRV);
}

/* Marks the query for failover to `targets`. After a CNAME the original QNAME is sent, since
 * similarly configured clusters have the alias too. Returns false unless its domain is as long as the target's. */
static bool mark_failover(struct response *resp, const struct failover_list *targets)
{
    struct dns_name name = {.len = (uint8_t)(resp->q->end - DNS_HEADER_LEN - 4)};
    memcpy(name.wire, resp->packet + DNS_HEADER_LEN, name.len);
    dns_name_fold_exact(&name);
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, name.wire, name.len);
    if (d == NULL || d->apex.len != targets->apex_len || targets->clusters[0] == 0)
        return false;
    resp->item->failover_list = *targets;
    resp->item->failover = &resp->item->failover_list;
    return true;
}

/* Instance names identify one specific instance and never fail over. */
static bool mark_name_failover(struct response *resp, const struct answer_node *node)
{
    const struct member_list *list = name_list(node_members(node));
    struct failover_list targets = {.ttl_s = response_ttl_s(resp, list), .apex_len = node->len - node->n_loose};
    memcpy(targets.clusters, list->failover, sizeof(targets.clusters));
    return list->owner == NULL && mark_failover(resp, &targets);
}

bool response_try_failover(struct response *resp, const struct selection *sel)
{
    return may_fail_over(resp->q, sel->tmpl->is_nxdomain) && mark_name_failover(resp, sel->node);
}

/* Resolver search lists produce names such as www.example.com.service.local. For an unknown service, therefore, only
 * names that have the form of a service name, or of all.NAME, fail over. */
static bool is_service_name(const struct parsed_query *q, const struct snapshot_domain *d)
{
    size_t len = q->name_len - d->apex.len;
    return q->exact[1] == '_' || len == 1U + q->exact[0] ||
           (memcmp(q->exact, "\3all", 4) == 0 && len == 5U + q->exact[4]);
}

/* Returns true for peers.NAME, peers.TAG.NAME and _PORT._tcp.peers.NAME. */
static bool is_peers_name(const struct parsed_query *q, const struct snapshot_domain *d)
{
    static const uint8_t label[] = "\5" LABEL_PEERS;
    size_t label_len = sizeof(label) - 1;
    size_t apex_at = (size_t)q->name_len - d->apex.len;
    size_t at = 0;
    while (at < apex_at && q->exact[at + 1] == '_')
        at += 1U + q->exact[at];
    return at + label_len < apex_at && memcmp(q->exact + at, label, label_len) == 0;
}

bool response_failover_missing(struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    if (!may_fail_over(q, true) || is_peers_name(q, d))
        return false;
    size_t at = 1U + q->exact[0];
    for (int i = 0; i < LABELS_MAX && q->name_len > at + d->apex.len; i++, at += 1U + q->exact[at]) {
        const struct answer_node *node = match_suffix(resp, at);
        const struct response_template *tmpl = node != NULL ? node_template(node) : NULL;
        if (tmpl != NULL)
            return tmpl == &template_registered && mark_name_failover(resp, node);
    }
    return is_service_name(q, d) && mark_failover(resp, &d->failover);
}
