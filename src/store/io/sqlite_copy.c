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
#include "registry/registry.h"
#include "spec/spec_text.h"
#include "store/io/sqlite_rows.h"
#include "store/io/sqlite_schema.h"

static int os_error(const char *path, struct err *e)
{
    return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
}

static int insert_row(sqlite3_stmt *s, const struct sqlite_copy_row *row, struct buf *text)
{
    char address[ADDRESS_TEXT_MAX], tags[CHECK_TAGS_SIZE];
    const struct instance_spec *d = row->spec;
    buf_reset(text);
    spec_text_write(d, text);
    sqlite3_bind_text(s, 1, row->service, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 2, d->id, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 3, spec_address(d, address), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, 4, d->port);
    sqlite3_bind_int(s, 5, d->weight);
    sqlite3_bind_int(s, 6, d->priority);
    sqlite3_bind_int64(s, 7, d->lease_ms);
    sqlite3_bind_text(s, 8, instance_state_name((enum instance_state)row->state), -1, SQLITE_STATIC);
    sqlite3_bind_int(s, 9, row->is_draining);
    sqlite3_bind_text(s, 10, text->len > 0 ? buf_cstr(text) : NULL, -1, SQLITE_STATIC);
    sqlite3_bind_text(s, 11, spec_check_tags(d, tags), -1, SQLITE_STATIC);
    if (text->failed)
        return SQLITE_NOMEM;
    (void)sqlite3_step(s); /* sqlite3_reset repeats the error. */
    return sqlite3_reset(s);
}

static int insert_all(sqlite3 *db, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n)
{
    char begin[160];
    struct buf text = {0};
    sqlite3_stmt *s = NULL;
    snprintf(begin, sizeof(begin),
             "BEGIN; UPDATE registry SET id = %" PRId64 "; INSERT INTO server VALUES (1, %" PRIu64 ", '', 0, %" PRId64
             ")",
             (int64_t)c->source, c->wall_ms, (int64_t)c->revision);
    int rc = sqlite3_exec(db, begin, NULL, NULL, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_prepare_v2(db, "REPLACE INTO instance VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", -1, &s,
                                NULL);
    for (size_t i = 0; i < n && rc == SQLITE_OK; i++)
        rc = insert_row(s, &rows[i], &text);
    sqlite3_finalize(s);
    buf_fini(&text);
    return rc == SQLITE_OK ? sqlite3_exec(db, "COMMIT", NULL, NULL, NULL) : rc;
}

static int write_locked(const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n, struct err *e)
{
    char path[PATH_MAX];
    sqlite3 *db;
    snprintf(path, sizeof(path), "%s.new", c->path);
    int fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return os_error(path, e);
    int code = sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(db, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF", NULL, NULL, NULL);
    int rc = code == SQLITE_OK ? sqlite_schema_apply(db, path, e) : sqlite_error(db, path, e);
    if (rc == 0 && (code = insert_all(db, c, rows, n)) != SQLITE_OK)
        rc = err_set(e, ERR_IO, "%s: %s", path, sqlite3_errstr(code));
    sqlite3_close(db);
    if (rc == 0 && (fsync(fd) != 0 || rename(path, c->path) != 0))
        rc = os_error(c->path, e);
    if (rc != 0)
        (void)unlink(path);
    close(fd);
    return rc;
}

int sqlite_copy_write(const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n, struct err *e)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s.lock", c->path); /* Two processes of a node overlap during an upgrade. */
    int fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return os_error(path, e);
    int rc = flock(fd, LOCK_EX | LOCK_NB) == 0 ? write_locked(c, rows, n, e) : os_error(path, e);
    close(fd);
    return rc;
}

static int read_header(sqlite3 *db, struct sqlite_copy *c, uint64_t max_age_ms, struct err *e)
{
    sqlite3_stmt *s;
    bool is_same =
        sqlite3_prepare_v2(db, "SELECT r.id, alive_ms, revision FROM registry r, server", -1, &s, NULL) == SQLITE_OK &&
        sqlite3_step(s) == SQLITE_ROW && (uint64_t)sqlite3_column_int64(s, 0) == c->source;
    c->wall_ms = is_same ? (uint64_t)sqlite3_column_int64(s, 1) : 0;
    c->revision = is_same ? (uint64_t)sqlite3_column_int64(s, 2) : 0;
    sqlite3_finalize(s);
    uint64_t now_ms = clock_wall_us() / 1000;
    if (!is_same)
        return err_set(e, ERR_FORMAT, "%s belongs to another cluster", c->path);
    if ((now_ms > c->wall_ms ? now_ms - c->wall_ms : c->wall_ms - now_ms) >= max_age_ms)
        return err_set(e, ERR_LIMIT, "%s is too old, or the clock is wrong", c->path);
    return 0;
}

int sqlite_copy_read(struct sqlite_copy *c, uint64_t max_age_ms, int (*each)(const struct store_record *rec, void *arg),
                     void *arg, struct err *e)
{
    sqlite3 *db;
    if (access(c->path, R_OK) != 0)
        return os_error(c->path, e);
    bool is_valid = sqlite3_open_v2(c->path, &db, SQLITE_OPEN_READONLY, NULL) == SQLITE_OK &&
                    sqlite_schema_apply(db, c->path, e) == 0;
    int rc = is_valid ? read_header(db, c, max_age_ms, e)
                      : err_set(e, ERR_FORMAT, "%s is damaged, or has the format of another version", c->path);
    if (rc == 0)
        rc = sqlite_rows_load(&(struct sqlite_source){.db = db, .path = c->path}, each, arg, e);
    sqlite3_close(db);
    return rc;
}
