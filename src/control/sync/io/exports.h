/* Connects control/sync/export.h to the server and decides whether this process writes the keys. The writer is the
 * standalone server or the cluster leader. */
#ifndef CONTROL_SYNC_IO_EXPORTS_H
#define CONTROL_SYNC_IO_EXPORTS_H

#include "control/sync/export.h"
#include "platform/sys/module.h"

struct etcdsync_module_deps;
struct exports;

/* Returns 0 or ERR_NOMEM. Sets `*out` to NULL if no export is configured; all other functions accept NULL. */
int exports_new(const struct etcdsync_module_deps *deps, const struct config *c, struct etcd *etcd,
                struct exports **out) MUST_CHECK;
void exports_free(struct exports *x); /* Call after the event loop has stopped, before freeing the registry. */
void exports_change(struct exports *x, const struct registry_change *change); /* Call for every registry change. */
/* Runs the exporter at the end of each event loop iteration. It writes only if this process is the leader or a
 * standalone server and, during an upgrade, is the old process before the handover. */
void exports_tick(struct exports *x);
/* Returns when exports_tick is next due (mono_ms), or UINT64_MAX for never. */
uint64_t exports_next_ms(const struct exports *x);
/* Returns the etcd error that stalls the export, or "" if there is none. */
const char *exports_error(const struct exports *x);
/* Fills in the exporter's counters, or zeros if `x` is NULL. */
void exports_counts(const struct exports *x, struct export_counts *out);

#endif
