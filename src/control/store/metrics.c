/* Metrics of the store, for every backend. */
#include "control/store/metrics.h"

#include <inttypes.h>
#include <stdio.h>

struct store_values {
    struct store_status status;
    const char *backend, *id, *error, *damage;
    bool is_durable, is_failing, is_damaged;
};

#define AT(member) METRIC_MEMBER(struct store_values, member)
static const struct metric rows[] = {
    {"store", NULL, "Name of the storage backend.", AT(backend)},
    {"durable", NULL, "1 if registrations survive a restart, otherwise 0.", AT(is_durable)},
    {"registry_id", NULL, "Identifier that changes when the registry is recreated.", AT(id)},
};
const struct metric_table store_metrics = METRIC_TABLE(INFO_STORE, rows);

static const struct metric status_rows[] = {
    {"store_path", NULL, "Location of the store (the memory backend omits this and the following fields).",
     AT(status.path)},
    {"store_writes", "rollcall_store_writes_total", "Changes written to the store.", AT(status.writes)},
    {"store_commits", "rollcall_store_commits_total", "Commits, each with one or more changes.", AT(status.commits)},
    {"store_waiting", "rollcall_store_waiting", "Changes waiting to be written.", AT(status.waiting)},
    {"store_failing", NULL, "Current write error, or empty.", AT(error)},
    {NULL, "rollcall_store_failing", "1 while writes to the store fail, otherwise 0.", AT(is_failing)},
    {"store_damaged", NULL, "Damage that was found in the store and has not been reviewed, or empty.", AT(damage)},
    {NULL, "rollcall_store_damaged", "1 while damage to the store has not been reviewed, otherwise 0.", AT(is_damaged)},
};
const struct metric_table store_status_metrics = METRIC_TABLE(INFO_STORE, status_rows);

void store_collect(const struct store_vtable *vtable, struct store *store, uint64_t default_id,
                   struct metric_sink *sink)
{
    char id[17];
    struct store_values v = {
        .status.registry_id = default_id, .backend = vtable->name, .id = id, .is_durable = vtable->is_durable};
    if (vtable->status != NULL)
        vtable->status(store, &v.status);
    snprintf(id, sizeof(id), "%016" PRIx64, v.status.registry_id);
    v.error = v.status.error;
    v.is_failing = v.error[0] != '\0';
    v.damage = v.status.damage;
    v.is_damaged = v.damage[0] != '\0';
    metrics_emit(sink, &store_metrics, &v);
    if (vtable->status != NULL || sink->prometheus != NULL) /* Dashboards expect the series with every backend. */
        metrics_emit(sink, &store_status_metrics, &v);
}
