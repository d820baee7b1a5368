/* The schema, its validation and error messages for the store's SQLite file. */
#ifndef STORE_IO_SQLITE_SCHEMA_H
#define STORE_IO_SQLITE_SCHEMA_H

#include <sqlite3.h>
#include <stdbool.h>

#include "base/err.h"

/* SQL expressions that compare names case-insensitively and treat '_' as '-'. Instance IDs contain no '_'. */
#define SQL_SERVICE_IS  "replace(service, '_', '-') COLLATE NOCASE"
#define SQL_ID_IS       "id COLLATE NOCASE"
#define SQL_NAME        SQL_SERVICE_IS ", " SQL_ID_IS /* key of the unique indexes and of ON CONFLICT */
#define SQL_WHERE_NAMED " WHERE " SQL_SERVICE_IS " = replace(?1, '_', '-') AND " SQL_ID_IS " = ?2"

/* Creates the tables in an empty database. Otherwise checks its version and its integrity (at about 1 GB/s). Returns
 * ERR_FORMAT, without writing, unless it is an intact rollcall database of this version. */
int sqlite_schema_apply(sqlite3 *db, const char *path, struct err *e) MUST_CHECK;
/* Returns ERR_FORMAT, with `advice` at the end of the message, if `db` is a rollcall database of another version.
 * Returns 0 for anything else, even a damaged file. */
int sqlite_schema_check_version(sqlite3 *db, const char *path, const char *advice, struct err *e) MUST_CHECK;
/* Prepares `sql` and steps to its first row. Returns SQLITE_ROW, SQLITE_DONE or an SQLite error code. The caller must
 * finalize *out in every case. */
int sqlite_first_row(sqlite3 *db, const char *sql, sqlite3_stmt **out);
/* Returns true if the last SQLite error on `db` was caused by a full disk or an exhausted quota. */
bool sqlite_is_full(sqlite3 *db);
/* Converts the last SQLite error on `db` to an ERR_* code and a message with advice for the operator. */
int sqlite_error(sqlite3 *db, const char *path, struct err *e);

#endif
