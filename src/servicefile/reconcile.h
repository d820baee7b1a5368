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

struct static_set;

/* Callbacks through which static_set_apply changes the registry. */
struct static_sink {
    void *arg;
    /* Adds or replaces an instance. After ERR_BADARG or ERR_LIMIT (with a message in `e`), each later static_set_apply
     * retries the instance. ERR_NOMEM aborts the current static_set_apply. */
    int (*add)(void *arg, const struct service_file_item *item, const char *file, struct err *e);
    int (*remove)(void *arg, const char *service, const char *id); /* returns 0 or ERR_NOMEM */
    /* Reports an instance that could not be applied, as "web.json:7: ...". */
    void (*report)(void *arg, const char *text);
};

struct static_counts {
    uint64_t files, files_bad; /* a bad file is unreadable or invalid, or was not fully applied */
    uint64_t instances;        /* static instances in the registry */
};

/* Creates an empty set. Returns 0 or ERR_NOMEM. */
int static_set_new(struct static_set **out) MUST_CHECK;
void static_set_free(struct static_set *p); /* accepts NULL */

/* Returns true if the file had the same content hash when it was last read, whether or not it was valid. */
bool static_set_is_unchanged(const struct static_set *p, const char *name, uint64_t hash);
/* Sets a file's contents, taking ownership even on error. Sets *is_new for an unknown file. Returns 0 or ERR_NOMEM. */
int static_set_put(struct static_set *p, const char *name, uint64_t hash, struct service_file *content,
                   bool *is_new) MUST_CHECK;
/* Marks a file as unreadable or invalid, and keeps its last valid contents. Returns 0 or ERR_NOMEM. */
int static_set_invalidate(struct static_set *p, const char *name, uint64_t hash) MUST_CHECK;
/* Returns the number of instances in the file's last valid contents. */
size_t static_set_n_defined(const struct static_set *p, const char *name);
/* Removes each file for which `exists` returns false, and reports it to `removed`. */
void static_set_prune(struct static_set *p, bool (*exists)(void *arg, const char *name),
                      void (*removed)(void *arg, const char *name), void *arg);

/* Updates the registry to match the files: removals first, then additions and changes. Rejected instances are retried
 * once at the end. After ERR_NOMEM, the completed changes remain and the caller should call again. */
int static_set_apply(struct static_set *p, const struct static_sink *sink) MUST_CHECK;
void static_set_counts(const struct static_set *p, struct static_counts *out);

#endif
