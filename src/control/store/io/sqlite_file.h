/* The store's open SQLite file: loading it, and committing groups of writes. sqlite_table.h describes the tables.
 *
 * The caller must serialize all calls. */
#ifndef CONTROL_STORE_IO_SQLITE_FILE_H
#define CONTROL_STORE_IO_SQLITE_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "model/registry/store.h"
#include "control/store/io/sqlite_ops.h"

struct sqlite_file;

/* Opens or creates the file. See sqlite_database_open for the cases and the errors. */
int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e) MUST_CHECK;
/* Closes the file and releases its lock. Accepts NULL. */
void sqlite_file_close(struct sqlite_file *f);

/* Returns the starting revision: above all that were issued with this file, and at least the wall clock in µs. */
uint64_t sqlite_file_revision(const struct sqlite_file *f);
/* Returns the registry ID stored in the file. */
uint64_t sqlite_file_registry_id(const struct sqlite_file *f);
/* Returns the reason that the file is open for reading only, or NULL. */
const char *sqlite_file_read_only_reason(const struct sqlite_file *f);
/* Reserves room for the history. Returns false if the disk is nearly full, or has just refused a write for that. */
bool sqlite_file_reserve(struct sqlite_file *f);
/* Describes damage that the operator has yet to review, or writes "". Deleting FILE.damaged ends that. */
void sqlite_file_describe_damage(const struct sqlite_file *f, char out[ERR_TEXT_MAX]);
/* Implements store_vtable.load. On success, also writes the first heartbeat. */
int sqlite_file_load(struct sqlite_file *f, store_record_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Calls `each` for every key-value entry in the file. Stops at the first error and returns it. */
int sqlite_file_kv_each(struct sqlite_file *f, kv_visit_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Commits the list of writes and all entries of `kv` atomically. If it returns 0, the transaction is on disk. */
int sqlite_file_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kv *kv,
                       struct err *e) MUST_CHECK;
/* Returns true if that call has failed although its transaction may be complete in the WAL, as after a failed fsync. A
 * crash before the next transaction would then commit it. */
bool sqlite_file_is_in_doubt(const struct sqlite_file *f);
/* Commits the current time and the registry's current `revision`, and purges expired re-registration blocks if many
 * have been added. Does nothing before the first load or commit. If the file is read-only, it first tries to reopen it
 * for writing. Returns 0 or an error. */
int sqlite_file_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e) MUST_CHECK;
/* Returns true if the last heartbeat is a minute old, if there is none, or if the next would find the file gone. */
bool sqlite_file_needs_heartbeat(const struct sqlite_file *f);

#endif
