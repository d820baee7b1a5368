/* A copy of the registry's instances and settings in the format of the SQLite store. It is written as a whole and then
 * renamed, so a reader needs no lock, no disk space and no write permission. Both functions block and may run on any
 * thread. */
#ifndef CONTROL_STORE_IO_SQLITE_COPY_H
#define CONTROL_STORE_IO_SQLITE_COPY_H

#include "base/buf.h"
#include "model/registry/store.h"

/* An instance, or a setting. */
struct sqlite_copy_row {
    struct registry_setting *setting; /* NULL for an instance. A setting has none of the other members. */
    const char *service;
    struct instance_spec *spec;
    uint8_t state, finding; /* See verdict_of. */
    struct stored_evidence evidence;
    uint32_t drains;        /* enum drain */
    const char *drain_note; /* may be NULL */
};

struct sqlite_copy {
    const char *path;
    uint64_t source;           /* Identifies the registry that was copied. */
    uint64_t wall_ms;          /* When the contents were last known to be current. */
    uint64_t revision;         /* The contents include all writes up to this one. */
    struct buf nodes;          /* Text that describes the cluster's nodes. The caller owns it. */
    char damage[ERR_TEXT_MAX]; /* Set by a successful read: why instances may have been skipped, or "". */
};

/* Replaces the file, using PATH.new and PATH.lock. After an error, the previous file remains. A file
 * of another schema version is such an error. */
int sqlite_copy_write(const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n,
                      struct err *e) MUST_CHECK;
/* Sets the time, revision and nodes, and calls `each` per record. Skips damaged instances that were not draining. Fails
 * if the file is missing, has other damage or another source, or has a time that differs from the wall clock by
 * `max_age_ms` or more. */
int sqlite_copy_read(struct sqlite_copy *c, uint64_t max_age_ms, store_record_fn *each, void *arg,
                     struct err *e) MUST_CHECK;

#endif
