/* The store's SQLite file: opening and validating it, and committing groups of writes.
 *
 * The tables are meant to be readable by operators (`sqlite3 -readonly FILE 'SELECT * FROM instance'`):
 *
 *     instance       seq (registration order), service, id, address, port, weight, priority, lease_ms (0 if
 *                    permanent), state, draining, attributes (tags, metadata, ports and checks as in
 *                    spec/spec_text.h, or NULL), check_tags (the tags of passing checks, separated by commas)
 *     hold           service, id, until_ms (wall clock): IDs blocked from re-registration by DEREGISTER ... HOLD
 *     static_health  service, id, state, draining, check_tags: health of static instances, which are not in `instance`
 *     setting        seq (creation order), kind, key, value: see registry/setting/setting.h
 *     kv             key, value: the key-value state of registry/kv.h
 *     server         one row, the last heartbeat: alive_ms (wall clock), boot_id, boot_ms (monotonic clock), and a
 *                    revision higher than any issued so far
 *     registry       one row: id, the random registry ID generated when the file was created
 *
 * FILE.lock stays locked while the file is open, which excludes other servers. The caller must serialize all calls. */
#ifndef STORE_IO_SQLITE_FILE_H
#define STORE_IO_SQLITE_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "registry/store.h"

struct sqlite_file;

/* A deep copy of a store_op, which can be passed between threads. */
struct sqlite_write {
    struct sqlite_write *next; /* next write in the same queue */
    uint64_t ticket, revision, hold_ms;
    enum store_op_kind kind;
    uint8_t state;
    bool is_draining;
    bool is_committed; /* The transaction succeeded. */
    bool is_forced;    /* The change takes effect even if the write fails, and is then retried. */
    bool is_abandoned; /* already reported as failed, because the disk hung during the commit */
    uint16_t port, weight, priority;
    uint32_t lease_ms;
    const char *service, *id; /* All strings point into `bytes`. */
    const char *check_tags;
    const char *address;             /* used only by STORE_PUT */
    const char *attributes;          /* for STORE_PUT: serialized tags, metadata, ports and checks, or NULL */
    struct registry_setting setting; /* for STORE_SETTING */
    char bytes[];
};

/* Opens or creates the file. Returns 0, ERR_IO, ERR_NOMEM, ERR_UNAVAILABLE if another server has it open, or
 * ERR_FORMAT if it is corrupt, belongs to another program or has another schema version. */
int sqlite_file_open(const char *path, struct sqlite_file **out, struct err *e) MUST_CHECK;
/* Closes the file and releases its lock. Accepts NULL. */
void sqlite_file_close(struct sqlite_file *f);

/* Returns the starting revision: above all that were issued with this file, and at least the wall clock in µs. */
uint64_t sqlite_file_revision(const struct sqlite_file *f);
/* Returns the registry ID stored in the file. */
uint64_t sqlite_file_registry_id(const struct sqlite_file *f);
/* Implements store_vtable.load. On success, also writes the first heartbeat. */
int sqlite_file_load(struct sqlite_file *f, store_record_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Calls `each` for every key-value entry in the file. Stops at the first error and returns it. */
int sqlite_file_kv_each(struct sqlite_file *f, kv_visit_fn *each, void *arg, struct err *e) MUST_CHECK;
/* Commits the list of writes and all entries of `kv` atomically. If it returns 0, the transaction is on disk. */
int sqlite_file_commit(struct sqlite_file *f, const struct sqlite_write *writes, const struct kv *kv,
                       struct err *e) MUST_CHECK;
/* Commits the current time and the registry's current `revision`, and purges expired re-registration blocks if many
 * have been added. Does nothing before the first load or commit. Returns 0 or an error. */
int sqlite_file_heartbeat(struct sqlite_file *f, uint64_t revision, struct err *e) MUST_CHECK;

#endif
