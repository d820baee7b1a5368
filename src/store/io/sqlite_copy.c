/* The new file needs no journal, because it gets its final name only after it has been synced. The source and the time
 * are stored as the registry ID and the heartbeat (see sqlite_file.h). */
#include "config.h" /* _GNU_SOURCE */

#include "store/io/sqlite_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "registry/registry.h"
#include "spec/spec_text.h"
#include "store/io/sqlite_rows.h"
#include "store/io/sqlite_schema.h"

#define VERSION_ADVICE "delete the file"

static int os_error(const char *path, struct err *e)
{
    return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
}

/* ── writing ──
 *
 * The functions that insert rows return an SQLite result code. */

/* Executes a statement with its bound parameters, and resets it. Returns SQLITE_OK or an SQLite error code. */
static int run(sqlite3_stmt *s)
{
    (void)sqlite3_step(s); /* sqlite3_reset repeats the error. */
    return sqlite3_reset(s);
}

static int insert_setting(sqlite3_stmt *s, const struct registry_setting *setting)
{
    sqlite3_bind_text(s, 1, setting_kind_name(setting->kind), -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, setting->key, -1, SQLITE_STATIC);
    sqlite3_bind_blob(s, 3, setting->value, (int)setting->len, SQLITE_STATIC);
    return run(s);
}

/* Inserts one instance with the prepared statement `s`, and returns an SQLite result code. Overwrites `scratch`. */
static int insert_instance(sqlite3_stmt *s, const struct sqlite_copy_row *row, struct buf *scratch)
{
    char address[ADDRESS_TEXT_MAX], tags[CHECK_TAGS_SIZE];
    const struct instance_spec *spec = row->spec;
    const char *attributes = NULL;
    buf_reset(scratch);
    spec_text_write(spec, scratch);
    if (scratch->len > 0)
        attributes = buf_cstr(scratch);
    if (scratch->failed)
        return SQLITE_NOMEM;
    sqlite3_bind_text(s, 1, row->service, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, spec->id, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 3, spec_address(spec, address), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, 4, spec->port);
    sqlite3_bind_int(s, 5, spec->weight);
    sqlite3_bind_int(s, 6, spec->priority);
    sqlite3_bind_int64(s, 7, spec->lease_ms);
    sqlite3_bind_text(s, 8, instance_state_name((enum instance_state)row->state), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, 9, row->is_draining);
    sqlite3_bind_text(s, 10, attributes, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 11, spec_check_tags(spec, tags), -1, SQLITE_STATIC);
    return run(s);
}

/* Inserts the instances and settings, and returns an SQLite result code. The rows are collected while the registry
 * changes, so one may appear twice. The later one replaces the earlier. */
static int insert_rows(sqlite3 *db, const struct sqlite_copy_row *rows, size_t n)
{
    static const char instance_sql[] = "REPLACE INTO instance VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    static const char setting_sql[] = "REPLACE INTO setting VALUES (NULL, ?, ?, ?)";
    struct buf scratch = {0};
    sqlite3_stmt *instances = NULL;
    sqlite3_stmt *settings = NULL;
    int code = sqlite3_prepare_v2(db, instance_sql, -1, &instances, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_prepare_v2(db, setting_sql, -1, &settings, NULL);
    for (size_t i = 0; i < n && code == SQLITE_OK; i++)
        if (rows[i].setting != NULL)
            code = insert_setting(settings, rows[i].setting);
        else
            code = insert_instance(instances, &rows[i], &scratch);
    sqlite3_finalize(instances);
    sqlite3_finalize(settings);
    buf_fini(&scratch);
    return code;
}

/* Stores the description of the nodes in the table `kv`, and returns an SQLite result code. */
static int insert_nodes(sqlite3 *db, const struct buf *nodes)
{
    sqlite3_stmt *s;
    if (nodes->len == 0)
        return SQLITE_OK;
    int code = sqlite3_prepare_v2(db, "INSERT INTO kv (key, value) VALUES ('nodes', ?)", -1, &s, NULL);
    if (code != SQLITE_OK)
        return code;
    sqlite3_bind_blob(s, 1, nodes->data, (int)nodes->len, SQLITE_STATIC);
    code = run(s);
    sqlite3_finalize(s);
    return code;
}

/* Writes the source, the time, the revision, the nodes and all rows in one transaction. Returns an SQLite result
 * code. */
static int insert_all(sqlite3 *db, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n)
{
    char begin_sql[160];
    snprintf(begin_sql, sizeof(begin_sql),
             "BEGIN; UPDATE registry SET id = %" PRId64 "; INSERT INTO server VALUES (1, %" PRIu64 ", '', 0, %" PRId64
             ")",
             (int64_t)c->source, c->wall_ms, (int64_t)c->revision);
    int code = sqlite3_exec(db, begin_sql, NULL, NULL, NULL);
    if (code != SQLITE_OK)
        return code;
    code = insert_nodes(db, &c->nodes);
    if (code != SQLITE_OK)
        return code;
    code = insert_rows(db, rows, n);
    if (code != SQLITE_OK)
        return code;
    return sqlite3_exec(db, "COMMIT", NULL, NULL, NULL);
}

/* Makes a database of the empty file at `path`, without syncing it. */
static int write_database(const char *path, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n,
                          struct err *e)
{
    sqlite3 *db;
    int code = sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(db, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF", NULL, NULL, NULL);
    int rc;
    if (code == SQLITE_OK)
        rc = sqlite_schema_apply(db, path, e);
    else
        rc = sqlite_error(db, path, e);
    if (rc == 0) {
        code = insert_all(db, c, rows, n);
        if (code != SQLITE_OK)
            rc = err_set(e, ERR_IO, "%s: %s", path, sqlite3_errstr(code));
    }
    sqlite3_close(db);
    return rc;
}

static int sync_and_rename(int fd, const char *from, const char *to, struct err *e)
{
    if (fsync(fd) != 0)
        return os_error(to, e);
    if (rename(from, to) != 0)
        return os_error(to, e);
    return 0;
}

/* Returns ERR_FORMAT if the file exists and has an unknown version. A damaged file may be replaced. */
static int check_replaceable(const char *path, struct err *e)
{
    sqlite3 *db;
    int rc = 0;
    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READONLY, NULL) == SQLITE_OK)
        rc = sqlite_schema_check_version(db, path, VERSION_ADVICE, e);
    sqlite3_close(db);
    return rc;
}

