/* Defines the tables of the store's SQLite file, and reads and checksums their rows.
 *
 * The columns have no constraints except the unique key. The checksum covers their types, and a constraint would make
 * quick_check reject the whole file for one damaged row. */
#include "control/store/io/sqlite_table.h"

#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "control/store/io/sqlite_schema.h"

#define SEQ_MAX (INT64_C(1) << 60) /* A higher `seq` is damaged. */

struct column {
    const char *name, *type;
};

/* clang-format off */
#define NAME_COLUMNS   {"service", "TEXT"}, {"id", "TEXT"}
#define HEALTH_COLUMNS {"state", "TEXT"}, {"draining", "INTEGER"}, {"check_tags", "TEXT"}

static const struct {
    const char *name;
    int width;
    struct column columns[COLUMNS_MAX - COLUMN_FIRST];
} tables[N_TABLES] = {
    [TABLE_REGISTRY] = {"registry", REGISTRY_ID + 1, {{"id", "INTEGER"}}},
    [TABLE_SERVER] = {"server", SERVER_REVISION + 1,
                      {{"alive_ms", "INTEGER"}, {"boot_id", "TEXT"}, {"boot_ms", "INTEGER"}, {"revision", "INTEGER"}}},
    [TABLE_SETTING] = {"setting", COLUMN_VALUE + 1, {{"value", "BLOB"}}},
    [TABLE_INSTANCE] = {"instance", INSTANCE_ATTRIBUTES + 1,
                        {NAME_COLUMNS, HEALTH_COLUMNS, {"address", "TEXT"}, {"port", "INTEGER"}, {"weight", "INTEGER"},
                         {"priority", "INTEGER"}, {"lease_ms", "INTEGER"}, {"attributes", "TEXT"}}},
    [TABLE_HOLD] = {"hold", HOLD_UNTIL_MS + 1, {NAME_COLUMNS, {"until_ms", "INTEGER"}}},
    [TABLE_STATIC_HEALTH] = {"static_health", COLUMN_CHECK_TAGS + 1, {NAME_COLUMNS, HEALTH_COLUMNS}},
    [TABLE_KV] = {"kv", COLUMN_VALUE + 1, {{"value", "BLOB"}}},
    [TABLE_TOTAL] = {"total", TOTAL_LAST_COMMIT + 1,
                     {{"n_rows", "INTEGER"}, {"sum", "INTEGER"}, {"last_commit", "INTEGER"}}},
};
/* clang-format on */

/* ── fields ── */

struct sqlite_field sqlite_integer(int64_t number)
{
    return (struct sqlite_field){.type = SQLITE_INTEGER, .number = number, .bytes = ""};
}

struct sqlite_field sqlite_text(const char *text)
{
    if (text == NULL)
        return (struct sqlite_field){.type = SQLITE_NULL, .bytes = ""};
    return (struct sqlite_field){.type = SQLITE_TEXT, .bytes = text, .len = strlen(text)};
}

struct sqlite_field sqlite_blob(const void *bytes, size_t len)
{
    if (len == 0)
        bytes = ""; /* SQLite would store a NULL pointer as NULL. */
    return (struct sqlite_field){.type = SQLITE_BLOB, .bytes = bytes, .len = len};
}

struct sqlite_field sqlite_field_at(sqlite3_stmt *s, int column)
{
    sqlite3_value *value = sqlite3_column_value(s, column); /* Safe to read, because one thread uses the connection. */
    struct sqlite_field field = {.type = sqlite3_value_type(value), .bytes = ""};
    if (field.type == SQLITE_INTEGER) {
        field.number = sqlite3_value_int64(value);
        return field;
    }
    const void *bytes;
    if (field.type == SQLITE_TEXT)
        bytes = sqlite3_value_text(value);
    else
        bytes = sqlite3_value_blob(value);
    if (bytes != NULL) {
        field.bytes = bytes;
        field.len = (size_t)sqlite3_value_bytes(value);
    }
    return field;
}

uint64_t sqlite_field_hash(const struct sqlite_field *field, uint64_t state)
{
    uint64_t key = state + (uint64_t)field->type;
    if (field->type != SQLITE_INTEGER)
        return hash_bytes(field->bytes, field->len, key);
    const int64_t block[2] = {field->number, 0};
    return hash_padded(block, sizeof(field->number), key);
}

/* ── tables ── */

const char *sqlite_table_name(enum sqlite_table table)
{
    return tables[table].name;
}

int sqlite_table_width(enum sqlite_table table)
{
    return tables[table].width;
}

const char *sqlite_column_name(enum sqlite_table table, int column)
{
    return tables[table].columns[column - COLUMN_FIRST].name;
}

char *sqlite_table_definition(enum sqlite_table table)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);
    sqlite3_str_appendf(sql, "CREATE TABLE %s (seq INTEGER PRIMARY KEY, key TEXT UNIQUE", tables[table].name);
    for (int i = COLUMN_FIRST; i < tables[table].width; i++) {
        const struct column *column = &tables[table].columns[i - COLUMN_FIRST];
        sqlite3_str_appendf(sql, ", %s %s", column->name, column->type);
    }
    sqlite3_str_appendall(sql, ", checksum INTEGER)");
    return sqlite3_str_finish(sql);
}

/* ── rows ── */

