/* Displays the state of a cluster: its nodes, from the reply to NODES, and its etcd members with warnings, from INFO
 * cluster. */
#ifndef CLI_CLUSTER_STATUS_H
#define CLI_CLUSTER_STATUS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json.h"
#include "client/reply.h"
#include "client/server_info.h"

struct cluster_summary {
    char **members; /* owned strings such as "endpoint=...,version=3.5.9" */
    size_t n_members;
    long long quota, compact_s; /* etcd's quota in bytes and compaction interval; -1 if not reported */
    char compaction_error[INFO_ITEM_TEXT_MAX];
    char relay[INFO_ITEM_TEXT_MAX];     /* the peer through which the node reads etcd, or "" */
    char partition[INFO_ITEM_TEXT_MAX]; /* what the node cannot reach, or "" */
};

void cluster_summary_init(struct cluster_summary *f);
void cluster_summary_fini(struct cluster_summary *f);
/* Records one field of INFO cluster: a node, an etcd member, the quota or the state of compaction. Returns true if it
 * is an item or the length of the node or member list, which the caller then need not print. */
bool cluster_summary_add(struct cluster_summary *f, const char *name, const char *value);
/* Passes each "name:value" line of an INFO reply to cluster_summary_add. Modifies `text`. */
void cluster_summary_parse(struct cluster_summary *f, char *text);

/* Calls `callback` for each etcd condition that needs an operator's attention. */
void cluster_summary_warn(const struct cluster_summary *f, void (*callback)(void *arg, const char *text), void *arg);
/* Calls `callback` for each node whose clock or settings differ from those of the others. `nodes` is the reply to
 * NODES. */
void cluster_nodes_warn(const struct reply *nodes, void (*callback)(void *arg, const char *text), void *arg);
/* Appends the node and member tables, followed by any warnings. `nodes` is the reply to NODES. */
void cluster_summary_write(const struct cluster_summary *f, const struct reply *nodes, struct buf *out);
/* Writes a field of INFO as a member of an open object, as a number if it looks like one. */
void json_info_field(struct json *j, const char *name, const char *value);
/* Writes the JSON arrays "nodes", "members" and "warnings" into an open object. */
void cluster_summary_json(const struct cluster_summary *f, const struct reply *nodes, struct json *j);

#endif
