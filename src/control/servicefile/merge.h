/* Attaches the health checks that one service file defines at its top level to services in other files, as Consul does.
 * Performs no I/O. */
#ifndef CONTROL_SERVICEFILE_MERGE_H
#define CONTROL_SERVICEFILE_MERGE_H

#include "control/servicefile/file.h"

struct merge_sink {
    void *arg;
    struct buf *warnings; /* receives one line when a check is left without a service */
    /* Called for a file whose checks from other files have changed. If `e` is not NULL, they could not be applied: the
     * file keeps its items, and the next merge tries again. */
    void (*changed)(void *arg, struct service_file *file, const struct err *e);
};

/* Updates the items and commands of `files`, which are the last valid contents of a whole directory in name order. Call
 * it after any change, with the options that parsed them; the label is not used. */
void service_files_merge(struct service_file *const *files, size_t n, const struct service_file_options *o,
                         const struct merge_sink *sink);
/* Returns whether `from` has a check for a service of `to`. */
bool service_file_has_check_for(const struct service_file *from, const struct service_file *to);

#endif
