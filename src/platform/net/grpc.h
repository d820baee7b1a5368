/* A non-blocking gRPC client on libev. It uses one HTTP/2 connection to one server, with or without TLS.
 *
 *     grpc_new ──► opened() ──► concurrent gRPC calls ──► ended() for each call ──► closed() ──► grpc_free
 *
 * Guarantees:
 * - Every call ends exactly once: with the server's response, at its deadline, or when the connection closes.
 * - `is_unprocessed` is set only if the server cannot have processed the call, so that a retry is always safe.
 * - With options.pings, an unresponsive server is detected within a few seconds while calls are pending.
 * - All output of an event loop iteration is sent with one write at its end.
 * - A server cannot make the client buffer much more than buffer_max bytes.
 *
 * Callbacks run only from the event loop, never from within a function of this header. They may call any of these
 * functions, including grpc_free. Not thread-safe. */
#ifndef PLATFORM_NET_GRPC_H
#define PLATFORM_NET_GRPC_H

#include <ev.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "platform/net/dial.h"
#include "platform/net/tls.h"

#define GRPC_HOST_MAX 255

enum grpc_status { /* the standard gRPC status codes that callers need to distinguish */
                   GRPC_OK = 0,
                   GRPC_INVALID_ARGUMENT = 3,
                   GRPC_DEADLINE_EXCEEDED = 4,
                   GRPC_NOT_FOUND = 5,
                   GRPC_PERMISSION_DENIED = 7,
                   GRPC_RESOURCE_EXHAUSTED = 8,
                   GRPC_FAILED_PRECONDITION = 9,
                   GRPC_OUT_OF_RANGE = 11,
                   GRPC_UNIMPLEMENTED = 12,
                   GRPC_INTERNAL = 13,
                   GRPC_UNAVAILABLE = 14,
                   GRPC_UNAUTHENTICATED = 16,
};

#define GRPC_TOO_LARGE "the gRPC response is too large" /* the reason of a call that exceeds buffer_max */

struct grpc;      /* a connection */
struct grpc_call; /* freed when its handler.ended returns, or by grpc_cancel */

struct grpc_options {
    struct ev_loop *loop;
    const char *host; /* host name or address of at most GRPC_HOST_MAX bytes; copied */
    uint16_t port;
    dial_filter_fn *filter; /* optional */
    const void *filter_arg;
    struct tls *tls;         /* NULL for plaintext; must outlive the connection */
    const char *server_name; /* name for :authority and the server's certificate, or NULL to use `host` */
    uint32_t open_ms;        /* timeout for connecting and receiving the server's SETTINGS frame */
    size_t buffer_max;       /* limit on the bytes of incomplete responses, summed over all calls */
    bool pings; /* Send keepalive pings. The server must allow one every 5 s, as etcd does, or it will disconnect. */
};

struct grpc_callbacks {
    void *arg;
    void (*opened)(void *arg);
    /* The final callback: the connection has closed or could not be opened, and the owner must call grpc_free. `code`
     * is ERR_LIMIT if this host ran out of resources, otherwise ERR_UNAVAILABLE. */
    void (*closed)(void *arg, int code, const char *reason);
};

/* Starts connecting. Returns 0, ERR_NOMEM from nghttp2, or ERR_IO if no descriptor is available. */
int grpc_new(const struct grpc_options *o, const struct grpc_callbacks *callbacks, struct grpc **out) MUST_CHECK;
/* Closes the connection and frees pending calls without invoking their handlers. Accepts NULL. From within a callback,
 * this takes effect when the callback returns. */
void grpc_free(struct grpc *g);
/* Returns true while the host name is being resolved. The lookup thread keeps running after grpc_free. */
bool grpc_is_resolving(const struct grpc *g);
/* Returns true while the TCP handshake is in progress. */
bool grpc_is_connecting(const struct grpc *g);
/* Returns why the connection could not be opened, as the `os_errno` of dial_done_fn, or 0 for any other reason. */
int grpc_open_errno(const struct grpc *g);
/* Returns true if new calls can be made: the connection is open and the server has not sent GOAWAY. */
bool grpc_is_ready(const struct grpc *g);
/* Returns tls_server_expiry_us of an open connection, or 0 without TLS. */
uint64_t grpc_server_expiry_us(const struct grpc *g);

struct grpc_header {
    const char *name, *value; /* The name must be lower case, and the value printable. */
};

struct grpc_request {
    const char *path;    /* static string of the form "/package.Service/Method" */
    const void *message; /* must stay valid until the call ends or is cancelled */
    size_t len;
    const struct grpc_header *headers; /* additional request headers; copied */
    size_t n_headers;                  /* at most GRPC_HEADERS_MAX */
    uint32_t timeout_ms;               /* 0 for no timeout */
    bool is_stream;                    /* The server streams messages until either side ends the call. */
};
#define GRPC_HEADERS_MAX 2

struct grpc_end {
    int status;         /* gRPC status code, not necessarily one listed in enum grpc_status */
    const char *reason; /* one-line error message; empty if status is GRPC_OK */
    bool is_unprocessed;
    const uint8_t *response; /* response message of a unary call; NULL unless status is GRPC_OK */
    size_t len;
};

struct grpc_handler {
    void *arg;
    void (*message)(void *arg, const uint8_t *message, size_t len); /* required only for streaming calls */
    void (*ended)(void *arg, const struct grpc_end *end);
};

/* Starts a call. Requires grpc_is_ready(). Returns NULL if nghttp2 is out of memory. */
struct grpc_call *grpc_call(struct grpc *g, const struct grpc_request *r, const struct grpc_handler *h);
/* Cancels and frees a call, and resets its stream. Its handler is not called again. */
void grpc_cancel(struct grpc_call *c);

#endif
