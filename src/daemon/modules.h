/* Loads, starts, reconfigures and stops the server's feature modules, and passes events to them. platform/sys/module.h
 * describes each callback. Calls that can fail stop at the first error. */
#ifndef DAEMON_MODULES_H
#define DAEMON_MODULES_H

#include "platform/sys/module.h"

#define MODULES_MAX 16

struct inputs;
struct server;

/* The point of the startup at which a module starts. */
enum module_stage {
    MODULE_STAGE_STORE,    /* The event loop exists. The module may provide the store. */
    MODULE_STAGE_CORE,     /* The core exists, and its registry is still empty. */
    MODULE_STAGE_RESTORED, /* The stored instances are in the registry. */
    MODULE_STAGE_DNS,      /* The first snapshot is published. In an upgrade, server_join has also returned. */
};

struct module_entry {
    const struct module *module;
    enum module_stage stage;
    /* Starts the module with its dependencies from `s`, and records in `s` what it provides. `self` is its state. */
    int (*start)(struct server *s, void *self, const struct module_settings *settings, struct err *e);
};

/* All modules, defined in wiring.c. They start and receive events in this order, and stop in the reverse order. */
extern const struct module_entry module_table[];
extern const size_t n_modules;

struct module_files {
    void *of[MODULES_MAX];
};

struct modules { /* initially zero */
    void *state[MODULES_MAX];
    bool is_enabled[MODULES_MAX];
    bool is_running[MODULES_MAX];
};

/* Reads the files that each module's options name. Stops at the first error; call modules_unload even then. */
int modules_load(struct config *c, struct module_files *files, struct err *e) MUST_CHECK;
/* Frees what modules_load has read, also after a failure. */
void modules_unload(struct module_files *files);
void modules_init(struct modules *m, const struct config *c); /* allocates the state of each module */
/* Starts the enabled modules of one stage. One that fails also counts as running, so that modules_stop cleans it up. */
int modules_start(struct server *s, enum module_stage stage, struct err *e) MUST_CHECK;
/* Lets each running module reject the files of a reload before anything changes. */
int modules_check(const struct modules *m, const struct module_files *files, struct err *e) MUST_CHECK;
/* Applies the options that can fail to each running module. */
int modules_configure(struct modules *m, const struct inputs *in, const struct connection_limits *limits,
                      struct err *e) MUST_CHECK;
/* Applies the other options to each running module after a successful reload. */
void modules_reloaded(struct modules *m, const struct inputs *in, const struct connection_limits *limits);
/* Passes an event to each running module. */
void modules_emit(struct modules *m, enum module_event event);
/* Passes a registry change to each running module. */
void modules_change(struct modules *m, const struct registry_change *change);
/* Passes a changed setting to each running module. */
void modules_setting(struct modules *m, const struct setting_change *change);
/* Passes a new token set to each running module. */
void modules_tokens(struct modules *m, const struct access_tokens *tokens);
/* Calls `visit` for each connection of a client to a running module. */
void modules_each_client(const struct modules *m, access_client_fn *visit, void *arg);
/* Returns the earliest monotonic time at which a running module has work, or UINT64_MAX. */
uint64_t modules_next_ms(const struct modules *m);
/* Returns the combined status of the running modules. */
struct module_status modules_status(const struct modules *m);
/* Emits the metrics of all modules, including disabled ones, but not of those that are enabled and not running. */
void modules_collect(const struct modules *m, struct metric_sink *sink);
/* Stops the running modules in the reverse order of their start. Their state stays allocated. */
void modules_stop(struct modules *m);
/* Frees the state of all modules, whether or not they have started, in the reverse order of module_table. */
void modules_free(struct modules *m);

#endif
