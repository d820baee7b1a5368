/* Fails a DNS query over to remote clusters when its name has no local instance to serve. The clusters are queried in
 * order for the same name in their subdomain.
 *
 *     web.service.local ──► web.dc2.service.local ──► no instance ──► web.dc3.service.local ──► 10.3.0.1
 *          ▲                                                                                       │
 *          └──────────────── the owner name is rewritten to the query name ◄───────────────────────┘
 *
 * Each step is an ordinary forwarded query, so it is cached and coalesced. Target names in the records keep their
 * subdomain, because this server resolves them too.
 *
 * An unresponsive cluster delays clients once, by one second. It is then skipped, and background queries detect its
 * recovery. If no cluster has an instance, the client gets the local response with an EDE that lists the clusters.
 * It gets SERVFAIL instead of a denial if the service may run in a cluster that has not responded. */
#include "nameserver/forward/failover.h"

#include <stdio.h>
#include <string.h>

#include "nameserver/forward/inflight.h"
#include "nameserver/forward/upstream.h"

#define PROBE_MS   1000  /* Minimum interval between background queries to an unresponsive cluster. */
#define SKIP_MS    30000 /* A cluster not queried for this long may have recovered and is no longer skipped. */
#define REASON_MAX 300   /* Maximum size of the EDE option, enough for several cluster names. */

/* Returns the waiter's state for failing over to other clusters, which forward_failover_begin initializes. */
static struct forward_failover *failover_of(const struct forward *f, const struct forward_waiter *w)
{
    return &f->failovers[forward_waiter_index(f, w)];
}

/* Returns the route of target number `i`, or NULL if the configuration has none or it leads to this cluster. */
static const struct forward_route *cluster_route(const struct forward *f, const struct forward_failover *failover,
                                                 size_t i)
{
    for (size_t k = 0; k < f->options.table.n_routes; k++) {
        const struct forward_route *route = &f->options.table.routes[k];
        bool is_remote = route->is_cluster && !dns_name_is_equal(&route->domain, &f->options.own_subdomain);
        if (route->number == failover->targets.clusters[i] && is_remote)
            return route;
    }
    return NULL;
}

/* Returns true if a cluster remains to be tried. A 0 ends the list of targets. */
static bool has_next(const struct forward_failover *failover)
{
    return failover->n_tried < FAILOVER_MAX && failover->targets.clusters[failover->n_tried] != 0;
}

struct failover_ede { /* An Extended DNS Error option in wire format. */
    size_t len;
    uint8_t bytes[REASON_MAX];
};

/* Appends three strings to the text of the option. Omits all three if they do not fit. */
static void reason_add(struct failover_ede *reason, const char *prefix, const char *text, const char *suffix)
{
    size_t space = sizeof(reason->bytes) - reason->len;
    int n = snprintf((char *)reason->bytes + reason->len, space, "%s%s%s", prefix, text, suffix);
    if ((size_t)n >= space)
        return;
    reason->len += (size_t)n;
    wire_put16(reason->bytes + 2, (uint16_t)(reason->len - 4)); /* The option's length excludes its code and itself. */
}

/* Initializes an Extended DNS Error option with the code "Other" and `text`. */
static void reason_begin(struct failover_ede *reason, const char *text)
{
    reason->len = FORWARD_EDE_LEN;
    wire_put16(reason->bytes, DNS_OPTION_EDE);
    wire_put16(reason->bytes + 4, EDE_OTHER); /* The info code. */
    reason_add(reason, text, "", "");
}

/* Writes a response that makes the client retry after a transient condition: TC over UDP, or SERVFAIL over TCP. */
static size_t respond_retry(struct forward *f, const struct forward_failover *failover)
{
    if (failover->query.is_tcp)
        return forward_write_error(&failover->query, DNS_SERVFAIL, EDE_NOT_READY, f->copy);
    return forward_write_truncated(&failover->query, f->copy);
}

/* Writes the local response to f->copy. Returns its length, or 0 if a reload has just made the name remote. The query
 * must not fail over a second time. */
static size_t respond_without_failover(struct forward *f, const struct forward_waiter *w, const struct forward_query *q)
{
    struct forward_local local = forward_local_query(f, w, q);
    dns_clear_flags(f->copy, DNS_RD); /* A query without RD does not fail over. */
    return f->callbacks.answer_locally(f->callbacks.arg, &local);
}

/* Returns true if the remote cluster does not know the service and has answered from a wildcard. A wildcard that
 * applies here too, such as "* CNAME ingress", is only an alias of the service. May overwrite f->copy. */
