/* gRPC to one server over one HTTP/2 connection, in the clear or with TLS, on a libev loop and without blocking.
 *
 *     grpc_new ──► hooks.opened ──► concurrent grpc_calls ──► handler.ended of each ──► hooks.closed ──► grpc_free
 *
 * What it promises:
 *   - Every call ends once: by the server's answer, by its deadline, or with the connection.
 *   - `is_unprocessed` is only said where the server cannot have looked at the call: then it may be made again,
 *     whatever it does.
 *   - A server that is silent while calls wait for it is found out within some seconds (options.pings).
 *   - What is sent in a turn of the loop leaves with one write at its end.
 *   - A server can make it hold hold_max bytes and little more.
 *
 * Handlers and hooks are called from the loop only, never from within a function of this header. They may call
 * everything here, grpc_free included. One thread. */
#ifndef NET_GRPC_H
#define NET_GRPC_H

#include <ev.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "net/tls.h"

#define GRPC_HOST_MAX 255

enum grpc_status { /* those that a caller may want to know apart; the numbers are gRPC's */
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

struct grpc;      /* a connection */
struct grpc_call; /* gone when its handler.ended returns, or by grpc_cancel */

struct grpc_options {
    struct ev_loop *loop;
    const char *host; /* a name or an address, GRPC_HOST_MAX bytes at most; copied */
    uint16_t port;
    struct tls *tls;         /* NULL: in the clear. Outlives the connection */
    const char *server_name; /* whom the certificate is for; NULL: host */
    uint32_t open_ms;        /* until the server has spoken */
    size_t hold_max;         /* bytes of answers that are not complete, of all calls together */
    bool pings;              /* for servers that allow one each 5 s, as etcd does; others hang up for that */
};

struct grpc_hooks {
    void *arg;
    void (*opened)(void *arg);
    /* Or never opened. Last of all; then grpc_free is due. ERR_LIMIT: this host lacked something; ERR_UNAVAILABLE: all
     * else. */
    void (*closed)(void *arg, int code, const char *why);
};

/* ERR_NOMEM, ERR_IO: no descriptor. */
int grpc_new(const struct grpc_options *o, const struct grpc_hooks *hooks, struct grpc **out) MUST_CHECK;
/* Hangs up. Calls go without a word. NULL is allowed. */
void grpc_free(struct grpc *g);
/* Is the name of its host still looked up? That goes on after grpc_free. */
bool grpc_is_resolving(const struct grpc *g);
/* Takes new calls: it is open, and the server has not said that it goes. */
bool grpc_is_ready(const struct grpc *g);

struct grpc_header {
    const char *name, *value; /* lower case; printable */
};

struct grpc_request {
    const char *path;    /* "/package.Service/Method"; static */
    const void *message; /* borrowed until the call is gone */
    size_t len;
    const struct grpc_header *headers; /* copied */
    size_t n_headers;                  /* GRPC_HEADERS_MAX at most */
    uint32_t timeout_ms;               /* 0: none */
    bool is_stream;                    /* the server sends any number of messages, until one side ends it */
};
#define GRPC_HEADERS_MAX 2

struct grpc_end {
    int status;      /* enum grpc_status, or another of gRPC's */
    const char *why; /* one line for people; "" if status is GRPC_OK */
    bool is_unprocessed;
    const uint8_t *answer; /* the message of a call that is no stream; NULL unless status is GRPC_OK */
    size_t len;
};

struct grpc_handler {
    void *arg;
    void (*message)(void *arg, const uint8_t *message, size_t len); /* of a stream; others do not need it */
    void (*ended)(void *arg, const struct grpc_end *end);
};

/* The connection must be ready. NULL: no memory. */
struct grpc_call *grpc_call(struct grpc *g, const struct grpc_request *r, const struct grpc_handler *h);
/* Nothing more is heard of it; the server is told. */
void grpc_cancel(struct grpc_call *c);

#endif
