/* Defines the metrics of the cache that resolves the host names of instances and upstream servers. */
#include "nameserver/hostnames/cache.h"

#define AT(member) METRIC_MEMBER(struct host_cache_counts, member)
static const struct metric rows[] = {
    {"names", "rollcall_host_names", "Host names of instances and upstreams in the resolver cache.", AT(names)},
    {"names_unresolved", "rollcall_host_names_unresolved", "Host names whose latest lookup failed.", AT(failing)},
    {"lookups", "rollcall_host_lookups_total", "Host name lookups.", AT(lookups)},
    {"lookups_failed", NULL, "Host name lookups that failed.", AT(failures)},
};
const struct metric_table resolver_metrics = METRIC_TABLE(INFO_HOSTS, rows);

void host_cache_collect(const struct host_cache *h, struct metric_sink *sink)
{
    struct host_cache_counts counts;
    host_cache_counts(h, &counts);
    metrics_emit(sink, &resolver_metrics, &counts);
}
