/* The interface between the daemon and a feature. daemon/modules.c lists the modules.
 *
 *     load ──► open ──► (privileges are dropped) ──► start ──► events, reloads ──► stop ──► fini
 *
 * All callbacks run on the control thread; none is on the query path. See docs/design/daemon.md. */
#ifndef SYS_MODULE_H
#define SYS_MODULE_H

#include "base/metrics.h"
#include "config/config.h"
#include "sys/loop.h"

/* The point of the startup at which a module starts. */
enum module_stage {
    MODULE_STAGE_STORE,    /* The event loop exists. The module may provide the store. */
    MODULE_STAGE_CORE,     /* The core exists, and its registry is still empty. */
    MODULE_STAGE_RESTORED, /* The stored instances are in the registry. */
    MODULE_STAGE_DNS,      /* The first snapshot is published. In an upgrade, MODULE_SYNCED has also passed. */
};

enum module_event {
    /* Emitted in each event loop iteration, in this order. */
    MODULE_BEGIN,       /* No request has been read yet. */
    MODULE_BEFORE_CORE, /* Submit events to the core. */
    MODULE_AFTER_CORE,  /* The changes are published. */
    MODULE_FLUSH,       /* Send the replies. */

    MODULE_HISTORY_CHANGED,   /* The change log or the alert history has new entries. */
    MODULE_UPSTREAMS_CHANGED, /* The upstreams or the host's networks changed without a reload. */
    MODULE_NODES_CHANGED,     /* The list of cluster nodes has a new version. */
    MODULE_SELF_CHECK,        /* Raise or resolve alerts about the server itself. */
    MODULE_CERTIFICATE_CHECK, /* Raise or resolve alerts about expiring certificates; twice a day and on reload. */

    /* Startup, graceful upgrade and shutdown. */
    MODULE_RESTORED, /* All modules of MODULE_STAGE_RESTORED have started. */
    MODULE_SYNCED,   /* The initial state has arrived from etcd. */
    MODULE_PAUSE,    /* Do not start to process new client requests. */
    MODULE_RESUME,
    MODULE_SAVE,   /* Write pending state to the store, which is about to be released. */
    MODULE_RETAKE, /* The new process failed after it had received the registry. */
    MODULE_FINISH, /* The new process serves. Close each connection after its last reply. */
    MODULE_LEAVE,  /* The process is about to exit, and no process replaces it. */
};

enum upgrade_state {
    UPGRADE_NONE,
    UPGRADE_TAKING_OVER, /* This is the new process, and the old one still serves. */
    UPGRADE_SETTLING,    /* This is the old process, and it is completing its pending requests. */
    UPGRADE_HANDED_OVER, /* The new process owns the registry, so this one must not change it. */
};

enum stop_reason {
    STOP_NONE,
    STOP_SIGNAL,
    STOP_SUPERSEDED, /* Another process joined the cluster under this node's name. */
    STOP_REPLACED,   /* A graceful upgrade has completed. */
    STOP_FAILED,
};

/* The combined state of all modules. A module may set a member, but never clears one. */
struct module_status {
    const char *not_ready; /* static string that explains why responses may be out of date; NULL if ready */
    bool is_syncing;       /* The startup must wait for MODULE_SYNCED. */
    bool has_pending;      /* Requests are in progress, so the registry cannot be handed over. */
    bool has_connections;  /* Clients are still connected after the registry was handed over. */
    bool is_leaving;       /* etcd has not confirmed MODULE_FINISH or MODULE_LEAVE yet. */
    bool is_reloading;     /* `reloaded` has started work that is not complete yet. */
    bool has_stalled;      /* The view of etcd went stale during this iteration. */
};

/* Objects that modules share. All are borrowed, and valid from the stage that creates them until `stop`. The types are
 * opaque here, so a module can use only those of the features before it in the dependency order. */
