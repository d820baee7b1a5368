/* Loads the store's SQLite file, and commits writes to it. The database is in WAL mode. A commit succeeds only after it
 * has been synced to disk.
 *
 * Heartbeats start once the contents have been loaded. Each group of writes is then one transaction with one fsync.
 *
 * A failed transaction is rolled back, and the next one overwrites its remains in the WAL. sqlite_error describes the
 * failure. If the file were removed or replaced, SQLite would keep writing to the unlinked inode, so every commit first
 * checks that the path still refers to the open file.
 *
 * A file that was opened read-only is reopened by the first heartbeat that finds it writable. */
#include "config.h" /* _GNU_SOURCE */

#include "control/store/io/sqlite_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/store/io/sqlite_open.h"
#include "control/store/io/sqlite_repair.h"
#include "control/store/io/sqlite_rows.h"
#include "control/store/io/sqlite_schema.h"

/* The reserve lasts for four days at 200,000 changes per second, and 100,000 restarts stay below JavaScript's 2^53. */
#define REVISION_RESERVE (UINT64_C(1) << 36) /* revisions that may be issued between two heartbeats */
#define HEARTBEAT_MS     60000               /* Each one is a synced commit, which wears flash memory. */
#define BOOT_ID_MAX      40
#define HOLDS_PURGE_MIN  1024      /* minimum number of new `hold` rows before expired ones are purged */
#define REOPEN_PAUSE     20        /* A failed attempt to reopen is followed by a pause this many times as long. */
#define GROWTH_BYTES     (4 << 20) /* One such step holds the whole history. */
#define ROOM_BYTES       (8 << 20) /* for the next step, and for the WAL */
#define SHORT_MS         5000      /* A disk counts as short of space for this long after it has refused a write. */

struct sqlite_file {
    char *path;
    struct sqlite_database database;
    struct sqlite_writer writer;
    struct sqlite_commit_mark mark; /* the last commit that the registry reflects */
    dev_t device;                   /* `device` and `inode` identify the opened file. */
    ino_t inode;
    /* Number of `hold` rows after the last purge, and an upper bound on the rows added since. */
    uint64_t n_holds, n_new_holds;
    bool is_in_use;          /* Set by the first load or commit; enables heartbeats. */
    bool has_heartbeat;      /* This process has reserved its revisions with a heartbeat. */
    bool is_full;            /* The latest SQLite error was a lack of disk space. */
    bool is_in_doubt;        /* See sqlite_file_is_in_doubt. */
    uint64_t heartbeat_ms;   /* monotonic time of the last heartbeat that has succeeded */
    uint64_t short_until_ms; /* see SHORT_MS */
    uint64_t reopen_ms;      /* monotonic time before which a read-only file is not reopened */
    uint64_t revision;       /* starting revision for the registry */
    uint64_t downtime_ms;    /* for how long no server has run, at least; UINT64_MAX if unknown */
    char boot_id[BOOT_ID_MAX];
};

/* Converts the last SQLite error, and records whether it was a full disk. */
static int db_error(struct sqlite_file *f, struct err *e)
{
    f->is_full = sqlite_is_full(f->database.db);
    if (f->is_full)
        f->short_until_ms = clock_mono_ms() + SHORT_MS;
    return sqlite_error(f->database.db, f->path, e);
}

/* ── the previous heartbeat ── */

/* Reads the kernel's boot ID into f->boot_id. It is empty if the kernel provides none. */
static void read_boot_id(struct sqlite_file *f)
{
    (void)file_read_line("/proc/sys/kernel/random/boot_id", f->boot_id, sizeof(f->boot_id));
}

/* Returns the time since `then_ms`, or UINT64_MAX if that is negative or in the future. */
static uint64_t elapsed_ms(int64_t then_ms, uint64_t now_ms)
{
    if (then_ms < 0 || (uint64_t)then_ms > now_ms)
        return UINT64_MAX;
    return now_ms - (uint64_t)then_ms;
}

/* Sets the downtime and the starting revision from a heartbeat. Measures the downtime with the monotonic clock within
 * the same boot, and with the wall clock otherwise. */