static bool is_remote_wildcard(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len)
{
    if (forward_ede(packet, len, EDE_SYNTHESIZED) == FORWARD_NO_EDE)
        return false;
    if (!forward_has_records(packet, len))
        return true;
    struct forward_query q = failover_of(f, w)->query;
    forward_query_add_opt(&q);
    size_t local_len = respond_without_failover(f, w, &q);
    return local_len == 0 || forward_ede(f->copy, local_len, EDE_SYNTHESIZED) == FORWARD_NO_EDE;
}

/* Completes the local response in f->copy, which has `len` bytes, and returns its new length. If `len` is 0, because a
 * reload has made the name remote, writes one that causes a retry. Adds the EDE `reason` unless an instance has
 * registered meanwhile. NXDOMAIN becomes NOERROR if another cluster knows the name, because resolvers would apply
 * NXDOMAIN to all record types. */
static size_t finish_local(struct forward *f, const struct forward_waiter *w, size_t len,
                           const struct failover_ede *reason)
{
    const struct forward_failover *failover = failover_of(f, w);
    if (len == 0)
        return respond_retry(f, failover);
    if (failover->name_exists && dns_rcode(f->copy) == DNS_NXDOMAIN)
        dns_clear_flags(f->copy, DNS_RCODE_MASK);
    bool has_instances = dns_answer_count(f->copy) > 0 && forward_ede(f->copy, len, FORWARD_ANY_EDE) == FORWARD_NO_EDE;
    if (has_instances || len > w->limit)
        return len;
    return forward_add_option(f->copy, len, w->limit, reason->bytes, reason->len);
}

/* Returns true if the local response denies a service that may run in a cluster that has not responded. The empty
 * response of a service whose local instances have failed is no such denial: this cluster has observed that. */
static bool is_unfounded_denial(const struct forward_failover *failover, const uint8_t *packet, size_t len)
{
    if (failover->unanswered == 0 || failover->targets.may_be_foreign)
        return false;
    if (dns_rcode(packet) == DNS_NXDOMAIN)
        return true;
    return !failover->targets.has_failed_here && !forward_has_records(packet, len);
}

/* Responds from local data or with SERVFAIL, with an EDE that lists the clusters that were tried. */
static size_t respond_no_instances(struct forward *f, const struct forward_waiter *w)
{
    const struct forward_failover *failover = failover_of(f, w);
    struct failover_ede reason;
    char name[DNS_NAME_TEXT_MAX];
    reason_begin(&reason, "failover found no instance in:");
    for (size_t i = 0; i < failover->n_tried; i++) {
        const struct forward_route *route = cluster_route(f, failover, i);
        bool is_unanswered = (failover->unanswered >> i & 1) != 0;
        if (route != NULL)
            reason_add(&reason, " ", dns_name_text_undotted(route->domain.wire, name),
                       is_unanswered ? " (no response)" : "");
    }
    size_t len = respond_without_failover(f, w, &failover->query);
    if (len > 0 && is_unfounded_denial(failover, f->copy, len))
        len = forward_write_error(&failover->query, DNS_SERVFAIL, EDE_NO_REACHABLE_AUTHORITY, f->copy);
    return finish_local(f, w, len, &reason);
}

/* Rewrites a remote cluster's response for the original query name, into f->copy. Returns the length, or 0 if the
 * response is malformed. If space is short, answers come first, then the EDE, and then additional addresses, which the
 * client can query separately. */
static size_t respond_remote(struct forward *f, const struct forward_waiter *w, const struct forward_route *route,
                             const struct failover_ede *reason, const uint8_t *packet, size_t len)
{
    const struct forward_failover *failover = failover_of(f, w);
    struct forward_query remote;
    if (!forward_query_rename(&failover->query, failover->targets.apex_len, &route->domain, &remote))
        return 0;

    const struct dns_name from = forward_query_copy_name(&remote);
    const struct dns_name to = forward_query_copy_name(&failover->query);
    bool has_opt = forward_query_has_opt(&failover->query);
    const struct forward_renaming renaming = {.from = &from,
                                              .to = &to,
                                              .is_exact = true,
                                              .ttl_max_s = failover->targets.ttl_s,
                                              .is_tcp = failover->query.is_tcp,
                                              .has_no_opt = !has_opt};

    size_t reserved = has_opt ? reason->len : 0;
    size_t n = forward_rename(&renaming, packet, len, f->copy, w->limit - reserved);
    if (n > 0 && forward_is_truncated(f->copy))
        n = forward_rename(&renaming, packet, len, f->copy, w->limit);
    if (n == 0)
        return 0;

    dns_set_flags(f->copy, DNS_AA); /* The name is in a local zone, so the response is authoritative. */
    forward_rename_rotate(f->copy, n, forward_random(f));
    return forward_add_option(f->copy, n, w->limit, reason->bytes, reason->len);
}

