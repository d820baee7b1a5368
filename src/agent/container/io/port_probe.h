/* Finds out whether a container's TCP port accepts connections. Unlike a tcp check, it distinguishes a refusal from a
 * timeout, and allows for a proxy that accepts a connection before it tries the container. */
#ifndef AGENT_CONTAINER_IO_PORT_PROBE_H
#define AGENT_CONTAINER_IO_PORT_PROBE_H

#include <ev.h>

#include "agent/container/lifecycle.h"

struct port_probe {
    /* The caller sets these, and zeroes the rest. `done` is called from the event loop. */
    struct ev_loop *loop;
    void (*done)(struct port_probe *p, enum port_state result);

    bool is_active;
    /* private */
    bool is_proxied;
    struct dial *dial; /* NULL once it has ended */
    ev_io io;          /* the connection to a proxy */
    ev_timer timer;
};

/* Starts a probe of an IP address. Without a file descriptor, the result is PORT_UNKNOWN. */
void port_probe_start(struct port_probe *p, const char *address, uint16_t port, bool is_proxied);
/* Ends the probe, if it is active, without calling `done`. */
void port_probe_cancel(struct port_probe *p);

#endif
