/* Replaces a damaged SQLite file of the store with a copy of its intact rows.
 *
 * The steps are ordered so that a crash loses nothing:
 *
 * 1. The intact rows are copied to FILE.new, which is synced.
 * 2. Closing the original merges its WAL. Otherwise SQLite would apply that WAL to the new file.
 * 3. FILE.damaged becomes a second name of the original, and FILE.new is renamed to FILE. */
#include "control/store/io/sqlite_repair.h"

#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "base/text/cstr.h"
#include "control/store/io/sqlite_audit.h"
#include "control/store/io/sqlite_rows.h"
#include "control/store/io/sqlite_schema.h"
#include "control/store/io/sqlite_writer.h"

#define LOGGED_ROWS_MAX 100

struct repair {
    const char *path;
    uint64_t registry_id;
    char new_path[SQLITE_PATH_MAX];
    sqlite3 *original;
    struct sqlite_audit audit;
    struct sqlite_writer writer;
    int write_code; /* SQLite result code of the last copied row */
};

/* ── the new file ── */

static bool copy_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct repair *r = arg;
    if (!is_intact)
        return true;
    struct sqlite_row copy = *row;
    r->write_code = sqlite_writer_put(&r->writer, &copy);
    return r->write_code == SQLITE_OK;
}

/* Copies the intact rows in one transaction, which computes new totals. Returns an SQLite result code. */
static int copy_rows(struct repair *r)
{
    int code = sqlite_writer_begin(&r->writer);
    for (enum sqlite_table table = 0; table < TABLE_TOTAL && code == SQLITE_OK; table++) {
        code = sqlite_table_scan(r->original, table, copy_row, r);
        bool is_table_lost = code == SQLITE_ERROR || sqlite_is_corrupt(code);
        if (code == SQLITE_OK || is_table_lost)
            code = r->write_code;
    }
    if (code != SQLITE_OK)
        return code;
    return sqlite_writer_commit(&r->writer, r->audit.commit_number);
}

