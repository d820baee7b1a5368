/* Metrics of health checking. */
#include <inttypes.h>

#include "base/log.h"
#include "control/health/scheduler.h"

struct health_values {
    struct health_counts counts;
    uint64_t max_connections;
};

/* Emits one INFO field for each threshold in health_late_ms: the number of probes that started later than that. */
static void emit_delays(const void *values, struct metric_sink *sink)
{
    const struct health_values *v = values;
    for (size_t i = 0; i < HEALTH_LATE_BUCKETS; i++)
        metric_field(sink, LOG_NUM(health_late_ms[i]), "%" PRIu64, v->counts.late[i]);
}

#define AT(member) METRIC_MEMBER(struct health_values, member)
static const struct metric rows[] = {
    {"probes_started", NULL, "Probes attempted.", AT(counts.started)},
    {"probes_not_started", NULL, "Probes that could not be started.", AT(counts.failed)},
    {"probes_waiting", "rollcall_probes_waiting", "Probes delayed by the concurrency limit.", AT(counts.waiting)},
    {"probes_running", "rollcall_probes_running", "Probes in progress.", AT(counts.running)},
    {"probes_skipped", "rollcall_probes_skipped_total", "Check intervals missed by delayed probes.",
     AT(counts.skipped)},
    {"probes_later_than_<n>ms", NULL, "Probes that started more than n milliseconds late.", .emit = emit_delays},
    {"probes_late_max_ms", NULL, "Longest delay of a probe.", AT(counts.late_max_ms)},
    {"checks_probed", "rollcall_checks", "Checks that this server probes.", AT(counts.checks)},
    {"check_interval_ms", NULL, "Longest interval of checks with default timing, which grows if a token has many.",
     AT(counts.interval_ms)},
    {"probe_connections_max", NULL, "Maximum number of persistent probe connections.", AT(max_connections)},
    {NULL, "rollcall_check_results_total", "Completed probes by result.", METRIC_FAMILY},
    {NULL, "result=not_started", "The probe could not be started.", AT(counts.results[CHECK_NONE])},
    {NULL, "result=passing", "The probe succeeded.", AT(counts.results[CHECK_PASSING])},
    {NULL, "result=warning", "The probe reported a warning.", AT(counts.results[CHECK_WARNING])},
    {NULL, "result=critical", "The probe failed.", AT(counts.results[CHECK_CRITICAL])},
};
const struct metric_table health_metrics = METRIC_TABLE(INFO_HEALTH, rows);

void health_collect(struct health *h, size_t max_connections, struct metric_sink *sink)
{
    struct health_values v = {.max_connections = max_connections};
    health_counts(h, &v.counts);
    metrics_emit(sink, &health_metrics, &v);
}
