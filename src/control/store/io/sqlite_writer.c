/* Changes rows of the store's SQLite file, together with their checksums and totals.
 *
 * A write must not hide damage that occurred while the server was running. Totals are therefore adjusted and never
 * recomputed, and a row that is changed in part keeps any error of its checksum. */
#include "control/store/io/sqlite_writer.h"

#include "control/store/io/sqlite_schema.h"

/* ── statements ── */

/* Prepares `sql`, which is NULL if memory ran out, and frees it. */
static int prepare(sqlite3 *db, char *sql, sqlite3_stmt **out)
{
    if (sql == NULL)
        return SQLITE_NOMEM;
    int code = sqlite3_prepare_v3(db, sql, -1, SQLITE_PREPARE_PERSISTENT, out, NULL);
    sqlite3_free(sql);
    return code;
}

/* In this statement and the next, parameter N + 1 is column N. */
static char *insert_sql(enum sqlite_table table)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);
    sqlite3_str_appendf(sql, "INSERT INTO %s VALUES (", sqlite_table_name(table));
    for (int i = 0; i < sqlite_table_width(table); i++)
        sqlite3_str_appendall(sql, "?, ");
    sqlite3_str_appendall(sql, "?) ON CONFLICT (key) DO NOTHING");
    return sqlite3_str_finish(sql);
}

static char *update_sql(enum sqlite_table table)
{
    int width = sqlite_table_width(table);
    sqlite3_str *sql = sqlite3_str_new(NULL);
    sqlite3_str_appendf(sql, "UPDATE %s SET ", sqlite_table_name(table));
    for (int i = COLUMN_FIRST; i < width; i++)
        sqlite3_str_appendf(sql, "%s = ?%d, ", sqlite_column_name(table, i), i + 1);
    sqlite3_str_appendf(sql, "checksum = ?%d WHERE seq = ?1", width + 1);
    return sqlite3_str_finish(sql);
}

static int read_next_seq(sqlite3 *db, const char *table_name, int64_t *out)
{
    char sql[64];
    sqlite3_stmt *row;
    sqlite3_snprintf(sizeof(sql), sql, "SELECT max(seq) + 1 FROM %s", table_name);
    int code = sqlite_first_row(db, sql, &row);
    if (code == SQLITE_ROW) {
        *out = sqlite3_column_int64(row, 0);
        code = SQLITE_OK;
    }
    sqlite3_finalize(row);
    return code;
}

static int prepare_table(sqlite3 *db, enum sqlite_table table, struct sqlite_table_writer *t)
{
    const char *name = sqlite_table_name(table);
    int code = prepare(db, insert_sql(table), &t->insert);
    if (code == SQLITE_OK)
        code = prepare(db, update_sql(table), &t->update);
    if (code == SQLITE_OK)
        code = prepare(db, sqlite3_mprintf("SELECT * FROM %s WHERE key = ?", name), &t->find);
    if (code == SQLITE_OK)
        code = prepare(db, sqlite3_mprintf("DELETE FROM %s WHERE seq = ?", name), &t->delete);
    if (code == SQLITE_OK)
        code = read_next_seq(db, name, &t->next_seq);
    return code;
}

int sqlite_writer_init(struct sqlite_writer *w, sqlite3 *db)
{
    *w = (struct sqlite_writer){.db = db};
    int code = SQLITE_OK;
    for (enum sqlite_table table = 0; table < N_TABLES && code == SQLITE_OK; table++)
        code = prepare_table(db, table, &w->tables[table]);
    return code;
}

void sqlite_writer_fini(struct sqlite_writer *w)
{
    for (size_t i = 0; i < N_TABLES; i++) {
        sqlite3_finalize(w->tables[i].insert);
        sqlite3_finalize(w->tables[i].find);
        sqlite3_finalize(w->tables[i].update);
        sqlite3_finalize(w->tables[i].delete);
    }
    *w = (struct sqlite_writer){0};
}

