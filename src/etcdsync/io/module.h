/* Imports instances from etcd and exports them to it, over one shared client. */
#ifndef ETCDSYNC_IO_MODULE_H
#define ETCDSYNC_IO_MODULE_H

#include "etcdsync/io/exports.h"
#include "etcdsync/io/imports.h"
#include "sys/module.h"

extern const struct module etcdsync_module;
extern const struct metric_table import_metrics, export_metrics;

/* Emits the import and export metrics. `imports` and `exports` may be NULL. */
void etcdsync_collect(const struct imports *imports, const struct exports *exports, struct metric_sink *sink);

#endif
