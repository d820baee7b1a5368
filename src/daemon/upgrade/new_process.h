/* The part of a graceful upgrade that runs in the new process. daemon/upgrade/old_process.h shows the protocol. */
#ifndef DAEMON_UPGRADE_NEW_PROCESS_H
#define DAEMON_UPGRADE_NEW_PROCESS_H

#include <stdint.h>

#include "base/err.h"
#include "daemon/upgrade/handover.h"

struct server;

/* The connection to the old process, and the state received from it. */
struct incoming_upgrade {
    int fd;                             /* handover socket; -1 if there is no upgrade or it has completed */
    char store[HANDOVER_TEXT_MAX];      /* the old process's store, such as "sqlite /var/lib/rollcall/registry.db" */
    uint64_t registry_id, revision;     /* ID and last revision of the old process's registry */
    int hosts_fd;                       /* memfd with the resolver cache; if -1, host names are resolved again */
    int leases_fd;                      /* memfd with the remaining lease times; if -1, leases start over */
    char saved_path[HANDOVER_TEXT_MAX]; /* temporary file with the registry, or "" if the registry is in the store */
};

/* Asks the old process to release the registry, and blocks until it has. Client requests then wait until this process
 * takes over. Returns 0 or ERR_*. Fails first if the two processes are configured with different stores. */
int new_process_take_registry(struct server *s, struct err *e) MUST_CHECK;

#endif
