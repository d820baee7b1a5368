/* Applies the registry's writes, such as registrations and removals, to the rows of the store's SQLite file. The
 * functions need an open transaction, and return an SQLite result code. */
#ifndef CONTROL_STORE_IO_SQLITE_OPS_H
#define CONTROL_STORE_IO_SQLITE_OPS_H

#include "model/registry/store.h"
#include "control/store/io/sqlite_writer.h"

#define SQLITE_STATE_SIZE (32 + STORED_EVIDENCE_TEXT_SIZE) /* the first line of the column `state` */

/* A deep copy of a store_op, which can be passed between threads. */
struct sqlite_write {
    struct sqlite_write *next; /* next write in the same queue */
    uint64_t ticket, revision, hold_ms;
    enum store_op_kind kind;
    uint8_t state, finding;
    struct stored_evidence evidence;
    uint32_t drains;                /* enum drain */
    enum store_update_kind outcome; /* of the transaction: UPDATE_DONE, UPDATE_FAILED or UPDATE_OUTCOME_UNKNOWN */
    bool is_read_only;              /* It failed because the file is open for reading only. */
    bool is_forced;                 /* The change takes effect even if the write fails, and is then retried. */
    bool is_abandoned;              /* already reported as failed, because the disk hung during the commit */
    uint16_t port, weight, priority;
    uint32_t lease_ms;
    const char *service, *id; /* All strings point into `bytes`. */
    const char *check_tags;
    const char *drain_note;          /* may be NULL */
    const char *address;             /* used only by STORE_PUT */
    const char *attributes;          /* for STORE_PUT: serialized tags, metadata, ports and checks, or NULL */
    struct registry_setting setting; /* for STORE_SETTING */
    char bytes[];
};

/* The row of the table `server`. */
struct sqlite_heartbeat {
    uint64_t wall_ms, mono_ms, revision;
    const char *boot_id;
};

/* Applies one operation. Unless `has_holds`, it spares itself the search for a re-registration block to delete. */
int sqlite_write_op(struct sqlite_writer *w, const struct sqlite_write *op, bool has_holds);
/* Stores an entry of the key-value state, or deletes it if `len` is 0. `writer` is a struct sqlite_writer. */
int sqlite_write_kv(void *writer, const char *key, const void *value, size_t len);
int sqlite_write_heartbeat(struct sqlite_writer *w, const struct sqlite_heartbeat *heartbeat);
/* Deletes expired re-registration blocks, which would otherwise remain forever if the ID never registers again. Counts
 * the others in *n_left. */
int sqlite_purge_holds(struct sqlite_writer *w, uint64_t *n_left);

#endif
