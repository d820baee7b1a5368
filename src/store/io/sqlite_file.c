/* The file is an SQLite database in WAL mode. A commit succeeds only after it has been synced to disk.
 *
 * Opening takes the lock file, validates the database before writing to it, and migrates the schema. Heartbeats start
 * once the contents have been loaded. Each group of writes is then one transaction with one fsync.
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
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "registry/registry.h"
#include "store/io/sqlite_rows.h"
#include "store/io/sqlite_schema.h"

#define BUSY_MS          2000                /* time to wait for another program's database lock */
#define REVISION_RESERVE (UINT64_C(1) << 36) /* revisions that may be issued between two heartbeats */
#define WAL_SIZE_LIMIT   "67108864"          /* bytes of the WAL retained after a checkpoint */
#define CACHE_KIB        "16384"
#define BOOT_ID_MAX      40
#define HOLDS_PURGE_MIN  1024 /* minimum number of new `hold` rows before expired ones are purged */

enum statement {
    S_PUT,
    S_DELETE,
    S_STATE,
    S_HOLD,
    S_UNHOLD,
    S_STATIC_PUT,
    S_STATIC_DELETE,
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
              "check_tags, more) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11) ON CONFLICT (" SQL_NAME
              ") DO UPDATE SET service = ?1, id = ?2, address = ?3, port = ?4, weight = ?5, priority = ?6, lease_ms = "
              "?7, state = ?8, draining = ?9, check_tags = ?10, more = ?11",
    [S_DELETE] = "DELETE FROM instance" SQL_WHERE_NAMED,
    [S_STATE] = "UPDATE instance SET state = ?3, draining = ?4, check_tags = ?5" SQL_WHERE_NAMED,
    [S_HOLD] = "INSERT OR REPLACE INTO hold (service, id, until_ms) VALUES (?1, ?2, ?3)",
    [S_UNHOLD] = "DELETE FROM hold" SQL_WHERE_NAMED,
    [S_STATIC_PUT] =
        "INSERT OR REPLACE INTO placed (service, id, state, draining, check_tags) VALUES (?1, ?2, ?3, ?4, ?5)",
    [S_STATIC_DELETE] = "DELETE FROM placed" SQL_WHERE_NAMED,
    [S_KV_PUT] = "INSERT OR REPLACE INTO kept (key, value) VALUES (?1, ?2)",
    [S_KV_DELETE] = "DELETE FROM kept WHERE key = ?1",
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

static int path_error(const char *path, struct err *e)
{
    bool is_dir_error = errno == ENOENT || errno == EACCES || errno == ENOTDIR;
    return err_set(
        e, ERR_IO, "%s: %s%s", path, strerror(errno),
        is_dir_error
            ? "; the directory of [store] path must exist, and the server's user must own it and its files (chown -R)"
            : "");
}

/* Checks contain secrets, and earlier versions let the group read them. Only the owner of a file can change that. */
static void make_private(const char *path, const char *suffix)
{
    char name[PATH_MAX + sizeof("-wal")];
    struct stat st;
    snprintf(name, sizeof(name), "%s%s", path, suffix);
    if (stat(name, &st) == 0 && S_ISREG(st.st_mode))
        (void)chmod(name, st.st_mode & 0600);
}

/* Builds the lock file's name from the database's real path, so that symlinks to one database share one lock. Creates a
 * missing database file first, so that a dangling symlink can be resolved. */
static int lock_path(const struct sqlite_file *f, char **out, struct err *e)
{
    char *real = realpath(f->path, NULL);
    if (real == NULL && errno == ENOENT) {
        int fd = open(f->path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (fd < 0)
            return path_error(f->path, e);
        close(fd); /* Close before SQLite opens the file; a later close would release its POSIX locks. */
        real = realpath(f->path, NULL);
    }
    if (real == NULL)
        return path_error(f->path, e);
    make_private(real, "");
    make_private(real, "-wal");
    int n = asprintf(out, "%s.lock", real);
    free(real);
    return n < 0 ? err_set(e, ERR_NOMEM, "out of memory") : 0;
}

/* Locks the file exclusively, because a second server would overwrite writes that this one has acknowledged. */
static int take_lock(struct sqlite_file *f, struct err *e)
{
    char *path, holder[24] = "";
    int rc = lock_path(f, &path, e);
    if (rc != 0)
        return rc;
    f->lock_fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (f->lock_fd < 0) {
        rc = path_error(path, e);
    } else if (flock(f->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        bool is_taken = errno == EWOULDBLOCK;
        if (is_taken && read(f->lock_fd, holder, sizeof(holder) - 1) > 0)
            holder[strcspn(holder, "\n")] = '\0';
        rc = is_taken ? err_set(e, ERR_UNAVAILABLE,
                                "%s is in use by another server, process %s; give each server its own [store] path",
                                f->path, holder)
                      : err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
    } else {
        int n = snprintf(holder, sizeof(holder), "%ld\n", (long)getpid());
        if (ftruncate(f->lock_fd, 0) == 0)
            (void)!write(f->lock_fd, holder, (size_t)n); /* Only the message above needs the PID. */
    }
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

static bool is_moved(const struct sqlite_file *f)
{
    struct stat st;
    return stat(f->path, &st) != 0 || st.st_dev != f->device || st.st_ino != f->inode;
}

static void read_boot_id(struct sqlite_file *f)
{
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    ssize_t n = fd >= 0 ? read(fd, f->boot_id, sizeof(f->boot_id) - 1) : 0;
    f->boot_id[n > 0 ? n : 0] = '\0';
    f->boot_id[strcspn(f->boot_id, "\n")] = '\0';
    if (fd >= 0)
        close(fd);
}

/* Returns the age of the heartbeat in row `s`, or UINT64_MAX if unknown. Uses the monotonic clock within the same boot,
 * and the wall clock otherwise. */
static uint64_t downtime_ms(const struct sqlite_file *f, sqlite3_stmt *s)
{
    const char *boot_id = (const char *)sqlite3_column_text(s, 1);
    bool is_same_boot = boot_id != NULL && boot_id[0] != '\0' && strcmp(boot_id, f->boot_id) == 0;
    uint64_t now_ms = is_same_boot ? clock_mono_ms() : clock_wall_us() / 1000;
    int64_t then_ms = sqlite3_column_int64(s, is_same_boot ? 2 : 0);
    return then_ms >= 0 && (uint64_t)then_ms <= now_ms ? now_ms - (uint64_t)then_ms : UINT64_MAX;
}

static int read_heartbeat(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *s;
    f->downtime_ms = UINT64_MAX;
    int rc = sqlite3_prepare_v2(f->db, "SELECT alive_ms, boot_id, boot_ms, revision FROM server", -1, &s, NULL);
    if (rc == SQLITE_OK && (rc = sqlite3_step(s)) == SQLITE_ROW) {
        f->downtime_ms = downtime_ms(f, s);
        f->revision = (uint64_t)sqlite3_column_int64(s, 3);
    }
    sqlite3_finalize(s);
    uint64_t wall_us = clock_wall_us(); /* lower bound, because a restored backup has an outdated revision */
    f->revision = f->revision > wall_us ? f->revision : wall_us;
    return rc == SQLITE_ROW || rc == SQLITE_DONE ? 0 : db_error(f, e);
}

static int read_registry_id(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *s;
    int rc = sqlite3_prepare_v2(f->db, "SELECT id FROM registry", -1, &s, NULL);
    if (rc == SQLITE_OK && (rc = sqlite3_step(s)) == SQLITE_ROW)
        f->registry_id = (uint64_t)sqlite3_column_int64(s, 0);
    sqlite3_finalize(s);
    return rc == SQLITE_ROW || rc == SQLITE_DONE ? 0 : db_error(f, e);
}

/* Enables WAL mode, which is required because it reduces a commit to one write and one fsync. */
static int use_wal(struct sqlite_file *f, struct err *e)
{
    sqlite3_stmt *s;
    int rc = sqlite3_prepare_v2(f->db, "PRAGMA journal_mode = WAL", -1, &s, NULL);
    bool is_wal = rc == SQLITE_OK && (rc = sqlite3_step(s)) == SQLITE_ROW &&
                  strcmp((const char *)sqlite3_column_text(s, 0), "wal") == 0;
    sqlite3_finalize(s);
    if (is_wal)
        return 0;
    if (rc != SQLITE_ROW)
        return db_error(f, e);
    return err_set(e, ERR_IO, "%s: SQLite cannot enable write-ahead logging (WAL); use a directory on a local disk",
                   f->path);
}

static int prepare(struct sqlite_file *f, struct err *e)
{
    for (size_t i = 0; i < N_STATEMENTS; i++)
        if (sqlite3_prepare_v3(f->db, statement_sql[i], -1, SQLITE_PREPARE_PERSISTENT, &f->statements[i], NULL) !=
            SQLITE_OK)
            return db_error(f, e);
    return 0;
}

/* Deletes expired re-registration blocks, which would otherwise remain forever if the ID never registers again. */
static int purge_expired_holds(struct sqlite_file *f, struct err *e)
{
    char sql[96];
    sqlite3_stmt *s;
    (void)snprintf(sql, sizeof(sql), "DELETE FROM hold WHERE until_ms <= %llu",
                   (unsigned long long)(clock_wall_us() / 1000));
    if (exec(f, sql) != SQLITE_OK && !sqlite_is_full(f->db))
        return db_error(f, e);
    int rc = sqlite3_prepare_v2(f->db, "SELECT count(*) FROM hold", -1, &s, NULL);
    if (rc == SQLITE_OK && (rc = sqlite3_step(s)) == SQLITE_ROW) {
        f->n_holds = (uint64_t)sqlite3_column_int64(s, 0);
        f->n_new_holds = 0;
    }
    sqlite3_finalize(s);
    return rc == SQLITE_ROW ? 0 : db_error(f, e);
}

/* With `is_exclusive`, SQLite keeps the WAL index in memory instead of the -shm file. That needs no disk space, but
 * other programs cannot read the database until it is closed. */
static int open_database(struct sqlite_file *f, bool is_exclusive, struct err *e)
{
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE;
    if (sqlite3_open_v2(f->path, &f->db, flags, NULL) != SQLITE_OK)
        return f->db != NULL ? db_error(f, e) : err_set(e, ERR_NOMEM, "out of memory");
    (void)sqlite3_busy_timeout(f->db, BUSY_MS);
    (void)sqlite3_db_config(f->db, SQLITE_DBCONFIG_DEFENSIVE, 1, (int *)NULL);
    if (is_exclusive && exec(f, "PRAGMA locking_mode = EXCLUSIVE") != SQLITE_OK)
        return db_error(f, e);
    int rc = sqlite_schema_apply(f->db, f->path, e);
    if (rc == 0)
        rc = use_wal(f, e);
    if (rc == 0 && exec(f, "PRAGMA cache_size = -" CACHE_KIB "; PRAGMA journal_size_limit = " WAL_SIZE_LIMIT
                           "; PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF"
                           "; PRAGMA cell_size_check = ON") != SQLITE_OK)
        rc = db_error(f, e);
    return rc;
}

int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e)
{
    struct sqlite_file *f = calloc(1, sizeof(*f));
    if (f == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    f->lock_fd = -1;
    f->path = strdup(path);
    read_boot_id(f);
    int rc = f->path != NULL ? take_lock(f, e) : err_set(e, ERR_NOMEM, "out of memory");
    if (rc == 0)
        rc = open_database(f, false, e);
    if (rc != 0 && f->db != NULL && sqlite_is_full(f->db)) {
        sqlite3_close(f->db);
        rc = open_database(f, true, e);
    }
    if (rc == 0)
        rc = prepare(f, e);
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

/* Writes the first heartbeat, before any revision is issued. A startup that fails earlier leaves the previous server's
 * heartbeat intact. */
static int begin_use(struct sqlite_file *f, struct err *e)
{
    if (f->has_heartbeat)
        return 0;
    f->is_in_use = true;
    return sqlite_file_heartbeat(f, f->revision, e);
}

int sqlite_file_load(struct sqlite_file *f, int (*each)(const struct store_record *rec, void *arg), void *arg,
                     struct err *e)
{
    struct sqlite_source from = {.db = f->db, .path = f->path, .downtime_ms = f->downtime_ms};
    int rc = sqlite_rows_load(&from, each, arg, e);
    if (rc != 0)
        return rc;
    rc = begin_use(f, e);
    return f->is_full ? 0 : rc; /* The next heartbeat or commit retries, and reports the failure. */
}

int sqlite_file_kv_each(struct sqlite_file *f, kv_visit_fn *each, void *arg, struct err *e)
{
    return sqlite_rows_kv_each(&(struct sqlite_source){.db = f->db, .path = f->path}, each, arg, e);
}

/* ── writing ── */

static int run(struct sqlite_file *f, enum statement which)
{
    sqlite3_stmt *s = f->statements[which];
    int rc = sqlite3_step(s);
    (void)sqlite3_reset(s); /* The result only repeats the error of sqlite3_step. */
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

static sqlite3_stmt *bind_name(struct sqlite_file *f, enum statement which, const struct sqlite_write *w)
{
    sqlite3_stmt *s = f->statements[which];
    sqlite3_bind_text(s, 1, w->service, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, w->id, -1, SQLITE_STATIC);
    return s;
}

static void bind_state(sqlite3_stmt *s, int column, const struct sqlite_write *w)
{
    sqlite3_bind_text(s, column, instance_state_name((enum instance_state)w->state), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, column + 1, w->is_draining);
    sqlite3_bind_text(s, column + 2, w->check_tags, -1, SQLITE_STATIC);
}

static int delete_hold(struct sqlite_file *f, const struct sqlite_write *w)
{
    if (f->n_holds + f->n_new_holds == 0)
        return SQLITE_OK;
    (void)bind_name(f, S_UNHOLD, w);
    return run(f, S_UNHOLD);
}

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
    int rc = run(f, S_PUT);
    return rc == SQLITE_OK ? delete_hold(f, w) : rc;
}

static int write_delete(struct sqlite_file *f, const struct sqlite_write *w)
{
    (void)bind_name(f, S_DELETE, w);
    int rc = run(f, S_DELETE);
    if (rc == SQLITE_OK && w->hold_ms == 0)
        return delete_hold(f, w);
    if (rc == SQLITE_OK) {
        sqlite3_bind_int64(bind_name(f, S_HOLD, w), 3, (int64_t)(clock_wall_us() / 1000 + w->hold_ms));
        rc = run(f, S_HOLD);
        f->n_new_holds++;
    }
    return rc;
}

static int write_state(struct sqlite_file *f, const struct sqlite_write *w)
{
    bind_state(bind_name(f, S_STATE, w), 3, w);
    return run(f, S_STATE);
}

static int write_static_state(struct sqlite_file *f, const struct sqlite_write *w)
{
    enum statement which = w->state != STATE_NONE ? S_STATIC_PUT : S_STATIC_DELETE;
    sqlite3_stmt *s = bind_name(f, which, w);
    if (which == S_STATIC_PUT)
        bind_state(s, 3, w);
    return run(f, which);
}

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
        return write_static_state(f, w);
    case STORE_PROXY:
    case STORE_SYNC:
        break; /* Only shared (cluster) stores receive these operations. */
    }
    return SQLITE_MISUSE;
}

/* Commits if `rc` is SQLITE_OK. On failure, captures the error message first, because the rollback clears it. */
static int end_transaction(struct sqlite_file *f, int rc, struct err *e)
{
    if (rc == SQLITE_OK)
        rc = run(f, S_COMMIT);
    if (rc == SQLITE_OK)
        return 0;
    int code = db_error(f, e);
    if (!sqlite3_get_autocommit(f->db))
        (void)run(f, S_ROLLBACK);
    return code;
}

static int begin_transaction(struct sqlite_file *f, struct err *e)
{
    if (is_moved(f))
        return err_set(e, ERR_IO, "%s was moved or removed; restore it, or the registry will be empty after a restart",
                       f->path);
    return run(f, S_BEGIN) == SQLITE_OK ? 0 : db_error(f, e);
}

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
    for (; rc == SQLITE_OK && writes != NULL; writes = writes->next)
        rc = write_one(f, writes);
    if (rc == SQLITE_OK)
        rc = kv_each(kv, write_kv, f);
    return end_transaction(f, rc, e);
}

/* The heartbeat is synced like any other commit, although no client waits for it. A failed fsync permanently loses
 * earlier unsynced data, and a lost heartbeat would invalidate the acknowledged writes that follow it in the WAL. */
int sqlite_file_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e)
{
    if (!f->is_in_use)
        return 0;
    int rc = f->n_new_holds > f->n_holds + HOLDS_PURGE_MIN ? purge_expired_holds(f, e) : 0;
    if (rc == 0)
        rc = begin_transaction(f, e);
    if (rc == 0)
        rc = end_transaction(f, write_heartbeat(f, revision), e);
    f->has_heartbeat |= rc == 0;
    return rc;
}
