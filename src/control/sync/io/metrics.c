/* Metrics of the import from etcd and the export to etcd. */
#include "control/sync/io/module.h"

struct etcdsync_values {
    struct import_counts import;
    struct export_counts export;
    const char *import_error, *export_error;
};

#define AT(member) METRIC_MEMBER(struct etcdsync_values, member)
static const struct metric import_rows[] = {
    {"import_keys", NULL, "Keys found in the import sources.", AT(import.keys)},
    {"import_instances", NULL, "Instances imported.", AT(import.instances)},
    {"import_skipped", "rollcall_import_skipped_total", "Imported keys that could not be served completely.",
     AT(import.skipped)},
    {"import_resyncs", NULL, "Full resyncs of an import source.", AT(import.resyncs)},
    {"import_complete", NULL, "1 once every source has been read, otherwise 0.", AT(import.is_complete)},
    {"import_stalled", NULL, "Reason why the import is stalled, or empty.", AT(import_error)},
};
const struct metric_table import_metrics = METRIC_TABLE(INFO_IMPORT, import_rows);

static const struct metric export_rows[] = {
    {"export_keys", NULL, "Exported keys, including those pending deletion.", AT(export.keys)},
    {"export_pending", NULL, "Keys waiting to be written or verified.", AT(export.pending)},
    {"export_writes", NULL, "Keys written.", AT(export.writes)},
    {"export_failures", NULL, "Failed etcd requests.", AT(export.failures)},
    {"export_stalled", NULL, "Reason why the export is stalled, or empty.", AT(export_error)},
};
const struct metric_table export_metrics = METRIC_TABLE(INFO_EXPORT, export_rows);

void etcdsync_collect(const struct imports *imports, const struct exports *exports, struct metric_sink *sink)
{
    struct etcdsync_values v = {.import_error = imports_error(imports), .export_error = exports_error(exports)};
    imports_counts(imports, &v.import);
    exports_counts(exports, &v.export);
    metrics_emit(sink, &import_metrics, &v);
    metrics_emit(sink, &export_metrics, &v);
}
