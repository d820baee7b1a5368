/* Implements `rollcall export --load`: keeps the nftables rules for the services' virtual IP addresses up to date in
 * the kernel and in a file. Failures are printed once and retried, and leave the previous rules in effect. */
#ifndef VIRTUAL_LOADER_H
#define VIRTUAL_LOADER_H

#include "virtual/connections.h"

struct rule_loader {
    struct virtual_table *table; /* This and `path` are borrowed, and are set by the caller. The rest starts at zero. */
    const char *path;
    int changes_fd; /* When it is readable, call loader_tick. It may be -1. */
    int routes_fd;
    uint64_t handle;                     /* of the table that this process has loaded or found, or 0 */
    uint64_t tick_ms, retry_ms, save_ms; /* when the next of each may happen, on the monotonic clock */
    bool is_inherited; /* The rules are those of an earlier process, and may be newer than the file. */
    bool is_unsaved;
    bool has_new_routes; /* since the table was loaded as a whole */
    bool has_load_failed, has_save_failed;
    struct connection_watch connections;
};

/* Restores the table from the file, and loads it unless the kernel has rules from an earlier process. Returns 0, or
 * ERR_UNAVAILABLE if nft does not work. Call signals_block first. */
int loader_start(struct rule_loader *l, struct err *e) MUST_CHECK;
/* Loads the changes of the table. */
void loader_apply(struct rule_loader *l);
/* Restores lost rules, follows the routes, probes suspects and saves the file, if that is due. Returns when to call it
 * again, on the monotonic clock. `loader` is a struct rule_loader, so that this suits a struct client_task. */
uint64_t loader_tick(void *loader);
/* Saves the file. With `removes_rules`, also deletes the kernel's table. */
void loader_stop(struct rule_loader *l, bool removes_rules);

#endif
