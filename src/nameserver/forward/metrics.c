/* Defines the DNS forwarder's metrics, such as cache hits, timeouts and the round-trip time of each upstream server. */
#include <inttypes.h>
#include <string.h>

#include "base/log.h"
#include "nameserver/forward/forward.h"

static void emit_upstreams(const void *values, struct metric_sink *sink)
{
    const struct forward_values *v = values;
    for (size_t i = 0; i < v->n_upstreams; i++) {
        const struct upstream_values *u = &v->upstreams[i];
        metric_field(sink, LOG_NUM(i), "address=%s,rtt_ms=%.1f,consecutive_timeouts=%" PRIu32 ",state=%s", u->address,
                     u->health.rtt_us / 1e3, u->health.timeouts, u->state);
    }
}

static void emit_domains(const void *values, struct metric_sink *sink)
{
    const struct forward_table *table = ((const struct forward_values *)values)->table;
    size_t n = 0;
    for (const struct forward_route *route = table->routes; route < table->routes + table->n_routes; route++) {
        char name[DNS_NAME_TEXT_MAX];
        if (route->domain.len == 1)
            continue;
        metric_field(sink, LOG_NUM(n), "%s", dns_name_text_undotted(route->domain.wire, name));
        n++;
    }
}

/* Emits the round-trip time of each upstream, rounded up to milliseconds. The sink converts it to seconds. */
static void emit_rtt(const void *values, struct metric_sink *sink)
{
    const struct forward_values *v = values;
    for (const struct upstream_values *u = v->upstreams; u < v->upstreams + v->n_upstreams; u++)
        metric_sample(sink, (u->health.rtt_us + 999) / 1000, "upstream", u->address, NULL);
}

static void emit_timeouts(const void *values, struct metric_sink *sink)
{
    const struct forward_values *v = values;
    for (const struct upstream_values *u = v->upstreams; u < v->upstreams + v->n_upstreams; u++)
        metric_sample(sink, u->health.timeouts, "upstream", u->address, NULL);
}

#define AT(member) METRIC_MEMBER(struct forward_values, member)
static const struct metric rows[] = {
    {NULL, "rollcall_forward_events_total", "Forwarding counters by event; one query can count for several events.",
     METRIC_FAMILY},
    {"forward_queries", "event=forward_queries", "Queries for out-of-zone names or for other clusters.",
     AT(sum.queries)},
    {"answered_locally", "event=answered_locally", "Queries for special-use names that were answered locally.",
     AT(sum.answered_locally)},
    {"cached", "event=cached", "Queries answered from the cache.", AT(sum.cached)},
    {"stale", "event=stale", "Queries answered from expired cache entries because no upstream responded.",
     AT(sum.stale)},
    {"coalesced", "event=coalesced", "Queries coalesced with an identical in-flight query.", AT(sum.coalesced)},
    {"refused", "event=refused", "Queries refused because their domain has no upstream.", AT(sum.refused)},
    {"overload_rejected", "event=overload_rejected", "Queries rejected because too many were in flight.",
     AT(sum.overload_rejected)},
    {"displaced", "event=displaced", "Waiting queries that failed to make room for those of other zones or clients.",
     AT(sum.displaced)},
    {"servfail_cache_hits", "event=servfail_cache_hits", "Queries answered from the SERVFAIL cache.",
     AT(sum.servfail_cache_hits)},
    {"answered", "event=answered", "Queries answered by an upstream.", AT(sum.answered)},
    {"prefetched", "event=prefetched", "Popular cache entries refreshed before they expired.", AT(sum.prefetched)},
    {"failed", "event=failed", "Queries that no upstream answered in time.", AT(sum.failed)},
    {"sent", "event=sent", "Queries sent to upstreams.", AT(sum.sent)},
    {"timeouts", "event=timeouts", "Upstream queries that timed out.", AT(sum.timeouts)},
    {"unreachable", "event=unreachable", "Upstream queries that could not be delivered.", AT(sum.unreachable)},
    {"unmatched_responses", "event=unmatched_responses", "Late or forged responses that matched no query.",
     AT(sum.unmatched_responses)},
    {"spoofing_suspected", "event=spoofing_suspected", "Sockets replaced by TCP because of suspected spoofing.",
     AT(sum.spoofing_suspected)},
    {"failovers", "event=failovers", "Queries that failed over to other clusters.", AT(sum.failovers)},
    {"failover_succeeded", "event=failover_succeeded", "Failovers that found an instance in another cluster.",
     AT(sum.failover_succeeded)},
    {"chased", "event=chased", "Queries with several sources: CNAMEs, delegations and reverse names.", AT(sum.chased)},
    {"upstream_files", NULL, "Files from which upstreams are read.", AT(files)},
    {"upstream_source", NULL, "File that supplied the default upstreams, or empty if they are fixed.", AT(source)},
    {"upstream_fallback", NULL, "Servers that replace the default upstreams if those forward to this server.",
     AT(fallback)},
    {"upstream_<n>", NULL, "One line per upstream: address, rtt_ms, consecutive_timeouts and state.",
     .emit = emit_upstreams},
    {"forwarded_domain_<n>", NULL, "One line per [forward DOMAIN] section.", .emit = emit_domains},
    {NULL, "rollcall_upstream_rtt_seconds", "Smoothed round-trip time by upstream, or 0 if unknown.", .emit = emit_rtt},
    {NULL, "rollcall_upstream_consecutive_timeouts", "Consecutive timeouts by upstream.", .emit = emit_timeouts},
    {NULL, "rollcall_upstreams_failing", "1 while all default upstreams fail, otherwise 0.", AT(is_failing)},
};
const struct metric_table forward_metrics = METRIC_TABLE(INFO_FORWARD, rows);
