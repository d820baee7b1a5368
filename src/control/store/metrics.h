/* Metrics of the store. */
#ifndef CONTROL_STORE_METRICS_H
#define CONTROL_STORE_METRICS_H

#include "base/metrics.h"
#include "model/registry/store.h"

extern const struct metric_table store_metrics, store_status_metrics;
/* Emits the store's metrics. `default_id` is reported as the registry ID if the backend does not store one. */
void store_collect(const struct store_vtable *vtable, struct store *store, uint64_t default_id,
                   struct metric_sink *sink);

#endif
