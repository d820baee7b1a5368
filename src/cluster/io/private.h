/* Declares the private state of the module that runs the server as a cluster node, including its snapshot file and
 * outage reports. */
#ifndef CLUSTER_IO_PRIVATE_H
#define CLUSTER_IO_PRIVATE_H

#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>

#include "nameserver/answer/db/db.h"
#include "base/arena.h"
#include "cluster/cluster.h"
#include "cluster/io/module.h"
#include "cluster/io/peers.h"
#include "platform/etcd/io/client.h"
#include "platform/etcd/options.h"
#include "platform/net/listen.h"
#include "api/resp/command.h"
#include "control/store/io/sqlite_copy.h"

#define HOST_NAME_SIZE 256 /* Size of a host name, including the NUL. */

/* State of the election of the node that reports an etcd outage (reporter.c). */
struct outage_reporter {
    bool is_probing; /* A probe of another node is in flight. */
    /* Masks of this node's notifiers: those through which it reports the outage, those that a responding node has in
     * the current search, and those of the node that is being probed. */
    uint64_t own, covered, probed;
    uint64_t probe_ms;              /* Earliest time of the next probe, on the monotonic clock. */
    char after[HOST_NAME_SIZE + 1]; /* Sort key of the last node probed. The search continues after it. */
};

/* The node's snapshot file (snapshot.c). Times are on the monotonic clock. */
struct local_snapshot {
    enum { SAVE_IDLE, SAVE_COLLECTING, SAVE_WRITING, SAVE_RELEASING } stage;
    char path[PATH_MAX + HOST_NAME_SIZE + 32]; /* A path that is too long fails when it is opened. */
    bool is_enabled, was_read, has_changes, is_failing;
    uint64_t expiry_ms;               /* When the loaded snapshot becomes too old, or 0 if none is served. */
    uint64_t earliest_ms, refresh_ms; /* Time of the next save with and without changes. */
    uint64_t nodes_version;           /* See cluster_saved_nodes_version. */
    uint64_t setting_cursor;
    struct registry_cursor cursor;
    const char *service; /* Name of the cursor's service, in `names`. */
    pthread_t thread;
    atomic_bool is_written;
    /* During SAVE_WRITING, the thread owns the remaining members. */
    struct sqlite_copy file;
    struct buf rows; /* Array of struct sqlite_copy_row, each of which owns its setting or a reference to its spec. */
    struct arena names;
    struct err error;
};

struct local_node {
    struct cluster_module_deps deps;
    struct cluster_module_late_deps late; /* Zero until cluster_module_connect. */
    const struct config *server_config;   /* The whole configuration; a reload replaces it. */
    struct buf digest; /* Of the settings in force (platform/config/digest.h); empty if it must be computed. */
    struct cluster_role role;
    struct etcd *etcd;
    struct peers *peers;
    struct cluster *cluster;
    struct command_cluster callbacks;
    const struct loop_time *time;
    const struct config_etcd *config;
    bool is_awaited;     /* The daemon's startup is waiting for the initial load. */
    uint64_t awaited_ms; /* When that wait began, or 0 before the first event loop iteration. */
    uint64_t log_ms;     /* Time of the next log message while the node waits for etcd. */
    uint64_t loaded_ms;  /* When the initial load from etcd completed, or 0 before that. */
    uint64_t stale_since_ms;
    enum answer_db_view view;
    bool is_stale, is_relieved, is_leaving;
    struct outage_reporter reporter;
    uint64_t members_ms;  /* Until then, the errors of etcd members may date from an outage or a removal. */
    unsigned n_forgotten; /* The number of forgotten nodes at the last self-check. */
    struct local_snapshot snapshot;
    struct buf own_addresses; /* See registry_set_host. */
    bool has_new_addresses;   /* The registry has yet to learn of a change of own_addresses. */
    /* The configured address of the node, and that of its services, where it has been seen on an interface. */
    char seen_node_address[ADDRESS_TEXT_MAX], seen_services_address[ADDRESS_TEXT_MAX];
    uint64_t nodes_version; /* The version of the node list that DNS and the modules have. */
    char address[LISTEN_TEXT_MAX], ip[LISTEN_TEXT_MAX];
    char name[HOST_NAME_SIZE];
};

/* Determines the snapshot's path, the identity of its source, and whether snapshots are enabled. */
void node_snapshot_init(struct local_node *n);
/* Returns the view to serve until the registry is loaded from etcd: VIEW_SAVED while a loaded snapshot is recent
 * enough, otherwise VIEW_NONE. Loads the snapshot when etcd first fails, and logs when it expires. */
enum answer_db_view node_snapshot_view(struct local_node *n);
/* Starts or continues a save if one is due. The cluster's freshness timer ensures regular calls. */
void node_snapshot_tick(struct local_node *n);
/* Implements module.stop: completes a save in progress and, if a signal is stopping the server, saves the remaining
 * changes. Blocks until they are on disk, and disables further saves. */
void node_snapshot_stop(void *self);
/* Raises or resolves the alerts about etcd and the other nodes. During an etcd outage, the alerts about dead nodes and
 * the quota stay as they are. */
void node_self_check(struct local_node *n);
/* Returns why etcd is unusable. The result may point into `status`. */
const char *node_outage_reason(const struct cluster_status *status);
/* Emits the node's metrics. */
void node_collect(const struct local_node *n, struct metric_sink *sink);

#endif
