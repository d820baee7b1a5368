/* Creates the tables in an empty file, and verifies any other file before the store uses it.
 *
 * Nothing is written to a file that belongs to another program (judged by its application_id and tables), has another
 * schema version, is corrupt, or is not a database. */
#include "store/io/sqlite_schema.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#define APPLICATION_ID 0x726f6c6c /* "roll" in ASCII; file(1) displays this ID */
#define SCHEMA_VERSION 6          /* Raise it with every change of the tables, and never reuse a lower number. */
#define PRIMARY_CODE   0xff       /* the bits of an extended result code that hold the primary one */

/* sqlite_file.h describes the tables. */
static const char schema_sql[] =
    "CREATE TABLE registry (id INTEGER NOT NULL) STRICT;"
    "INSERT INTO registry VALUES (random());"

    "CREATE TABLE server (id INTEGER PRIMARY KEY CHECK (id = 1), alive_ms INTEGER NOT NULL, boot_id TEXT NOT NULL, "
    "boot_ms INTEGER NOT NULL, revision INTEGER NOT NULL) STRICT;"

    "CREATE TABLE instance (seq INTEGER PRIMARY KEY, service TEXT NOT NULL, id TEXT NOT NULL, address TEXT NOT NULL, "
    "port INTEGER NOT NULL, weight INTEGER NOT NULL, priority INTEGER NOT NULL, lease_ms INTEGER NOT NULL, "
    "state TEXT NOT NULL, draining INTEGER NOT NULL, attributes TEXT, check_tags TEXT NOT NULL DEFAULT '') STRICT;"
    "CREATE UNIQUE INDEX instance_name ON instance (" SQL_NAME ");"

    "CREATE TABLE hold (service TEXT NOT NULL, id TEXT NOT NULL, until_ms INTEGER NOT NULL) STRICT;"
    "CREATE UNIQUE INDEX hold_name ON hold (" SQL_NAME ");"

    "CREATE TABLE static_health (service TEXT NOT NULL, id TEXT NOT NULL, state TEXT NOT NULL, "
    "draining INTEGER NOT NULL, check_tags TEXT NOT NULL DEFAULT '') STRICT;"
    "CREATE UNIQUE INDEX static_health_name ON static_health (" SQL_NAME ");"

    "CREATE TABLE setting (seq INTEGER PRIMARY KEY, kind TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL, "
    "UNIQUE (kind, key)) STRICT;"

    "CREATE TABLE kv (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT;";

/* ── errors ── */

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
    int code = sqlite3_extended_errcode(db) & PRIMARY_CODE;
    if (code != SQLITE_IOERR)
        return code == SQLITE_FULL;
    int os_errno = sqlite3_system_errno(db);
    return os_errno == ENOSPC || os_errno == EDQUOT;
}

static int io_error(sqlite3 *db, const char *path, struct err *e)
{
    if (sqlite_is_full(db))
        return err_set(e, ERR_IO, "%s: no space left on the disk", path);
    const char *detail = sqlite3_errmsg(db);
    if (sqlite3_system_errno(db) != 0)
        detail = strerror(sqlite3_system_errno(db));
    return err_set(e, ERR_IO, "%s: %s (SQLite error code %d)", path, detail, sqlite3_extended_errcode(db));
}

int sqlite_error(sqlite3 *db, const char *path, struct err *e)
{
    int extended_code = sqlite3_extended_errcode(db);
    const char *detail = sqlite3_errmsg(db);
    switch (extended_code & PRIMARY_CODE) {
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

/* ── validation ── */

int sqlite_first_row(sqlite3 *db, const char *sql, sqlite3_stmt **out)
{
    int code = sqlite3_prepare_v2(db, sql, -1, out, NULL);
    if (code != SQLITE_OK)
        return code;
    return sqlite3_step(*out);
}

/* What identifies the program and the version that wrote a database. All members are 0 for an empty one. */
struct file_identity {
    int application_id, version, n_objects;
};

static int read_identity(sqlite3 *db, const char *path, struct file_identity *out, struct err *e)
{
    static const char sql[] = "SELECT application_id, user_version, (SELECT count(*) FROM sqlite_schema) "
                              "FROM pragma_application_id, pragma_user_version";
    sqlite3_stmt *row;
    int rc = 0;
    if (sqlite_first_row(db, sql, &row) == SQLITE_ROW) {
        out->application_id = sqlite3_column_int(row, 0);
        out->version = sqlite3_column_int(row, 1);
        out->n_objects = sqlite3_column_int(row, 2);
    } else {
        rc = sqlite_error(db, path, e);
    }
    sqlite3_finalize(row);
    return rc;
}

/* Returns the text after the first line, or all of it if there is only one. Most reports of quick_check begin with the
 * heading "*** in database main ***". */
static const char *skip_heading(const char *report)
{
    const char *newline = strchr(report, '\n');
    if (newline == NULL)
        return report;
    return newline + 1;
}

/* Runs SQLite's quick_check, so that corruption is detected at startup and not by some later write. */
static int check_pages(sqlite3 *db, const char *path, struct err *e)
{
    sqlite3_stmt *row;
    const char *report = NULL;
    if (sqlite_first_row(db, "PRAGMA quick_check(1)", &row) == SQLITE_ROW)
        report = (const char *)sqlite3_column_text(row, 0);
    int rc = 0;
    if (report == NULL)
        rc = sqlite_error(db, path, e);
    else if (strcmp(report, "ok") != 0)
        rc = corruption_error(path, skip_heading(report), e);
    sqlite3_finalize(row);
    return rc;
}

/* Creates the schema and sets the application ID and version, in one transaction. After an error, closing the database
 * rolls it back and leaves the file empty. */
static int create_tables(sqlite3 *db, const char *path, struct err *e)
{
    char commit_sql[96];
    (void)snprintf(commit_sql, sizeof(commit_sql), "PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT",
                   APPLICATION_ID, SCHEMA_VERSION);
    int code = sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(db, schema_sql, NULL, NULL, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(db, commit_sql, NULL, NULL, NULL);
    if (code != SQLITE_OK)
        return sqlite_error(db, path, e);
    return 0;
}

static int unknown_version(const char *path, int version, const char *advice, struct err *e)
{
    return err_set(e, ERR_FORMAT,
                   "%s has schema version %d, but this rollcalld supports only version %d; "
                   "use the rollcalld that wrote it, or %s",
                   path, version, SCHEMA_VERSION, advice);
}

int sqlite_schema_check_version(sqlite3 *db, const char *path, const char *advice, struct err *e)
{
    struct file_identity file = {0};
    if (read_identity(db, path, &file, NULL) != 0)
        return 0;
    if (file.application_id == APPLICATION_ID && file.version != SCHEMA_VERSION)
        return unknown_version(path, file.version, advice, e);
    return 0;
}

int sqlite_schema_apply(sqlite3 *db, const char *path, struct err *e)
{
    struct file_identity file = {0};
    int rc = read_identity(db, path, &file, e);
    if (rc != 0)
        return rc;
    bool is_empty = file.application_id == 0 && file.version == 0 && file.n_objects == 0;
    if (is_empty)
        return create_tables(db, path, e);
    if (file.application_id != APPLICATION_ID)
        return err_set(e, ERR_FORMAT, "%s is an SQLite database of another program; change [store] path", path);
    if (file.version != SCHEMA_VERSION)
        return unknown_version(path, file.version, "change [store] path", e);
    return check_pages(db, path, e);
}
