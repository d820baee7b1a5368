/* Excludes other servers from the store's SQLite file with FILE.lock, which stays locked while the database is open.
 *
 * It also records the last commit. SQLite silently drops the part of a WAL that follows a damaged frame, and an emptied
 * file looks new, so such losses can only be noticed from outside the database. */
#ifndef CONTROL_STORE_IO_SQLITE_LOCK_H
#define CONTROL_STORE_IO_SQLITE_LOCK_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct sqlite_commit_mark {
    uint64_t registry_id, commit_number;
};

/* Returns true if the database at `path` has a lock file that is not empty. */
bool sqlite_lock_is_present(const char *path);
/* Makes that true, and syncs the file. Leaves errors for sqlite_lock_take to report. */
void sqlite_lock_create(const char *path);
/* Locks the database with this real path, without waiting, and sets *fd, which the caller closes. If `is_read_only` and
 * the lock file cannot be opened, succeeds with -1. Returns 0, ERR_IO, or ERR_UNAVAILABLE if another server has it. */
int sqlite_lock_take(const char *path, bool is_read_only, int *fd, struct err *e) MUST_CHECK;
/* Returns false if the lock file has no valid mark. */
bool sqlite_lock_read_mark(int fd, struct sqlite_commit_mark *out);
/* Records a commit that is already on disk. The mark is not synced and errors are ignored, so it may lag behind. */
void sqlite_lock_write_mark(int fd, const struct sqlite_commit_mark *mark);
/* Makes the lock file that of a first start, which has no mark yet. Ignores errors. */
void sqlite_lock_remove_mark(int fd);

#endif
