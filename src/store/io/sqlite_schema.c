/* Detects the file's schema version and migrates it. An empty file has version 0, so new and old files take the same
 * path. Each migration updates the version number in the same transaction.
 *
 * Nothing is written to a file that belongs to another program (judged by its application_id and tables), comes from a
 * newer rollcalld, is corrupt, or is not a database. */
#include "store/io/sqlite_schema.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#define APPLICATION_ID 0x726f6c6c /* "roll" in ASCII; file(1) displays this ID */

/* migrations[n] upgrades version n to n + 1. Never edit a released migration; add a new one instead. */
static const char *const migrations[] = {
    "CREATE TABLE server (id INTEGER PRIMARY KEY CHECK (id = 1), alive_ms INTEGER NOT NULL, boot_id TEXT NOT NULL, "
    "boot_ms INTEGER NOT NULL, revision INTEGER NOT NULL) STRICT;"
    "CREATE TABLE instance (seq INTEGER PRIMARY KEY, service TEXT NOT NULL, id TEXT NOT NULL, address TEXT NOT NULL, "
    "port INTEGER NOT NULL, weight INTEGER NOT NULL, priority INTEGER NOT NULL, lease_ms INTEGER NOT NULL, state TEXT "
    "NOT NULL, draining INTEGER NOT NULL, more TEXT) STRICT;"
    "CREATE UNIQUE INDEX instance_name ON instance (" SQL_NAME ");"
    "CREATE TABLE hold (service TEXT NOT NULL, id TEXT NOT NULL, until_ms INTEGER NOT NULL) STRICT;"
    "CREATE UNIQUE INDEX hold_name ON hold (" SQL_NAME ");",
    /* IF NOT EXISTS is needed because the first migration used to create this table. */
    "CREATE TABLE IF NOT EXISTS placed (service TEXT NOT NULL, id TEXT NOT NULL, state TEXT NOT NULL, "
    "draining INTEGER NOT NULL) STRICT;"
    "CREATE UNIQUE INDEX IF NOT EXISTS placed_name ON placed (" SQL_NAME ");",
    "CREATE TABLE registry (id INTEGER NOT NULL) STRICT; INSERT INTO registry VALUES (random());",
    "CREATE TABLE kept (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT;",
    ("ALTER TABLE instance ADD COLUMN check_tags TEXT NOT NULL DEFAULT '';"
     "ALTER TABLE placed ADD COLUMN check_tags TEXT NOT NULL DEFAULT '';"),
};
#define VERSION ((int)(sizeof(migrations) / sizeof(migrations[0])))

static int corruption_error(const char *path, const char *detail, struct err *e)
{
    return err_set(
        e, ERR_FORMAT,
        "%s is damaged (%.60s); try `sqlite3 %s .recover`, or remove the file to start with an empty registry", path,
        detail, path);
}

/* SQLite reports SQLITE_IOERR instead of SQLITE_FULL if the disk fills while the -shm file grows. */
bool sqlite_is_full(sqlite3 *db)
{
    int code = sqlite3_extended_errcode(db) & 0xff, os_errno = sqlite3_system_errno(db);
    return code == SQLITE_FULL || (code == SQLITE_IOERR && (os_errno == ENOSPC || os_errno == EDQUOT));
}

static int io_error(sqlite3 *db, const char *path, struct err *e)
{
    int os_errno = sqlite3_system_errno(db);
    if (sqlite_is_full(db))
        return err_set(e, ERR_IO, "%s: no space left on the disk", path);
    return err_set(e, ERR_IO, "%s: %s (SQLite error code %d)", path,
                   os_errno != 0 ? strerror(os_errno) : sqlite3_errmsg(db), sqlite3_extended_errcode(db));
}