/* Writes PATH.new and renames it to PATH. The caller holds the lock. */
static int replace_file(const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n, struct err *e)
{
    int rc = check_replaceable(c->path, e);
    if (rc != 0)
        return rc;
    char new_path[PATH_MAX];
    snprintf(new_path, sizeof(new_path), "%s.new", c->path);
    int fd = open(new_path, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return os_error(new_path, e);
    rc = write_database(new_path, c, rows, n, e);
    if (rc == 0)
        rc = sync_and_rename(fd, new_path, c->path, e);
    if (rc != 0)
        (void)unlink(new_path);
    close(fd);
    return rc;
}

int sqlite_copy_write(const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n, struct err *e)
{
    char lock_path[PATH_MAX]; /* Two processes of a node overlap during an upgrade. */
    snprintf(lock_path, sizeof(lock_path), "%s.lock", c->path);
    int fd = open(lock_path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return os_error(lock_path, e);
    int rc;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        rc = replace_file(c, rows, n, e);
    else
        rc = os_error(lock_path, e);
    close(fd);
    return rc;
}

/* ── reading ── */

/* Sets the time and the revision of `c` from the file, and returns 0. If the header is unreadable or names a source
 * other than c->source, sets both to 0 and returns ERR_FORMAT. */
static int read_header(sqlite3 *db, struct sqlite_copy *c, struct err *e)
{
    sqlite3_stmt *row;
    int code = sqlite_first_row(db, "SELECT r.id, alive_ms, revision FROM registry r, server", &row);
    bool is_same_source = code == SQLITE_ROW && (uint64_t)sqlite3_column_int64(row, 0) == c->source;
    c->wall_ms = 0;
    c->revision = 0;
    if (is_same_source) {
        c->wall_ms = (uint64_t)sqlite3_column_int64(row, 1);
        c->revision = (uint64_t)sqlite3_column_int64(row, 2);
    }
    sqlite3_finalize(row);
    if (!is_same_source)
        return err_set(e, ERR_FORMAT, "%s belongs to another cluster", c->path);
    return 0;
}

/* Replaces `out` with the description of the nodes, which is empty if the file has none. */
static void read_nodes(sqlite3 *db, struct buf *out)
{
    sqlite3_stmt *row;
    buf_reset(out);
    if (sqlite_first_row(db, "SELECT value FROM kv WHERE key = 'nodes' AND length(value) > 0", &row) == SQLITE_ROW) {
        const void *text = sqlite3_column_blob(row, 0);
        buf_append(out, text, (size_t)sqlite3_column_bytes(row, 0));
    }
    sqlite3_finalize(row);
}

/* Verifies the format, the source and the age of the file, and sets the time and the revision of `c`. */
static int check_file(sqlite3 *db, struct sqlite_copy *c, uint64_t max_age_ms, struct err *e)
{
    int rc = sqlite_schema_check_version(db, c->path, VERSION_ADVICE, e);
    if (rc != 0)
        return rc;
    if (sqlite_schema_apply(db, c->path, NULL) != 0) /* Its advice is for the store, not for a copy. */
        return err_set(e, ERR_FORMAT, "%s is damaged", c->path);
    rc = read_header(db, c, e);
    if (rc != 0)
        return rc;
    uint64_t now_ms = clock_wall_us() / 1000;
    uint64_t distance_ms = MAX(now_ms, c->wall_ms) - MIN(now_ms, c->wall_ms);
    if (distance_ms >= max_age_ms)
        return err_set(e, ERR_LIMIT, "%s is too old, or the clock is wrong", c->path);
    return 0;
}

int sqlite_copy_read(struct sqlite_copy *c, uint64_t max_age_ms, store_record_fn *each, void *arg, struct err *e)
{
    if (access(c->path, R_OK) != 0)
        return os_error(c->path, e);
    sqlite3 *db;
    int rc;
    if (sqlite3_open_v2(c->path, &db, SQLITE_OPEN_READONLY, NULL) == SQLITE_OK)
        rc = check_file(db, c, max_age_ms, e);
    else
        rc = err_set(e, ERR_FORMAT, "%s cannot be opened as a database", c->path);
    if (rc == 0)
        rc = sqlite_rows_load(&(struct sqlite_source){.db = db, .path = c->path}, each, arg, e);
    if (rc == 0)
        read_nodes(db, &c->nodes);
    sqlite3_close(db);
    return rc;
}
