/* Decides whether a query for a local name without served instances fails over to a remote cluster.
 *
 * An existing name has this information in its template. A tag or named port that no local instance has does not exist
 * as a name, so the template of its service decides. [dns] failover covers services that are unknown here.
 *
 * Queries without RD never fail over. Clusters query each other without RD, which prevents loops. */
#include <string.h>

#include "answer/response.h"
#include "base/hash.h"

#define LABELS_MAX 2 /* Maximum number of labels before the service name, as in _http._tcp.web. */

/* A, AAAA and SRV queries with RD fail over. So does any type that would get NXDOMAIN, which denies all types. */
static bool asks_for_somebody(const struct question *q, bool is_denied)
{
    return (q->flags & DNS_RD) != 0 && (is_denied || q->type == DNS_A || q->type == DNS_AAAA || q->type == DNS_SRV);
}

/* Marks the query for failover to an unaligned struct failover_list. After a CNAME the original QNAME is sent, since
 * similarly configured clusters have the alias too. Returns false unless its domain is as long as the target's. */
static bool leave(struct response *y, const void *elsewhere)
{
    struct elsewhere where;
    struct dns_name name = {.len = (uint8_t)(y->q->end - DNS_HEADER_LEN - 4)};
    memcpy(&where, elsewhere, sizeof(where));
    memcpy(name.wire, y->packet + DNS_HEADER_LEN, name.len);
    dns_name_fold_exact(&name);
    const struct world_domain *d = world_domain_of(y->world, name.wire, name.len);
    if (d == NULL || d->apex.len != where.apex_len)
        return false;
    y->item->elsewhere = elsewhere;
    return true;
}

static const void *of_body(const struct answer_body *body)
{
    return body_place(body, body->ede + body->ede_len);
}

bool reply_goes_elsewhere(struct response *y, const struct answer_body *body)
{
    return asks_for_somebody(y->q, body->is_nxdomain) && leave(y, of_body(body));
}

/* Resolver search lists produce names such as www.example.com.service.local. For an unknown service, therefore, only
 * names that have the form of a service name fail over. */
static bool is_service_name(const struct question *q, const struct world_domain *d)
{
    return q->exact[1] == '_' || q->name_len == 1U + q->exact[0] + d->apex.len;
}

bool reply_nobody_goes_elsewhere(struct response *y, const struct world_domain *d)
{
    const struct question *q = y->q;
    uint64_t key = y->reader->answers->key;
    if (!asks_for_somebody(q, true))
        return false;
    size_t at = 1U + q->exact[0];
    for (int i = 0; i < LABELS_MAX && q->name_len > at + d->apex.len; i++, at += 1U + q->exact[at]) {
        size_t len = q->name_len - at;
        uint64_t hash = hash_bytes(q->loose + at, len, key);
        const struct answer_node *node = table_find(&y->world->table, hash, q->loose + at, q->exact + at, len);
        const struct answer_body *body = node != NULL ? node_body(node) : NULL;
        if (body == &body_cold) { /* Defer the query: the decision needs the service's template. */
            (void)want_post(&y->reader->wants, q->exact + at, (uint8_t)len, 0);
            return true;
        }
        if (body != NULL) {
            body_use(&body->is_used);
            return body->has_elsewhere && leave(y, of_body(body));
        }
    }
    return d->elsewhere.clusters[0] != 0 && is_service_name(q, d) && leave(y, &d->elsewhere);
}
