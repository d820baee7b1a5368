/* The SQLite file of a store: opening it with all that can be wrong with it, its tables, and groups of writes.
 *
 * The tables are made for people, too (`sqlite3 -readonly FILE 'SELECT * FROM instance'`):
 *
 *     instance   seq (order of registration), service, id, address, port, weight, priority, lease_ms (0: permanent),
 *                state, draining, more (tags, metadata, ports, checks: registry/description_text.h; NULL: none)
 *     hold       service, id, until_ms (wall clock): ids that a DEREGISTER ... HOLD keeps
 *     placed     service, id, state, draining of instances that service files define: they are not in `instance`
 *     server     one row: alive_ms (wall clock), boot_id, boot_ms (clock of that boot) when a server last used the
 *                file; revision, higher than any issued so far
 *     registry   one row: id, which registry this is: random, made with the file
 *     kept       key, value: what the server must go on with beside the registry (store_vtable.keep)
 *
 * One server at a time: FILE.lock is locked as long as it is open. Not thread-safe: its user sees to that. */
#ifndef STORE_IO_SQLITE_FILE_H
#define STORE_IO_SQLITE_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "registry/store.h"

struct sqlite_file;

/* A store_op with all that it points to, so that it may travel between threads. */
struct sqlite_write {
    struct sqlite_write *next; /* of whoever holds it */
    uint64_t ticket, revision, hold_ms;
    enum store_op_kind kind;
    uint8_t state;
    bool is_draining;
    bool is_done;      /* committed */
    bool is_wish;      /* of the op */
    bool is_abandoned; /* completed as failed before the file answered */
    uint16_t port, weight, priority;
    uint32_t lease_ms;
    const char *service, *id; /* into bytes, as the next two */
    const char *address;      /* STORE_PUT */
    const char *more;         /* STORE_PUT; NULL: nothing */
    char bytes[];
};

/* Makes the file if there is none, and brings an older one up to this schema. Errors name the file and say what to do:
 * ERR_IO, ERR_UNAVAILABLE (another server has it), ERR_FORMAT (damaged, foreign, or of a newer server), ERR_NOMEM. */
int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e) MUST_CHECK;
/* NULL is allowed. */
void sqlite_file_close(struct sqlite_file *f);

/* Above all revisions that were given out by a server with this file. Wall-clock microseconds if that is more. */
uint64_t sqlite_file_revision(const struct sqlite_file *f);
/* Its id. */
uint64_t sqlite_file_registry(const struct sqlite_file *f);
/* See store_vtable.load. From now on the file is in use. */
int sqlite_file_load(struct sqlite_file *f, int (*each)(const struct store_record *rec, void *arg), void *arg,
                     struct err *e) MUST_CHECK;
/* See store_vtable.kept. */
int sqlite_file_kept(struct sqlite_file *f, kept_visit *each, void *arg, struct err *e) MUST_CHECK;
/* All writes of the list, and all values of `kept`, in one transaction that is on disk when it returns 0, or none of
 * them. */
int sqlite_file_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kept *kept,
                       struct err *e) MUST_CHECK;
/* The sign of life, of a file in use: kill -9 leaves it, a power cut may take the last ones. `revision`: of the
 * registry by now. */
int sqlite_file_mark(struct sqlite_file *f, uint64_t revision, struct err *e) MUST_CHECK;

#endif