struct module_env {
    const struct config *config;        /* Replaced by a reload. The initial one stays valid until the process exits. */
    const struct access_tokens *tokens; /* replaced together with `config` */
    const struct sockets *sockets;
    unsigned n_workers;
    uint32_t registry_clients, http_clients, tcp_clients, max_probes; /* the options, fitted to the open file limit */
    size_t max_probe_connections; /* number of connections that may stay open between probes */
    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    struct host_cache *host_cache;
    struct resolver *resolver;
    const struct store_vtable *store_vtable;
    struct store *store; /* An upgrade replaces it: do not keep a copy of the pointer. */
    struct answer_db *answer_db;
    struct registry *registry;
    struct publisher *publisher;
    struct core *core;

    /* Set by the module that owns the object. */
    const struct command_cluster *cluster; /* NULL on a standalone server */
    const struct node_list *nodes;         /* NULL on a standalone server */
    struct tls *node_tls;                  /* for connections to other nodes, or NULL; replaced by a reload */
    struct probes *probes;
    struct querylog *querylog;
    struct query_ring **query_rings; /* one per worker, then NULL */
    struct alerting *alerting;
    struct forwarding *forwarding;
    struct nameserver *nameserver;

    /* Returns the next cluster node's address, "" if it is unknown, or NULL past the end. *cursor starts as NULL. */
    const char *(*node_address)(const struct module_env *env, const void **cursor);
    const char *node_name;
    const char *node_ip; /* the address that other nodes connect to; NULL on a standalone server */
    bool is_joining;     /* This cluster node has not loaded the registry yet. */
    bool is_leader;      /* Always true on a standalone server. */
    enum upgrade_state upgrade;
    enum stop_reason stop;

    void (*emit)(struct module_env *env, enum module_event event); /* calls all running modules before it returns */
    metrics_collect_fn *collect;                                   /* emits all metrics; the argument is this struct */
    const char *(*not_ready)(void *env);                           /* see module_status.not_ready */
};

/* Any callback but `start` may be NULL. One that fails returns ERR_* and may describe the error in `e`. */
struct module {
    size_t size; /* size of the state `self`, which the daemon allocates and zeroes */
    enum module_stage stage;
    bool (*is_enabled)(const struct config *c); /* A disabled module is neither opened nor started. */

    /* Reads the files that the configuration names: at startup, for -t and on reload. `*files` lives as long as `c`,
     * and `unload` frees it, also after a failure. */
    int (*load)(struct config *c, void **files, struct err *e);
    void (*unload)(void *files);
    int (*open)(void *self, struct module_env *env, struct err *e);
    int (*start)(void *self, struct module_env *env, const void *files, struct err *e);
    /* Compares reloaded files with those in use, before anything changes. An error rejects the reload. */
    int (*check)(const void *self, const void *files, struct err *e);
    /* Applies the options that can fail: after MODULE_STAGE_CORE, on reload, and to roll a failed reload back. */
    int (*configure)(void *self, const struct config *c, struct err *e);
    /* Applies the other options after a successful reload. The previous configuration is freed afterwards. */
    void (*reloaded)(void *self, const void *files);

    void (*on_event)(void *self, enum module_event event);
    void (*on_change)(void *self, const struct effect *change); /* receives every registry change, unfiltered */
    uint64_t (*next_ms)(const void *self);                      /* monotonic time of the next work, or UINT64_MAX */
    void (*status)(const void *self, struct module_status *status);
    /* Also called for a module that is not running, so that INFO lists the same fields. */
    void (*collect)(const void *self, const struct module_env *env, struct metric_sink *sink);

    void (*stop)(void *self); /* ends all I/O; also called after a failed `start` */
    void (*fini)(void *self); /* frees memory after the core is gone; also called if the module never started */
};

/* Makes the event loop return and the process shut down. */
static inline void module_shut_down(struct module_env *env, enum stop_reason reason)
{
    env->stop = reason;
    ev_break(env->loop, EVBREAK_ALL);
}

#endif
