/* Defines the metrics of the published DNS names, and of clients that are sent to another region's instances
 * (spillover). */
#include <inttypes.h>

#include "nameserver/publish/private.h"

struct publish_values {
    uint64_t names, retired_bytes, stalled_ms;
    const struct dns_name *own_subdomain;
};

static void emit_own_subdomain(const void *values, struct metric_sink *sink)
{
    const struct dns_name *name = ((const struct publish_values *)values)->own_subdomain;
    char text[DNS_NAME_TEXT_MAX];
    metric_field(sink, NULL, "%s", name->len > 0 ? dns_name_text_undotted(name->wire, text) : "");
}

#define AT(member) METRIC_MEMBER(struct publish_values, member)
static const struct metric rows[] = {
    {"names", "rollcall_names", "Published services, tags and named ports.", AT(names)},
    {"retired_bytes", "rollcall_retired_bytes", "Size of replaced DNS data not yet freed.", AT(retired_bytes)},
    {"publish_stalled_ms", "rollcall_publish_stalled_seconds",
     "Time for which a stalled worker has blocked publishing.", AT(stalled_ms)},
    {"own_subdomain", NULL, "The subdomain that stands for this cluster, or empty.", .emit = emit_own_subdomain},
};
const struct metric_table publish_metrics = METRIC_TABLE(INFO_DNS, rows);

static void emit_regions(const void *publisher, struct metric_sink *sink)
{
    for (size_t i = 0; publish_region_name(publisher, i) != NULL; i++) {
        const char *name = publish_region_name(publisher, i);
        metric_field(sink, name, "spillover_services=%" PRIu64, publish_spillover_count(publisher, i));
        metric_sample(sink, publish_spillover_count(publisher, i), "region", name, NULL);
    }
}

static const struct metric region_rows[] = {
    {"<region>", "rollcall_region_spillover_services", "Services that spill over to other regions, by client region.",
     .emit = emit_regions},
};
const struct metric_table region_metrics = METRIC_TABLE(INFO_REGIONS, region_rows);

void publish_collect(const struct publisher *p, uint64_t mono_ms, struct metric_sink *sink)
{
    uint64_t since_ms = publish_stalled_since_ms(p);
    struct publish_values v = {
        .names = publish_name_count(p), .retired_bytes = answer_db_retired(p->db), .own_subdomain = &p->own_subdomain};
    if (since_ms != 0)
        v.stalled_ms = mono_ms - since_ms;
    metrics_emit(sink, &publish_metrics, &v);
    bool has_regions = publish_region_name(p, 0) != NULL;
    metrics_emit(sink, &region_metrics, has_regions ? p : NULL);
}
