/* The file is an SQLite database in WAL mode. A commit succeeds only after it has been synced to disk.
 *
 * Opening takes the lock file and validates the database before writing to it. Heartbeats start once the contents have
 * been loaded. Each group of writes is then one transaction with one fsync.
 *
 * A failed transaction is rolled back, and the next one overwrites its remains in the WAL. sqlite_error describes the
 * failure. If the file were removed or replaced, SQLite would keep writing to the unlinked inode, so every commit first
 * checks that the path still refers to the open file.
 *
 * An existing database opens and loads on a full disk, so that the host keeps its DNS server. */
#include "config.h" /* _GNU_SOURCE */

#include "store/io/sqlite_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "registry/registry.h"
#include "store/io/sqlite_rows.h"
#include "store/io/sqlite_schema.h"

#define BUSY_MS          2000                /* time to wait for another program's database lock */
#define REVISION_RESERVE (UINT64_C(1) << 36) /* revisions that may be issued between two heartbeats */
#define WAL_SIZE_LIMIT   "67108864"          /* bytes of the WAL retained after a checkpoint */
#define CACHE_KIB        "16384"
#define BOOT_ID_MAX      40
#define PID_TEXT_MAX     24
#define HOLDS_PURGE_MIN  1024 /* minimum number of new `hold` rows before expired ones are purged */

enum statement {
    S_PUT,
    S_DELETE,
    S_STATE,
    S_HOLD,
    S_UNHOLD,
    S_STATIC_PUT,
    S_STATIC_DELETE,
    S_SETTING_PUT,
    S_SETTING_DELETE,
    S_KV_PUT,
    S_KV_DELETE,
    S_HEARTBEAT,
    S_BEGIN,
    S_COMMIT,
    S_ROLLBACK,
    N_STATEMENTS
};

static const char *const statement_sql[N_STATEMENTS] = {
    [S_PUT] = "INSERT INTO instance (service, id, address, port, weight, priority, lease_ms, state, draining, "
              "check_tags, attributes) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11) ON CONFLICT (" SQL_NAME
              ") DO UPDATE SET service = ?1, id = ?2, address = ?3, port = ?4, weight = ?5, priority = ?6, lease_ms = "
              "?7, state = ?8, draining = ?9, check_tags = ?10, attributes = ?11",
    [S_DELETE] = "DELETE FROM instance" SQL_WHERE_NAMED,
    [S_STATE] = "UPDATE instance SET state = ?3, draining = ?4, check_tags = ?5" SQL_WHERE_NAMED,
    [S_HOLD] = "INSERT OR REPLACE INTO hold (service, id, until_ms) VALUES (?1, ?2, ?3)",
    [S_UNHOLD] = "DELETE FROM hold" SQL_WHERE_NAMED,
    [S_STATIC_PUT] =
        "INSERT OR REPLACE INTO static_health (service, id, state, draining, check_tags) VALUES (?1, ?2, ?3, ?4, ?5)",
    [S_STATIC_DELETE] = "DELETE FROM static_health" SQL_WHERE_NAMED,
    [S_SETTING_PUT] =
        "INSERT INTO setting (kind, key, value) VALUES (?1, ?2, ?3) ON CONFLICT (kind, key) DO UPDATE SET value = ?3",
    [S_SETTING_DELETE] = "DELETE FROM setting WHERE kind = ?1 AND key = ?2",
    [S_KV_PUT] = "INSERT OR REPLACE INTO kv (key, value) VALUES (?1, ?2)",
    [S_KV_DELETE] = "DELETE FROM kv WHERE key = ?1",
    [S_HEARTBEAT] =
        ("INSERT INTO server (id, alive_ms, boot_id, boot_ms, revision) VALUES (1, ?1, ?2, ?3, ?4) ON CONFLICT "
         "(id) DO UPDATE SET alive_ms = ?1, boot_id = ?2, boot_ms = ?3, revision = ?4"),
    [S_BEGIN] = "BEGIN IMMEDIATE",
    [S_COMMIT] = "COMMIT",
    [S_ROLLBACK] = "ROLLBACK",
};

