/* Declares the private state of the importer, which takes instances from other programs' etcd keys and from Consul's
 * catalog. import.c maps keys to instances; import_sync.c (etcd) and consul.c supply the keys. */
#ifndef CONTROL_SYNC_IMPORT_PRIVATE_H
#define CONTROL_SYNC_IMPORT_PRIVATE_H

#include <stdbool.h>

#include "base/map.h"
#include "control/sync/import.h"

struct import_key {
    struct map_node node;        /* In import.keys, by key. */
    struct map_node by_name;     /* In import.instances, by service and ID, while is_added. */
    struct map_node by_endpoint; /* In import.endpoints, by service, address and port, while is_added. */
    struct import_range *range;
    int64_t mod_revision;            /* etcd revision of the value that has been applied, or 0. */
    uint64_t error_hash;             /* Hash of the last error reported for this key, or 0 if none. */
    uint32_t generation;             /* Resync generation in which the key was last seen. */
    bool is_added;                   /* The sink has accepted the instance. */
    struct import_instance instance; /* `spec` is NULL if the value does not describe a valid instance. */
    uint16_t len;
    char key[];
};

enum import_state {
    IMPORT_FIRST_PAGE, /* A resync must begin. */
    IMPORT_NEXT_PAGE,  /* The resync continues at the key `next`. */
    IMPORT_RESYNCED,   /* The resync has just completed, so the watch can start without an audit. */
    IMPORT_FOLLOWING,  /* The source is watched and audited. A lost watch starts again after an audit. */
};

/* Synchronisation state of one import source. */
struct import_range {
    struct import *import;
    struct import_source source;
    struct etcd_watcher *watcher;
    uint64_t cluster;     /* etcd cluster ID. */
    int64_t revision;     /* etcd revision at which the latest resync reads. */
    int64_t received;     /* All changes up to this etcd revision have been applied. */
    uint64_t due_ms;      /* Time of the next retry or audit. */
    uint64_t n_keys;      /* Number of keys tracked for this source. */
    uint32_t generation;  /* Number of resyncs started. */
    uint8_t n_mismatches; /* Consecutive audits in which etcd's key count differed from n_keys. */
    uint8_t page_shift;   /* Reduces the page size after a page was too large to buffer. */
    enum import_state state;
    bool is_pending;    /* An etcd call is in flight. */
    bool was_synced;    /* At least one resync has completed. */
    bool has_long_keys; /* The source has oversized keys, which n_keys does not include. */
    uint16_t next_len;  /* Length of `next`, the first key of the resync's next page. */
    char next[IMPORT_KEY_MAX + 1];
};

struct import {
    struct import_options options;
    struct import_sink sink;
    struct etcd *etcd;
    /* retry_ms is when rejected instances are retried, or UINT64_MAX if no retry is scheduled. */
    uint64_t now_ms, retry_ms;
    struct map keys, instances, endpoints;
    struct import_counts counts;
    bool is_failing; /* An etcd outage has been reported to the sink. */
    struct import_range ranges[];
};

/* Parses the value of a key, like import_read. */
typedef int import_parse_fn(const void *arg, const struct etcd_kv *kv, struct import_instance *out, struct err *e);
/* Counts a key that is skipped or only partly served, and reports it to the sink. */
void import_report(struct import *m, const char *key, const char *reason);
/* Returns whether the sink accepts no changes at present. */
bool import_is_paused(const struct import *m);
/* Applies a new or changed key, which may add, replace or remove its instance. */
void import_put(struct import_range *r, const struct etcd_kv *kv, import_parse_fn *parse, const void *arg);
/* Removes a deleted key and its instance, if the key is known. */
void import_delete(struct import_range *r, const struct etcd_kv *kv);
/* Removes the keys that a completed resync did not find, and their instances. */
void import_sweep(struct import_range *r);

/* Starts the source's next read of a page, its watch or its audit, if that is due and no call is in flight. */
void import_sync(struct import_range *r);
/* Cancels the source's watch, if it has one. */
void import_unwatch(struct import_range *r);

#endif