void sqlite_row_read(sqlite3_stmt *s, enum sqlite_table table, struct sqlite_row *out)
{
    int width = tables[table].width;
    out->table = table;
    for (int i = 0; i < width; i++)
        out->fields[i] = sqlite_field_at(s, i);
    out->checksum = (uint64_t)sqlite3_column_int64(s, width);
}

uint64_t sqlite_row_checksum(const struct sqlite_row *row)
{
    const char *name = tables[row->table].name;
    uint64_t state = hash_text(name, SQLITE_SCHEMA_VERSION);
    for (int i = 0; i < tables[row->table].width; i++)
        state = sqlite_field_hash(&row->fields[i], state);
    return state;
}

size_t sqlite_row_total(const struct sqlite_row *row)
{
    if (row->table == TABLE_INSTANCE && row->fields[COLUMN_DRAINING].number != 0)
        return TOTAL_DRAINS;
    return row->table;
}

const char *sqlite_total_name(size_t total)
{
    if (total == TOTAL_DRAINS)
        return "draining instance";
    return tables[total].name;
}

/* ── scanning ── */

struct scan {
    enum sqlite_table table;
    sqlite_row_fn *each;
    void *arg;
    sqlite3_stmt *rows; /* selects the rows from a given `seq` on */
    sqlite3_stmt *seqs; /* selects only their `seq`, which works even if a row cannot be decoded */
    int64_t next_seq;   /* where to continue after an error; it never falls below the start of a pass */
};

/* Visits the rows from s->next_seq on. Returns SQLITE_DONE at the end or if the visitor stops, or an SQLite error. */
static int scan_pass(struct scan *s)
{
    int64_t first_seq = s->next_seq;
    sqlite3_bind_int64(s->rows, 1, first_seq);
    int code = sqlite3_step(s->rows);
    for (; code == SQLITE_ROW; code = sqlite3_step(s->rows)) {
        struct sqlite_row row;
        sqlite_row_read(s->rows, s->table, &row);
        int64_t seq = row.fields[COLUMN_SEQ].number;
        if (seq >= first_seq && seq < SEQ_MAX)
            s->next_seq = seq + 1;
        if (!s->each(&row, sqlite_row_checksum(&row) == row.checksum, s->arg))
            return SQLITE_DONE;
    }
    return code;
}

/* Returns the first `seq` from `from` on, SEQ_MAX if there is none, or -1 if the search ends in a damaged page. */
static int64_t seek(const struct scan *s, int64_t from)
{
    int64_t seq = -1;
    sqlite3_bind_int64(s->seqs, 1, from);
    int code = sqlite3_step(s->seqs);
    if (code == SQLITE_ROW)
        seq = sqlite3_column_int64(s->seqs, 0);
    (void)sqlite3_reset(s->seqs);
    if (code == SQLITE_DONE)
        return SEQ_MAX;
    if (seq < from || seq >= SEQ_MAX)
        return -1;
    return seq;
}

/* Returns the first position behind the damaged pages at `bad`, or SEQ_MAX. This is an exponential search. */
static int64_t skip_pages(const struct scan *s, int64_t bad)
{
    int64_t good = bad + 1;
    for (int64_t step = 1; seek(s, good) < 0; step *= 2) {
        if (good >= SEQ_MAX)
            return SEQ_MAX;
        bad = good;
        good += step;
    }
    while (good - bad > 1) {
        int64_t middle = bad + (good - bad) / 2;
        if (seek(s, middle) < 0)
            bad = middle;
        else
            good = middle;
    }
    return good;
}

/* Makes passes until one reaches the end of the table. Returns an SQLite result code. */
static int scan_all(struct scan *s)
{
    const struct sqlite_row unreadable = {.table = s->table, .fields[COLUMN_KEY] = sqlite_text("")};
    while (s->next_seq < SEQ_MAX) {
        int code = scan_pass(s);
        (void)sqlite3_reset(s->rows);
        if (code == SQLITE_DONE)
            break;
        if (!sqlite_is_corrupt(code))
            return code;

        int64_t failed_seq = seek(s, s->next_seq);
        if (failed_seq < 0) {
            s->next_seq = skip_pages(s, s->next_seq);
            continue;
        }
        s->next_seq = failed_seq + 1;
        if (!s->each(&unreadable, false, s->arg))
            break;
    }
    return SQLITE_OK;
}

/* The queries name no column, so they also work if a name in the stored schema is damaged. */
static int prepare_scan(sqlite3 *db, const char *columns, enum sqlite_table table, sqlite3_stmt **out)
{
    char sql[96];
    snprintf(sql, sizeof(sql), "SELECT %s FROM %s WHERE rowid >= ? ORDER BY rowid", columns, tables[table].name);
    return sqlite3_prepare_v2(db, sql, -1, out, NULL);
}

int sqlite_table_scan(sqlite3 *db, enum sqlite_table table, sqlite_row_fn *each, void *arg)
{
    struct scan s = {.table = table, .each = each, .arg = arg};
    int code = prepare_scan(db, "*", table, &s.rows);
    if (code == SQLITE_OK)
        code = prepare_scan(db, "rowid", table, &s.seqs);
    if (code == SQLITE_OK)
        code = scan_all(&s);
    sqlite3_finalize(s.seqs);
    sqlite3_finalize(s.rows);
    return code;
}
