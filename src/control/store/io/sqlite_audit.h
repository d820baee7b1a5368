/* Verifies a whole SQLite file of the store before anything is loaded from it or written to it. */
#ifndef CONTROL_STORE_IO_SQLITE_AUDIT_H
#define CONTROL_STORE_IO_SQLITE_AUDIT_H

#include "base/err.h"
#include "control/store/io/sqlite_table.h"

enum sqlite_verdict {
    VERDICT_INTACT,
    VERDICT_EMPTIED,  /* Another program has deleted all instances, blocks and settings. */
    VERDICT_USABLE,   /* There is damage, but at most history, and instances that were not draining, are lost. */
    VERDICT_UNUSABLE, /* Other rows are lost, some rows may be outdated, or the structure is damaged. */
};

struct sqlite_audit {
    enum sqlite_verdict verdict;
    char finding[100];          /* the worst damage, as a clause for a message; "" if the file is intact */
    uint64_t registry_id;       /* 0 if its row is lost */
    uint64_t commit_number;     /* of the last commit that changed a row */
    uint64_t n_damaged_history; /* rows of the table kv */
    struct sqlite_total stored[N_TOTALS], found[N_TOTALS]; /* `found` counts the intact rows. */
};

/* Returns true for a row whose damage does not stop the server: an instance, or a part of the history. */
bool sqlite_row_is_expendable(const struct sqlite_row *row);
/* Reads every page, row and index entry. Damage is reported in `out`; an error means that reading failed. */
int sqlite_audit(sqlite3 *db, const char *path, struct sqlite_audit *out, struct err *e) MUST_CHECK;

#endif