/* Returns true if the response has no records, and its EDE says that the cluster has no instance to serve. */
static bool reports_no_instances(const uint8_t *packet, size_t len)
{
    int ede = forward_ede(packet, len, FORWARD_ANY_EDE);
    return (ede == EDE_OTHER || ede == EDE_NOT_READY) && !forward_has_records(packet, len);
}

size_t forward_failover_result(struct forward *f, const struct forward_waiter *w, const uint8_t *packet, size_t len)
{
    struct forward_failover *failover = failover_of(f, w);
    size_t current = failover->n_tried - 1U;
    const struct forward_route *route = cluster_route(f, failover, current);
    if (failover->is_outdated || route == NULL || !forward_is_conclusive(packet))
        return 0;
    failover->unanswered &= (uint8_t) ~(1U << current);
    if (dns_rcode(packet) == DNS_NXDOMAIN || is_remote_wildcard(f, w, packet, len))
        return 0;
    failover->name_exists = true;
    bool has_answers = dns_answer_count(packet) > 0;
    if (!has_answers && forward_is_truncated(packet))
        return respond_retry(f, failover); /* The remote response was too large or rate limited. */
    if (reports_no_instances(packet, len))
        return 0;

    struct failover_ede reason;
    char name[DNS_NAME_TEXT_MAX];
    reason_begin(&reason, "no local instance: failover to ");
    reason_add(&reason, "", dns_name_text_undotted(route->domain.wire, name), "");
    size_t response_len;
    if (has_answers) {
        response_len = respond_remote(f, w, route, &reason, packet, len);
    } else { /* The cluster has an instance, but no record of this type. */
        size_t local_len = respond_without_failover(f, w, &failover->query);
        if (local_len > 0 && dns_rcode(f->copy) == DNS_SERVFAIL) { /* A node that serves its snapshot denies nothing. */
            dns_clear_flags(f->copy, DNS_RCODE_MASK);
            dns_set_flags(f->copy, DNS_AA);
        }
        response_len = finish_local(f, w, local_len, &reason);
    }
    if (response_len > 0)
        counter_add(&f->counters.failover_succeeded, 1);
    return response_len;
}

void forward_failover_begin(struct forward *f, struct forward_waiter *w, const struct forward_query *q,
                            const void *targets)
{
    struct forward_failover *failover = failover_of(f, w);
    counter_add(&f->counters.failovers, 1);
    *failover = (struct forward_failover){.query = *q};
    memcpy(&failover->targets, targets, sizeof(failover->targets));
    w->is_failover = true;
}

/* Tries one cluster, in the cache first. Returns the length of the client's response in f->copy. Returns 0 if the
 * waiter has joined an in-flight query, which sets w->inflight, or if the next cluster must be tried. A cluster that is
 * down is skipped, and at most gets a background query. */
static size_t try_cluster(struct forward *f, struct forward_waiter *w, const struct forward_route *route,
                          uint64_t now_ms)
{
    const struct forward_failover *failover = failover_of(f, w);
    struct forward_query q;
    if (!forward_query_rename(&failover->query, failover->targets.apex_len, &route->domain, &q))
        return 0;
    forward_query_add_opt(&q); /* The cluster's EDE distinguishes "no instance" from "no record of this type". */

    struct forward_cached cached;
    size_t cached_len = forward_cache_get(f->cache, &q, now_ms, f->scratch, sizeof(f->scratch), &cached);
    if (cached_len > 0 && !cached.is_stale) {
        size_t len = forward_failover_result(f, w, f->scratch, cached_len);
        if (cached.needs_prefetch)
            forward_start_background(f, &q, route, now_ms);
        return len;
    }
    bool has_just_failed = cached_len > 0 || cached.failed_rcode != 0; /* A stale response implies a failure. */
    if (has_just_failed)
        return 0;

    uint64_t idle_ms = forward_servers_idle_ms(f, route->servers, now_ms);
    bool is_skipped = idle_ms < SKIP_MS && forward_servers_are_down(f, route->servers, failover->query.is_tcp);
    if (!is_skipped)
        forward_waiter_join(f, w, &q, route, now_ms);
    else if (idle_ms >= PROBE_MS)
        forward_start_background(f, &q, route, now_ms);
    return 0;
}

size_t forward_failover_next(struct forward *f, struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_failover *failover = failover_of(f, w);
    if (failover->is_outdated)
        return respond_retry(f, failover);
    while (has_next(failover)) {
        const struct forward_route *route = cluster_route(f, failover, failover->n_tried);
        if (route != NULL)
            failover->unanswered |= (uint8_t)(1U << failover->n_tried);
        failover->n_tried++;
        if (route == NULL || route->servers == 0)
            continue;
        size_t len = try_cluster(f, w, route, now_ms);
        if (len > 0 || w->inflight != NULL)
            return len;
    }
    return respond_no_instances(f, w);
}
