/* The keys of a cluster in etcd. All are below the configured prefix, and fields.h describes their values. */
#ifndef CLUSTER_LAYOUT_H
#define CLUSTER_LAYOUT_H

/* The version of this layout and of all values, stored as the field `format` of the key `epoch`. Raise it for any
 * change that a node with the previous version would misread. No version may move or rename that field. */
#define ETCD_FORMAT 1

#define KEY_MAX        512 /* Buffer size that fits any etcd key written by rollcall. */
#define KEY_PREFIX_MAX 128 /* Maximum length of the prefix. */

/* + SERVICE/ID, folded: the owner, registration and state of an instance (store/record.h). */
#define KEY_INSTANCES "instances/"
/* + /KIND/KEY: the value of a setting, such as an override (store/settings.h). */
#define KEY_SETTINGS "settings"
/* Written by every transaction of instances or settings: the writer, and the reason for removals. */
#define KEY_LAST "last"
/* A line "SERVICE/ID ACTOR" or "/KIND/KEY ACTOR" for each write in one transaction that a client requested. */
#define KEY_ACTORS "actors"
/* + NUMBER, without a value: written by a DEREGISTER, and compared by creates (store/barrier.h). */
#define KEY_BARRIERS "barriers/"
/* The version of the format, and the offset of public revisions. */
#define KEY_EPOCH "epoch"
/* + KEY: key-value state outside the registry (store_vtable.kv_put). */
#define KEY_STATE "state/"
/* + NODE: address, token, incarnation, feature level, clock skew and DNS addresses. Attached to its session. */
#define KEY_NODES "nodes/"
/* + NODE: a copy of the latest node key, which outlasts the session. */
#define KEY_NODE_COPIES "holders/"
/* The node that performs cluster-wide tasks. Attached to that node's session. */
#define KEY_LEADER "leader"

#endif