int sqlite_error(sqlite3 *db, const char *path, struct err *e)
{
    int extended_code = sqlite3_extended_errcode(db);
    const char *detail = sqlite3_errmsg(db);
    switch (extended_code & 0xff) {
    case SQLITE_IOERR:
        return io_error(db, path, e);
    case SQLITE_NOTADB:
        return err_set(e, ERR_FORMAT, "%s is not an SQLite database; move it, or change [store] path", path);
    case SQLITE_CORRUPT:
        return corruption_error(path, detail, e);
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
        return err_set(e, ERR_UNAVAILABLE, "%s: the database is locked by another program (%s)", path, detail);
    case SQLITE_FULL:
        return err_set(e, ERR_IO, "%s: no space left on the disk", path);
    case SQLITE_READONLY:
        return err_set(e, ERR_IO, "%s: the database or its directory is not writable (%s)", path, detail);
    case SQLITE_CANTOPEN:
        return err_set(e, ERR_IO, "%s cannot be opened; it must be a file that the server's user can read and write",
                       path);
    case SQLITE_NOMEM:
        return err_set(e, ERR_NOMEM, "%s: out of memory", path);
    default:
        return err_set(e, ERR_IO, "%s: %s (SQLite error code %d)", path, detail, extended_code);
    }
}

static int query_int(sqlite3 *db, const char *sql, int *out)
{
    sqlite3_stmt *s;
    int rc = sqlite3_prepare_v2(db, sql, -1, &s, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_step(s);
    *out = rc == SQLITE_ROW ? sqlite3_column_int(s, 0) : 0;
    (void)sqlite3_finalize(s); /* The result only repeats the error of sqlite3_step. */
    return rc == SQLITE_ROW ? SQLITE_OK : rc;
}

/* Runs SQLite's quick_check, so that corruption is detected at startup and not by some later write. */
static int check_pages(sqlite3 *db, const char *path, struct err *e)
{
    sqlite3_stmt *s;
    int rc = sqlite3_prepare_v2(db, "PRAGMA quick_check(1)", -1, &s, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_step(s);
    const char *found = rc == SQLITE_ROW ? (const char *)sqlite3_column_text(s, 0) : NULL;
    const char *line = found != NULL ? strchr(found, '\n') : NULL; /* skip the heading "*** in database main ***" */
    int code = 0;
    if (found == NULL)
        code = sqlite_error(db, path, e);
    else if (strcmp(found, "ok") != 0)
        code = corruption_error(path, line != NULL ? line + 1 : found, e);
    sqlite3_finalize(s);
    return code;
}

static int migrate(sqlite3 *db, int from)
{
    char commit_sql[96];
    (void)snprintf(commit_sql, sizeof(commit_sql), "PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT",
                   APPLICATION_ID, from + 1);
    int rc = sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_exec(db, migrations[from], NULL, NULL, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_exec(db, commit_sql, NULL, NULL, NULL);
    return rc; /* After an error, closing the database rolls the incomplete migration back. */
}

int sqlite_schema_apply(sqlite3 *db, const char *path, struct err *e)
{
    int application, version, tables;
    if (query_int(db, "PRAGMA application_id", &application) != SQLITE_OK ||
        query_int(db, "PRAGMA user_version", &version) != SQLITE_OK ||
        query_int(db, "SELECT count(*) FROM sqlite_schema", &tables) != SQLITE_OK)
        return sqlite_error(db, path, e);
    bool is_empty = application == 0 && version == 0 && tables == 0;
    if (!is_empty && (application != APPLICATION_ID || version < 0))
        return err_set(e, ERR_FORMAT, "%s is an SQLite database of another program; change [store] path", path);
    if (version > VERSION)
        return err_set(e, ERR_FORMAT,
                       "%s was written by a newer rollcalld (schema %d, this version supports %d); upgrade rollcalld, "
                       "or change [store] path",
                       path, version, VERSION);
    int rc = check_pages(db, path, e);
    if (rc != 0)
        return rc;
    for (; version < VERSION; version++)
        if (migrate(db, version) != SQLITE_OK)
            return sqlite_error(db, path, e);
    return 0;
}