struct sqlite_file {
    char *path;
    sqlite3 *db;
    sqlite3_stmt *statements[N_STATEMENTS];
    int lock_fd;
    dev_t device; /* `device` and `inode` identify the opened file. */
    ino_t inode;
    /* Number of `hold` rows after the last purge, and an upper bound on the rows added since. */
    uint64_t n_holds, n_new_holds;
    bool is_in_use;     /* Set by the first load or commit; enables heartbeats. */
    bool has_heartbeat; /* This process has reserved its revisions with a heartbeat. */
    bool is_full;       /* The latest SQLite error was a lack of disk space. */
    uint64_t revision;  /* starting revision for the registry */
    uint64_t registry_id;
    uint64_t downtime_ms; /* time from the previous server's last heartbeat to the open; UINT64_MAX if unknown */
    char boot_id[BOOT_ID_MAX];
};

/* Converts the last SQLite error, and records whether it was a full disk. */
static int db_error(struct sqlite_file *f, struct err *e)
{
    f->is_full = sqlite_is_full(f->db);
    return sqlite_error(f->db, f->path, e);
}

static int exec(struct sqlite_file *f, const char *sql)
{
    return sqlite3_exec(f->db, sql, NULL, NULL, NULL);
}

/* ── opening ── */

/* Describes `errno` after a failed operation on `path`. */
static int path_error(const char *path, struct err *e)
{
    bool is_directory_error = errno == ENOENT || errno == EACCES || errno == ENOTDIR;
    if (!is_directory_error)
        return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
    return err_set(e, ERR_IO,
                   "%s: %s; the directory of [store] path must exist, and the server's user must own it and its files "
                   "(chown -R)",
                   path, strerror(errno));
}

/* Builds the lock file's name from the database's real path, so that symlinks to one database share one lock. Creates a
 * missing database file first, so that a dangling symlink can be resolved. The caller frees `*out`. */
static int lock_path(const struct sqlite_file *f, char **out, struct err *e)
{
    char *real = realpath(f->path, NULL);
    if (real == NULL && errno == ENOENT) {
        int fd = open(f->path, O_RDWR | O_CREAT | O_CLOEXEC, 0600); /* Checks may contain secrets. */
        if (fd < 0)
            return path_error(f->path, e);
        close(fd); /* Close before SQLite opens the file; a later close would release its POSIX locks. */
        real = realpath(f->path, NULL);
    }
    if (real == NULL)
        return path_error(f->path, e);
    int len = asprintf(out, "%s.lock", real);
    free(real);
    if (len < 0)
        return err_set(e, ERR_NOMEM, "out of memory");
    return 0;
}

/* Returns ERR_UNAVAILABLE, with a message that names the server holding the lock by the PID in the lock file. */
static int in_use_error(const struct sqlite_file *f, struct err *e)
{
    char pid[PID_TEXT_MAX] = "";
    (void)!read(f->lock_fd, pid, sizeof(pid) - 1);
    pid[strcspn(pid, "\n")] = '\0';
    return err_set(e, ERR_UNAVAILABLE,
                   "%s is in use by another server, process %s; give each server its own [store] path", f->path, pid);
}

/* Replaces the contents of the lock file with this process's ID. Ignores errors, because only in_use_error needs it. */
static void write_pid(int lock_fd)
{
    char pid[PID_TEXT_MAX];
    int len = snprintf(pid, sizeof(pid), "%ld\n", (long)getpid());
    if (ftruncate(lock_fd, 0) == 0)
        (void)!write(lock_fd, pid, (size_t)len);
}

/* Locks the file exclusively, because a second server would overwrite writes that this one has acknowledged. Stores
 * this process's ID in the lock file. Returns ERR_UNAVAILABLE, without waiting, if another server has the lock. */
