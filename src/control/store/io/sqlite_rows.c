/* Reads and validates the rows of the store's SQLite file to restore the registry. Instances are loaded in the order in
 * which they were registered.
 *
 * A checksum is no defence against a deliberate change, so every value is validated like network input. An invalid row
 * fails the load with an error that names it, so that an acknowledged registration is never silently dropped. */
#include "control/store/io/sqlite_rows.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "model/registry/registry.h"
#include "model/registry/setting/value.h"
#include "model/spec/spec_text.h"
#include "base/text/ascii.h"
#include "control/store/io/sqlite_audit.h"
#include "control/store/io/sqlite_ops.h"
#include "control/store/io/sqlite_schema.h"
#include "control/store/io/sqlite_table.h"

#define NUMBER_TEXT_SIZE 24

struct loader {
    const struct sqlite_source *from;
    store_record_fn *each;
    kv_visit_fn *each_value;
    void *arg;
    int rc; /* result of the last row */
    struct err *error;
    int64_t now_ms; /* wall clock */
    const struct sqlite_row *row;
    struct registry_setting setting; /* of the current row */
    struct spec_text text;
    struct buf attributes; /* a copy of the current row's text, which is parsed in place */
};

/* Returns "" for a value that is not text. */
static const char *text_at(const struct sqlite_row *row, int column)
{
    if (row->fields[column].type != SQLITE_TEXT)
        return "";
    return row->fields[column].bytes;
}

/* Formats an integer column for spec_new, and returns `out`. */
static const char *number_at(const struct sqlite_row *row, int column, char out[NUMBER_TEXT_SIZE])
{
    int64_t number = row->fields[column].number;
    if (number >= 0 && number <= UINT16_MAX)
        *decimal_put(out, (uint16_t)number) = '\0'; /* much faster than snprintf */
    else
        snprintf(out, NUMBER_TEXT_SIZE, "%" PRId64, number);
    return out;
}

/* Reads a finding, which a space and the evidence may follow. */
static void read_finding(const char *text, struct store_record *rec)
{
    char name[32];
    const char *space = strchr(text, ' ');
    CSTR_COPY_UNTIL(name, text, " ");
    rec->finding = (uint8_t)finding_parse(name);
    if (space != NULL)
        rec->evidence = stored_evidence_parse(space + 1);
}

/* Reads a state, which a space and a finding may follow. */
static int read_state(const char *text, struct store_record *rec, struct err *e)
{
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++) {
        const char *rest = ascii_after_prefix(text, instance_state_name(s));
        if (rest == NULL || (rest[0] != '\0' && rest[0] != ' '))
            continue;
        rec->state = (uint8_t)s;
        if (rest[0] == ' ')
            read_finding(rest + 1, rec);
        return 0;
    }
    return err_set(e, ERR_FORMAT, "unknown state \"%.32s\"", text);
}

/* ── the tables ──
 *
 * The strings of a record are valid until the next row. */

static int read_setting(struct loader *l, struct store_record *rec, struct err *e)
{
    struct registry_setting *setting = &l->setting;
    const char *key = text_at(l->row, COLUMN_KEY);
    size_t kind_len = strcspn(key, "/");
    if (key[kind_len] != '/' || !setting_kind_parse(key, kind_len, &setting->kind))
        return err_set(e, ERR_FORMAT, "unknown kind");
    setting->key = key + kind_len + 1;
    setting->value = l->row->fields[COLUMN_VALUE].bytes;
    setting->len = l->row->fields[COLUMN_VALUE].len;
    rec->setting = setting;
    return 0;
}