/* Executes a statement with its bound parameters, and resets it. */
static int run(sqlite3_stmt *s)
{
    (void)sqlite3_step(s); /* sqlite3_reset repeats the error. */
    return sqlite3_reset(s);
}

static void bind_field(sqlite3_stmt *s, int parameter, const struct sqlite_field *field)
{
    if (field->type == SQLITE_INTEGER)
        sqlite3_bind_int64(s, parameter, field->number);
    else if (field->type == SQLITE_TEXT)
        sqlite3_bind_text(s, parameter, field->bytes, (int)field->len, SQLITE_STATIC);
    else if (field->type == SQLITE_BLOB)
        sqlite3_bind_blob(s, parameter, field->bytes, (int)field->len, SQLITE_STATIC);
    else
        sqlite3_bind_null(s, parameter);
}

static int run_with_row(sqlite3_stmt *s, const struct sqlite_row *row)
{
    int width = sqlite_table_width(row->table);
    for (int i = 0; i < width; i++)
        bind_field(s, i + 1, &row->fields[i]);
    sqlite3_bind_int64(s, width + 1, (int64_t)row->checksum);
    return run(s);
}

/* ── rows ── */

/* Adds the row to its total if `sign` is 1, or takes it away if `sign` is -1. */
static void count_row(struct sqlite_writer *w, const struct sqlite_row *row, int sign)
{
    if (row->table == TABLE_TOTAL)
        return;
    struct sqlite_total *change = &w->changes[sqlite_row_total(row)];
    change->n_rows += (uint64_t)sign;
    change->sum += (uint64_t)sign * row->checksum;
}

/* Returns SQLITE_ROW, SQLITE_DONE if no row has the key, or an error. `out` is valid until the call of end_find. */
static int find(struct sqlite_writer *w, enum sqlite_table table, const char *key, struct sqlite_row *out)
{
    sqlite3_stmt *s = w->tables[table].find;
    sqlite3_bind_text(s, 1, key, -1, SQLITE_STATIC);
    int code = sqlite3_step(s);
    if (code == SQLITE_ROW)
        sqlite_row_read(s, table, out);
    return code;
}

/* Returns `code`, the result of the search or of the write that followed it, with SQLITE_DONE as SQLITE_OK. */
static int end_find(struct sqlite_writer *w, enum sqlite_table table, int code)
{
    if (code != SQLITE_OK && code != SQLITE_DONE)
        return code; /* A reset would clear the error message, so it is left to sqlite_writer_rollback. */
    return sqlite3_reset(w->tables[table].find);
}

/* Writes `row` in the place of `old`. */
static int replace(struct sqlite_writer *w, const struct sqlite_row *old, const struct sqlite_row *row)
{
    count_row(w, old, -1);
    count_row(w, row, 1);
    return run_with_row(w->tables[row->table].update, row);
}

/* Writes `row`, which is a changed copy of `old`. If `old` was damaged, the new row counts as damaged too. */
static int replace_in_part(struct sqlite_writer *w, const struct sqlite_row *old, struct sqlite_row *row)
{
    uint64_t error = old->checksum - sqlite_row_checksum(old);
    row->checksum = sqlite_row_checksum(row) + error;
    return replace(w, old, row);
}

int sqlite_writer_put(struct sqlite_writer *w, struct sqlite_row *row)
{
    struct sqlite_table_writer *t = &w->tables[row->table];
    row->fields[COLUMN_SEQ] = sqlite_integer(t->next_seq);
    row->checksum = sqlite_row_checksum(row);
    int code = run_with_row(t->insert, row);
    if (code != SQLITE_OK)
        return code;
    if (sqlite3_changes(w->db) > 0) {
        t->next_seq++;
        count_row(w, row, 1);
        return SQLITE_OK;
    }

    struct sqlite_row old;
    code = find(w, row->table, row->fields[COLUMN_KEY].bytes, &old);
    if (code == SQLITE_ROW) {
        row->fields[COLUMN_SEQ] = old.fields[COLUMN_SEQ];
        row->checksum = sqlite_row_checksum(row);
        code = replace(w, &old, row);
    }
    return end_find(w, row->table, code);
}