static bool apply_heartbeat(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct sqlite_file *f = arg;
    if (!is_intact)
        return false;
    bool is_same_boot = f->boot_id[0] != '\0' && strcmp(row->fields[SERVER_BOOT_ID].bytes, f->boot_id) == 0;
    if (is_same_boot)
        f->downtime_ms = elapsed_ms(row->fields[SERVER_BOOT_MS].number, clock_mono_ms());
    else
        f->downtime_ms = elapsed_ms(row->fields[SERVER_ALIVE_MS].number, clock_wall_us() / 1000);
    f->revision = (uint64_t)row->fields[SERVER_REVISION].number;
    if (f->downtime_ms == UINT64_MAX)
        return false;

    f->revision += f->downtime_ms * 1000; /* A server that could not write may have issued revisions meanwhile. */
    if (f->database.was_left_open)        /* The server has crashed, perhaps just before its next heartbeat. */
        f->downtime_ms -= MIN(f->downtime_ms, HEARTBEAT_MS);
    return false;
}

static int read_heartbeat(struct sqlite_file *f, struct err *e)
{
    f->downtime_ms = UINT64_MAX;
    if (sqlite_table_scan(f->database.db, TABLE_SERVER, apply_heartbeat, f) != SQLITE_OK)
        return db_error(f, e);
    uint64_t wall_us = clock_wall_us(); /* lower bound, because a restored backup has an outdated revision */
    f->revision = MAX(f->revision, wall_us);
    return 0;
}

/* ── opening ── */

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

static void close_database(struct sqlite_file *f)
{
    sqlite_writer_fini(&f->writer);
    sqlite_database_close(&f->database);
}

/* Opens the database and, unless it is read-only, prepares to write to it. */
static int open_database(struct sqlite_file *f, struct err *e)
{
    int rc = sqlite_database_open(&f->database, f->path, f->mark.registry_id, e);
    if (rc != 0 || f->database.is_read_only)
        return rc;
    if (sqlite_writer_init(&f->writer, f->database.db) != SQLITE_OK)
        return db_error(f, e);
    return remember_inode(f, e);
}

/* Opens the database again, and verifies that it still has the contents that were loaded. */
static int reopen_database(struct sqlite_file *f, struct err *e)
{
    close_database(f);
    int rc = open_database(f, e);
    if (rc != 0)
        return rc;
    const struct sqlite_commit_mark *found = &f->database.mark;
    if (found->registry_id != f->mark.registry_id || found->commit_number != f->mark.commit_number)
        return err_set(e, ERR_IO, "%s has changed while it was read-only; restart the server to load it", f->path);
    return 0;
}

/* Reopens a read-only database if that could make it writable. Otherwise it stays read-only, with the latest reason. */
static void try_to_reopen(struct sqlite_file *f)
{
    struct sqlite_database *d = &f->database;
    uint64_t begin_ms = clock_mono_ms();
    if (begin_ms < f->reopen_ms || sqlite_database_check_writable(d->path, &d->write_error) != 0)
        return;
    struct err e;
    if (reopen_database(f, &e) != 0) {
        close_database(f);
        d->is_read_only = true;
        d->write_error = e;
    }
    uint64_t end_ms = clock_mono_ms();
    f->reopen_ms = end_ms + (end_ms - begin_ms) * REOPEN_PAUSE;
}

static void log_damage(const struct sqlite_file *f)
{
    char text[ERR_TEXT_MAX];
    sqlite_file_describe_damage(f, text);
    if (text[0] != '\0')
        log_event(LOG_LEVEL_ERROR, "store_damaged", "reason", text, NULL);
}

int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e)
{
    struct sqlite_file *f = xcalloc(1, sizeof(*f));
    f->path = xstrdup(path);
    read_boot_id(f);
    f->mark.registry_id = sqlite_new_registry_id();
    int rc = open_database(f, e);
    if (rc == 0)
        rc = read_heartbeat(f, e);
    if (rc != 0) {
        sqlite_file_close(f);
        return rc;
    }
    f->mark = f->database.mark;
    log_damage(f);
    *out = f;
    return 0;
}

void sqlite_file_close(struct sqlite_file *f)
{
    if (f == NULL)
        return;
    close_database(f);
    free(f->path);
    free(f);
}

/* ── status ── */

uint64_t sqlite_file_revision(const struct sqlite_file *f)
{
    return f->revision;
}

uint64_t sqlite_file_registry_id(const struct sqlite_file *f)
{
    return f->mark.registry_id;
}

bool sqlite_file_is_in_doubt(const struct sqlite_file *f)
{
    return f->is_in_doubt;
}

const char *sqlite_file_read_only_reason(const struct sqlite_file *f)
{
    if (!f->database.is_read_only)
        return NULL;
    return f->database.write_error.text;
}

