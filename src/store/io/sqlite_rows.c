/* Converts table rows to store records, in the order in which the instances were registered.
 *
 * Operators may edit the file, so every value is validated like network input. An invalid row fails the load with an
 * error that names it, so that an acknowledged registration is never silently dropped. */
#include "store/io/sqlite_rows.h"

#include <string.h>

#include "base/io/clock.h"
#include "registry/registry.h"
#include "spec/spec_text.h"
#include "store/io/sqlite_schema.h"

struct loader {
    const struct sqlite_source *from;
    store_record_fn *each;
    void *arg;
    sqlite3_stmt *row;
    struct registry_setting setting; /* of the current row */
    struct spec_text text;
    struct buf attributes; /* a copy of the current row's text, which is parsed in place */
};

/* Every query begins with the two columns that name the row in errors. For a setting, they are its kind and key. */
enum { COLUMN_SERVICE, COLUMN_ID };

/* Returns "" for NULL. */
static const char *text_at(sqlite3_stmt *row, int column)
{
    const char *text = (const char *)sqlite3_column_text(row, column);
    if (text == NULL)
        return "";
    return text;
}

static int read_state(const char *name, uint8_t *out, struct err *e)
{
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++) {
        if (strcmp(instance_state_name(s), name) == 0) {
            *out = (uint8_t)s;
            return 0;
        }
    }
    return err_set(e, ERR_FORMAT, "unknown state \"%.32s\"", name);
}

/* ── the tables ── */

static const char setting_sql[] = "SELECT kind, key, value FROM setting ORDER BY seq";
enum { SETTING_COLUMN_KIND, SETTING_COLUMN_KEY, SETTING_COLUMN_VALUE };

static int read_setting(struct loader *l, struct store_record *rec, struct err *e)
{
    struct registry_setting *setting = &l->setting;
    const char *kind = text_at(l->row, SETTING_COLUMN_KIND);
    if (!setting_kind_parse(kind, strlen(kind), &setting->kind))
        return err_set(e, ERR_FORMAT, "unknown kind");
    setting->key = text_at(l->row, SETTING_COLUMN_KEY);
    setting->value = sqlite3_column_blob(l->row, SETTING_COLUMN_VALUE);
    setting->len = (size_t)sqlite3_column_bytes(l->row, SETTING_COLUMN_VALUE);
    if (setting->len == 0)
        setting->value = ""; /* SQLite returns NULL for an empty value, which would mean a deletion. */
    rec->setting = setting;
    return 0;
}

static const char instance_sql[] = "SELECT service, id, address, port, weight, priority, lease_ms, state, draining, "
                                   "attributes, check_tags FROM instance ORDER BY seq";
enum {
    INSTANCE_ADDRESS = COLUMN_ID + 1,
    INSTANCE_PORT,
    INSTANCE_WEIGHT,
    INSTANCE_PRIORITY,
    INSTANCE_LEASE_MS,
    INSTANCE_STATE,
    INSTANCE_DRAINING,
    INSTANCE_ATTRIBUTES,
    INSTANCE_CHECK_TAGS,
};

/* Adds the row's tags, metadata, ports and checks to `in`. They are valid until the next row. */
static int read_attributes(struct loader *l, struct spec_input *in, struct err *e)
{
    const char *attributes = (const char *)sqlite3_column_text(l->row, INSTANCE_ATTRIBUTES);
    if (attributes == NULL)
        return 0;
    buf_reset(&l->attributes);
    buf_append(&l->attributes, attributes, strlen(attributes) + 1);
    if (l->attributes.failed)
        return err_set(e, ERR_NOMEM, "out of memory");
    return spec_text_read(&l->text, (char *)l->attributes.data, in, e);
}

/* Converts the current row of the table `instance` to a record, and validates it. The caller owns the reference in
 * rec->spec. */
static int read_instance(struct loader *l, struct store_record *rec, struct err *e)
{
    /* Apply no limits, so that stored instances survive when the configured limits are lowered. */
    static const struct spec_limits unlimited = {
        .tags = UINT16_MAX, .meta = UINT16_MAX, .ports = UINT16_MAX, .checks = UINT16_MAX, .meta_bytes = UINT32_MAX};
    sqlite3_stmt *row = l->row;
    int64_t lease_ms = sqlite3_column_int64(row, INSTANCE_LEASE_MS);
    if (lease_ms < 0 || lease_ms > UINT32_MAX)
        return err_set(e, ERR_FORMAT, "lease_ms %lld is out of range", (long long)lease_ms);
    struct spec_input in = {
        .id = text_at(row, COLUMN_ID),
        .address = text_at(row, INSTANCE_ADDRESS),
        .port = text_at(row, INSTANCE_PORT),
        .weight = text_at(row, INSTANCE_WEIGHT),
        .priority = text_at(row, INSTANCE_PRIORITY),
        .lease_ms = (uint32_t)lease_ms,
        .check_tags = text_at(row, INSTANCE_CHECK_TAGS),
    };
    rec->service = text_at(row, COLUMN_SERVICE);
    rec->id = in.id;
    rec->is_draining = sqlite3_column_int(row, INSTANCE_DRAINING) != 0;
    rec->downtime_ms = l->from->downtime_ms;
    int rc = read_state(text_at(row, INSTANCE_STATE), &rec->state, e);
    if (rc != 0)
        return rc;
    rc = read_attributes(l, &in, e);
    if (rc != 0)
        return rc;
    return spec_new(&in, &unlimited, &rec->spec, e);
}

