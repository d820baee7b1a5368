/* Opens and verifies the store's SQLite file, and has it repaired if it is damaged.
 *
 * Nothing is written to a file before it has passed the audit, and its WAL is not merged either. An existing database
 * opens on a full or read-only disk, so that the host keeps its DNS server. */
#include "control/store/io/sqlite_open.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/array.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "control/store/io/sqlite_repair.h"
#include "control/store/io/sqlite_rows.h"
#include "control/store/io/sqlite_schema.h"

#define WAL_SIZE_LIMIT "67108864" /* bytes of the WAL retained after a checkpoint */
#define CACHE_KIB      "16384"
#define HEADER_SIZE    100 /* bytes in the header of an SQLite file */

/* What is on the disk before SQLite touches it. */
struct prior_state {
    bool has_content; /* The file exists, and is not the empty one of an unfinished first start. */
    bool has_header;
    bool has_wal; /* The last server did not close the file. */
    bool has_mark;
    struct sqlite_commit_mark mark; /* from the lock file */
};

/* ── paths and permissions ── */

/* Sets d->path, even if the file is missing. */
static int resolve_path(struct sqlite_database *d, const char *path, bool *is_new, struct err *e)
{
    *is_new = false;
    if (realpath(path, d->path) != NULL)
        return 0;
    if (errno != ENOENT)
        return sqlite_path_error(path, e);

    *is_new = true;
    struct stat st;
    bool is_link = lstat(path, &st) == 0;
    if (!is_link)
        sqlite_lock_create(path); /* It comes first, because it shows why the new file is empty. */

    /* Creating the file resolves a dangling symbolic link. Checks may contain secrets, hence the mode. */
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 && !sqlite_is_write_denied(errno))
        return sqlite_path_error(path, e);
    if (fd < 0) {
        CSTR_COPY(d->path, path);
        return 0;
    }
    close(fd); /* Close before SQLite opens the file; a later close would release its POSIX locks. */

    if (realpath(path, d->path) == NULL)
        return sqlite_path_error(path, e);
    return 0;
}

/* A missing file passes. */
static int check_access(const char *path, struct err *e)
{
    if (access(path, W_OK) == 0 || !sqlite_is_write_denied(errno))
        return 0;
    if (errno == EROFS)
        return err_set(e, ERR_IO, "the store is read-only: %s is on a read-only file system", path);
    return err_set(e, ERR_IO, "the store is read-only: %s: %s; the server's user must own it and be able to write it",
                   path, strerror(errno));
}

/* Returns ERR_IO if the file is missing, and the file system of `directory` could not create `n_files` files. */
static int check_inodes(const char *directory, const char *path, size_t n_files, struct err *e)
{
    struct statvfs fs;
    if (access(path, F_OK) == 0 || statvfs(directory, &fs) != 0)
        return 0;
    bool counts_inodes = fs.f_files > 0;
    if (counts_inodes && fs.f_favail < n_files)
        return err_set(e, ERR_IO, "the store is read-only: the disk of %s has no free inodes", directory);
    return 0;
}

int sqlite_database_check_writable(const char *path, struct err *e)
{
    static const char *const suffixes[] = {"", "-wal", "-shm", ".lock"};
    char copy[SQLITE_PATH_MAX], name[SQLITE_PATH_MAX];
    CSTR_COPY(copy, path);
    const char *directory = dirname(copy);
    int rc = check_access(directory, e);
    for (size_t i = 0; i < ARRAY_LEN(suffixes) && rc == 0; i++) {
        snprintf(name, sizeof(name), "%s%s", path, suffixes[i]);
        rc = check_access(name, e);
        if (rc == 0)
            rc = check_inodes(directory, name, ARRAY_LEN(suffixes), e);
    }
    return rc;
}

/* ── connections ── */

static void disconnect(struct sqlite_database *d)
{
    sqlite3_close(d->db);
    d->db = NULL;
}

/* Opens d->db. With `is_exclusive`, SQLite keeps the WAL index in memory instead of the -shm file. That needs neither
 * disk space nor write permission, but other programs cannot read the database until it is closed. */
static int connect_to(struct sqlite_database *d, const char *name, int flags, const char *vfs, bool is_exclusive)
{
    int code = sqlite_connect(name, &d->db, flags, vfs);
    if (code != SQLITE_OK)
        return code;
    (void)sqlite3_busy_timeout(d->db, DATABASE_BUSY_MS);
    (void)sqlite3_db_config(d->db, SQLITE_DBCONFIG_DEFENSIVE, 1, (int *)NULL);
    (void)sqlite3_db_config(d->db, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0, (int *)NULL);
    (void)sqlite3_db_config(d->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
    if (is_exclusive)
        code = sqlite3_exec(d->db, "PRAGMA locking_mode = EXCLUSIVE", NULL, NULL, NULL);
    if (code != SQLITE_OK)
        return code;
    return sqlite3_exec(d->db, "PRAGMA cell_size_check = ON; SELECT 1 FROM sqlite_schema", NULL, NULL, NULL);
}

/* Connects for shared reading, or exclusively if the disk has no space for that. */
static int connect_writable(struct sqlite_database *d)
{
    int code = connect_to(d, d->path, SQLITE_OPEN_READWRITE, NULL, false);
    if (code == SQLITE_OK || !sqlite_is_full(d->db))
        return code;
    disconnect(d);
    return connect_to(d, d->path, SQLITE_OPEN_READWRITE, NULL, true);
}

/* Connects without a WAL, which SQLite would otherwise try to create. */
static int connect_immutable(struct sqlite_database *d)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_str_appendall(text, "file:");
    for (const char *c = d->path; *c != '\0'; c++)
        sqlite3_str_appendf(text, "%%%02x", (unsigned char)*c);
    sqlite3_str_appendall(text, "?immutable=1");
    char *uri = sqlite3_str_finish(text);
    if (uri == NULL)
        return SQLITE_NOMEM;
    int code = connect_to(d, uri, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI, NULL, false);
    sqlite3_free(uri);
    return code;
}

