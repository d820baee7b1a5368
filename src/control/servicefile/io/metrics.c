/* Metrics of the service files. */
#include "control/servicefile/io/module.h"

struct servicefile_values {
    const char *dir, *dir_id, *unserved_file;
    struct static_counts counts;
};

#define AT(member) METRIC_MEMBER(struct servicefile_values, member)
static const struct metric rows[] = {
    {"services_dir", NULL, "Directory of the service files, or empty.", AT(dir)},
    {"services_dir_id", NULL, "Value by which an agent recognizes that directory, or empty.", AT(dir_id)},
    {"service_files", NULL, "Service files found.", AT(counts.files)},
    {"service_files_in_error", NULL, "Service files that are invalid or were not fully applied.", AT(counts.files_bad)},
    {"service_file_unserved", NULL, "A file with a script check that no agent on this host serves, or empty.",
     AT(unserved_file)},
    {"service_file_instances", NULL, "Instances defined by service files.", AT(counts.instances)},
};
const struct metric_table servicefile_metrics = METRIC_TABLE(INFO_SERVICES, rows);

void services_collect(const struct static_counts *counts, const char *dir, const char *dir_id,
                      const char *unserved_file, struct metric_sink *sink)
{
    struct servicefile_values v = {.dir = dir, .dir_id = dir_id, .unserved_file = unserved_file, .counts = *counts};
    metrics_emit(sink, &servicefile_metrics, &v);
}
