/* HTTP on sockets: libmicrohttpd parses and sends, on the control thread's loop; src/http says what is answered.
 *
 *     readable ──► request ──► http_call_run ──► core_event        reply handler, httpd_change
 *                                   │                                       │
 *                                   └──► waits, suspended ◄─────────────────┘
 *     httpd_flush, at the end of each turn, after core_turn: what is ready is sent
 *
 * Nothing in here blocks. All calls on the control thread. */
#ifndef HTTP_IO_SERVER_H
#define HTTP_IO_SERVER_H

#include <stddef.h>
#include <stdint.h>

#include <ev.h>

#include "base/err.h"
#include "base/metrics.h"
#include "core/core.h"
#include "http/http.h"
#include "protocol/command.h"
#include "sys/module.h"

struct httpd;

struct httpd_tls { /* PEM; copied by the TLS library */
    char *certificate, *key;
    char *client_ca; /* NULL: clients need no certificate */
};

/* Borrows `env` and `address`, the IP address that is reported for this node. `tls` is NULL without HTTPS listeners.
 * Call httpd_configure before httpd_listen. Returns 0, ERR_NOMEM, or ERR_BADARG for an unusable certificate. */
int httpd_new(struct module_env *env, const char *address, const struct httpd_tls *tls, struct httpd **out,
              struct err *e) MUST_CHECK;
/* Closes all connections. Before core_free. NULL is allowed. */
void httpd_free(struct httpd *h);
/* Accepts on a listening, non-blocking socket, which stays the caller's, to close after httpd_free. ERR_NOMEM. */
int httpd_listen(struct httpd *h, int fd, bool is_tls) MUST_CHECK;
/* On reload. Open connections stay; new bounds and tokens count from the next request on. */
void httpd_configure(struct httpd *h, const struct config *c, const struct http_tokens *tokens);

/* While it is paused nobody is accepted, and no request begins; what has come waits. */
void httpd_pause(struct httpd *h, bool is_paused);
bool httpd_is_settled(const struct httpd *h); /* the core owes it nothing */
/* For good, after a pause: who waits for a change gets what there is, streams end, and connections are closed, each
 * when its reply is sent. Requests that have not begun are not answered. */
void httpd_finish(struct httpd *h);

/* Call for every registry change, including quiet ones. */
void httpd_change(struct httpd *h, const struct effect *change);
/* After core_turn. */
void httpd_flush(struct httpd *h);
/* Lease clock: when httpd_flush has work without an event; 0: at once; UINT64_MAX: none. */
uint64_t httpd_next_ms(const struct httpd *h);

struct httpd_counts {
    uint64_t accepted, refused, slow; /* connections; `slow`: closed because no whole request came in time */
    uint64_t requests, by_class[6];   /* replies by the first digit of their status */
    uint64_t open, waiting, streams;  /* now: connections, blocking queries with streams at rest, streams */
};
void httpd_counts(const struct httpd *h, struct httpd_counts *out);

extern const struct metric_table http_metrics;
/* If `h` is NULL, the INFO section is empty. */
void httpd_collect(const struct httpd *h, struct metric_sink *sink);

#endif
