/* Names new backups and deletes old ones in the directory of `rollcall backup --rotate`. Its backups are named
 * rollcall-TIME-REGISTRY.json, as in rollcall-20270102T193548Z-80afb69523909241.json. A stale one also has
 * STALE_SUFFIX. Other files are neither counted nor deleted. */
#ifndef CLI_BACKUP_ROTATION_H
#define CLI_BACKUP_ROTATION_H

#include <limits.h>
#include <stdbool.h>
#include <time.h>

#include "base/err.h"

#define ROTATION_DIR "/var/backups/rollcall" /* that of rollcall-backup.timer */
#define STALE_SUFFIX ".stale"

/* Creates the directory if necessary, and gets the path for a new backup of the registry with this hexadecimal ID.
 * Limits the size of this process's files, so that the disk keeps a reserve. Returns 0 or ERR_UNAVAILABLE. */
int rotation_begin(const char *directory, const char *registry_id, bool is_stale, char path[PATH_MAX],
                   struct err *e) MUST_CHECK;
/* Returns true if a write has failed because of that limit. */
bool rotation_has_hit_limit(void);
/* Deletes the backups other than `path`, the last seven, and the newest of each of the last five registries. A stale
 * backup counts only against other stale ones. Returns 0 or ERR_UNAVAILABLE. */
int rotation_prune(const char *directory, const char *path, struct err *e) MUST_CHECK;
/* Returns when the newest backup that is not stale was written, or 0 if there is none. */
time_t rotation_newest(const char *directory);

#endif
