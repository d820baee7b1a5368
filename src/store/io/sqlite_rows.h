/* Reading all that the store's file holds. */
#ifndef STORE_IO_SQLITE_ROWS_H
#define STORE_IO_SQLITE_ROWS_H

#include <sqlite3.h>

#include "base/err.h"
#include "registry/store.h"

struct sqlite_source {
    sqlite3 *db;
    const char *path; /* for errors */
    uint64_t away_ms; /* for the records */
};

/* See store_vtable.load. */
int sqlite_rows_load(const struct sqlite_source *from, int (*each)(const struct store_record *rec, void *arg),
                     void *arg, struct err *e) MUST_CHECK;
/* See store_vtable.kept. */
int sqlite_rows_kept(const struct sqlite_source *from, kept_visit *each, void *arg, struct err *e) MUST_CHECK;

#endif
