/* Service files: the folder is read, at start, on reload and when it has changed; what differs is placed in the
 * registry.
 *
 *     services_dir_read ──► service_file_parse ──► placed ──► registry_place, registry_unplace ──► core_effects
 *
 * A file that is wrong, or cannot be read, keeps what it said when it was last good, and the log says what is wrong. */
#ifndef SERVICEFILE_IO_MODULE_H
#define SERVICEFILE_IO_MODULE_H

#include "publish/io/zones.h"
#include "servicefile/reconcile.h"
#include "sys/module.h"

extern const struct module servicefile_module;

/* For -t: loads all service files into a temporary registry, and passes each error to `report`. Returns 0, ERR_BADARG
 * if a file is invalid, or ERR_NOMEM. */
int services_check(const struct config *c, const struct names *names, void (*report)(const char *text)) MUST_CHECK;

extern const struct metric_table servicefile_metrics;
/* `placed` and `dir` may be NULL. */
void services_collect(const struct placed *placed, const char *dir, struct metric_sink *sink);

#endif
