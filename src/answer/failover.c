/* Decides whether a query for a local name without served instances fails over to a remote cluster.
 *
 * An existing name has this information in its template. A tag or named port that no local instance has does not exist
 * as a name, so the template of its service decides. [dns] failover covers services that are unknown here.
 *
 * Queries without RD never fail over. Clusters query each other without RD, which prevents loops. */
#include <string.h>

#include "answer/response.h"
#include "base/hash.h"

#define LABELS_MAX 8 /* Maximum number of labels before the service name, as in all.v1.2.3.web. */

/* A, AAAA and SRV queries with RD fail over. So does any type that would get NXDOMAIN, which denies all types. */
static bool may_fail_over(const struct parsed_query *q, bool is_nxdomain)
{
    return (q->flags & DNS_RD) != 0 && (is_nxdomain || q->type == DNS_A || q->type == DNS_AAAA || q->type == DNS_SRV);
}

/* Marks the query for failover to an unaligned struct failover_list. After a CNAME the original QNAME is sent, since
 * similarly configured clusters have the alias too. Returns false unless its domain is as long as the target's. */
static bool mark_failover(struct response *resp, const void *failover)
{
    struct failover_list targets;
    struct dns_name name = {.len = (uint8_t)(resp->q->end - DNS_HEADER_LEN - 4)};
    memcpy(&targets, failover, sizeof(targets));
    memcpy(name.wire, resp->packet + DNS_HEADER_LEN, name.len);
    dns_name_fold_exact(&name);
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, name.wire, name.len);
    if (d == NULL || d->apex.len != targets.apex_len)
        return false;
    resp->item->failover = failover;
    return true;
}

static const void *failover_of(const struct response_template *tmpl)
{
    return template_at(tmpl, tmpl->ede + tmpl->ede_len);
}

bool response_try_failover(struct response *resp, const struct response_template *tmpl)
{
    return may_fail_over(resp->q, tmpl->is_nxdomain) && mark_failover(resp, failover_of(tmpl));
}

/* Resolver search lists produce names such as www.example.com.service.local. For an unknown service, therefore, only
 * names that have the form of a service name, or of all.NAME, fail over. */
static bool is_service_name(const struct parsed_query *q, const struct snapshot_domain *d)
{
    size_t len = q->name_len - d->apex.len;
    return q->exact[1] == '_' || len == 1U + q->exact[0] ||
           (memcmp(q->exact, "\3all", 4) == 0 && len == 5U + q->exact[4]);
}

bool response_failover_missing(struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    uint64_t key = resp->reader->db->key;
    if (!may_fail_over(q, true))
        return false;
    size_t at = 1U + q->exact[0];
    for (int i = 0; i < LABELS_MAX && q->name_len > at + d->apex.len; i++, at += 1U + q->exact[at]) {
        size_t len = q->name_len - at;
        uint64_t hash = hash_bytes(q->loose + at, len, key);
        const struct answer_node *node = table_find(&resp->snapshot->table, hash, q->loose + at, q->exact + at, len);
        const struct response_template *tmpl = node != NULL ? node_template(node) : NULL;
        if (tmpl == &template_uncached) { /* Defer the query: the decision needs the service's template. */
            (void)build_queue_post(&resp->reader->build_queue, q->exact + at, (uint8_t)len, 0);
            return true;
        }
        if (tmpl != NULL) {
            template_mark_used(&tmpl->is_used);
            return tmpl->has_failover && mark_failover(resp, failover_of(tmpl));
        }
    }
    return d->failover.clusters[0] != 0 && is_service_name(q, d) && mark_failover(resp, &d->failover);
}
