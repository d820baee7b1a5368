/* Defines the callbacks and events through which the daemon runs, reloads and stops each of its feature modules.
 *
 *     load ──► (privileges are dropped) ──► NAME_module_start ──► events, reloads ──► stop ──► fini
 *
 * A module's header declares its callbacks (struct module), the objects that it uses (struct NAME_module_deps) and
 * NAME_module_start, which copies that struct. The objects are borrowed, and stay valid until `stop`. daemon/wiring.c
 * lists the modules and fills in the dependencies of each.
 *
 * All callbacks run on the control thread; none is on the query path. See "Modules" in docs/architecture.md. */
#ifndef PLATFORM_SYS_MODULE_H
#define PLATFORM_SYS_MODULE_H

#include "model/access/access.h"
#include "base/metrics.h"
#include "platform/config/config.h"
#include "platform/sys/loop.h"

enum module_event {
    /* Emitted in each event loop iteration, in this order. */
    MODULE_BEGIN,       /* No request has been read yet. */
    MODULE_BEFORE_CORE, /* Submit events to the core. */
    MODULE_AFTER_CORE,  /* The changes are published. */
    MODULE_FLUSH,       /* Send the replies. */

    MODULE_HISTORY_CHANGED,   /* The change log or the alert history has new entries. */
    MODULE_UPSTREAMS_CHANGED, /* The forwarding options changed without a reload. */
    MODULE_NODES_CHANGED,     /* The list of cluster nodes has a new version. */
    MODULE_SELF_CHECK,        /* Raise or resolve alerts about the server itself. */
    MODULE_CERTIFICATE_CHECK, /* Call alerting_check_certificate for each certificate in use. */

    /* The host's network has changed; see platform/net/hostnet/module.h. */
    MODULE_ADDRESSES_CHANGED,       /* An address has appeared, disappeared or become usable. */
    MODULE_DEFAULT_ROUTE_CHANGED,   /* The default route has changed, or a tunnel has taken it over or released it. */
    MODULE_DEFAULT_ADDRESS_CHANGED, /* The address for instances without one has changed. */

    /* Startup, graceful upgrade and shutdown. */
    MODULE_RESTORED,     /* The stored instances and the service files are in the registry. */
    MODULE_SYNCED,       /* The initial state has arrived from etcd. */
    MODULE_SYNC_OVERDUE, /* Startup continues without that state. MODULE_SYNCED still follows. */
    MODULE_PAUSE,        /* Do not start to process new client requests. */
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
    STOP_SUPERSEDED, /* Another process holds this node's name in the cluster. */
    STOP_REPLACED,   /* A graceful upgrade has completed. */
    STOP_FAILED,
};

/* The daemon owns this state. Modules read it through a const pointer. */
struct lifecycle {
    enum upgrade_state upgrade;
    enum stop_reason stop;
    bool replaces_loaded; /* The old process of the upgrade had loaded the registry, so this one must too. */
};

/* The cluster module owns this state. Other modules read it through a const pointer. */
struct cluster_role {
    bool is_joining;    /* This node has not loaded the registry yet. Always false on a standalone server. */
    bool is_leader;     /* Always true on a standalone server. */
    bool is_near_quota; /* An etcd member has too little space left for the history. */
};

/* What a module can ask of the daemon. */
struct daemon_callbacks {
    void *arg;
    void (*emit)(void *arg, enum module_event event);      /* calls all running modules before it returns */
    void (*shut_down)(void *arg, enum stop_reason reason); /* makes the event loop return and the process exit */
    metrics_collect_fn *collect;                           /* emits all metrics of the process */
    const char *(*not_ready)(void *arg);                   /* returns module_status.not_ready */
    void (*each_client)(void *arg, access_client_fn *visit, void *visit_arg); /* asks all running modules */
    struct operator_test operators;
};

/* The options that limit connections, reduced to fit the open file limit. */
struct connection_limits {
    uint32_t registry_clients, http_clients, tcp_clients, max_probes;
    uint32_t upstream_sockets; /* for each worker; see forward_options.udp_sockets */
};

/* Everything that a reload replaces. The objects that a module receives at startup stay valid until the process exits.
 * Those of a reload stay valid until the next call of `reloaded` has returned. */
struct module_settings {
    const struct config *config;
    struct connection_limits limits;
    const void *files; /* what this module's `load` has read */
};

/* The combined state of all modules. A module may set a member, but never clears one. */
struct module_status {
    const char *not_ready;     /* static string that explains why responses may be out of date; NULL if ready */
    const char *invalid_file;  /* "PATH[:LINE]" of an error in a service file, or NULL; valid until the next event */
    const char *unserved_file; /* likewise, the path of one that needs the agent, which has not registered it */
    bool is_syncing;           /* The startup must wait for MODULE_SYNCED or MODULE_SYNC_OVERDUE. */
    bool has_pending;          /* Requests are in progress, so the registry cannot be handed over. */
    bool has_connections;      /* Clients are still connected after the registry was handed over. */
    bool is_leaving;           /* etcd has not confirmed MODULE_FINISH or MODULE_LEAVE yet. */
    bool is_reloading;         /* `reloaded` has started work that is not complete yet. */
    bool has_stalled;          /* The view of etcd went stale during this iteration. */
};

/* Any callback may be NULL. One that fails returns ERR_* and may describe the error in `e`. */
struct module {
    size_t size;                                /* size of the state `self`, which the daemon allocates and zeroes */
    bool (*is_enabled)(const struct config *c); /* A disabled module is not started. */

    /* Reads the files that the configuration names: at startup, for -t and on reload. `*files` lives as long as `c`,
     * and `unload` frees it, also after a failure. */
    int (*load)(struct config *c, void **files, struct err *e);
    void (*unload)(void *files);
    /* Compares reloaded files with those in use, before anything changes. An error rejects the reload. */
    int (*check)(const void *self, const void *files, struct err *e);
    /* Applies the options that can fail: before the store is loaded, on reload, and to roll a failed reload back. */
    int (*configure)(void *self, const struct module_settings *settings, struct err *e);
    /* Applies the other options after a successful reload. */
    void (*reloaded)(void *self, const struct module_settings *settings);

    void (*on_event)(void *self, enum module_event event);
    void (*on_change)(void *self, const struct registry_change *change); /* receives every change, unfiltered */
    void (*on_setting)(void *self, const struct setting_change *change); /* the same for settings */
    /* Receives the token set at the start, and if a token may have ended. That stays valid until this returns. */
    void (*on_tokens)(void *self, const struct access_tokens *tokens);
    /* Calls `visit` for each connection of a client, but not for those of other nodes. */
    void (*each_client)(const void *self, access_client_fn *visit, void *arg);
    uint64_t (*next_ms)(const void *self); /* monotonic time of the next work, or UINT64_MAX */
    void (*status)(const void *self, struct module_status *status);
    /* Also called for a disabled module, whose state is zero, so that INFO lists the same fields. */
    void (*collect)(const void *self, struct metric_sink *sink);

    void (*stop)(void *self); /* ends all I/O; also called after a failed start */
    void (*fini)(void *self); /* frees memory after the core is gone; also called if the module never started */
};

#endif
