/* Reads the contents of the store's SQLite file. */
#ifndef CONTROL_STORE_IO_SQLITE_ROWS_H
#define CONTROL_STORE_IO_SQLITE_ROWS_H

#include <sqlite3.h>

#include "base/err.h"
#include "model/registry/store.h"

struct sqlite_source {
    sqlite3 *db;
    const char *path;           /* file name for error messages */
    uint64_t downtime_ms;       /* see store_record.downtime_ms; copied into the loaded records */
    bool has_expendable_damage; /* The audit has reported it, so the load skips those rows. */
};

/* Implements store_vtable.load. Returns ERR_FORMAT if a row is invalid or damaged. */
int sqlite_rows_load(const struct sqlite_source *from, store_record_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Calls `each` for every key-value entry in the file. Stops at the first error and returns it. */
int sqlite_rows_kv_each(const struct sqlite_source *from, kv_visit_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Returns ERR_FORMAT if the schema or an intact row has something that this release does not know. The file may be
 * damaged too, which alone is no error. */
int sqlite_rows_refuse_newer(sqlite3 *db, const char *path, struct err *e) MUST_CHECK;

#endif