/* Connects without creating or changing any file. */
static int connect_read_only(struct sqlite_database *d, const struct prior_state *prior)
{
    if (!prior->has_content)
        return connect_to(d, ":memory:", SQLITE_OPEN_READWRITE, NULL, false);
    if (!prior->has_wal)
        return connect_immutable(d);
    /* An exclusive lock needs a writable descriptor, so this VFS takes no locks. */
    return connect_to(d, d->path, SQLITE_OPEN_READONLY, "unix-none", true);
}

/* Enables WAL mode, which is required because it reduces a commit to one write and one fsync. */
static int enable_writing(struct sqlite_database *d, struct err *e)
{
    static const char options_sql[] = "PRAGMA cache_size = -" CACHE_KIB "; PRAGMA journal_size_limit = " WAL_SIZE_LIMIT
                                      "; PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY";
    sqlite3_stmt *row;
    int code = sqlite_first_row(d->db, "PRAGMA journal_mode = WAL", &row);
    bool is_wal = code == SQLITE_ROW && strcmp(sqlite_field_at(row, 0).bytes, "wal") == 0;
    sqlite3_finalize(row);
    if (code != SQLITE_ROW)
        return sqlite_error(d->db, d->path, e);
    if (!is_wal)
        return err_set(e, ERR_IO, "%s: SQLite cannot enable write-ahead logging (WAL); use a directory on a local disk",
                       d->path);
    if (sqlite3_exec(d->db, options_sql, NULL, NULL, NULL) != SQLITE_OK)
        return sqlite_error(d->db, d->path, e);
    (void)sqlite3_db_config(d->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, (int *)NULL);
    sqlite_lock_write_mark(d->lock_fd, &d->mark);
    return 0;
}

/* ── verification ── */

static void log_emptied(const struct sqlite_database *d, const char *reason)
{
    log_event(LOG_LEVEL_WARN, "store_emptied", "path", d->path, "reason", reason, "impact",
              "earlier registrations, drains and overrides are lost", NULL);
}

/* Compares the file with the last commit that the lock file has recorded. */
static int check_last_commit(const struct sqlite_database *d, const struct prior_state *prior, struct err *e)
{
    bool is_same_registry = prior->has_mark && prior->mark.registry_id == d->mark.registry_id;
    if (!is_same_registry || d->mark.commit_number >= prior->mark.commit_number)
        return 0;
    if (prior->has_wal)
        return sqlite_damage_error(d->path, "its WAL lacks acknowledged writes", e);
    log_event(LOG_LEVEL_WARN, "store_outdated", "path", d->path, "missing_commits",
              LOG_NUM(prior->mark.commit_number - d->mark.commit_number), "impact",
              "the latest changes are lost, which is expected only after restoring a copy", NULL);
    return 0;
}

/* Connects, creates the tables if there are none, and audits the file. Sets d->audit and d->mark. */
static int connect_and_verify(struct sqlite_database *d, const struct prior_state *prior, struct err *e)
{
    if (prior->has_content && !prior->has_header) /* SQLite would take such a file for a new one. */
        return sqlite_damage_error(d->path, "it is empty, or ends within its header", e);

    int code;
    if (d->is_read_only)
        code = connect_read_only(d, prior);
    else
        code = connect_writable(d);
    if (code != SQLITE_OK)
        return sqlite_error(d->db, d->path, e);
    if (!d->is_read_only && sqlite3_db_readonly(d->db, "main") != 0)
        return sqlite_damage_error(d->path, "its header forbids writing", e);

    bool is_empty;
    int rc = sqlite_schema_identify(d->db, d->path, &is_empty, e);
    if (rc != 0)
        return rc;
    if (is_empty && sqlite_schema_create(d->db, d->mark.registry_id) != SQLITE_OK)
        return sqlite_error(d->db, d->path, e);

    rc = sqlite_audit(d->db, d->path, &d->audit, e);
    if (rc != 0)
        return rc;
    if (d->audit.verdict == VERDICT_UNUSABLE) { /* To the audit, a new column looks like damage. */
        rc = sqlite_rows_refuse_newer(d->db, d->path, e);
        return rc != 0 ? rc : sqlite_damage_error(d->path, d->audit.finding, e);
    }

    if (d->audit.registry_id != 0)
        d->mark.registry_id = d->audit.registry_id;
    d->mark.commit_number = d->audit.commit_number;
    if (d->audit.verdict == VERDICT_EMPTIED) {
        log_emptied(d, d->audit.finding);
        return 0;
    }
    return check_last_commit(d, prior, e);
}

