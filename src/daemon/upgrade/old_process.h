/* The part of a graceful upgrade (`rollcalld --replace`) that runs in the old process. The other part is in
 * daemon/upgrade/new_process.h.
 *
 *     new process                                           old process
 *     connects                    ──►
 *     opens any missing sockets   ◄──                       sends version, systemd socket, listeners and store
 *                                 ──► "release_registry"    pauses new requests, completes others, closes the store
 *     loads it, starts workers    ◄── "registry_released"   serves DNS from the published snapshot
 *     serves DNS                  ──► "serving"             its workers stop reading from the listening sockets
 *     accepts client requests     ◄── "stopped_serving"     sends the remaining replies and exits
 *
 * If the new process exits before "serving", the old process resumes normal operation. Control thread only. */
#ifndef DAEMON_UPGRADE_OLD_PROCESS_H
#define DAEMON_UPGRADE_OLD_PROCESS_H

#include <stdint.h>
#include <sys/types.h>

#include <ev.h>

#include "model/registry/store.h"

struct server;

enum handover_stage {
    HANDOVER_IDLE,
    HANDOVER_SOCKETS_SENT,
    HANDOVER_SETTLING,      /* The new process waits for the registry while pending requests complete. */
    HANDOVER_REGISTRY_SENT, /* The new process has the registry and is loading it. */
    HANDOVER_FAILED,        /* The new process exited after receiving the registry, which must be reclaimed. */
    HANDOVER_DRAINING,      /* The new process serves, and the workers of this one are told to stop. */
    HANDOVER_FINISHING,     /* The workers have stopped reading. The last replies are being sent. */
};

/* The old process's state while it hands over to a new process. */
struct outgoing_upgrade {
    enum handover_stage stage;
    struct ev_io on_connect, on_message;
    int fd; /* connection to the new process, or -1 */
    pid_t pid;
    char *saved_path;                          /* temporary registry file written for the new process, or NULL */
    const struct store_vtable *released_store; /* original backend while a memory store replaces it, or NULL */
    /* Monotonic time by which the new process must serve. Once it serves, the time by which this process exits, even if
     * clients are still connected. */
    uint64_t deadline_ms;
};

/* Starts listening for upgrade requests. Logs a warning if that fails. */
void old_process_listen(struct server *s);
/* Advances the upgrade. Call at the end of each event loop iteration, after core_tick. */
void old_process_tick(struct server *s);
/* Closes the handover sockets at shutdown. If a signal stops the server while the new process loads the registry, that
 * process is terminated too. */
void old_process_stop(struct server *s);

#endif