static int take_lock(struct sqlite_file *f, struct err *e)
{
    char *path;
    int rc = lock_path(f, &path, e);
    if (rc != 0)
        return rc;
    f->lock_fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (f->lock_fd < 0)
        rc = path_error(path, e);
    else if (flock(f->lock_fd, LOCK_EX | LOCK_NB) == 0)
        write_pid(f->lock_fd);
    else if (errno == EWOULDBLOCK)
        rc = in_use_error(f, e);
    else
        rc = err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
    free(path);
    return rc;
}

static int remember_inode(struct sqlite_file *f, struct err *e)
{
    struct stat st;
    if (stat(f->path, &st) != 0)
        return err_set(e, ERR_IO, "%s: %s", f->path, strerror(errno));
    f->device = st.st_dev;
    f->inode = st.st_ino;
    return 0;
}

/* Returns true if the path no longer refers to the open file. */
static bool is_moved(const struct sqlite_file *f)
{
    struct stat st;
    if (stat(f->path, &st) != 0)
        return true;
    return st.st_dev != f->device || st.st_ino != f->inode;
}

/* Reads the kernel's boot ID into f->boot_id, which must be zeroed. It stays empty if the kernel provides none. */
static void read_boot_id(struct sqlite_file *f)
{
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    (void)!read(fd, f->boot_id, sizeof(f->boot_id) - 1);
    f->boot_id[strcspn(f->boot_id, "\n")] = '\0';
    close(fd);
}

/* Returns the time since `then_ms`, or UINT64_MAX if that is negative or in the future. */
static uint64_t elapsed_ms(int64_t then_ms, uint64_t now_ms)
{
    if (then_ms < 0 || (uint64_t)then_ms > now_ms)
        return UINT64_MAX;
    return now_ms - (uint64_t)then_ms;
}

/* The columns of the query in read_heartbeat. */
enum { HEARTBEAT_WALL_MS, HEARTBEAT_BOOT_ID, HEARTBEAT_MONO_MS, HEARTBEAT_REVISION };

/* Returns the age of the heartbeat in `row`, or UINT64_MAX if unknown. Uses the monotonic clock within the same boot,
 * and the wall clock otherwise. */
static uint64_t heartbeat_age_ms(const struct sqlite_file *f, sqlite3_stmt *row)
{
    const char *boot_id = (const char *)sqlite3_column_text(row, HEARTBEAT_BOOT_ID);
    bool is_same_boot = boot_id != NULL && boot_id[0] != '\0' && strcmp(boot_id, f->boot_id) == 0;
    if (is_same_boot)
        return elapsed_ms(sqlite3_column_int64(row, HEARTBEAT_MONO_MS), clock_mono_ms());
    return elapsed_ms(sqlite3_column_int64(row, HEARTBEAT_WALL_MS), clock_wall_us() / 1000);
}

/* Sets the downtime and the starting revision from the previous server's last heartbeat, if there is one. The revision
 * is at least the wall clock in microseconds. Returns 0 or an error. */
static int read_heartbeat(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *row;
    f->downtime_ms = UINT64_MAX;
    int code = sqlite_first_row(f->db, "SELECT alive_ms, boot_id, boot_ms, revision FROM server", &row);
    if (code == SQLITE_ROW) {
        f->downtime_ms = heartbeat_age_ms(f, row);
        f->revision = (uint64_t)sqlite3_column_int64(row, HEARTBEAT_REVISION);
    }
    sqlite3_finalize(row);
    if (code != SQLITE_ROW && code != SQLITE_DONE)
        return db_error(f, e);
    uint64_t wall_us = clock_wall_us(); /* lower bound, because a restored backup has an outdated revision */
    f->revision = MAX(f->revision, wall_us);
    return 0;
}

