/* The tables of the store's SQLite file, and their rows. They are meant to be readable by operators
 * (`sqlite3 -readonly FILE 'SELECT * FROM instance'`).
 *
 * Every table begins with `seq` (the order of insertion) and a unique `key`, and ends with `checksum`. Between them:
 *
 *     registry       one row: id, the random registry ID generated when the file was created
 *     server         one row, the last heartbeat: alive_ms (wall clock), boot_id, boot_ms (monotonic clock), and a
 *                    revision higher than any issued so far
 *     setting        value; the key is KIND/KEY (model/registry/setting/setting.h)
 *     instance       service, id, state, draining, check_tags (the tags of passing checks, separated by commas),
 *                    address, port, weight, priority, lease_ms (0 if permanent), attributes (tags, metadata, ports and
 *                    checks as in model/spec/spec_text.h, or NULL); the key is SERVICE/ID in folded form
 *     hold           service, id, until_ms (wall clock): IDs blocked from re-registration by DEREGISTER ... HOLD.
 *                    A NUL and the drain_author may follow the ID.
 *     static_health  service, id, state, draining, check_tags: health of static instances, which are not in `instance`
 *     kv             value: the key-value state of model/registry/kv.h
 *     total          n_rows, sum, last_commit: the struct sqlite_total that the key names, and the number of the
 *                    commit that last changed it
 *
 * A state may be followed by a finding (model/registry/grade/grade.h), and that by the evidence
 * (model/registry/stored_evidence.h), as in "critical refused passing,refused". A second line has the note of a drain
 * (drain_note_format).
 *
 * A checksum reveals a changed row, and a total reveals a row that has vanished or come back. */
#ifndef CONTROL_STORE_IO_SQLITE_TABLE_H
#define CONTROL_STORE_IO_SQLITE_TABLE_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Raise it with every change of the tables or of base/hash.h, and never reuse a lower number. */
#define SQLITE_SCHEMA_VERSION 7

enum sqlite_table {
    TABLE_REGISTRY,
    TABLE_SERVER,
    TABLE_SETTING,
    TABLE_INSTANCE,
    TABLE_HOLD,
    TABLE_STATIC_HEALTH,
    TABLE_KV,
    TABLE_TOTAL,
    N_TABLES
};

/* The positions of the columns. `instance`, `hold` and `static_health` begin alike. */
enum { COLUMN_SEQ, COLUMN_KEY, COLUMN_FIRST };
enum { REGISTRY_ID = COLUMN_FIRST };
enum { SERVER_ALIVE_MS = COLUMN_FIRST, SERVER_BOOT_ID, SERVER_BOOT_MS, SERVER_REVISION };
enum { COLUMN_VALUE = COLUMN_FIRST };
enum { COLUMN_SERVICE = COLUMN_FIRST, COLUMN_ID, COLUMN_STATE, COLUMN_DRAINING, COLUMN_CHECK_TAGS };
enum {
    INSTANCE_ADDRESS = COLUMN_CHECK_TAGS + 1,
    INSTANCE_PORT,
    INSTANCE_WEIGHT,
    INSTANCE_PRIORITY,
    INSTANCE_LEASE_MS,
    INSTANCE_ATTRIBUTES,
    COLUMNS_MAX /* without the checksum */
};
enum { HOLD_UNTIL_MS = COLUMN_ID + 1 };
enum { TOTAL_N_ROWS = COLUMN_FIRST, TOTAL_SUM, TOTAL_LAST_COMMIT };

/* The value of one column. It borrows its bytes, which are NUL-terminated if they are text. */
struct sqlite_field {
    int type; /* SQLITE_INTEGER, SQLITE_TEXT, SQLITE_BLOB or SQLITE_NULL; SQLITE_FLOAT only after damage */
    int64_t number;
    const char *bytes;
    size_t len;
};

struct sqlite_row {
    enum sqlite_table table;
    struct sqlite_field fields[COLUMNS_MAX];
    uint64_t checksum; /* as stored */
};

/* The number of rows in a set, and the sum of their checksums modulo 2^64. Each table except `total` has one, at the
 * table's index. Draining instances are counted apart from the others, because they must not be lost. */
struct sqlite_total {
    uint64_t n_rows, sum;
};
enum { TOTAL_DRAINS = TABLE_TOTAL, N_TOTALS };

struct sqlite_field sqlite_integer(int64_t number);
struct sqlite_field sqlite_text(const char *text); /* NULL gives the SQL value NULL. */
struct sqlite_field sqlite_blob(const void *bytes, size_t len);
/* Returns a column of the statement's current row. It is valid until the statement steps or is reset. */
struct sqlite_field sqlite_field_at(sqlite3_stmt *s, int column);
/* Returns the hash `state` extended by the type and the value of a field. */
uint64_t sqlite_field_hash(const struct sqlite_field *field, uint64_t state);

const char *sqlite_table_name(enum sqlite_table table);
/* Returns the number of columns before the checksum. */
int sqlite_table_width(enum sqlite_table table);
/* Returns the name of a column from COLUMN_FIRST on. */
const char *sqlite_column_name(enum sqlite_table table, int column);
/* Returns the table's CREATE statement, which the caller releases with sqlite3_free, or NULL if out of memory. */
char *sqlite_table_definition(enum sqlite_table table);

/* Reads the current row of a `SELECT *` from the table. Its fields are valid until the statement steps or is reset. */
void sqlite_row_read(sqlite3_stmt *s, enum sqlite_table table, struct sqlite_row *out);
/* Computes the checksum of the schema version, the table's name and all fields, including `seq` and the key. */
uint64_t sqlite_row_checksum(const struct sqlite_row *row);
/* Returns the index of the total that counts the row, which must not be in the table `total`. */
size_t sqlite_row_total(const struct sqlite_row *row);
/* Returns the key of a total in the table `total`. */
const char *sqlite_total_name(size_t total);

/* Receives a row that is valid only during the call. Of a row that is not intact, nothing can be trusted, and the key
 * may be empty. Returns false to end the scan. */
typedef bool sqlite_row_fn(const struct sqlite_row *row, bool is_intact, void *arg);
/* Calls `each` for the rows of a table in the order of `seq`, and continues behind those that SQLite cannot decode.
 * Returns an SQLite result code. */
int sqlite_table_scan(sqlite3 *db, enum sqlite_table table, sqlite_row_fn *each, void *arg);

#endif
