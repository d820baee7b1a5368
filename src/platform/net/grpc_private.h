/* Declares the gRPC client's connection state, which grpc.c (calls and frames) and grpc_wire.c (socket and timers)
 * share. */
#ifndef PLATFORM_NET_GRPC_PRIVATE_H
#define PLATFORM_NET_GRPC_PRIVATE_H

#include <nghttp2/nghttp2.h>

#include "base/buf.h"
#include "base/list.h"
#include "platform/net/dial.h"
#include "platform/net/grpc.h"

enum grpc_state { GRPC_OPENING, GRPC_OPEN, GRPC_CLOSED };

struct grpc {
    struct ev_loop *loop;
    struct grpc_callbacks callbacks;
    enum grpc_state state, reported; /* current state, and the last state reported to the callbacks */
    int code;                        /* ERR_* code, set in state GRPC_CLOSED */
    int open_errno;                  /* see grpc_open_errno */
    char reason[ERR_TEXT_MAX];

    /* Managed by grpc.c. */
    nghttp2_session *h2;
    char authority[GRPC_HOST_MAX + 8];
    const char *scheme;
    struct list calls, ready;       /* unfinished calls; calls with events to dispatch */
    struct grpc_call *current_call; /* the call whose handler is running, or NULL */
    size_t buffered, buffer_max;
    bool is_dispatching,
        is_free_pending; /* is_free_pending: a callback called grpc_free, which is deferred until it returns */
    bool has_responded;  /* The server sent a response since the last ping, so it permits another ping. */

    /* Managed by grpc_wire.c. */
    struct dial *dial;
    struct tls *tls;
    struct tls_conn *tls_conn;
    char *server_name;
    ev_io io; /* its fd is -1 while there is no socket */
    ev_prepare flush;
    ev_timer timer; /* connect timeout, then the periodic keepalive check, and finally the deferred close report */
    struct buf out;
    size_t out_at; /* number of bytes of `out` already sent */
    bool is_blocked;
    uint64_t received_ms, pinged_ms;
};

/* ── grpc.c ── */
/* Processes bytes received from the server. Returns 0, or ERR_FORMAT if they are not valid HTTP/2. */
int grpc_receive(struct grpc *g, const uint8_t *bytes, size_t len) MUST_CHECK;
/* Delivers pending events to the handlers and callbacks. May free `g`, so a libev callback must call it last. */
void grpc_dispatch(struct grpc *g);
/* Fails all pending calls after the connection has closed. */
void grpc_end_all(struct grpc *g);

/* ── grpc_wire.c ── */
/* Initializes the watchers and starts connecting; must be called first. Returns 0 or ERR_IO. */
int grpc_wire_start(struct grpc *g, const struct grpc_options *o) MUST_CHECK;
/* Makes an open connection that may have been idle send its output in this event loop iteration. */
void grpc_wire_resume(struct grpc *g);
void grpc_wire_stop(struct grpc *g); /* closes the connection; also required after a failed grpc_wire_start */

#endif