/* Replaces the file with a repaired one, or else makes it read-only, because writes could destroy the evidence or miss
 * their rows. Connects again. */
static int repair_and_reconnect(struct sqlite_database *d, struct err *e)
{
    disconnect(d);
    d->is_read_only = sqlite_repair(d->path, d->mark.registry_id, &d->write_error) != 0;
    int code;
    if (d->is_read_only)
        code = connect_read_only(d, &(struct prior_state){.has_content = true, .has_wal = sqlite_has_wal(d->path)});
    else
        code = connect_writable(d);
    if (code != SQLITE_OK)
        return sqlite_error(d->db, d->path, e);
    return 0;
}

/* ── opening ── */

/* Sets the path and is_read_only, takes the lock, and looks at the files. Warns if the database has been removed. */
static int lock_and_inspect(struct sqlite_database *d, const char *path, struct prior_state *prior, struct err *e)
{
    bool is_new;
    int rc = resolve_path(d, path, &is_new, e);
    if (rc != 0)
        return rc;
    if (!is_new && access(d->path, R_OK) != 0)
        return sqlite_path_error(d->path, e);

    d->is_read_only = sqlite_database_check_writable(d->path, &d->write_error) != 0;
    bool lacks_lock_file = !is_new && !sqlite_lock_is_present(d->path);
    rc = sqlite_lock_take(d->path, d->is_read_only, &d->lock_fd, e);
    if (rc != 0)
        return rc;

    prior->has_wal = sqlite_has_wal(d->path);
    d->was_left_open = prior->has_wal;
    prior->has_mark = sqlite_lock_read_mark(d->lock_fd, &prior->mark);
    struct stat st = {0};
    if (!is_new && stat(d->path, &st) != 0)
        return sqlite_path_error(d->path, e);
    bool is_unfinished = st.st_size == 0 && !prior->has_mark && !lacks_lock_file;
    prior->has_content = !is_new && !is_unfinished;
    prior->has_header = st.st_size >= HEADER_SIZE || S_ISDIR(st.st_mode); /* SQLite refuses a directory. */

    /* If this start fails, the next one must again distinguish a lost database from an unfinished first start. */
    if (lacks_lock_file)
        sqlite_lock_write_mark(d->lock_fd, &(struct sqlite_commit_mark){0});
    if (is_new && prior->has_mark) {
        log_emptied(d, "the file has been removed");
        sqlite_lock_remove_mark(d->lock_fd);
    }
    return 0;
}

int sqlite_database_open(struct sqlite_database *d, const char *path, uint64_t registry_id, struct err *e)
{
    struct prior_state prior;
    *d = (struct sqlite_database){.lock_fd = -1, .mark.registry_id = registry_id};
    int rc = lock_and_inspect(d, path, &prior, e);
    if (rc == 0)
        rc = connect_and_verify(d, &prior, e);
    if (rc == 0 && d->audit.verdict != VERDICT_INTACT && !d->is_read_only)
        rc = repair_and_reconnect(d, e);
    if (rc == 0 && !d->is_read_only)
        rc = enable_writing(d, e);
    if (rc != 0)
        sqlite_database_close(d);
    return rc;
}

void sqlite_database_close(struct sqlite_database *d)
{
    disconnect(d);
    if (d->lock_fd >= 0)
        close(d->lock_fd);
    d->lock_fd = -1;
}

/* Repairs the locked file if it is damaged. */
static int verify_and_repair(struct sqlite_database *d, const struct prior_state *prior, bool *was_damaged,
                             struct err *e)
{
    if (d->is_read_only)
        return err_set(e, ERR_IO, "%s", d->write_error.text);
    int rc = connect_and_verify(d, prior, e);
    if (rc != 0 && rc != ERR_FORMAT)
        return rc;
    *was_damaged = rc != 0 || d->audit.verdict != VERDICT_INTACT;
    if (!*was_damaged)
        return sqlite_rows_refuse_newer(d->db, d->path, e);

    disconnect(d);
    rc = sqlite_repair(d->path, d->mark.registry_id, e);
    if (rc == 0) /* The loss of any later commit has been accepted. */
        sqlite_lock_write_mark(d->lock_fd, &(struct sqlite_commit_mark){0});
    return rc;
}

int sqlite_database_repair(const char *path, bool *was_damaged, struct err *e)
{
    struct prior_state prior;
    struct sqlite_database d = {.lock_fd = -1, .mark.registry_id = sqlite_new_registry_id()};
    if (access(path, F_OK) != 0)
        return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
    int rc = lock_and_inspect(&d, path, &prior, e);
    if (rc == 0)
        rc = verify_and_repair(&d, &prior, was_damaged, e);
    sqlite_database_close(&d);
    return rc;
}
