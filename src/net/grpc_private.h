/* Between grpc.c, which knows calls and frames, and grpc_wire.c, which knows sockets and time. */
#ifndef NET_GRPC_PRIVATE_H
#define NET_GRPC_PRIVATE_H

#include <nghttp2/nghttp2.h>

#include "base/buf.h"
#include "base/list.h"
#include "net/dial.h"
#include "net/grpc.h"

enum grpc_state { GRPC_OPENING, GRPC_OPEN, GRPC_CLOSED };

struct grpc {
    struct ev_loop *loop;
    struct grpc_hooks hooks;
    enum grpc_state state, told; /* told: what the hooks know */
    int code;                    /* GRPC_CLOSED */
    char why[ERR_TEXT_MAX];

    /* grpc.c */
    nghttp2_session *h2;
    char authority[GRPC_HOST_MAX + 8];
    const char *scheme;
    struct list calls, news;   /* all that are not over; those with something to tell */
    struct grpc_call *telling; /* whose handler runs */
    size_t held, hold_max;
    bool is_telling, is_freed; /* freed from within a handler or hook: it goes when that returns */
    bool has_answered;         /* since the last ping: the next one is not counted against us */

    /* grpc_wire.c */
    struct dial *dial;
    struct tls *tls;
    struct tls_conn *secure;
    char *server_name;
    ev_io io; /* its fd is -1 while there is no socket */
    ev_prepare flush;
    ev_timer timer; /* until opened; then repeats, to look at the silence, if pings are wanted; then the end */
    struct buf out;
    size_t out_at; /* sent of `out` */
    bool is_blocked;
    uint64_t heard_ms, pinged_ms;
};

/* grpc.c */
/* Bytes from the server. ERR_FORMAT: it does not speak HTTP/2. */
int grpc_receive(struct grpc *g, const uint8_t *bytes, size_t len) MUST_CHECK;
/* Tells handlers and hooks what is new. The last thing a callback of the loop does: `g` may be gone then. */
void grpc_tell(struct grpc *g);
/* The connection is gone: all calls end. */
void grpc_end_all(struct grpc *g);

/* grpc_wire.c */
int grpc_wire_start(struct grpc *g, const struct grpc_options *o) MUST_CHECK; /* the first of all; ERR_NOMEM, ERR_IO */
void grpc_wire_stop(struct grpc *g);                                          /* also after a start that failed */

#endif
