/* Converts table rows to store records, in the order in which the instances were registered.
 *
 * Operators may edit the file, so every value is validated like network input. An invalid row fails the load with an
 * error that names it, so that an acknowledged registration is never silently dropped. */
#include "store/io/sqlite_rows.h"

#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "registry/registry.h"
#include "spec/spec_text.h"
#include "store/io/sqlite_schema.h"

struct loader {
    const struct sqlite_source *from;
    sqlite3_stmt *row;
    struct spec_text text;
    struct buf attributes; /* a copy of the current row's text, which is parsed in place */
};

static int read_attributes(struct loader *l, struct spec_input *in, struct err *e)
{
    const char *attributes = (const char *)sqlite3_column_text(l->row, 9);
    if (attributes == NULL)
        return 0;
    buf_reset(&l->attributes);
    buf_append(&l->attributes, attributes, strlen(attributes) + 1);
    if (l->attributes.failed)
        return err_set(e, ERR_NOMEM, "out of memory");
    return spec_text_read(&l->text, (char *)l->attributes.data, in, e);
}

static int read_state(const char *name, uint8_t *out, struct err *e)
{
    for (enum instance_state s = STATE_STARTING; name != NULL && s <= STATE_LOST; s++) {
        if (strcmp(instance_state_name(s), name) == 0) {
            *out = (uint8_t)s;
            return 0;
        }
    }
    return err_set(e, ERR_FORMAT, "unknown state \"%.32s\"", name != NULL ? name : "");
}

static const char *text_at(sqlite3_stmt *row, int column)
{
    const char *text = (const char *)sqlite3_column_text(row, column);
    return text != NULL ? text : "";
}

/* Reads one row of the `instance` table. The column order is that of the query in sqlite_rows_load. */
static int read_instance(struct loader *l, struct store_record *rec, struct err *e)
{
    /* Apply no limits, so that stored instances survive when the configured limits are lowered. */
    static const struct spec_limits unlimited = {UINT16_MAX, UINT16_MAX, UINT16_MAX,
                                                 UINT16_MAX, UINT32_MAX, .is_stored = true};
    sqlite3_stmt *row = l->row;
    int64_t lease_ms = sqlite3_column_int64(row, 6);
    struct spec_input in = {
        .id = text_at(row, 1),
        .address = text_at(row, 2),
        .port = text_at(row, 3),
        .weight = text_at(row, 4),
        .priority = text_at(row, 5),
        .lease_ms = (uint32_t)lease_ms,
        .check_tags = text_at(row, 10),
    };
    rec->service = text_at(row, 0);
    rec->id = in.id;
    rec->is_draining = sqlite3_column_int(row, 8) != 0;
    rec->downtime_ms = l->from->downtime_ms;
    if (lease_ms < 0 || lease_ms > UINT32_MAX)
        return err_set(e, ERR_FORMAT, "lease_ms %lld is out of range", (long long)lease_ms);
    int rc = read_state((const char *)sqlite3_column_text(row, 7), &rec->state, e);
    if (rc == 0)
        rc = read_attributes(l, &in, e);
    if (rc == 0)
        rc = spec_new(&in, &unlimited, &rec->spec, e);
    return rc;
}

/* Builds the error for an invalid row. The message names the row, so that the operator can fix or delete it. */
static int row_error(struct loader *l, const char *table, const struct store_record *rec, int rc, struct err *e)
{
    if (rc == ERR_NOMEM)
        return err_set(e, rc, "%s: out of memory", l->from->path);
    char reason[ERR_TEXT_MAX];
    (void)snprintf(reason, sizeof(reason), "%s",
                   e != NULL && e->text[0] != '\0' ? e->text : "duplicate entry or invalid name");
    return err_set(e, ERR_FORMAT, "%s: repair or delete the %s \"%.62s\" of \"%.62s\": %s", l->from->path, table,
                   rec->id, rec->service, reason);
}

static int load_rows(struct loader *l, const char *table, const char *sql,
                     int (*read_row)(struct loader *, struct store_record *, struct err *),
                     int (*each)(const struct store_record *, void *), void *arg, struct err *e)
{
    int rc = 0, step = SQLITE_DONE;
    if (sqlite3_prepare_v2(l->from->db, sql, -1, &l->row, NULL) != SQLITE_OK)
        return sqlite_error(l->from->db, l->from->path, e);
    while (rc == 0 && (step = sqlite3_step(l->row)) == SQLITE_ROW) {
        struct store_record rec = {0};
        if (e != NULL)
            e->text[0] = '\0';
        rc = read_row(l, &rec, e);
        if (rc == 0)
            rc = each(&rec, arg);
        if (rc != 0)
            rc = row_error(l, table, &rec, rc, e);
        spec_unref(rec.spec);
    }
    if (rc == 0 && step != SQLITE_DONE)
        rc = sqlite_error(l->from->db, l->from->path, e);
    sqlite3_finalize(l->row);
    return rc;
}

static int read_hold(struct loader *l, struct store_record *rec, struct err *e)
{
    int64_t until_ms = sqlite3_column_int64(l->row, 2), now_ms = (int64_t)(clock_wall_us() / 1000);
    rec->service = text_at(l->row, 0);
    rec->id = text_at(l->row, 1);
    rec->hold_ms = until_ms > now_ms ? (uint64_t)(until_ms - now_ms) : 1; /* 1 ms if the block has just expired */
    return 0;
}

static int read_static_state(struct loader *l, struct store_record *rec, struct err *e)
{
    rec->service = text_at(l->row, 0);
    rec->id = text_at(l->row, 1);
    rec->is_saved_health = true;
    rec->is_draining = sqlite3_column_int(l->row, 3) != 0;
    rec->check_tags = text_at(l->row, 4);
    rec->downtime_ms = l->from->downtime_ms;
    return read_state((const char *)sqlite3_column_text(l->row, 2), &rec->state, e);
}

int sqlite_rows_load(const struct sqlite_source *from, int (*each)(const struct store_record *rec, void *arg),
                     void *arg, struct err *e)
{
    struct loader l = {.from = from};
    int rc = load_rows(&l, "instance",
                       "SELECT service, id, address, port, weight, priority, lease_ms, state, draining, more, "
                       "check_tags FROM instance ORDER BY seq",
                       read_instance, each, arg, e);
    if (rc == 0)
        rc = load_rows(&l, "hold", "SELECT service, id, until_ms FROM hold ORDER BY rowid", read_hold, each, arg, e);
    if (rc == 0)
        rc = load_rows(&l, "placed", "SELECT service, id, state, draining, check_tags FROM placed", read_static_state,
                       each, arg, e);
    spec_text_fini(&l.text);
    buf_fini(&l.attributes);
    return rc;
}

int sqlite_rows_kv_each(const struct sqlite_source *from, kv_visit_fn *each, void *arg, struct err *e)
{
    sqlite3_stmt *row;
    int rc = 0, step = SQLITE_DONE;
    if (sqlite3_prepare_v2(from->db, "SELECT key, value FROM kept", -1, &row, NULL) != SQLITE_OK)
        return sqlite_error(from->db, from->path, e);
    while (rc == 0 && (step = sqlite3_step(row)) == SQLITE_ROW) {
        const void *value = sqlite3_column_blob(row, 1);
        rc = each(arg, text_at(row, 0), value, (size_t)sqlite3_column_bytes(row, 1));
    }
    if (rc == 0 && step != SQLITE_DONE)
        rc = sqlite_error(from->db, from->path, e);
    sqlite3_finalize(row);
    return rc;
}
