/* Measures the baseline write rate of SQLite on this disk. One thread rewrites the rows of a server's database, with
 * GROUP upserts per transaction and the same settings as the store (WAL, synchronous = FULL).
 *
 *     sqlite_rate SOURCE TARGET GROUP
 *
 * The schema and the rows of the `instance` table are read from SOURCE first, so they match any server version. That
 * is timed separately. TARGET must not exist. Prints one line of JSON. */
#include "config.h" /* _GNU_SOURCE */

#include <sqlite3.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define SQL_MAX 256

struct rows {
    sqlite3_value **values; /* `n` rows of `columns` values each. */
    size_t n, cap;
    int columns;
};

static void die(sqlite3 *db, const char *context)
{
    fprintf(stderr, "sqlite_rate: %s: %s\n", context, db != NULL ? sqlite3_errmsg(db) : "out of memory");
    exit(EXIT_FAILURE);
}

static sqlite3 *open_file(const char *path, int flags)
{
    sqlite3 *db;
    if (sqlite3_open_v2(path, &db, flags, NULL) != SQLITE_OK)
        die(db, path);
    return db;
}

static sqlite3_stmt *prepare(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *s;
    if (sqlite3_prepare_v2(db, sql, -1, &s, NULL) != SQLITE_OK)
        die(db, sql);
    return s;
}

static void exec(sqlite3 *db, const char *sql)
{
    if (sqlite3_exec(db, sql, NULL, NULL, NULL) != SQLITE_OK)
        die(db, sql);
}

/* Copies the table and index definitions in creation order. */
static void copy_schema(sqlite3 *from, sqlite3 *to)
{
    sqlite3_stmt *s = prepare(from, "SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY rowid");
    while (sqlite3_step(s) == SQLITE_ROW)
        exec(to, (const char *)sqlite3_column_text(s, 0));
    sqlite3_finalize(s);
}

static void add_row(struct rows *r, sqlite3_stmt *s)
{
    size_t columns = (size_t)r->columns;
    if (r->n == r->cap) {
        r->cap = r->cap > 0 ? 2 * r->cap : 1024;
        r->values = realloc(r->values, r->cap * columns * sizeof(r->values[0]));
    }
    if (r->values == NULL)
        die(NULL, "rows");
    for (size_t i = 0; i < columns; i++)
        r->values[r->n * columns + i] = sqlite3_value_dup(sqlite3_column_value(s, (int)i));
    r->n++;
}

static struct rows read_rows(sqlite3 *from)
{
    sqlite3_stmt *s = prepare(from, "SELECT * FROM instance ORDER BY rowid");
    struct rows r = {.columns = sqlite3_column_count(s)};
    while (sqlite3_step(s) == SQLITE_ROW)
        add_row(&r, s);
    sqlite3_finalize(s);
    return r;
}

static sqlite3_stmt *prepare_upsert(sqlite3 *db, int columns)
{
    char sql[SQL_MAX];
    int len = snprintf(sql, sizeof(sql), "INSERT OR REPLACE INTO instance VALUES (?");
    for (int i = 1; i < columns && len < SQL_MAX - 4; i++)
        len += snprintf(sql + len, sizeof(sql) - (size_t)len, ", ?");
    snprintf(sql + len, sizeof(sql) - (size_t)len, ")");
    return prepare(db, sql);
}

static void write_row(sqlite3 *db, sqlite3_stmt *s, const struct rows *r, size_t row)
{
    for (int i = 0; i < r->columns; i++)
        sqlite3_bind_value(s, i + 1, r->values[row * (size_t)r->columns + (size_t)i]);
    if (sqlite3_step(s) != SQLITE_DONE)
        die(db, "insert");
    sqlite3_reset(s);
}

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void free_rows(struct rows *r)
{
    for (size_t i = 0; i < r->n * (size_t)r->columns; i++)
        sqlite3_value_free(r->values[i]);
    free(r->values);
}

int main(int argc, char **argv)
{
    size_t group = argc == 4 ? strtoull(argv[3], NULL, 10) : 0;
    if (group == 0) {
        fprintf(stderr, "usage: sqlite_rate SOURCE TARGET GROUP\n");
        return 2;
    }
    sqlite3 *from = open_file(argv[1], SQLITE_OPEN_READONLY);
    sqlite3 *to = open_file(argv[2], SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX);
    exec(to, "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -16384");
    copy_schema(from, to);
    double read_begin = now_s();
    struct rows r = read_rows(from);
    double read_s = now_s() - read_begin;
    sqlite3_stmt *s = prepare_upsert(to, r.columns);
    double begin = now_s();
    for (size_t row = 0; row < r.n; row++) {
        if (row % group == 0)
            exec(to, "BEGIN IMMEDIATE");
        write_row(to, s, &r, row);
        if (row % group == group - 1 || row == r.n - 1)
            exec(to, "COMMIT");
    }
    printf("{\"seconds\": %.6f, \"read_seconds\": %.6f, \"rows\": %zu}\n", now_s() - begin, read_s, r.n);
    sqlite3_finalize(s);
    sqlite3_close(from);
    sqlite3_close(to);
    free_rows(&r);
    return EXIT_SUCCESS;
}
