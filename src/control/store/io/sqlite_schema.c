/* Creates and checks the schema of the store's SQLite file. The header of the file identifies the program
 * (application_id) and the schema version (user_version). */
#include "control/store/io/sqlite_schema.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "control/store/io/sqlite_writer.h"
#include "platform/sys/random.h"

#define APPLICATION_ID 0x726f6c6c /* "roll" in ASCII; file(1) displays this ID */
#define PRIMARY_CODE   0xff       /* the bits of an extended result code that hold the primary one */

/* ── errors ── */

int sqlite_damage_error(const char *path, const char *detail, struct err *e)
{
    return err_set(e, ERR_FORMAT,
                   "%s is damaged (%.80s); restore a backup, or run rollcalld --repair to keep what is intact", path,
                   detail);
}

int sqlite_path_error(const char *path, struct err *e)
{
    bool is_directory_error = errno == ENOENT || errno == EACCES || errno == ENOTDIR;
    if (!is_directory_error)
        return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
    return err_set(e, ERR_IO,
                   "%s: %s; [server] state_dir, or the directory of [store] path if that is set, must exist, and the "
                   "server's user must own it and its files (chown -R)",
                   path, strerror(errno));
}

bool sqlite_is_corrupt(int code)
{
    if (code == SQLITE_IOERR_SHORT_READ) /* Since SQLite 3.45, if a truncated file ends within a long value. */
        return true;
    return (code & PRIMARY_CODE) == SQLITE_CORRUPT || (code & PRIMARY_CODE) == SQLITE_NOTADB;
}

