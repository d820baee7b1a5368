/* Shared by export.c (which keys are to be there) and export_write.c (how they get there). */
#ifndef ETCDSYNC_EXPORT_PRIVATE_H
#define ETCDSYNC_EXPORT_PRIVATE_H

#include "base/buf.h"
#include "etcdsync/export.h"

#define EXPORT_BATCH 100 /* keys of a transaction: what is within one counts as well toward ETCD_TXN_OPS */

struct export_key {
    struct map_node node; /* in x->keys, by its bytes */
    struct list link;     /* in x->due or x->settled; alone while it is on its way */
    const struct import_source *source;
    struct description *desc; /* a reference: what it is to say. NULL: it is to go */
    uint64_t seen_ms;         /* when it was last compared */
    int64_t mod;              /* its revision, as last seen; 0: there was no such key */
    int64_t lease;            /* on which it may hang; 0: it was never written */
    uint32_t ttl_s;
    uint16_t len;
    bool is_said; /* etcd has what it is to say */
    char key[];
};

struct export
{
    struct export_options options;
    struct export_sink sink;
    struct registry *registry;
    struct etcd *etcd;
    uint64_t now_ms;
    bool is_writer;

    struct map keys;
    struct list due;
    struct list settled; /* those seen longest ago first */

    struct registry_cursor walk; /* is_walking */
    bool is_walking;
    uint64_t walk_ms; /* when to begin again; UINT64_MAX: no need */

    int64_t lease;               /* 0: none yet */
    int64_t former;              /* of another writer, with keys that are to be on ours; 0: none */
    uint64_t former_ms;          /* not before: to keep it */
    bool has_taken_over;         /* all keys are on our lease, or were once */
    uint64_t lease_ms, write_ms; /* not before these */
    uint64_t doubt_ms;           /* until then a write that nobody knows of may still be done */
    bool is_leasing, is_writing, is_failing;
    struct export_key *batch[EXPORT_BATCH]; /* on its way; NULL: forgotten meanwhile */
    size_t n_batch;
    struct buf values;
    struct export_counts counts;
    struct import_source sources[];
};

/* export.c */
void export_key_due(struct export *x, struct export_key *k);
void export_key_settle(struct export *x, struct export_key *k);
void export_key_free(struct export *x, struct export_key *k);

/* export_write.c */
void export_write_due(struct export *x);
uint64_t export_write_ms(const struct export *x);

#endif
