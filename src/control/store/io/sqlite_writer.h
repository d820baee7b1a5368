/* Changes rows of the store's SQLite file, and keeps their checksums and totals up to date. All writes go through here.
 *
 * The functions return an SQLite result code. Those that change rows need a transaction, which must be rolled back
 * after an error. */
#ifndef CONTROL_STORE_IO_SQLITE_WRITER_H
#define CONTROL_STORE_IO_SQLITE_WRITER_H

#include "control/store/io/sqlite_table.h"

struct sqlite_table_writer {
    sqlite3_stmt *insert, *find, *update, *delete;
    int64_t next_seq;
};

struct sqlite_writer {
    sqlite3 *db; /* borrowed */
    struct sqlite_table_writer tables[N_TABLES];
    struct sqlite_total changes[N_TOTALS]; /* what the open transaction adds to each total, modulo 2^64 */
};

/* Prepares to write to a database that has the tables. Call sqlite_writer_fini even after an error. */
int sqlite_writer_init(struct sqlite_writer *w, sqlite3 *db);
/* Accepts a zeroed writer, and leaves one. */
void sqlite_writer_fini(struct sqlite_writer *w);

int sqlite_writer_begin(struct sqlite_writer *w);
/* Returns true if the transaction has changed a row. Otherwise its commit number would not be stored. */
bool sqlite_writer_has_changes(const struct sqlite_writer *w);
/* Stores the changed totals, marked with `commit_number`, and commits. */
int sqlite_writer_commit(struct sqlite_writer *w, uint64_t commit_number);
/* Rolls back the transaction, if one is open. This clears the error message of the database. */
void sqlite_writer_rollback(struct sqlite_writer *w);

/* Inserts the row, or replaces the one with its key, which keeps its position. Sets `seq` and the checksum. */
int sqlite_writer_put(struct sqlite_writer *w, struct sqlite_row *row);
/* Copies the columns from `first` to `last` of `changes` into the row with the same key, if there is one. */
int sqlite_writer_update(struct sqlite_writer *w, const struct sqlite_row *changes, int first, int last);
/* Deletes the row with this key, if there is one. */
int sqlite_writer_delete(struct sqlite_writer *w, enum sqlite_table table, const char *key);
/* Stores the only row of the table `registry`. */
int sqlite_writer_put_registry(struct sqlite_writer *w, uint64_t registry_id);

#endif