/* Reads the columns that instances share with the saved health of static instances. */
static int read_health(struct loader *l, struct store_record *rec, struct err *e)
{
    rec->service = text_at(l->row, COLUMN_SERVICE);
    rec->id = text_at(l->row, COLUMN_ID);
    rec->drains = drains_from_stored((uint64_t)l->row->fields[COLUMN_DRAINING].number);
    rec->downtime_ms = l->from->downtime_ms;

    const char *text = text_at(l->row, COLUMN_STATE);
    const char *newline = strchr(text, '\n');
    if (newline == NULL)
        return read_state(text, rec, e);
    char state[SQLITE_STATE_SIZE];
    CSTR_COPY_N(state, text, newline - text);
    rec->drain_note = newline + 1;
    return read_state(state, rec, e);
}

/* Adds the row's tags, metadata, ports and checks to `in`. They are valid until the next row. */
static int read_attributes(struct loader *l, struct spec_input *in, struct err *e)
{
    const char *attributes = text_at(l->row, INSTANCE_ATTRIBUTES);
    if (attributes[0] == '\0')
        return 0;
    buf_reset(&l->attributes);
    buf_append(&l->attributes, attributes, strlen(attributes) + 1);
    return spec_text_read(&l->text, (char *)l->attributes.data, in, e);
}

/* Converts the current row of the table `instance` to a record, and validates it. The caller owns the reference in
 * rec->spec. */
static int read_instance(struct loader *l, struct store_record *rec, struct err *e)
{
    /* Apply no limits, so that stored instances survive when the configured limits are lowered. */
    static const struct spec_limits unlimited = {
        .tags = UINT16_MAX, .meta = UINT16_MAX, .ports = UINT16_MAX, .checks = UINT16_MAX, .meta_bytes = UINT32_MAX};
    const struct sqlite_row *row = l->row;
    char port[NUMBER_TEXT_SIZE], weight[NUMBER_TEXT_SIZE], priority[NUMBER_TEXT_SIZE];
    int64_t lease_ms = row->fields[INSTANCE_LEASE_MS].number;
    if (lease_ms < 0 || lease_ms > UINT32_MAX)
        return err_set(e, ERR_FORMAT, "lease_ms %lld is out of range", (long long)lease_ms);

    struct spec_input in = {
        .id = text_at(row, COLUMN_ID),
        .address = text_at(row, INSTANCE_ADDRESS),
        .port = number_at(row, INSTANCE_PORT, port),
        .weight = number_at(row, INSTANCE_WEIGHT, weight),
        .priority = number_at(row, INSTANCE_PRIORITY, priority),
        .lease_ms = (uint32_t)lease_ms,
        .check_tags = text_at(row, COLUMN_CHECK_TAGS),
    };

    int rc = read_health(l, rec, e);
    if (rc != 0)
        return rc;
    rc = read_attributes(l, &in, e);
    if (rc != 0)
        return rc;

    return spec_new(&in, &unlimited, &rec->spec, e);
}

/* Converts a re-registration block that has not expired, with the time that is left. */
static int read_hold(struct loader *l, struct store_record *rec, struct err *e)
{
    rec->service = text_at(l->row, COLUMN_SERVICE);
    rec->id = text_at(l->row, COLUMN_ID);
    size_t author_at = strlen(rec->id) + 1;
    const struct sqlite_field *id = &l->row->fields[COLUMN_ID];
    if (author_at < id->len && id->type == SQLITE_TEXT)
        rec->drains = (uint32_t)number_or(id->bytes + author_at, UINT32_MAX, 0);
    rec->hold_ms = (uint64_t)(l->row->fields[HOLD_UNTIL_MS].number - l->now_ms);
    return 0;
}

static int read_static_health(struct loader *l, struct store_record *rec, struct err *e)
{
    rec->is_saved_health = true;
    rec->check_tags = text_at(l->row, COLUMN_CHECK_TAGS);
    return read_health(l, rec, e);
}

static int (*const readers[N_TABLES])(struct loader *l, struct store_record *rec, struct err *e) = {
    [TABLE_SETTING] = read_setting,
    [TABLE_INSTANCE] = read_instance,
    [TABLE_HOLD] = read_hold,
    [TABLE_STATIC_HEALTH] = read_static_health,
};

