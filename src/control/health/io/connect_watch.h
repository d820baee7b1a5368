/* Enforces the connect timeout of a health probe by watching its TCP handshake. An adaptive probe that connects late,
 * usually because a SYN was lost, gets its whole timeout again. A library's connect timeout would include the lookup
 * and the TLS handshake, which a busy target may need more time for. */
#ifndef CONTROL_HEALTH_IO_CONNECT_WATCH_H
#define CONTROL_HEALTH_IO_CONNECT_WATCH_H

#include "control/health/io/prober.h"

/* The last two may free the watch. */
struct connect_callbacks {
    bool (*is_connecting)(const void *probe);
    void (*on_late_connection)(void *probe);
    void (*on_timeout)(void *probe);
};

struct connect_watch {
    ev_timer timer;
    const struct connect_callbacks *callbacks;
    void *probe;
    bool has_timeout;
    bool is_late; /* A test has found the handshake unfinished. */
};

void connect_watch_init(struct connect_watch *w, const struct connect_callbacks *callbacks, void *probe);
/* Starts the periodic tests, unless the job has neither a connect timeout nor an adaptive check. */
void connect_watch_start(struct connect_watch *w, struct ev_loop *loop, const struct probe_job *job);
void connect_watch_stop(struct connect_watch *w, struct ev_loop *loop);

#endif