static int write_new_file(struct repair *r, struct err *e)
{
    int fd = open(r->new_path, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return sqlite_path_error(r->new_path, e);

    sqlite3 *db;
    int code = sqlite_schema_create_unsynced(r->new_path, r->registry_id, &db);
    if (code == SQLITE_OK)
        code = sqlite_writer_init(&r->writer, db);
    if (code == SQLITE_OK)
        code = copy_rows(r);
    sqlite_writer_fini(&r->writer);
    if (code == SQLITE_OK) /* Changing the mode later would need disk space. */
        code = sqlite3_exec(db, "PRAGMA journal_mode = WAL", NULL, NULL, NULL);
    sqlite3_close(db);

    int rc = 0;
    if (code != SQLITE_OK)
        rc = err_set(e, ERR_IO, "cannot repair %s: %s", r->path, sqlite3_errstr(code));
    else if (fsync(fd) != 0)
        rc = sqlite_path_error(r->new_path, e);
    close(fd);
    return rc;
}

/* ── the original ── */

static bool has_intact_rows(const struct sqlite_audit *a)
{
    for (size_t i = 0; i < N_TOTALS; i++)
        if (a->found[i].n_rows > 0)
            return true;
    return false;
}

/* Opens and audits the original. Its header may be damaged, so any intact row also proves that it is a store. */
static int open_original(struct repair *r, struct err *e)
{
    if (sqlite_connect(r->path, &r->original, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK)
        return sqlite_error(r->original, r->path, e);
    (void)sqlite3_db_config(r->original, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
    /* With this, SQLite reads what it can of a truncated file or a damaged schema. */
    (void)sqlite3_db_config(r->original, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, (int *)NULL);
    (void)sqlite3_exec(r->original, "PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON", NULL, NULL, NULL);

    int rc = sqlite_audit(r->original, r->path, &r->audit, e);
    if (rc != 0)
        return rc;
    if (r->audit.verdict != VERDICT_INTACT) /* The rows of another version only look damaged. */
        rc = sqlite_schema_check_version(r->original, r->path, "change [store] path", e);
    if (rc != 0 || has_intact_rows(&r->audit))
        return rc;

    bool is_empty;
    rc = sqlite_schema_identify(r->original, r->path, &is_empty, e);
    bool is_header_readable = sqlite3_errcode(r->original) == SQLITE_OK;
    if (rc == 0 || is_header_readable)
        return rc;
    return err_set(e, ERR_FORMAT,
                   "%s has an unreadable header, but may have intact rows; restore the header or a backup, or else "
                   "move the file away and keep it",
                   r->path);
}

/* Logs a damaged row, until the counter `arg` reaches the limit. */
static bool log_damaged_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    unsigned *n_logged = arg;
    if (is_intact)
        return true;
    char key[128];
    CSTR_COPY_N(key, row->fields[COLUMN_KEY].bytes, row->fields[COLUMN_KEY].len);
    log_event(LOG_LEVEL_ERROR, "store_row_damaged", "table", sqlite_table_name(row->table), "key", key, NULL);
    (*n_logged)++;
    return *n_logged < LOGGED_ROWS_MAX;
}

static void log_losses(const struct repair *r)
{
    for (enum sqlite_table table = 0; table < N_TABLES; table++) {
        unsigned n_logged = 0;
        (void)sqlite_table_scan(r->original, table, log_damaged_row, &n_logged);
    }
    for (size_t i = 0; i < N_TOTALS; i++) {
        const struct sqlite_total *found = &r->audit.found[i];
        const struct sqlite_total *stored = &r->audit.stored[i];
        if (found->sum != stored->sum)
            log_event(LOG_LEVEL_WARN, "store_rows_differ", "kind", sqlite_total_name(i), "written",
                      LOG_NUM(stored->n_rows), "kept", LOG_NUM(found->n_rows), NULL);
    }
}

/* ── the exchange ── */

/* Gives the original the second name FILE.damaged. An earlier file of that name gets its inode number as a suffix. */
static int keep_original(const char *path, struct err *e)
{
    char kept_path[SQLITE_PATH_MAX], earlier_path[SQLITE_PATH_MAX];
    struct stat original, kept;
    snprintf(kept_path, sizeof(kept_path), "%s" SQLITE_KEPT_SUFFIX, path);
    if (stat(path, &original) != 0)
        return sqlite_path_error(path, e);
    if (stat(kept_path, &kept) == 0) {
        if (kept.st_ino == original.st_ino)
            return 0; /* An interrupted repair has done it. */
        snprintf(earlier_path, sizeof(earlier_path), "%s" SQLITE_KEPT_SUFFIX ".%" PRIu64, path, (uint64_t)kept.st_ino);
        if (rename(kept_path, earlier_path) != 0)
            return sqlite_path_error(kept_path, e);
    }
    if (link(path, kept_path) != 0)
        return sqlite_path_error(kept_path, e);
    return 0;
}

/* SQLite deletes the WAL of a file that it takes for empty, although the WAL may hold the only remaining rows. */
static int keep_orphaned_wal(const char *path, struct err *e)
{
    struct stat st;
    bool is_empty = stat(path, &st) == 0 && st.st_size <= 1; /* It ignores a single byte. */
    if (!is_empty || !sqlite_has_wal(path))
        return 0;
    char wal_path[SQLITE_PATH_MAX];
    snprintf(wal_path, sizeof(wal_path), "%s-wal", path);
    return keep_original(wal_path, e);
}

/* Makes the changes to the directory of `path` durable. */
static int sync_directory(const char *path, struct err *e)
{
    char copy[SQLITE_PATH_MAX];
    CSTR_COPY(copy, path);
    const char *dir = dirname(copy);
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return sqlite_path_error(dir, e);
    int rc = 0;
    if (fsync(fd) != 0)
        rc = sqlite_path_error(dir, e);
    close(fd);
    return rc;
}

static int exchange(const struct repair *r, struct err *e)
{
    char wal_path[SQLITE_PATH_MAX];
    snprintf(wal_path, sizeof(wal_path), "%s-wal", r->path);
    if (access(wal_path, F_OK) == 0)
        return err_set(e, ERR_IO, "cannot repair %s: its WAL is in use by another program, or the disk is full",
                       r->path);
    int rc = keep_original(r->path, e);
    if (rc == 0)
        rc = sync_directory(r->path, e);
    if (rc != 0)
        return rc;
    if (rename(r->new_path, r->path) != 0)
        return sqlite_path_error(r->path, e);
    return sync_directory(r->path, e);
}

int sqlite_repair(const char *path, uint64_t registry_id, struct err *e)
{
    struct repair r = {.path = path, .registry_id = registry_id};
    snprintf(r.new_path, sizeof(r.new_path), "%s.new", path);
    int rc = keep_orphaned_wal(path, e);
    if (rc == 0)
        rc = open_original(&r, e);
    if (rc == 0)
        rc = sqlite_rows_refuse_newer(r.original, path, e);
    if (rc == 0)
        rc = write_new_file(&r, e);
    if (rc == 0) {
        log_losses(&r);
        (void)sqlite3_db_config(r.original, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, (int *)NULL);
    }
    sqlite3_close(r.original);
    if (rc == 0)
        rc = exchange(&r, e);
    if (rc != 0)
        (void)unlink(r.new_path);
    return rc;
}