void sqlite_file_describe_damage(const struct sqlite_file *f, char out[ERR_TEXT_MAX])
{
    const struct sqlite_database *d = &f->database;
    char kept_path[SQLITE_PATH_MAX];
    snprintf(kept_path, sizeof(kept_path), "%s" SQLITE_KEPT_SUFFIX, d->path);
    bool was_found_now = d->audit.verdict != VERDICT_INTACT;
    const char *finding = was_found_now ? d->audit.finding : "found earlier";
    struct err text = {0};
    if (was_found_now && d->is_read_only)
        err_set(&text, ERR_FORMAT, "%s is damaged (%s); instances may be missing", d->path, finding);
    else if (access(kept_path, F_OK) == 0)
        err_set(&text, ERR_FORMAT,
                "the store was damaged (%s); check for missing instances, then remove the original, %s", finding,
                kept_path);
    memcpy(out, text.text, ERR_TEXT_MAX);
}

/* ── loading ── */

/* Enables heartbeats and writes the first one, unless that is done. It must precede any issued revision. A startup that
 * fails earlier leaves the previous server's heartbeat intact. */
static int begin_use(struct sqlite_file *f, struct err *e)
{
    if (f->has_heartbeat)
        return 0;
    f->is_in_use = true;
    return sqlite_file_heartbeat(f, f->revision, e);
}

static struct sqlite_source source_of(const struct sqlite_file *f)
{
    return (struct sqlite_source){.db = f->database.db,
                                  .path = f->path,
                                  .downtime_ms = f->downtime_ms,
                                  .has_expendable_damage = f->database.audit.verdict == VERDICT_USABLE};
}

/* Returns an error if a failed attempt to reopen the file has left it closed. */
static int check_readable(const struct sqlite_file *f, struct err *e)
{
    if (f->database.db == NULL)
        return err_set(e, ERR_IO, "%s", f->database.write_error.text);
    return 0;
}

int sqlite_file_load(struct sqlite_file *f, store_record_fn *each, void *arg, struct err *e)
{
    struct sqlite_source from = source_of(f);
    int rc = check_readable(f, e);
    if (rc == 0)
        rc = sqlite_rows_load(&from, each, arg, e);
    if (rc != 0)
        return rc;
    rc = begin_use(f, e);
    if (f->is_full || f->database.is_read_only)
        return 0; /* The next heartbeat or commit retries, and reports the failure. */
    return rc;
}

int sqlite_file_kv_each(struct sqlite_file *f, kv_visit_fn *each, void *arg, struct err *e)
{
    struct sqlite_source from = source_of(f);
    int rc = check_readable(f, e);
    if (rc != 0)
        return rc;
    return sqlite_rows_kv_each(&from, each, arg, e);
}

/* ── writing ── */

static bool has_room(const struct sqlite_file *f)
{
    struct statvfs disk;
    if (clock_mono_ms() < f->short_until_ms)
        return false;
    bool is_known = statvfs(f->path, &disk) == 0 && disk.f_blocks > 0; /* A tmpfs without a limit reports no size. */
    return !is_known || (uint64_t)disk.f_bavail * disk.f_frsize >= ROOM_BYTES;
}

/* A checkpoint that cannot extend the file stops all writes. The history grows even if the registry does not, so the
 * file gets its pages in large steps, before the disk fills up. */
bool sqlite_file_reserve(struct sqlite_file *f)
{
    struct stat st;
    if (!has_room(f))
        return false;
    if (f->database.is_read_only || stat(f->path, &st) != 0) /* The commit will say what is wrong. */
        return true;

    int step_bytes = GROWTH_BYTES;
    sqlite3_int64 least_bytes = MAX(st.st_size, 1);
    (void)sqlite3_file_control(f->database.db, "main", SQLITE_FCNTL_CHUNK_SIZE, &step_bytes);
    (void)sqlite3_file_control(f->database.db, "main", SQLITE_FCNTL_SIZE_HINT, &least_bytes);
    return true;
}

/* Begins a write transaction. Returns 0, an SQLite failure as ERR_*, or ERR_IO if the path no longer refers to the open
 * file. */
static int begin_transaction(struct sqlite_file *f, struct err *e)
{
    if (is_moved(f))
        return err_set(e, ERR_IO, "%s was moved or removed; restore it, or the registry will be empty after a restart",
                       f->path);
    if (sqlite_writer_begin(&f->writer) != SQLITE_OK)
        return db_error(f, e);
    return 0;
}

