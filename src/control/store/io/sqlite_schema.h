/* Creates and checks the schema of the store's SQLite file, and turns SQLite's errors into messages. */
#ifndef CONTROL_STORE_IO_SQLITE_SCHEMA_H
#define CONTROL_STORE_IO_SQLITE_SCHEMA_H

#include <limits.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

#define SQLITE_PATH_MAX (PATH_MAX + 40) /* buffer size for the path of a database with any of its suffixes */

/* The start of an error message. It takes the path. */
#define SQLITE_NEWER_FORMAT "%s is probably from a newer release; run that release: "

/* Like sqlite3_open_v2, for a connection that one thread uses and that returns extended result codes. */
int sqlite_connect(const char *path, sqlite3 **db, int flags, const char *vfs);
/* Returns a random registry ID that is not 0. */
uint64_t sqlite_new_registry_id(void);
/* Creates the tables in an empty database, in one transaction. Returns an SQLite result code. After an error, closing
 * the database leaves it empty. */
int sqlite_schema_create(sqlite3 *db, uint64_t registry_id);
/* Opens an empty file without a journal and without syncing, and creates the tables. Returns an SQLite result code. The
 * caller must close *db in every case. */
int sqlite_schema_create_unsynced(const char *path, uint64_t registry_id, sqlite3 **db);
/* Returns ERR_FORMAT unless the header is that of a rollcall database of this version, or *is_empty is set. */
int sqlite_schema_identify(sqlite3 *db, const char *path, bool *is_empty, struct err *e) MUST_CHECK;
/* Returns ERR_FORMAT, with `advice` at the end of the message, if `db` is a rollcall database of another version.
 * Returns 0 for anything else, even a damaged file. */
int sqlite_schema_check_version(sqlite3 *db, const char *path, const char *advice, struct err *e) MUST_CHECK;
/* Returns ERR_FORMAT if the store has a higher version, or an unknown table or column. Passes what it cannot read. */
int sqlite_schema_refuse_newer(sqlite3 *db, const char *path, struct err *e) MUST_CHECK;
/* Prepares `sql` and steps to its first row. Returns SQLITE_ROW, SQLITE_DONE or an SQLite error code. The caller must
 * finalize *out in every case. */
int sqlite_first_row(sqlite3 *db, const char *sql, sqlite3_stmt **out);
/* Returns true if the database at `path` has a WAL that is not empty. */
bool sqlite_has_wal(const char *path);

/* Returns true if an extended SQLite result code means that the file is damaged. */
bool sqlite_is_corrupt(int code);
/* Returns true if an errno value means that permissions or a read-only mount have prevented a write. */
bool sqlite_is_write_denied(int os_errno);
/* Returns true if the last SQLite error on `db` was caused by a full disk or an exhausted quota. */
bool sqlite_is_full(sqlite3 *db);
/* Converts the last SQLite error on `db` to an ERR_* code and a message with advice for the operator. */
int sqlite_error(sqlite3 *db, const char *path, struct err *e);
/* Returns ERR_FORMAT, with a message that says how to recover. */
int sqlite_damage_error(const char *path, const char *detail, struct err *e);
/* Returns ERR_IO, and describes `errno` after a failed operation on `path`. */
int sqlite_path_error(const char *path, struct err *e);

#endif