bool sqlite_is_write_denied(int os_errno)
{
    return os_errno == EROFS || os_errno == EACCES || os_errno == EPERM;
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
        if (sqlite_is_corrupt(extended_code))
            return sqlite_damage_error(path, "it is truncated", e);
        return io_error(db, path, e);
    case SQLITE_NOTADB:
        return err_set(
            e, ERR_FORMAT,
            "%s is not an SQLite database, or its header is damaged; restore a backup, or change [store] path", path);
    case SQLITE_ERROR: /* The statements are fixed, so the stored schema or its format number is wrong. */
    case SQLITE_CORRUPT:
        return sqlite_damage_error(path, detail, e);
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

int sqlite_connect(const char *path, sqlite3 **db, int flags, const char *vfs)
{
    int code = sqlite3_open_v2(path, db, flags | SQLITE_OPEN_NOMUTEX, vfs);
    if (code != SQLITE_OK)
        return sqlite3_extended_errcode(*db);
    return sqlite3_extended_result_codes(*db, 1);
}

uint64_t sqlite_new_registry_id(void)
{
    return random_u64() | 1;
}

static int create_table(sqlite3 *db, enum sqlite_table table)
{
    char *sql = sqlite_table_definition(table);
    if (sql == NULL)
        return SQLITE_NOMEM;
    int code = sqlite3_exec(db, sql, NULL, NULL, NULL);
    sqlite3_free(sql);
    return code;
}

int sqlite_schema_create(sqlite3 *db, uint64_t registry_id)
{
    char begin_sql[96];
    struct sqlite_writer writer = {0};
    snprintf(begin_sql, sizeof(begin_sql), "BEGIN IMMEDIATE; PRAGMA application_id = %d; PRAGMA user_version = %d",
             APPLICATION_ID, SQLITE_SCHEMA_VERSION);
    int code = sqlite3_exec(db, begin_sql, NULL, NULL, NULL);
    for (enum sqlite_table table = 0; table < N_TABLES && code == SQLITE_OK; table++)
        code = create_table(db, table);
    if (code == SQLITE_OK)
        code = sqlite_writer_init(&writer, db);
    if (code == SQLITE_OK)
        code = sqlite_writer_put_registry(&writer, registry_id);
    if (code == SQLITE_OK)
        code = sqlite_writer_commit(&writer, 0);
    sqlite_writer_fini(&writer);
    return code;
}

int sqlite_schema_create_unsynced(const char *path, uint64_t registry_id, sqlite3 **db)
{
    int code = sqlite3_open_v2(path, db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(*db, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF", NULL, NULL, NULL);
    if (code != SQLITE_OK)
        return code;
    return sqlite_schema_create(*db, registry_id);
}

static int unknown_version(const char *path, int version, const char *advice, struct err *e)
{
    return err_set(e, ERR_FORMAT,
                   "%s %shas schema version %d, but this rollcalld supports only version %d; "
                   "use the rollcalld that wrote it, or %s",
                   path, version > SQLITE_SCHEMA_VERSION ? "is from a newer release: it " : "", version,
                   SQLITE_SCHEMA_VERSION, advice);
}

int sqlite_schema_check_version(sqlite3 *db, const char *path, const char *advice, struct err *e)
{
    struct file_identity file = {0};
    if (read_identity(db, path, &file, NULL) != 0)
        return 0;
    if (file.application_id == APPLICATION_ID && file.version != SQLITE_SCHEMA_VERSION)
        return unknown_version(path, file.version, advice, e);
    return 0;
}

/* An unknown table alone does not stop the server, because it may belong to a backup tool. */
int sqlite_schema_identify(sqlite3 *db, const char *path, bool *is_empty, struct err *e)
{
    struct file_identity file = {0};
    int rc = read_identity(db, path, &file, e);
    if (rc != 0)
        return rc;
    *is_empty = file.application_id == 0 && file.version == 0 && file.n_objects == 0;
    if (*is_empty)
        return 0;
    if (file.application_id != APPLICATION_ID)
        return err_set(e, ERR_FORMAT, "%s is an SQLite database of another program; change [store] path", path);
    if (file.version != SQLITE_SCHEMA_VERSION)
        return unknown_version(path, file.version, "change [store] path", e);
    return 0;
}

/* Returns true for an unknown table, and for a known one with more columns. Damage cannot lengthen a definition. */
static bool is_newer_table(const char *name, size_t definition_len)
{
    for (enum sqlite_table table = 0; table < N_TABLES; table++) {
        if (strcmp(name, sqlite_table_name(table)) != 0)
            continue;
        char *known = xcheck(sqlite_table_definition(table));
        bool is_longer = definition_len > strlen(known);
        sqlite3_free(known);
        return is_longer;
    }
    return true;
}

int sqlite_schema_refuse_newer(sqlite3 *db, const char *path, struct err *e)
{
    /* The schema has each name twice, so a damaged one does not pass for a new table. */
    static const char tables_sql[] = "SELECT name, sql FROM sqlite_schema "
                                     "WHERE type = 'table' AND name = tbl_name AND name NOT GLOB 'sqlite_*'";
    sqlite3_stmt *row;
    int version = sqlite_first_row(db, "PRAGMA user_version", &row) == SQLITE_ROW ? sqlite3_column_int(row, 0) : 0;
    sqlite3_finalize(row);
    if (version > SQLITE_SCHEMA_VERSION)
        return unknown_version(path, version, "change [store] path", e);

    int rc = 0;
    for (int code = sqlite_first_row(db, tables_sql, &row); code == SQLITE_ROW && rc == 0; code = sqlite3_step(row)) {
        const char *name = sqlite_field_at(row, 0).bytes;
        if (is_newer_table(name, sqlite_field_at(row, 1).len))
            rc = err_set(e, ERR_FORMAT, SQLITE_NEWER_FORMAT "unknown table or column in \"%.64s\"", path, name);
    }
    sqlite3_finalize(row);
    return rc;
}

bool sqlite_has_wal(const char *path)
{
    char wal_path[SQLITE_PATH_MAX];
    struct stat st;
    snprintf(wal_path, sizeof(wal_path), "%s-wal", path);
    return stat(wal_path, &st) == 0 && st.st_size > 0;
}
