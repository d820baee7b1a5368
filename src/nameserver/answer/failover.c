/* Decides whether a query for a local name without served instances fails over to a remote cluster.
 *
 * An existing name has this information in its member list. A tag or named port that no local instance has does not
 * exist as a name, so its service decides. [dns] failover covers services that are unknown here. A static name without
 * addresses, such as one with a TXT record or with names below it, changes nothing for A, AAAA and SRV queries.
 *
 * Peers names never fail over, because a member that finds no peers must not join the cluster of another site.
 *
 * Queries without RD never fail over. Clusters query each other without RD, which prevents loops. */
#include <string.h>

#include "dns/host_lookup.h"
#include "nameserver/answer/match.h"

#define LABELS_MAX 8 /* Maximum number of labels before the service name, as in all.v1.2.3.web. */

static const uint8_t ede_vacant[] = {0, DNS_OPTION_EDE, 0, 2, 0, EDE_OTHER};

static bool asks_for_instances(const struct parsed_query *q)
{
    return q->type == DNS_A || q->type == DNS_AAAA || q->type == DNS_SRV;
}

/* A, AAAA and SRV queries with RD fail over. So does any type that would get NXDOMAIN, which denies all types. */
static bool may_fail_over(const struct parsed_query *q, bool is_nxdomain)
{
    if ((q->flags & DNS_RD) == 0)
        return false;
    return is_nxdomain || asks_for_instances(q);
}

/* Marks the query for failover to `targets`. After a CNAME the original QNAME is sent, since similarly configured
 * clusters have the alias too. Returns false if there are no targets, or the QNAME's domain differs in length from that
 * of the name that fails over. */
static bool mark_failover(struct response *resp, const struct failover_list *targets)
{
    struct dns_name name = {.len = (uint8_t)response_qname_len(resp)};
    memcpy(name.wire, resp->packet + DNS_HEADER_LEN, name.len);
    dns_name_fold_exact(&name);
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, name.wire, name.len);
    if (d == NULL || d->apex.len != targets->apex_len || targets->clusters[0] == 0)
        return false;
    resp->item->failover_list = *targets;
    resp->item->failover = &resp->item->failover_list;
    return true;
}

/* Marks the query for failover to the clusters of a registered name, and returns true if it did. A tag name that an
 * instance ID has taken over (list->owner) identifies one specific instance and never fails over. */
static bool mark_name_failover(struct response *resp, const struct answer_node *node)
{
    const struct member_list *list = name_list(node_members(node));
    if (list->namesake != NULL)
        return false;
    struct failover_list targets = {.ttl_s = response_ttl_s(resp, list), .apex_len = node->len - node->n_loose};
    targets.has_failed_here = list->n_failed + list->tally.n[GRADE_LAST_RESORT] > 0;
    memcpy(targets.clusters, list->failover, sizeof(targets.clusters));
    return mark_failover(resp, &targets);
}

bool response_try_failover(struct response *resp, const struct selection *sel)
{
    if (!may_fail_over(resp->q, sel->tmpl->is_nxdomain))
        return false;
    return mark_name_failover(resp, sel->node);
}

/* Returns the offset after the leading labels of the query name that start with '_', as in _http._tcp. */
static size_t skip_underscore_labels(const struct parsed_query *q, size_t apex_at)
{
    size_t at = 0;
    while (at < apex_at && q->exact[at + 1] == '_')
        at += 1U + q->exact[at];
    return at;
}

/* Counts the labels below the apex, without those of the SRV and "all." forms: at most 1 for NAME, all.NAME, _web._tcp
 * and _http._tcp.web, and 2 for TAG.NAME. */
static size_t count_own_labels(const struct parsed_query *q, const struct snapshot_domain *d)
{
    static const uint8_t all[] = "\3" LABEL_ALL;
    size_t all_len = sizeof(all) - 1;
    size_t apex_at = (size_t)q->name_len - d->apex.len;
    size_t at = skip_underscore_labels(q, apex_at);
    if (at + all_len < apex_at && memcmp(q->exact + at, all, all_len) == 0)
        at += all_len;
    size_t n = 0;
    for (; at < apex_at; at += 1U + q->exact[at])
        n++;
    return n;
}

/* Returns true for peers.NAME, peers.TAG.NAME and _PORT._tcp.peers.NAME. */
static bool is_peers_name(const struct parsed_query *q, const struct snapshot_domain *d)
{
    static const uint8_t label[] = "\5" LABEL_PEERS;
    size_t label_len = sizeof(label) - 1;
    size_t apex_at = (size_t)q->name_len - d->apex.len;
    size_t at = skip_underscore_labels(q, apex_at);
    return at + label_len < apex_at && memcmp(q->exact + at, label, label_len) == 0;
}

bool response_try_failover_missing(struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    if (!may_fail_over(q, true) || is_peers_name(q, d))
        return false;
    if (host_lookup_domain(q->exact) != NULL) /* An agent tests its way to this cluster. */
        return false;

    /* The closest ancestor below the apex that has data decides. */
    size_t at = 0;
    for (int i = 0; i < LABELS_MAX; i++) {
        at += 1U + q->exact[at];
        if (at + d->apex.len >= q->name_len)
            break;
        const struct answer_node *node = match_suffix(resp, at);
        if (node == NULL)
            continue;
        const struct response_template *tmpl = node_template(node);
        if (tmpl == &template_registered)
            return mark_name_failover(resp, node);
        if (tmpl != NULL)
            return false;
    }

    /* The service is unknown. Resolver search lists produce names such as www.example.com.service.local. */
    size_t n_labels = count_own_labels(q, d);
    if (n_labels > 2)
        return false;

    struct failover_list targets = d->failover;
    targets.may_be_foreign = n_labels == 2;
    return mark_failover(resp, &targets);
}

bool response_try_failover_vacant(struct response *resp, const struct snapshot_domain *d)
{
    if (!asks_for_instances(resp->q))
        return false;
    if ((resp->q->flags & DNS_RD) == 0) { /* Plain NODATA would mean that an instance lacks this type of record. */
        resp->ede = ede_vacant;
        resp->ede_len = sizeof(ede_vacant);
    }
    return resp->snapshot->has_failover && response_try_failover_missing(resp, d);
}
