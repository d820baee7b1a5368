/* Schema migration, validation and error messages for the store's SQLite file. */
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

/* Checks the database's integrity (at about 1 GB/s) and migrates it to the current schema. Returns ERR_FORMAT unless it
 * is empty or an intact rollcall database of a supported version. */
int sqlite_schema_apply(sqlite3 *db, const char *path, struct err *e) MUST_CHECK;
/* Returns true if the last SQLite error on `db` was caused by a full disk or an exhausted quota. */
bool sqlite_is_full(sqlite3 *db);
/* Converts the last SQLite error on `db` to an ERR_* code and a message with advice for the operator. */
int sqlite_error(sqlite3 *db, const char *path, struct err *e);

#endif
