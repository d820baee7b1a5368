/* Checks the store's SQLite file for damage. Each kind of damage has its own check:
 *
 *     a page pointer, cell pointer or cell count    SQLite's quick_check
 *     the text of the schema                        comparison with the expected text
 *     a value, key or type                          the checksum of the row
 *     a row that has vanished or come back          the totals
 *     an index entry                                comparison with the keys in the table
 *
 * A wrong index entry changes nothing that is loaded, but a later deletion would miss its row. */
#include "control/store/io/sqlite_audit.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "control/store/io/sqlite_schema.h"
#include "model/registry/store.h"

struct auditor {
    sqlite3 *db;
    struct sqlite_audit *result;
    uint64_t key_sum; /* sum of entry_hash over the intact rows of the current table */
};

/* Records a finding, unless an earlier one was as bad. It may quote damaged bytes, so it is made printable. */
PRINTF_LIKE(3, 4) static void report(struct sqlite_audit *a, enum sqlite_verdict verdict, const char *format, ...)
{
    if (verdict <= a->verdict)
        return;
    a->verdict = verdict;
    va_list args;
    va_start(args, format);
    vsnprintf(a->finding, sizeof(a->finding), format, args);
    va_end(args);
    for (char *c = a->finding; *c != '\0'; c++)
        if (!isprint((unsigned char)*c))
            *c = '?';
}

/* ── structure ──
 *
 * The checks return an SQLite result code, which is SQLITE_OK even if they have reported damage. */

/* Returns the text after the first line, or all of it if there is only one. Most reports of quick_check begin with the
 * heading "*** in database main ***". */
static const char *skip_heading(const char *text)
{
    const char *newline = strchr(text, '\n');
    if (newline == NULL)
        return text;
    return newline + 1;
}

static int check_pages(struct auditor *a)
{
    sqlite3_stmt *row;
    int code = sqlite_first_row(a->db, "PRAGMA quick_check(1)", &row);
    if (code == SQLITE_ROW) {
        const char *text = sqlite_field_at(row, 0).bytes;
        if (strcmp(text, "ok") != 0)
            report(a->result, VERDICT_UNUSABLE, "%.60s", skip_heading(text));
        code = SQLITE_OK;
    } else if (sqlite_is_corrupt(code)) {
        /* The pages have passed, and SQLite has then failed to decode a row. The totals will show which kind. */
        report(a->result, VERDICT_USABLE, "a row is unreadable");
        code = SQLITE_OK;
    } else if (code == SQLITE_ERROR) { /* The statement is fixed, so the stored schema is wrong. */
        report(a->result, VERDICT_UNUSABLE, "its schema is unreadable");
        code = SQLITE_OK;
    }
    sqlite3_finalize(row);
    return code;
}

static int check_definition(struct auditor *a, enum sqlite_table table)
{
    char sql[96];
    char *expected = sqlite_table_definition(table);
    if (expected == NULL)
        return SQLITE_NOMEM;
    sqlite3_stmt *row;
    snprintf(sql, sizeof(sql), "SELECT sql FROM sqlite_schema WHERE name = '%s'", sqlite_table_name(table));
    int code = sqlite_first_row(a->db, sql, &row);
    bool is_expected = code == SQLITE_ROW && strcmp(sqlite_field_at(row, 0).bytes, expected) == 0;
    sqlite3_finalize(row);
    sqlite3_free(expected);
    if (code != SQLITE_ROW && code != SQLITE_DONE)
        return code;
    if (!is_expected)
        report(a->result, VERDICT_UNUSABLE, "the table %s is missing or altered", sqlite_table_name(table));
    return SQLITE_OK;
}

/* ── rows ── */

/* Hashes what an index entry holds. */
static uint64_t entry_hash(const struct sqlite_field *seq, const struct sqlite_field *key)
{
    return sqlite_field_hash(key, sqlite_field_hash(seq, 0));
}

static void read_total(struct sqlite_audit *a, const struct sqlite_row *row)
{
    a->commit_number = MAX(a->commit_number, (uint64_t)row->fields[TOTAL_LAST_COMMIT].number);
    for (size_t i = 0; i < N_TOTALS; i++) {
        if (strcmp(row->fields[COLUMN_KEY].bytes, sqlite_total_name(i)) != 0)
            continue;
        a->stored[i].n_rows = (uint64_t)row->fields[TOTAL_N_ROWS].number;
        a->stored[i].sum = (uint64_t)row->fields[TOTAL_SUM].number;
    }
}

bool sqlite_row_is_expendable(const struct sqlite_row *row)
{
    return row->table == TABLE_INSTANCE || (row->table == TABLE_KV && kv_is_history(row->fields[COLUMN_KEY].bytes));
}

