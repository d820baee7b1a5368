/* The schema of the store's file, and what can be wrong with a file that is to be one. */
#ifndef STORE_IO_SQLITE_SCHEMA_H
#define STORE_IO_SQLITE_SCHEMA_H

#include <sqlite3.h>

#include "base/err.h"

/* The comparison of names (case is folded and '_' equals '-') in SQL; ids have no '_'. */
#define SQL_SERVICE_IS  "replace(service, '_', '-') COLLATE NOCASE"
#define SQL_ID_IS       "id COLLATE NOCASE"
#define SQL_NAME        SQL_SERVICE_IS ", " SQL_ID_IS /* of an index, and of a conflict with it */
#define SQL_WHERE_NAMED " WHERE " SQL_SERVICE_IS " = replace(?1, '_', '-') AND " SQL_ID_IS " = ?2"

/* ERR_FORMAT unless the database is empty, or one of ours and whole (looked through at some 1 GB/s); then makes it one
 * of this schema. */
int sqlite_schema_apply(sqlite3 *db, const char *path, struct err *e) MUST_CHECK;
/* What SQLite says of its last failure on `db`, with what an operator can do about it. */
int sqlite_explain(sqlite3 *db, const char *path, struct err *e);

#endif
