/* Shared by import.c (which key has which instance) and import_follow.c (the copy of a source, and its watch). */
#ifndef ETCDSYNC_IMPORT_PRIVATE_H
#define ETCDSYNC_IMPORT_PRIVATE_H

#include <stdbool.h>

#include "base/map.h"
#include "etcdsync/import.h"

struct import_key {
    struct map_node node;  /* in m->keys, by its bytes */
    struct map_node place; /* in m->places, by service and id, while is_placed */
    struct import_range *range;
    int64_t mod;
    uint64_t told; /* hash of what was last told of it; 0: nothing */
    uint32_t copy; /* in which it was last seen */
    bool is_placed;
    struct import_instance instance; /* desc NULL: it says nothing of one */
    uint16_t len;
    char key[];
};

/* What is followed. */
struct import_range {
    struct import *import;
    struct import_source source;
    struct etcd_watcher *watcher;
    uint64_t cluster; /* which etcd this is */
    int64_t revision; /* of the copy being read; 0: none is */
    int64_t received; /* all changes up to here are known */
    uint64_t due_ms;  /* to try again, or to look whether all is as we think */
    uint64_t n_keys;  /* of ours */
    uint32_t copy;    /* counts them */
    uint8_t n_odd;    /* looks in a row that found another number of keys */
    bool has_copy, is_asking;
    bool is_known;     /* there was one */
    bool has_long;     /* keys that are too long, and not counted */
    uint16_t next_len; /* of the copy: where the next page begins */
    char next[IMPORT_KEY_MAX + 1];
};

struct import {
    struct import_options options;
    struct import_sink sink;
    struct etcd *etcd;
    /* retry_ms: when keys that could not be placed are tried again; UINT64_MAX: nothing has changed */
    uint64_t now_ms, retry_ms;
    struct map keys, places;
    struct import_counts counts;
    bool is_failing; /* etcd does not answer, and it was told */
    struct import_range ranges[];
};

/* import.c. ERR_NOMEM of all three: another copy mends it. */
int import_put(struct import_range *r, const struct etcd_kv *kv) MUST_CHECK;  /* a key as it is now */
int import_drop(struct import_range *r, const struct etcd_kv *kv) MUST_CHECK; /* its end */
int import_sweep(struct import_range *r) MUST_CHECK; /* the copy is complete: what it did not have goes */

/* import_follow.c */
void import_follow(struct import_range *r);
void import_unfollow(struct import_range *r);

#endif