static bool check_row(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct auditor *a = arg;
    if (!is_intact) {
        enum sqlite_verdict verdict = sqlite_row_is_expendable(row) ? VERDICT_USABLE : VERDICT_UNUSABLE;
        if (verdict == VERDICT_USABLE && row->table == TABLE_KV)
            a->result->n_damaged_history++;
        report(a->result, verdict, "the %s row \"%.48s\" has a wrong checksum", sqlite_table_name(row->table),
               row->fields[COLUMN_KEY].bytes);
        return true;
    }

    a->key_sum += entry_hash(&row->fields[COLUMN_SEQ], &row->fields[COLUMN_KEY]);
    if (row->table == TABLE_TOTAL) {
        read_total(a->result, row);
        return true;
    }
    if (row->table == TABLE_REGISTRY)
        a->result->registry_id = (uint64_t)row->fields[REGISTRY_ID].number;
    struct sqlite_total *found = &a->result->found[sqlite_row_total(row)];
    found->n_rows++;
    found->sum += row->checksum;
    return true;
}

/* Compares the index with a->key_sum. This sequential pass is much faster than the lookups of integrity_check. */
static int check_index(struct auditor *a, enum sqlite_table table)
{
    char sql[64];
    sqlite3_stmt *row;
    uint64_t sum = 0;
    snprintf(sql, sizeof(sql), "SELECT seq, key FROM %s ORDER BY key", sqlite_table_name(table));
    int code = sqlite_first_row(a->db, sql, &row);
    for (; code == SQLITE_ROW; code = sqlite3_step(row)) {
        struct sqlite_field seq = sqlite_field_at(row, COLUMN_SEQ);
        struct sqlite_field key = sqlite_field_at(row, COLUMN_KEY);
        sum += entry_hash(&seq, &key);
    }
    sqlite3_finalize(row);
    if (code != SQLITE_DONE && !sqlite_is_corrupt(code))
        return code;
    if (code != SQLITE_DONE || sum != a->key_sum)
        report(a->result, VERDICT_USABLE, "the index of the table %s is wrong", sqlite_table_name(table));
    return SQLITE_OK;
}

static int check_table(struct auditor *a, enum sqlite_table table)
{
    a->key_sum = 0;
    int code = check_definition(a, table);
    if (code == SQLITE_OK)
        code = sqlite_table_scan(a->db, table, check_row, a);
    if (code == SQLITE_OK)
        code = check_index(a, table);
    bool is_schema_damage = code == SQLITE_ERROR || sqlite_is_corrupt(code);
    if (!is_schema_damage)
        return code;
    report(a->result, VERDICT_UNUSABLE, "the table %s is unreadable", sqlite_table_name(table));
    return SQLITE_OK;
}

/* ── totals ── */

static bool is_total_right(const struct sqlite_audit *a, size_t total)
{
    return a->found[total].n_rows == a->stored[total].n_rows && a->found[total].sum == a->stored[total].sum;
}

/* Returns true if rows have been deleted from outside, such that nothing of the registry is left, and each other table
 * is either complete or empty. */
static bool is_emptied(const struct sqlite_audit *a)
{
    static const size_t registry_totals[] = {TABLE_SETTING, TABLE_INSTANCE, TOTAL_DRAINS, TABLE_HOLD};
    for (size_t i = 0; i < ARRAY_LEN(registry_totals); i++)
        if (a->found[registry_totals[i]].n_rows > 0)
            return false;
    bool has_lost_rows = a->found[TABLE_REGISTRY].n_rows == 0;
    for (size_t i = 0; i < N_TOTALS; i++) {
        if (is_total_right(a, i))
            continue;
        if (a->found[i].n_rows > 0)
            return false;
        has_lost_rows = true;
    }
    return has_lost_rows;
}

static void check_total(struct sqlite_audit *a, size_t total)
{
    if (is_total_right(a, total))
        return;
    uint64_t n_found = a->found[total].n_rows;
    uint64_t n_stored = a->stored[total].n_rows;
    if (n_found >= n_stored) {
        report(a, VERDICT_UNUSABLE, "some %s rows are outdated or were deleted earlier", sqlite_total_name(total));
        return;
    }
    bool lacks_only_history = total == TABLE_KV && n_stored - n_found == a->n_damaged_history;
    enum sqlite_verdict verdict = total == TABLE_INSTANCE || lacks_only_history ? VERDICT_USABLE : VERDICT_UNUSABLE;
    report(a, verdict, "%" PRIu64 " of %" PRIu64 " %s rows are lost", n_stored - n_found, n_stored,
           sqlite_total_name(total));
}

int sqlite_audit(sqlite3 *db, const char *path, struct sqlite_audit *out, struct err *e)
{
    struct auditor a = {.db = db, .result = out};
    *out = (struct sqlite_audit){.verdict = VERDICT_INTACT};
    int code = check_pages(&a);
    for (enum sqlite_table table = 0; table < N_TABLES && code == SQLITE_OK; table++)
        code = check_table(&a, table);
    if (code != SQLITE_OK)
        return err_set(e, ERR_IO, "%s: %s (SQLite error code %d)", path, sqlite3_errstr(code), code);
    if (out->verdict == VERDICT_INTACT && is_emptied(out)) {
        report(out, VERDICT_EMPTIED, "another program has emptied its tables");
        return 0;
    }
    for (size_t i = 0; i < N_TOTALS; i++)
        check_total(out, i);
    return 0;
}