int sqlite_writer_update(struct sqlite_writer *w, const struct sqlite_row *changes, int first, int last)
{
    struct sqlite_row old;
    int code = find(w, changes->table, changes->fields[COLUMN_KEY].bytes, &old);
    if (code == SQLITE_ROW) {
        struct sqlite_row row = old;
        for (int i = first; i <= last; i++)
            row.fields[i] = changes->fields[i];
        code = replace_in_part(w, &old, &row);
    }
    return end_find(w, changes->table, code);
}

int sqlite_writer_delete(struct sqlite_writer *w, enum sqlite_table table, const char *key)
{
    struct sqlite_row old;
    int code = find(w, table, key, &old);
    if (code == SQLITE_ROW) {
        count_row(w, &old, -1);
        bind_field(w->tables[table].delete, 1, &old.fields[COLUMN_SEQ]);
        code = run(w->tables[table].delete);
    }
    return end_find(w, table, code);
}

int sqlite_writer_put_registry(struct sqlite_writer *w, uint64_t registry_id)
{
    struct sqlite_row row = {.table = TABLE_REGISTRY};
    row.fields[COLUMN_KEY] = sqlite_text("");
    row.fields[REGISTRY_ID] = sqlite_integer((int64_t)registry_id);
    return sqlite_writer_put(w, &row);
}

/* ── transactions ── */

static void add_to_field(struct sqlite_field *field, uint64_t change)
{
    *field = sqlite_integer((int64_t)((uint64_t)field->number + change));
}

/* Adds the transaction's change to one stored total. A total without a row is zero. */
static int store_total(struct sqlite_writer *w, size_t total, uint64_t commit_number)
{
    struct sqlite_row old = {.table = TABLE_TOTAL, .fields[COLUMN_KEY] = sqlite_text(sqlite_total_name(total))};
    int code = find(w, TABLE_TOTAL, sqlite_total_name(total), &old);
    struct sqlite_row row = old;
    add_to_field(&row.fields[TOTAL_N_ROWS], w->changes[total].n_rows);
    add_to_field(&row.fields[TOTAL_SUM], w->changes[total].sum);
    row.fields[TOTAL_LAST_COMMIT] = sqlite_integer((int64_t)commit_number);
    if (code == SQLITE_ROW)
        code = replace_in_part(w, &old, &row);
    else if (code == SQLITE_DONE)
        code = sqlite_writer_put(w, &row);
    return end_find(w, TABLE_TOTAL, code);
}

static bool has_changed(const struct sqlite_total *change)
{
    return change->n_rows != 0 || change->sum != 0;
}

int sqlite_writer_begin(struct sqlite_writer *w)
{
    for (size_t i = 0; i < N_TOTALS; i++)
        w->changes[i] = (struct sqlite_total){0};
    return sqlite3_exec(w->db, "BEGIN IMMEDIATE", NULL, NULL, NULL);
}

int sqlite_writer_commit(struct sqlite_writer *w, uint64_t commit_number)
{
    for (size_t i = 0; i < N_TOTALS; i++) {
        if (!has_changed(&w->changes[i]))
            continue;
        int code = store_total(w, i, commit_number);
        if (code != SQLITE_OK)
            return code;
    }
    return sqlite3_exec(w->db, "COMMIT", NULL, NULL, NULL);
}

bool sqlite_writer_has_changes(const struct sqlite_writer *w)
{
    for (size_t i = 0; i < N_TOTALS; i++)
        if (has_changed(&w->changes[i]))
            return true;
    return false;
}

void sqlite_writer_rollback(struct sqlite_writer *w)
{
    for (size_t i = 0; i < N_TABLES; i++)
        (void)sqlite3_reset(w->tables[i].find);
    bool is_in_transaction = !sqlite3_get_autocommit(w->db);
    if (is_in_transaction)
        (void)sqlite3_exec(w->db, "ROLLBACK", NULL, NULL, NULL);
}
