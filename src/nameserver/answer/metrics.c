/* Defines the metrics of authoritative DNS responses, such as the counts by query type and RCODE. Each worker has its
 * own counters, which are summed here. */
#include <stdio.h>

#include "nameserver/answer/db/snapshot.h"
#include "base/counter.h"
#include "dns/proto.h"

struct answer_values {
    struct answer_counters sum;
    uint64_t all_noerror, cached, cache_bytes;
};

/* Emits the query count of each transport and query type. Unused types are omitted, except for A, so that the metric
 * always has a series. */
static void emit_queries(const void *values, struct metric_sink *sink)
{
    static const char *const names[ANSWER_TYPES] = {
        [0] = "other",  [1] = "A",   [2] = "NS",      [5] = "CNAME", [6] = "SOA",
        [12] = "PTR",   [15] = "MX", [16] = "TXT",    [28] = "AAAA", [33] = "SRV",
        [35] = "NAPTR", [43] = "DS", [48] = "DNSKEY", [64] = "SVCB", [65] = "HTTPS"};
    const struct answer_values *v = values;
    for (unsigned is_tcp = 0; is_tcp < 2; is_tcp++) {
        for (unsigned type = 0; type < ANSWER_TYPES; type++) {
            uint64_t n = v->sum.by_type[is_tcp][type];
            if (n == 0 && type != DNS_A)
                continue;
            char generic[16];
            snprintf(generic, sizeof(generic), "TYPE%u", type);
            const char *name = names[type];
            if (name == NULL)
                name = generic;
            metric_sample(sink, n, "transport", is_tcp ? "tcp" : "udp", "type", name, NULL);
        }
    }
}

#define AT(member) METRIC_MEMBER(struct answer_values, member)
static const struct metric rows[] = {
    {"queries", NULL, "Queries processed.", AT(sum.queries)},
    {NULL, "rollcall_dns_queries_total", "Queries answered, by transport and type.", .emit = emit_queries},
    {"noerror", NULL, "NOERROR responses with answer records or a referral.", AT(sum.noerror)},
    {"nodata", "rollcall_dns_nodata_total", "NOERROR responses without answer records, except referrals.",
     AT(sum.nodata)},
    {NULL, "rollcall_dns_responses_total", "Responses by rcode.", METRIC_FAMILY},
    {NULL, "rcode=NOERROR", "Successful responses, with or without answer records.", AT(all_noerror)},
    {"nxdomain", "rcode=NXDOMAIN", "Queries for names that do not exist.", AT(sum.nxdomain)},
    {"refused", "rcode=REFUSED", "Queries refused.", AT(sum.refused)},
    {"formerr", "rcode=FORMERR", "Malformed queries.", AT(sum.formerr)},
    {NULL, "rcode=SERVFAIL", "Queries that the server could not answer.", AT(sum.servfail)},
    {NULL, "rcode=YXDOMAIN", "Queries for names that a DNAME would make too long.", AT(sum.yxdomain)},
    {"notimp", "rcode=NOTIMP", "Queries for an unsupported operation.", AT(sum.notimp)},
    {"badvers", "rcode=BADVERS", "Queries with an unsupported EDNS version.", AT(sum.badvers)},
    {"badcookie", "rcode=BADCOOKIE", "Queries rejected for lack of a valid server cookie.", AT(sum.badcookie)},
    {"rate_limited", "rollcall_dns_rate_limited_total", "Responses limited by [dns] rate_limit.", AT(sum.limited)},
    {"truncated", "rollcall_dns_truncated_total", "Responses with the TC flag set.", AT(sum.truncated)},
    {"dropped", NULL, "Messages dropped without a response.", AT(sum.dropped)},
    {"cache_misses", "rollcall_dns_cache_misses_total",
     "Cache misses: the worker built the response from the instances.", AT(sum.cache_misses)},
    {"cache_entries", "rollcall_dns_cache_entries", "Cached responses for registered names, over all workers.",
     AT(cached)},
    {"cache_bytes", "rollcall_dns_cache_bytes", "Size of the cached responses for registered names.", AT(cache_bytes)},
};
const struct metric_table answer_metrics = METRIC_TABLE(INFO_DNS, rows);

void answer_db_collect(struct answer_db *db, unsigned n_workers, struct metric_sink *sink)
{
    struct answer_values v = {.all_noerror = 0};
    for (unsigned i = 0; i < n_workers; i++) {
        const struct answer_reader *r = answer_db_reader(db, i);
        counters_accumulate(&v.sum, &r->counters, sizeof(v.sum));
        v.cached += counter_get(&r->cache.n);
        v.cache_bytes += counter_get(&r->cache.bytes);
    }
    v.all_noerror = v.sum.noerror + v.sum.nodata;
    metrics_emit(sink, &answer_metrics, &v);
}
