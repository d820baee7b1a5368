/* The process that takes this server's place (`rollcalld --replace`), seen from here. The other side is
 * daemon/upgrade/new_process.h.
 *
 *     successor                                   this server
 *     connects                      ──►
 *     opens what is missing         ◄── version, supervisor, sockets, which store; goes on
 *     is about to read the store    ──► give      begins no more requests, ends those that it has, closes the store
 *     reads it, starts its workers  ◄── given     answers DNS from what is published
 *     answers DNS                   ──► serving   its workers take no more from the sockets
 *     takes requests                ◄── over      sends what is left to send, and ends
 *
 * Until `serving` this server goes on as if nothing had been, should the other one end. Control thread only. */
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
    SUCCESSOR_WAITS,  /* for the registry: what was begun is not done yet */
    SUCCESSOR_READS,  /* it has the registry */
    SUCCESSOR_FAILED, /* with the registry, which is to be taken back */
    SUCCESSOR_SERVES,
};

struct successor {
    enum successor_stage stage;
    struct ev_io on_connect, on_message;
    int fd; /* -1: none */
    pid_t pid;
    char *saved;                      /* the file that was written for it; NULL: none */
    const struct store_vtable *store; /* that this server had, while it makes do without; NULL: it has it */
    bool is_over;                     /* it was told so */
    /* clock_mono_ms: the successor must serve by then; after that: this server ends, whoever still waits */
    uint64_t end_ms;
};

/* From now on the server can be replaced. If not, the log says why. */
void successor_await(struct server *s);
/* At the end of each turn, after the core's. */
void successor_turn(struct server *s);
/* Before the end. */
void successor_stop(struct server *s);

#endif
