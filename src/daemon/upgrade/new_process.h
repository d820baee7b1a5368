/* The running server that this process replaces, seen from here; daemon/upgrade/old_process.h has the picture. */
#ifndef DAEMON_UPGRADE_NEW_PROCESS_H
#define DAEMON_UPGRADE_NEW_PROCESS_H

#include <stdint.h>

#include "base/err.h"
#include "daemon/upgrade/handover.h"

struct server;

struct predecessor {
    int fd;                         /* -1: there is none, or it has ended */
    char store[HANDOVER_TEXT_MAX];  /* "sqlite /var/lib/rollcall/registry.db" */
    uint64_t registry_id, revision; /* where its registry was */
    int hosts;                      /* with the addresses of each; -1: they are looked up anew */
    int leases;                     /* with what is left of each; -1: they begin anew */
    char saved[HANDOVER_TEXT_MAX];  /* the file into which that was written; "": it is in the store */
};

/* It gives the registry away: from now on requests wait. */
int predecessor_take_registry(struct server *s, struct err *e) MUST_CHECK;

#endif
