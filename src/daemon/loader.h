/* Loads the server's files in a thread, because large zone and token files would stall the control thread. The thread
 * reads s->source and s->inputs->names, so neither may change until loader_wait has returned. */
#ifndef DAEMON_LOADER_H
#define DAEMON_LOADER_H

#include <pthread.h>
#include <stdatomic.h>

#include "daemon/inputs.h"

struct server;

enum load_purpose {
    LOAD_NONE,
    LOAD_RELOAD,
    LOAD_TRIAL, /* only finds out whether a start would succeed */
};

struct input_loader {
    enum load_purpose purpose; /* that of the load whose result has not been taken */
    pthread_t thread;
    bool has_thread;
    atomic_bool is_done;
    struct inputs *inputs; /* NULL after a failure */
    struct err error;
};

/* Starts a load, whose end wakes the event loop. The purpose must be LOAD_NONE. */
void loader_start(struct server *s, enum load_purpose purpose);
void loader_wait(struct input_loader *l); /* Blocks until no thread is loading. */
/* Waits for the load, and returns its inputs, which the caller owns, or NULL. */
struct inputs *loader_take(struct input_loader *l);
/* Like inputs_free, also for inputs from the loader that were never applied. */
void loader_discard(struct server *s, struct inputs *in);

#endif
