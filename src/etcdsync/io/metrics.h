/* Metrics of the import from etcd and the export to etcd. */
#ifndef ETCDSYNC_IO_METRICS_H
#define ETCDSYNC_IO_METRICS_H

#include "base/metrics.h"
#include "etcdsync/io/exports.h"
#include "etcdsync/io/imports.h"

extern const struct metric_table import_metrics, export_metrics;
/* Reports zeros for an argument that is NULL. */
void etcdsync_collect(const struct imports *imports, const struct exports *exports, struct metric_sink *sink);

#endif
