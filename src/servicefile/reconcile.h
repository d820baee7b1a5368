/* The set of static instances: the last valid contents of each service file, and which of these instances are in the
 * registry. Performs no I/O.
 *
 *     directory scan   ──► static_set_put, static_set_invalidate, static_set_prune    update the desired state
 *     static_set_apply ──► sink.add, sink.remove                                      apply the differences
 *
 * If two files define the same instance, the first in name order wins. The other file counts as in error while the
 * conflict lasts, but its remaining instances apply. */
#ifndef SERVICEFILE_RECONCILE_H
#define SERVICEFILE_RECONCILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "servicefile/file.h"

struct placed;

/* Callbacks through which static_set_apply changes the registry. */
struct placed_sink {
    void *arg;
    /* Adds or replaces an instance. After ERR_BADARG or ERR_LIMIT (with a message in `e`), each later static_set_apply
     * retries the instance. ERR_NOMEM aborts the current static_set_apply. */
    int (*place)(void *arg, const struct service_file_item *item, const char *file, struct err *e);
    int (*take)(void *arg, const char *service, const char *id); /* returns 0 or ERR_NOMEM */
    /* Reports an instance that could not be applied, as "web.json:7: ...". */
    void (*tell)(void *arg, const char *text);
};

struct placed_counts {
    uint64_t files, files_bad; /* a bad file is unreadable or invalid, or was not fully applied */
    uint64_t instances;        /* static instances in the registry */
};

/* Creates an empty set. Returns 0 or ERR_NOMEM. */
int placed_new(struct placed **out) MUST_CHECK;
void placed_free(struct placed *p); /* accepts NULL */

/* Returns true if the file had the same content hash when it was last read, whether or not it was valid. */
bool placed_is_read(const struct placed *p, const char *name, uint64_t mark);
/* Sets a file's contents, taking ownership even on error. Sets *is_new for an unknown file. Returns 0 or ERR_NOMEM. */
int placed_put(struct placed *p, const char *name, uint64_t mark, struct service_file *content,
               bool *is_new) MUST_CHECK;
/* Marks a file as unreadable or invalid, and keeps its last valid contents. Returns 0 or ERR_NOMEM. */
int placed_spoil(struct placed *p, const char *name, uint64_t mark) MUST_CHECK;
/* Returns the number of instances in the file's last valid contents. */
size_t placed_says(const struct placed *p, const char *name);
/* Removes each file for which `exists` returns false, and reports it to `removed`. */
void placed_drop(struct placed *p, bool (*has)(void *arg, const char *name), void (*gone)(void *arg, const char *name),
                 void *arg);

/* Updates the registry to match the files: removals first, then additions and changes. Rejected instances are retried
 * once at the end. After ERR_NOMEM, the completed changes remain and the caller should call again. */
int placed_apply(struct placed *p, const struct placed_sink *sink) MUST_CHECK;
void placed_counts(const struct placed *p, struct placed_counts *out);

#endif
