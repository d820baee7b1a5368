/* Adds the instances that are imported from other programs' etcd keys (control/sync/import.h) to the registry. A
 * standalone server adds imported instances as static instances, like those from service files. In a cluster, the
 * leader registers them. */
#ifndef CONTROL_SYNC_IO_IMPORTS_H
#define CONTROL_SYNC_IO_IMPORTS_H

#include "control/core/core.h"
#include "control/sync/import.h"
#include "platform/sys/module.h"

struct etcdsync_module_deps;
struct imports;

/* Returns NULL if no import is configured; all other functions accept NULL. */
struct imports *imports_new(const struct etcdsync_module_deps *deps, const struct config *c, struct etcd *etcd);
void imports_free(struct imports *m); /* Call after the event loop has stopped. */
/* Runs the importer at the end of each event loop iteration, and logs when the initial import is complete. In a
 * cluster, the leader then reconciles the registry. A standalone server ends its startup once that import completes or
 * times out. */
void imports_tick(struct imports *m);
/* Returns when imports_tick is next due (mono_ms), or UINT64_MAX for never. */
uint64_t imports_next_ms(const struct imports *m);
bool imports_is_ready(const struct imports *m); /* True once startup no longer waits for the import. */
/* Returns the etcd error that stalls the import, or "" if there is none. */
const char *imports_error(const struct imports *m);
/* Fills in the importer's counters, or zeros if `m` is NULL. */
void imports_counts(const struct imports *m, struct import_counts *out);
/* Call for every registry change. */
void imports_change(struct imports *m, const struct registry_change *change);

#endif