static const char hold_sql[] = "SELECT service, id, until_ms FROM hold ORDER BY rowid";
enum { HOLD_UNTIL_MS = COLUMN_ID + 1 };

/* Converts the current row of the table `hold` to the record of a re-registration block, with the time that is left. */
static int read_hold(struct loader *l, struct store_record *rec, struct err *e)
{
    int64_t until_ms = sqlite3_column_int64(l->row, HOLD_UNTIL_MS);
    int64_t now_ms = (int64_t)(clock_wall_us() / 1000);
    rec->service = text_at(l->row, COLUMN_SERVICE);
    rec->id = text_at(l->row, COLUMN_ID);
    if (until_ms > now_ms)
        rec->hold_ms = (uint64_t)(until_ms - now_ms);
    else
        rec->hold_ms = 1; /* The block has expired since the file was opened. */
    return 0;
}

static const char static_health_sql[] = "SELECT service, id, state, draining, check_tags FROM static_health";
enum { HEALTH_STATE = COLUMN_ID + 1, HEALTH_DRAINING, HEALTH_CHECK_TAGS };

static int read_static_health(struct loader *l, struct store_record *rec, struct err *e)
{
    rec->service = text_at(l->row, COLUMN_SERVICE);
    rec->id = text_at(l->row, COLUMN_ID);
    rec->is_saved_health = true;
    rec->is_draining = sqlite3_column_int(l->row, HEALTH_DRAINING) != 0;
    rec->check_tags = text_at(l->row, HEALTH_CHECK_TAGS);
    rec->downtime_ms = l->from->downtime_ms;
    return read_state(text_at(l->row, HEALTH_STATE), &rec->state, e);
}

struct sqlite_table {
    const char *name, *sql;
    /* Converts the current row. The strings of the record are valid until the next row. */
    int (*read_row)(struct loader *l, struct store_record *rec, struct err *e);
};

static const struct sqlite_table tables[] = {
    {"setting", setting_sql, read_setting},
    {"instance", instance_sql, read_instance},
    {"hold", hold_sql, read_hold},
    {"static_health", static_health_sql, read_static_health},
};

/* ── loading ── */

/* Passes the current row to the caller's function. An error names the row, so that the operator can fix it. */
static int load_row(struct loader *l, const struct sqlite_table *table, struct err *e)
{
    struct store_record rec = {0};
    struct err cause;
    cause.text[0] = '\0';
    int rc = table->read_row(l, &rec, &cause);
    if (rc == 0)
        rc = l->each(&rec, l->arg);
    spec_unref(rec.spec);
    if (rc == 0)
        return 0;
    if (rc == ERR_NOMEM)
        return err_set(e, rc, "%s: out of memory", l->from->path);
    const char *reason = cause.text;
    if (reason[0] == '\0') /* The caller's function has rejected the record. */
        reason = "duplicate entry, or invalid name or value";
    return err_set(e, ERR_FORMAT, "%s: repair or delete the %s \"%.62s\" of \"%.62s\": %s", l->from->path, table->name,
                   text_at(l->row, COLUMN_ID), text_at(l->row, COLUMN_SERVICE), reason);
}

static int load_table(struct loader *l, const struct sqlite_table *table, struct err *e)
{
    int rc = 0;
    int code = sqlite_first_row(l->from->db, table->sql, &l->row);
    for (; code == SQLITE_ROW; code = sqlite3_step(l->row)) {
        rc = load_row(l, table, e);
        if (rc != 0)
            break;
    }
    if (rc == 0 && code != SQLITE_DONE)
        rc = sqlite_error(l->from->db, l->from->path, e);
    sqlite3_finalize(l->row);
    return rc;
}

int sqlite_rows_load(const struct sqlite_source *from, store_record_fn *each, void *arg, struct err *e)
{
    struct loader l = {.from = from, .each = each, .arg = arg};
    int rc = 0;
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]) && rc == 0; i++)
        rc = load_table(&l, &tables[i], e);
    spec_text_fini(&l.text);
    buf_fini(&l.attributes);
    return rc;
}

int sqlite_rows_kv_each(const struct sqlite_source *from, kv_visit_fn *each, void *arg, struct err *e)
{
    sqlite3_stmt *row;
    int rc = 0;
    int code = sqlite_first_row(from->db, "SELECT key, value FROM kv", &row);
    for (; code == SQLITE_ROW; code = sqlite3_step(row)) {
        const void *value = sqlite3_column_blob(row, 1);
        rc = each(arg, text_at(row, 0), value, (size_t)sqlite3_column_bytes(row, 1));
        if (rc != 0)
            break;
    }
    if (rc == 0 && code != SQLITE_DONE)
        rc = sqlite_error(from->db, from->path, e);
    sqlite3_finalize(row);
    return rc;
}