/* ── loading ── */

/* Passes the current row to the caller's function. The row is intact, so if it is invalid, it was most likely valid
 * for the release that wrote it. */
static int load_record(struct loader *l, struct err *e)
{
    struct store_record rec = {0};
    struct err cause;
    cause.text[0] = '\0';
    int rc = readers[l->row->table](l, &rec, &cause);
    if (rc == 0)
        rc = l->each(&rec, l->arg);
    spec_unref(rec.spec);
    if (rc == 0)
        return 0;
    const char *reason = cause.text;
    if (reason[0] == '\0') /* The caller's function has rejected the record. */
        reason = "duplicate entry, or invalid name or value";
    return err_set(e, ERR_FORMAT, SQLITE_NEWER_FORMAT "%s \"%.126s\": %s", l->from->path,
                   sqlite_table_name(l->row->table), text_at(l->row, COLUMN_KEY), reason);
}

static bool load_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct loader *l = arg;
    l->row = row;
    if (!is_intact && sqlite_row_is_expendable(row) && l->from->has_expendable_damage)
        return true;
    if (is_intact && row->table == TABLE_HOLD && row->fields[HOLD_UNTIL_MS].number <= l->now_ms)
        return true;
    const struct sqlite_field *value = &row->fields[COLUMN_VALUE];
    if (!is_intact)
        l->rc = sqlite_damage_error(l->from->path, "a row has changed since the file was opened", l->error);
    else if (row->table == TABLE_KV)
        l->rc = l->each_value(l->arg, text_at(row, COLUMN_KEY), value->bytes, value->len);
    else
        l->rc = load_record(l, l->error);
    return l->rc == 0;
}

static int load_table(struct loader *l, enum sqlite_table table)
{
    if (sqlite_table_scan(l->from->db, table, load_row, l) != SQLITE_OK)
        return sqlite_error(l->from->db, l->from->path, l->error);
    return l->rc;
}

int sqlite_rows_load(const struct sqlite_source *from, store_record_fn *each, void *arg, struct err *e)
{
    struct loader l = {.from = from, .each = each, .arg = arg, .error = e, .now_ms = (int64_t)(clock_wall_us() / 1000)};
    int rc = 0;
    for (enum sqlite_table table = TABLE_SETTING; table <= TABLE_STATIC_HEALTH && rc == 0; table++)
        rc = load_table(&l, table);
    spec_text_fini(&l.text);
    buf_fini(&l.attributes);
    return rc;
}

int sqlite_rows_kv_each(const struct sqlite_source *from, kv_visit_fn *each, void *arg, struct err *e)
{
    struct loader l = {.from = from, .each_value = each, .arg = arg, .error = e};
    return load_table(&l, TABLE_KV);
}

/* ── rows of a newer release ── */

/* Rejects the names and values that the registry would not restore. */
static int check_record(const struct store_record *rec, void *arg)
{
    union setting_value value;
    if (rec->setting == NULL)
        return stored_service_name_check(rec->service, NULL);
    return override_is_malformed_drain(rec->setting) ? 0 : setting_decode(rec->setting, &value, NULL);
}

static bool load_intact_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    return !is_intact || load_row(row, true, arg);
}

int sqlite_rows_refuse_newer(sqlite3 *db, const char *path, struct err *e)
{
    const struct sqlite_source from = {.db = db, .path = path};
    struct loader l = {.from = &from, .each = check_record, .error = e, .now_ms = (int64_t)(clock_wall_us() / 1000)};
    l.rc = sqlite_schema_refuse_newer(db, path, e);
    for (enum sqlite_table table = TABLE_SETTING; table <= TABLE_STATIC_HEALTH && l.rc == 0; table++)
        (void)sqlite_table_scan(db, table, load_intact_row, &l); /* The audit reports an unreadable table. */

    spec_text_fini(&l.text);
    buf_fini(&l.attributes);
    return l.rc;
}