static int read_registry_id(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *row;
    int code = sqlite_first_row(f->db, "SELECT id FROM registry", &row);
    if (code == SQLITE_ROW)
        f->registry_id = (uint64_t)sqlite3_column_int64(row, 0);
    sqlite3_finalize(row);
    if (code != SQLITE_ROW && code != SQLITE_DONE)
        return db_error(f, e);
    return 0;
}

/* Enables WAL mode, which is required because it reduces a commit to one write and one fsync. */
static int use_wal(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *row;
    int code = sqlite_first_row(f->db, "PRAGMA journal_mode = WAL", &row);
    bool is_wal = code == SQLITE_ROW && strcmp((const char *)sqlite3_column_text(row, 0), "wal") == 0;
    sqlite3_finalize(row);
    if (code != SQLITE_ROW)
        return db_error(f, e);
    if (!is_wal)
        return err_set(e, ERR_IO, "%s: SQLite cannot enable write-ahead logging (WAL); use a directory on a local disk",
                       f->path);
    return 0;
}

static int prepare_statements(struct sqlite_file *f, struct err *e)
{
    for (size_t i = 0; i < N_STATEMENTS; i++) {
        int code = sqlite3_prepare_v3(f->db, statement_sql[i], -1, SQLITE_PREPARE_PERSISTENT, &f->statements[i], NULL);
        if (code != SQLITE_OK)
            return db_error(f, e);
    }
    return 0;
}

/* Deletes expired re-registration blocks, which would otherwise remain forever if the ID never registers again. Then
 * counts the remaining ones in f->n_holds. */
static int purge_expired_holds(struct sqlite_file *f, struct err *e)
{
    char sql[96];
    (void)snprintf(sql, sizeof(sql), "DELETE FROM hold WHERE until_ms <= %llu",
                   (unsigned long long)(clock_wall_us() / 1000));
    int code = exec(f, sql);
    if (code != SQLITE_OK && !sqlite_is_full(f->db)) /* A full disk must not prevent the start. */
        return db_error(f, e);
    sqlite3_stmt *row;
    code = sqlite_first_row(f->db, "SELECT count(*) FROM hold", &row);
    if (code == SQLITE_ROW) {
        f->n_holds = (uint64_t)sqlite3_column_int64(row, 0);
        f->n_new_holds = 0;
    }
    sqlite3_finalize(row);
    if (code != SQLITE_ROW)
        return db_error(f, e);
    return 0;
}

/* Opens f->db, creates or validates its schema, and enables WAL mode. After an error, the caller must close f->db. With
 * `is_exclusive`, SQLite keeps the WAL index in memory instead of the -shm file. That needs no disk space, but other
 * programs cannot read the database until it is closed. */
