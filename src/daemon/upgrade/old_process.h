/* The part of a graceful upgrade (`rollcalld --replace`) that runs in the old process. The other part is in
 * daemon/upgrade/new_process.h.
 *
 *     new process                                  old process
 *     connects                       ──►
 *     opens any missing sockets      ◄──           sends version, systemd socket, listeners and store name
 *     requests the registry          ──► "give"    pauses new requests, completes pending ones, closes the store
 *     loads it, starts its workers   ◄── "given"   serves DNS from the published snapshot
 *     serves DNS                     ──► "serving" its workers stop reading from the listening sockets
 *     accepts client requests        ◄── "over"    sends the remaining replies and exits
 *
 * If the new process exits before "serving", the old process resumes normal operation. Control thread only. */
#ifndef DAEMON_UPGRADE_OLD_PROCESS_H
#define DAEMON_UPGRADE_OLD_PROCESS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include <ev.h>

#include "registry/store.h"

struct server;

enum successor_stage {
    SUCCESSOR_NONE,
    SUCCESSOR_STARTS,
    SUCCESSOR_WAITS,  /* The new process waits for the registry while pending requests complete. */
    SUCCESSOR_READS,  /* The new process has the registry and is loading it. */
    SUCCESSOR_FAILED, /* The new process exited after receiving the registry, which must be reclaimed. */
    SUCCESSOR_SERVES,
};

/* The old process's state while it hands over to a new process. */
struct successor {
    enum successor_stage stage;
    struct ev_io on_connect, on_message;
    int fd; /* connection to the new process, or -1 */
    pid_t pid;
    char *saved;                      /* temporary registry file written for the new process, or NULL */
    const struct store_vtable *store; /* original backend while a memory store replaces it, or NULL */
    bool is_over;                     /* The final message, "over", has been sent. */
    /* Monotonic time by which the new process must serve. Once it serves, the time by which this process exits, even if
     * clients are still connected. */
    uint64_t end_ms;
};

/* Starts listening for upgrade requests. Logs a warning if that fails. */
void successor_await(struct server *s);
/* Advances the upgrade. Call at the end of each event loop iteration, after core_turn. */
void successor_turn(struct server *s);
/* Closes the handover sockets at shutdown. */
void successor_stop(struct server *s);

#endif