static bool has_write_failed(sqlite3 *db)
{
    int code = sqlite3_extended_errcode(db);
    return code == SQLITE_FULL || code == SQLITE_IOERR_WRITE;
}

/* Commits if `code`, the result of the transaction's writes, is SQLITE_OK. Otherwise rolls back. Returns 0 or ERR_*. */
static int end_transaction(struct sqlite_file *f, int code, uint64_t commit_number, struct err *e)
{
    if (code == SQLITE_OK) {
        code = sqlite_writer_commit(&f->writer, commit_number);
        /* Only a failed write proves that the WAL lacks the transaction's last frame. */
        f->is_in_doubt = code != SQLITE_OK && !has_write_failed(f->database.db);
    }
    if (code == SQLITE_OK)
        return 0;
    int rc = db_error(f, e);
    sqlite_writer_rollback(&f->writer);
    return rc;
}

static int try_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kv *kv, struct err *e)
{
    int rc = begin_use(f, e);
    f->is_in_doubt = false;
    if (rc == 0)
        rc = begin_transaction(f, e);
    if (rc != 0)
        return rc;

    int code = SQLITE_OK;
    for (const struct sqlite_write *w = writes; w != NULL && code == SQLITE_OK; w = w->next) {
        if (w->hold_ms > 0)
            f->n_new_holds++;
        code = sqlite_write_op(&f->writer, w, f->n_holds + f->n_new_holds > 0);
    }
    if (code == SQLITE_OK)
        code = kv_each(kv, sqlite_write_kv, &f->writer);

    uint64_t commit_number = f->mark.commit_number;
    if (sqlite_writer_has_changes(&f->writer))
        commit_number++;
    rc = end_transaction(f, code, commit_number, e);
    if (rc != 0)
        return rc;
    f->mark.commit_number = commit_number;
    sqlite_lock_write_mark(f->database.lock_fd, &f->mark);
    return 0;
}

int sqlite_file_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kv *kv, struct err *e)
{
    int rc = try_commit(f, writes, kv, e);
    bool lacks_space = rc != 0 && f->is_full;
    bool may_repeat = !f->is_in_doubt && f->database.db != NULL;
    /* After a checkpoint, the second attempt reuses the WAL instead of extending it. */
    if (lacks_space && may_repeat && sqlite3_wal_checkpoint(f->database.db, NULL) == SQLITE_OK)
        rc = try_commit(f, writes, kv, e);
    return rc;
}

/* Commits the current time, and a revision REVISION_RESERVE above `revision`, from which the next server process can
 * safely start. The first heartbeat also purges the re-registration blocks, which counts them. */
static int commit_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e)
{
    int rc = begin_transaction(f, e);
    if (rc != 0)
        return rc;

    const struct sqlite_heartbeat heartbeat = {.wall_ms = clock_wall_us() / 1000,
                                               .mono_ms = clock_mono_ms(),
                                               .revision = revision + REVISION_RESERVE,
                                               .boot_id = f->boot_id};
    int code = sqlite_write_heartbeat(&f->writer, &heartbeat);
    uint64_t n_holds = 0;
    bool should_purge = !f->has_heartbeat || f->n_new_holds > f->n_holds + HOLDS_PURGE_MIN;
    if (code == SQLITE_OK && should_purge)
        code = sqlite_purge_holds(&f->writer, &n_holds);

    rc = end_transaction(f, code, f->mark.commit_number, e);
    if (rc == 0 && should_purge) {
        f->n_holds = n_holds;
        f->n_new_holds = 0;
    }
    return rc;
}

/* The heartbeat is synced like any other commit, although no client waits for it. A failed fsync permanently loses
 * earlier unsynced data, and a lost heartbeat would invalidate the acknowledged writes that follow it in the WAL. */
int sqlite_file_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e)
{
    if (f->is_in_use && f->database.is_read_only)
        try_to_reopen(f);
    if (f->database.is_read_only)
        return err_set(e, ERR_IO, "%s", f->database.write_error.text);
    if (!f->is_in_use)
        return 0;
    int rc = commit_heartbeat(f, revision, e);
    if (rc != 0)
        return rc;
    f->has_heartbeat = true;
    f->heartbeat_ms = clock_mono_ms();
    return 0;
}

bool sqlite_file_needs_heartbeat(const struct sqlite_file *f)
{
    return !f->has_heartbeat || clock_mono_ms() - f->heartbeat_ms >= HEARTBEAT_MS || is_moved(f);
}