static int open_database(struct sqlite_file *f, bool is_exclusive, struct err *e)
{
    static const char options_sql[] = "PRAGMA cache_size = -" CACHE_KIB "; PRAGMA journal_size_limit = " WAL_SIZE_LIMIT
                                      "; PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY"
                                      "; PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON";
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE;
    int code = sqlite3_open_v2(f->path, &f->db, flags, NULL);
    if (f->db == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    if (code != SQLITE_OK)
        return db_error(f, e);
    (void)sqlite3_busy_timeout(f->db, BUSY_MS);
    (void)sqlite3_db_config(f->db, SQLITE_DBCONFIG_DEFENSIVE, 1, (int *)NULL);
    if (is_exclusive)
        code = exec(f, "PRAGMA locking_mode = EXCLUSIVE");
    if (code != SQLITE_OK)
        return db_error(f, e);

    int rc = sqlite_schema_apply(f->db, f->path, e);
    if (rc == ERR_FORMAT) /* Closing would copy the WAL into the file that was refused. */
        (void)sqlite3_db_config(f->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
    if (rc != 0)
        return rc;
    rc = use_wal(f, e);
    if (rc != 0)
        return rc;
    if (exec(f, options_sql) != SQLITE_OK)
        return db_error(f, e);
    return 0;
}

/* Opens the database for shared reading, or exclusively if the disk has no space for that. */
static int open_even_if_full(struct sqlite_file *f, struct err *e)
{
    int rc = open_database(f, false, e);
    bool is_full = rc != 0 && f->db != NULL && sqlite_is_full(f->db);
    if (!is_full)
        return rc;
    sqlite3_close(f->db);
    return open_database(f, true, e);
}

int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e)
{
    struct sqlite_file *f = calloc(1, sizeof(*f));
    if (f == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    f->lock_fd = -1;
    f->path = strdup(path);
    if (f->path == NULL) {
        free(f);
        return err_set(e, ERR_NOMEM, "out of memory");
    }
    read_boot_id(f);
    int rc = take_lock(f, e);
    if (rc == 0)
        rc = open_even_if_full(f, e);
    if (rc == 0)
        rc = prepare_statements(f, e);
    if (rc == 0)
        rc = read_heartbeat(f, e);
    if (rc == 0)
        rc = read_registry_id(f, e);
    if (rc == 0)
        rc = purge_expired_holds(f, e);
    if (rc == 0)
        rc = remember_inode(f, e);
    if (rc != 0) {
        sqlite_file_close(f);
        return rc;
    }
    *out = f;
    return 0;
}

void sqlite_file_close(struct sqlite_file *f)
{
    if (f == NULL)
        return;
    for (size_t i = 0; i < N_STATEMENTS; i++)
        sqlite3_finalize(f->statements[i]);
    sqlite3_close(f->db);
    if (f->lock_fd >= 0)
        close(f->lock_fd); /* Keep the lock file: after an unlink, two servers could lock different inodes. */
    free(f->path);
    free(f);
}

uint64_t sqlite_file_revision(const struct sqlite_file *f)
{
    return f->revision;
}

uint64_t sqlite_file_registry_id(const struct sqlite_file *f)
{
    return f->registry_id;
}

/* Enables heartbeats and writes the first one, unless that is done. It must precede any issued revision. A startup that
 * fails earlier leaves the previous server's heartbeat intact. */
static int begin_use(struct sqlite_file *f, struct err *e)
{
    if (f->has_heartbeat)
        return 0;
    f->is_in_use = true;
    return sqlite_file_heartbeat(f, f->revision, e);
}

int sqlite_file_load(struct sqlite_file *f, store_record_fn *each, void *arg, struct err *e)
{
    struct sqlite_source from = {.db = f->db, .path = f->path, .downtime_ms = f->downtime_ms};
    int rc = sqlite_rows_load(&from, each, arg, e);
    if (rc != 0)
        return rc;
    rc = begin_use(f, e);
    if (f->is_full)
        return 0; /* The next heartbeat or commit retries, and reports the failure. */
    return rc;
}

int sqlite_file_kv_each(struct sqlite_file *f, kv_visit_fn *each, void *arg, struct err *e)
{
    return sqlite_rows_kv_each(&(struct sqlite_source){.db = f->db, .path = f->path}, each, arg, e);
}

/* ── writing ──
 *
 * The functions that write a row return an SQLite result code. */

/* Executes a statement with the parameters that are bound to it, and resets it. Returns SQLITE_OK or another SQLite
 * result code. */
static int run(struct sqlite_file *f, enum statement which)
{
    sqlite3_stmt *s = f->statements[which];
    int code = sqlite3_step(s);
    (void)sqlite3_reset(s); /* The result only repeats the error of sqlite3_step. */
    if (code == SQLITE_DONE)
        return SQLITE_OK;
    return code;
}

/* Binds the service and the ID as the first two parameters. Returns the statement. */
static sqlite3_stmt *bind_name(struct sqlite_file *f, enum statement which, const struct sqlite_write *w)
{
    sqlite3_stmt *s = f->statements[which];
    sqlite3_bind_text(s, 1, w->service, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, w->id, -1, SQLITE_STATIC);
    return s;
}

/* Binds the state, the draining flag and the check tags to three parameters, starting at `column`. */
static void bind_state(sqlite3_stmt *s, int column, const struct sqlite_write *w)
{
    sqlite3_bind_text(s, column, instance_state_name((enum instance_state)w->state), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, column + 1, w->is_draining);
    sqlite3_bind_text(s, column + 2, w->check_tags, -1, SQLITE_STATIC);
}

/* Deletes the instance's re-registration block, unless the table is known to be empty. Returns an SQLite result
 * code. */
static int delete_hold(struct sqlite_file *f, const struct sqlite_write *w)
{
    if (f->n_holds + f->n_new_holds == 0)
        return SQLITE_OK;
    (void)bind_name(f, S_UNHOLD, w);
    return run(f, S_UNHOLD);
}

/* Inserts or updates an instance, and deletes its re-registration block. Returns an SQLite result code. */
static int write_put(struct sqlite_file *f, const struct sqlite_write *w)
{
    sqlite3_stmt *s = bind_name(f, S_PUT, w);
    sqlite3_bind_text(s, 3, w->address, -1, SQLITE_STATIC);
    sqlite3_bind_int(s, 4, w->port);
    sqlite3_bind_int(s, 5, w->weight);
    sqlite3_bind_int(s, 6, w->priority);
    sqlite3_bind_int64(s, 7, w->lease_ms);
    bind_state(s, 8, w);
    sqlite3_bind_text(s, 11, w->attributes, -1, SQLITE_STATIC); /* A NULL pointer binds SQL NULL. */
    int code = run(f, S_PUT);
    if (code != SQLITE_OK)
        return code;
    return delete_hold(f, w);
}

/* Deletes an instance. Blocks its re-registration for w->hold_ms or, if that is 0, deletes any existing block. Returns
 * an SQLite result code. */
static int write_delete(struct sqlite_file *f, const struct sqlite_write *w)
{
    (void)bind_name(f, S_DELETE, w);
    int code = run(f, S_DELETE);
    if (code != SQLITE_OK)
        return code;
    if (w->hold_ms == 0)
        return delete_hold(f, w);
    uint64_t until_ms = clock_wall_us() / 1000 + w->hold_ms;
    sqlite3_bind_int64(bind_name(f, S_HOLD, w), 3, (int64_t)until_ms);
    f->n_new_holds++;
    return run(f, S_HOLD);
}

/* Updates an instance's state, draining flag and check tags. Returns an SQLite result code. */
static int write_state(struct sqlite_file *f, const struct sqlite_write *w)
{
    bind_state(bind_name(f, S_STATE, w), 3, w);
    return run(f, S_STATE);
}

/* Saves the health state of a static instance, or deletes it for STATE_NONE. Returns an SQLite result code. */
static int write_static_health(struct sqlite_file *f, const struct sqlite_write *w)
{
    if (w->state == STATE_NONE) {
        (void)bind_name(f, S_STATIC_DELETE, w);
        return run(f, S_STATIC_DELETE);
    }
    bind_state(bind_name(f, S_STATIC_PUT, w), 3, w);
    return run(f, S_STATIC_PUT);
}

/* Inserts or updates a setting, or deletes it if its value is NULL. Returns an SQLite result code. */
static int write_setting(struct sqlite_file *f, const struct registry_setting *setting)
{
    enum statement which = setting->value != NULL ? S_SETTING_PUT : S_SETTING_DELETE;
    sqlite3_stmt *s = f->statements[which];
    sqlite3_bind_text(s, 1, setting_kind_name(setting->kind), -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, setting->key, -1, SQLITE_STATIC);
    if (setting->value != NULL)
        sqlite3_bind_blob(s, 3, setting->value, (int)setting->len, SQLITE_STATIC);
    return run(f, which);
}

/* Records the current time, and a revision REVISION_RESERVE above `revision`, from which the next server process can
 * safely start. Returns an SQLite result code. */
static int write_heartbeat(struct sqlite_file *f, uint64_t revision)
{
    sqlite3_stmt *s = f->statements[S_HEARTBEAT];
    sqlite3_bind_int64(s, 1, (int64_t)(clock_wall_us() / 1000));
    sqlite3_bind_text(s, 2, f->boot_id, -1, SQLITE_STATIC);
    sqlite3_bind_int64(s, 3, (int64_t)clock_mono_ms());
    sqlite3_bind_int64(s, 4, (int64_t)(revision + REVISION_RESERVE));
    return run(f, S_HEARTBEAT);
}

static int write_one(struct sqlite_file *f, const struct sqlite_write *w)
{
    switch (w->kind) {
    case STORE_PUT:
        return write_put(f, w);
    case STORE_DELETE:
        return write_delete(f, w);
    case STORE_STATE:
        return write_state(f, w);
    case STORE_HEALTH:
        return write_static_health(f, w);
    case STORE_SETTING:
        return write_setting(f, &w->setting);
    case STORE_PROXY:
    case STORE_SYNC:
        break; /* Only shared (cluster) stores receive these operations. */
    }
    return SQLITE_MISUSE;
}

/* Commits if `code`, the result of the transaction's writes, is SQLITE_OK. Otherwise rolls back. Returns 0 or ERR_*. */
static int end_transaction(struct sqlite_file *f, int code, struct err *e)
{
    if (code == SQLITE_OK)
        code = run(f, S_COMMIT);
    if (code == SQLITE_OK)
        return 0;
    int rc = db_error(f, e); /* The rollback clears the message. */
    bool is_in_transaction = !sqlite3_get_autocommit(f->db);
    if (is_in_transaction)
        (void)run(f, S_ROLLBACK);
    return rc;
}

/* Begins a write transaction. Returns 0, an SQLite failure as ERR_*, or ERR_IO if the path no longer refers to the open
 * file. */
static int begin_transaction(struct sqlite_file *f, struct err *e)
{
    if (is_moved(f))
        return err_set(e, ERR_IO, "%s was moved or removed; restore it, or the registry will be empty after a restart",
                       f->path);
    if (run(f, S_BEGIN) != SQLITE_OK)
        return db_error(f, e);
    return 0;
}

/* Callback of kv_each: writes one entry, or deletes it if its value is empty. Returns an SQLite result code. */
static int write_kv(void *arg, const char *key, const void *value, size_t len)
{
    struct sqlite_file *f = arg;
    enum statement which = len > 0 ? S_KV_PUT : S_KV_DELETE;
    sqlite3_bind_text(f->statements[which], 1, key, -1, SQLITE_STATIC);
    if (len > 0)
        sqlite3_bind_blob(f->statements[which], 2, value, (int)len, SQLITE_STATIC);
    return run(f, which);
}

int sqlite_file_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kv *kv, struct err *e)
{
    int rc = begin_use(f, e);
    if (rc == 0)
        rc = begin_transaction(f, e);
    if (rc != 0)
        return rc;
    int code = SQLITE_OK;
    for (const struct sqlite_write *w = writes; w != NULL && code == SQLITE_OK; w = w->next)
        code = write_one(f, w);
    if (code == SQLITE_OK)
        code = kv_each(kv, write_kv, f);
    return end_transaction(f, code, e);
}

/* The heartbeat is synced like any other commit, although no client waits for it. A failed fsync permanently loses
 * earlier unsynced data, and a lost heartbeat would invalidate the acknowledged writes that follow it in the WAL. */
int sqlite_file_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e)
{
    if (!f->is_in_use)
        return 0;
    int rc = 0;
    if (f->n_new_holds > f->n_holds + HOLDS_PURGE_MIN)
        rc = purge_expired_holds(f, e);
    if (rc == 0)
        rc = begin_transaction(f, e);
    if (rc == 0)
        rc = end_transaction(f, write_heartbeat(f, revision), e);
    if (rc == 0)
        f->has_heartbeat = true;
    return rc;
}
