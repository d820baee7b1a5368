/* Withholds a service from DNS if publishing it has crashed this server twice in a row; see "Crashes in the publisher"
 * in docs/design/store.md. Control thread only. */
#ifndef DAEMON_CRASHES_H
#define DAEMON_CRASHES_H

#include <ev.h>
#include <limits.h>
#include <pthread.h>

#include "model/registry/effects.h"

#define CRASH_RECORDS_MAX 100

struct server;

struct crash_record {
    char service[SERVICE_NAME_MAX + 1]; /* normalised */
    unsigned n_crashes;                 /* in a row */
    bool is_deregistered;               /* A deregistration waits to release the service. */
    uint64_t released_s;                /* Unix time at which a deregistration last did so, or 0 */
    uint64_t trial_start_s;             /* Unix time since which this process serves it; not stored */
};

struct crashes {
    char path[PATH_MAX]; /* "" if the server keeps no state */
    pthread_t control_thread;
    ev_timer timer; /* runs while there are records */
    size_t n;
    struct crash_record records[CRASH_RECORDS_MAX];
};

/* Withholds the services that the file blames, and starts to record crashes. Call it before the registry is filled.
 * A file that is missing, damaged or unwritable is no error. */
void crashes_start(struct server *s);
void crashes_serve(struct server *s); /* Call it when the server is ready. */
/* Notes a deregistration in a withheld service. The release follows later, outside the core. */
void crashes_note_change(struct server *s, const struct registry_change *change);
void crashes_release_all(struct server *s); /* for an operator's reload */
void crashes_self_check(struct server *s);  /* raises and resolves the alerts */
void crashes_stop(struct server *s);        /* Call it before the publisher is freed, even without crashes_start. */

#endif
