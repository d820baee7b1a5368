/* Parses and displays the cluster nodes and etcd members that INFO cluster lists, in lines such as
 * "node0:name=a,address=10.0.0.5:5380,live=1,...". */
#ifndef CLI_CLUSTER_STATUS_H
#define CLI_CLUSTER_STATUS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json.h"
#include "cli/reply.h"

#define INFO_ITEM_TEXT_MAX 256

struct info_item_list {
    char **items; /* owned strings such as "name=a,address=...,instances=12" */
    size_t n;
};

struct cluster_summary {
    struct info_item_list nodes, members;
    long long quota, compact_s; /* etcd's quota in bytes and compaction interval; -1 if not reported */
    bool failed;                /* out of memory, so the lists are incomplete */
};

void cluster_summary_init(struct cluster_summary *f);
void cluster_summary_fini(struct cluster_summary *f);
/* Records one field of INFO cluster: a node, an etcd member, the quota or the compaction interval. Returns true if it
 * is an item or the length of the node or member list, which the caller then need not print. */
bool cluster_summary_add(struct cluster_summary *f, const char *name, const char *value);
/* Parses a complete INFO reply. Modifies `text`. */
void cluster_summary_parse(struct cluster_summary *f, char *text);

/* These return the value of `key` in an item, or "" and 0 if absent. The last key, `failing`, may contain commas. */
char *info_item_text(const char *item, const char *key, char out[INFO_ITEM_TEXT_MAX]);
long long info_item_number(const char *item, const char *key);

/* Calls `callback` for each etcd condition that needs an operator's attention. */
void cluster_summary_warn(const struct cluster_summary *f, void (*callback)(void *arg, const char *text), void *arg);
/* Appends the node and member tables, followed by any warnings. `nodes` is the reply to NODES. */
void cluster_summary_write(const struct cluster_summary *f, const struct reply *nodes, struct buf *out);
/* Writes the JSON arrays "nodes", "members" and "warnings" into an open object. */
void cluster_summary_json(const struct cluster_summary *f, const struct reply *nodes, struct json *j);

#endif
