/* Writes and reads a copy of the registry as a separate SQLite file.
 *
 * The new file needs no journal, because it gets its final name only after it has been synced. The source and the time
 * are stored as the registry ID and the heartbeat (see sqlite_table.h). */
#include "config.h" /* _GNU_SOURCE */

#include "control/store/io/sqlite_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "model/registry/registry.h"
#include "model/spec/spec_text.h"
#include "control/store/io/sqlite_audit.h"
#include "control/store/io/sqlite_ops.h"
#include "control/store/io/sqlite_rows.h"
#include "control/store/io/sqlite_schema.h"

#define VERSION_ADVICE "delete the file"
#define NODES_KEY      "nodes" /* in the table `kv` */

static int os_error(const char *path, struct err *e)
{
    return err_set(e, ERR_IO, "%s: %s", path, strerror(errno));
}

/* ── writing ──
 *
 * The functions that insert rows return an SQLite result code. */

/* Overwrites `scratch`. */
static int insert_instance(struct sqlite_writer *w, const struct sqlite_copy_row *row, struct buf *scratch)
{
    char address[ADDRESS_TEXT_MAX], tags[CHECK_TAGS_SIZE];
    const struct instance_spec *spec = row->spec;
    struct sqlite_write op = {
        .kind = STORE_PUT,
        .service = row->service,
        .id = spec->id,
        .state = row->state,
        .finding = row->finding,
        .evidence = row->evidence,
        .drains = row->drains,
        .drain_note = row->drain_note,
        .check_tags = spec_check_tags(spec, tags),
        .address = spec_address(spec, address),
        .port = spec->port,
        .weight = spec->weight,
        .priority = spec->priority,
        .lease_ms = spec->lease_ms,
    };
    buf_reset(scratch);
    spec_text_write(spec, scratch);
    if (scratch->len > 0)
        op.attributes = buf_cstr(scratch);

    return sqlite_write_op(w, &op, false);
}

/* Inserts the instances and settings. The rows are collected while the registry changes, so one may appear twice. The
 * later one replaces the earlier. */
static int insert_rows(struct sqlite_writer *w, const struct sqlite_copy_row *rows, size_t n)
{
    struct buf scratch = {0};
    int code = SQLITE_OK;
    for (size_t i = 0; i < n && code == SQLITE_OK; i++)
        if (rows[i].setting != NULL)
            code =
                sqlite_write_op(w, &(struct sqlite_write){.kind = STORE_SETTING, .setting = *rows[i].setting}, false);
        else
            code = insert_instance(w, &rows[i], &scratch);
    buf_fini(&scratch);
    return code;
}

/* Writes the time, the revision, the nodes and all rows in one transaction. */
static int insert_all(sqlite3 *db, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n)
{
    const struct sqlite_heartbeat header = {.wall_ms = c->wall_ms, .revision = c->revision, .boot_id = ""};
    struct sqlite_writer writer;
    int code = sqlite_writer_init(&writer, db);
    if (code == SQLITE_OK)
        code = sqlite_writer_begin(&writer);
    if (code == SQLITE_OK)
        code = sqlite_write_heartbeat(&writer, &header);
    if (code == SQLITE_OK)
        code = sqlite_write_kv(&writer, NODES_KEY, c->nodes.data, c->nodes.len);
    if (code == SQLITE_OK)
        code = insert_rows(&writer, rows, n);
    if (code == SQLITE_OK)
        code = sqlite_writer_commit(&writer, 0);
    sqlite_writer_fini(&writer);
    return code;
}

/* Makes a database of the empty file at `path`, without syncing it. */
static int write_database(const char *path, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n,
                          struct err *e)
{
    sqlite3 *db;
    int code = sqlite_schema_create_unsynced(path, c->source, &db);
    if (code == SQLITE_OK)
        code = insert_all(db, c, rows, n);
    sqlite3_close(db);
    if (code != SQLITE_OK)
        return err_set(e, ERR_IO, "%s: %s", path, sqlite3_errstr(code));
    return 0;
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

/* Sets the time and the revision of the struct sqlite_copy `arg`. */
static bool read_header(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct sqlite_copy *c = arg;
    if (is_intact) {
        c->wall_ms = (uint64_t)row->fields[SERVER_ALIVE_MS].number;
        c->revision = (uint64_t)row->fields[SERVER_REVISION].number;
    }
    return false;
}

/* Appends the description of the nodes to the struct buf `arg`. */
static int read_nodes(void *arg, const char *key, const void *value, size_t len)
{
    if (strcmp(key, NODES_KEY) == 0)
        buf_append(arg, value, len);
    return 0;
}

/* Verifies the format, the contents, the source and the age of the file. Sets the time and the revision of `c`. */
static int check_file(sqlite3 *db, struct sqlite_copy *c, uint64_t max_age_ms, struct sqlite_audit *audit,
                      struct err *e)
{
    int rc = sqlite_schema_check_version(db, c->path, VERSION_ADVICE, e);
    if (rc == 0)
        rc = sqlite_audit(db, c->path, audit, e);
    if (rc != 0)
        return rc;
    if (audit->verdict != VERDICT_INTACT && audit->verdict != VERDICT_USABLE)
        return err_set(e, ERR_FORMAT, "%s is damaged (%s)", c->path, audit->finding);
    if (audit->registry_id != c->source)
        return err_set(e, ERR_FORMAT, "%s belongs to another cluster", c->path);
    c->wall_ms = 0;
    if (sqlite_table_scan(db, TABLE_SERVER, read_header, c) != SQLITE_OK)
        return sqlite_error(db, c->path, e);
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
    struct sqlite_audit audit = {0};
    int code = sqlite_connect(c->path, &db, SQLITE_OPEN_READONLY, NULL);
    if (code == SQLITE_OK)
        code = sqlite3_exec(db, "PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON", NULL, NULL, NULL);
    int rc;
    if (code == SQLITE_OK)
        rc = check_file(db, c, max_age_ms, &audit, e);
    else
        rc = err_set(e, ERR_FORMAT, "%s cannot be opened as a database", c->path);

    struct sqlite_source from = {.db = db, .path = c->path, .has_expendable_damage = audit.verdict == VERDICT_USABLE};
    memcpy(c->damage, audit.finding, sizeof(audit.finding));
    buf_reset(&c->nodes);
    if (rc == 0)
        rc = sqlite_rows_kv_each(&from, read_nodes, &c->nodes, e);
    if (rc == 0)
        rc = sqlite_rows_load(&from, each, arg, e);

    sqlite3_close(db);
    return rc;
}
