/* Service files: the folder is read, at start, on reload and when it has changed; what differs is placed in the
 * registry.
 *
 *     services_dir_read ──► service_file_parse ──► placed ──► registry_place, registry_unplace ──► core_effects
 *
 * A file that is wrong, or cannot be read, keeps what it said when it was last good, and the log says what is wrong. */
#ifndef SERVICEFILE_IO_MODULE_H
#define SERVICEFILE_IO_MODULE_H

#include <ev.h>

#include "base/metrics.h"
#include "core/core.h"
#include "daemon/inputs.h"
#include "servicefile/reconcile.h"

struct services;

struct services_parts { /* borrowed */
    struct ev_loop *loop;
    struct registry *registry;
    struct core *core;
    const struct loop_time *time;
};

int services_new(const struct services_parts *parts, struct services **out) MUST_CHECK;
void services_free(struct services *v); /* NULL is allowed */
/* Reads and applies everything, also what has not changed; from now on by this configuration, which is borrowed. */
void services_load(struct services *v, const struct config *c);
void services_counts(const struct services *v, struct placed_counts *out);

/* For -t: reads all files as a start would, in a registry of its own, and tells what is wrong with each. ERR_BADARG if
 * something is. */
int services_check(const struct inputs *in, void (*tell)(const char *text)) MUST_CHECK;

extern const struct metric_table servicefile_metrics;
/* `services` and `dir` may be NULL. */
void services_collect(const struct services *services, const char *dir, struct metric_sink *sink);

#endif
