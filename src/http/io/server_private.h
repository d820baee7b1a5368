/* Shared by server.c (loop, listeners, connections) and server_exchange.c (a request and its reply). Nobody else
 * includes this. */
#ifndef HTTP_IO_SERVER_PRIVATE_H
#define HTTP_IO_SERVER_PRIVATE_H

#include <stdbool.h>
#include <stdint.h>

#include <arpa/inet.h>
#include <ev.h>
#include <microhttpd.h>

#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "http/io/server.h"
#include "http/options.h"
#include "http/waiters.h"
#include "net/accept.h"

enum { DAEMON_PLAIN, DAEMON_TLS, N_DAEMONS };

struct httpd_daemon {
    struct MHD_Daemon *mhd; /* NULL: not wanted */
    ev_io io;               /* its epoll descriptor */
    struct httpd *httpd;
};

/* Connections from one address. */
struct httpd_source {
    struct map_node node;
    uint8_t address[16];
    uint32_t n;
};

/* A connection, from the library's first word of it to its last. */
struct http_connection {
    struct httpd *httpd;
    int fd;
    struct wheel_entry deadline;    /* armed while a request is awaited */
    struct httpd_source *source;    /* NULL: not counted */
    char address[INET6_ADDRSTRLEN]; /* of another machine; "": this one */
    struct exchange *exchange;      /* the request that is being answered */
    bool is_known;                  /* its certificate is good, or it needs none */
    bool is_hung_up;                /* the peer sends nothing more, and has probably gone */
};

/* A request and its reply. */
struct exchange {
    struct httpd *httpd;
    struct http_connection *peer;
    struct MHD_Connection *connection;
    struct http_request request;
    struct http_call call;
    struct http_waiter waiter;
    struct map_node node; /* in httpd->asked, while the core has its event */
    struct list link;     /* in httpd->exchanges */
    struct list later;    /* in httpd->later: to run when there is time */
    uint64_t id;          /* of that event; 0: none */
    struct buf body;      /* of the request; then, of a stream, what is still to be sent */
    char *target;
    bool has_begun;    /* the whole request was here */
    bool is_done;      /* call.reply is to be sent; NULL: there was no memory for it */
    bool is_asleep;    /* suspended in the library */
    bool has_slept;    /* and had to wait for its reply */
    bool is_streaming; /* its head is on the way, and counted */
    size_t held;       /* bytes of the request's body, counted in httpd->bodies */
    bool is_ambiguous, is_too_large, is_one_too_many, is_stream_over;
};

struct httpd {
    struct ev_loop *loop;
    struct core *core;
    struct http_server server;
    const struct config_http *config;
    struct httpd_counts counts;
    struct httpd_daemon daemons[N_DAEMONS];
    struct listeners listeners; /* their kind is a daemon's place */
    struct http_waiters waiters;
    struct wheel deadlines;
    struct map sources, asked;
    struct list exchanges, later;
    uint64_t last_id, key;
    size_t bodies, replies; /* bytes of all requests that are not answered yet; of all replies that are kept */
    uint64_t busy_since_ms; /* clock_mono_ms of the first request of this turn; 0: none yet */
    int hangups;            /* an epoll of all connections, for their ends alone */
    ev_io on_hangup;
    bool wants_certificate; /* of clients that come through TLS */
    bool must_run;          /* something was woken: the library has to look */
    bool is_paused, is_finishing;
};

/* server.c */
/* Has this turn no time for more requests? It has for one. */
bool httpd_is_over(struct httpd *h);

/* server_peer.c: who may connect, and for how long without a request */
int peers_init(struct httpd *h) MUST_CHECK;
void peers_fini(struct httpd *h);
void peer_accepted(void *httpd, int fd, const struct sockaddr_storage *from, socklen_t len, int daemon);
void peer_refused(void *httpd, int fd, int daemon);
void peer_notify(void *httpd, struct MHD_Connection *connection, void **peer, enum MHD_ConnectionNotificationCode what);
void peer_await(struct http_connection *p); /* its next whole request, for so long */
void peers_expire(struct httpd *h);         /* those whose deadline is over */

/* server_tls.c */
bool peer_is_private(struct MHD_Connection *connection);                          /* does it come through TLS? */
bool peer_is_known(struct http_connection *p, struct MHD_Connection *connection); /* may it ask at all? */

/* server_exchange.c: callbacks of the library, and what wakes an exchange */
void *exchange_new(void *httpd, const char *target, struct MHD_Connection *connection);
enum MHD_Result exchange_request(void *httpd, struct MHD_Connection *connection, const char *url, const char *method,
                                 const char *version, const char *data, size_t *len, void **exchange);
void exchange_completed(void *httpd, struct MHD_Connection *connection, void **exchange,
                        enum MHD_RequestTerminationCode why);
/* The whole request is here, and there is time: the first run. */
void exchange_begin(struct exchange *x);
/* One run of its handler. `answer`: of the core. */
void exchange_run(struct exchange *x, const struct effect *answer, bool is_over);
/* The tokens are others now: who waits and may not any more is told so. */
void exchange_renew(struct exchange *x);
/* The end of the server: wakes it without a reply. */
void exchange_drop(struct exchange *x);
/* It waits no more: it is answered with what there is, or, if it has not begun, not at all. */
void exchange_finish(struct exchange *x);

#endif
