/* Displays the state of a cluster: its nodes, from the reply to NODES, and its etcd members with warnings, from INFO
 * cluster. `info` is a reply to INFO that has this section, or the text from it on. */
#ifndef CLI_STATUS_CLUSTER_STATUS_H
#define CLI_STATUS_CLUSTER_STATUS_H

#include <stdbool.h>

#include "base/json.h"
#include "client/reply.h"
#include "client/server_info.h"

typedef void cluster_warning_fn(void *arg, const char *text);

/* Returns true for a field of INFO cluster that is an item or the length of the node or member list, which the tables
 * replace. */
bool cluster_field_is_listed(const char *name);

/* Calls `callback` for each etcd condition that needs an operator's attention. */
void cluster_summary_warn(const char *info, cluster_warning_fn *callback, void *arg);
/* Calls `callback` for each node whose clock or settings differ from those of the others. `nodes` is the reply to
 * NODES. */
void cluster_nodes_warn(const struct reply *nodes, cluster_warning_fn *callback, void *arg);
/* Appends the node and member tables, followed by any warnings. `nodes` is the reply to NODES. */
void cluster_summary_write(const char *info, const struct reply *nodes, struct buf *out);
/* Writes a field of INFO as a member of an open object, as a number if it looks like one. */
void json_info_field(struct json *j, const char *name, const char *value);
/* Writes the JSON arrays "nodes", "members" and "warnings" into an open object. */
void cluster_summary_json(const char *info, const struct reply *nodes, struct json *j);

#endif
