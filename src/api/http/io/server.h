/* Connects the HTTP API to the network: accepts connections, passes their requests to the handlers, and sends the
 * responses. libmicrohttpd parses and sends; the handlers (api/http/http.h) produce the responses.
 *
 *     readable ──► request ──► http_call_run ──► core_event        reply handler, httpd_change
 *                                   │                                       │
 *                                   └──► suspended ◄──────── resume ────────┘
 *     httpd_flush sends completed responses at the end of each event loop iteration
 *
 * No function blocks. Control thread only. */
#ifndef API_HTTP_IO_SERVER_H
#define API_HTTP_IO_SERVER_H

#include <stdint.h>

#include <ev.h>

#include "base/err.h"
#include "base/metrics.h"
#include "control/core/core.h"
#include "api/http/http.h"
#include "api/http/io/module.h"
#include "api/resp/command.h"

struct httpd;

/* The HTTPS certificate, key and client CAs. Each connection holds a reference, so a reload can replace them. */
struct httpd_tls {
    unsigned refs;
    struct tls *parsed; /* for tls_check and the expiry times */
    struct gnutls_certificate_credentials_st *credentials;
    bool requires_client_cert;
};
/* Loads the TLS files of [http] into a new object with one reference. Returns 0, OpenSSL's ERR_NOMEM, ERR_IO or
 * ERR_BADARG. The caller releases `*out` even after an error. */
int httpd_tls_load(const struct config *c, struct httpd_tls **out, struct err *e) MUST_CHECK;
void httpd_tls_unref(void *tls); /* accepts NULL */
/* Takes a reference to `tls` and uses it for new connections, and to verify the clients of existing ones. */
void httpd_set_tls(struct httpd *h, struct httpd_tls *tls);

/* Creates the HTTP server without listeners. Borrows the objects in `deps`. Call httpd_configure, and for HTTPS
 * httpd_set_tls, before httpd_listen. Returns 0, ERR_IO, or ERR_NOMEM if libmicrohttpd cannot start. */
int httpd_new(const struct http_module_deps *deps, struct httpd **out, struct err *e) MUST_CHECK;
/* Closes all connections. Call it before core_free. Accepts NULL. */
void httpd_free(struct httpd *h);
/* Accepts connections on a non-blocking listener, which the caller closes after httpd_free. */
void httpd_listen(struct httpd *h, int fd, bool is_tls);
/* Applies a configuration and tokens, both borrowed. Connections stay open; waiting requests are reauthorized. */
void httpd_configure(struct httpd *h, const struct module_settings *settings);
/* Borrows a new token set, and ends the requests that have lost their rights. The previous set must still exist. */
void httpd_set_tokens(struct httpd *h, const struct access_tokens *tokens);
void httpd_each_client(const struct httpd *h, access_client_fn *visit, void *arg); /* once for each connection */

/* While paused, the server accepts no connections and holds requests instead of running them. Resuming schedules the
 * deferred requests. */
void httpd_pause(struct httpd *h, bool is_paused);
bool httpd_is_settled(const struct httpd *h); /* true if no request awaits a result from the core */
/* Starts a graceful shutdown after httpd_pause. Blocking queries return the current data, streams end, and each
 * connection closes once its response is sent. Queued requests get no response. */
void httpd_finish(struct httpd *h);

/* Updates the indexes and wakes the affected waiting requests. Call it for every registry change, even one that is not
 * reported to watchers. */
void httpd_change(struct httpd *h, const struct registry_change *change);
void httpd_setting_changed(struct httpd *h, const struct registry_setting *setting); /* wakes the event streams */
void httpd_nodes_changed(struct httpd *h); /* wakes the blocking queries that show the change */
/* Closes connections whose deadline has passed, schedules the requests whose wait has ended (unless the server is
 * paused), and lets libmicrohttpd send the responses that are ready. Call it after core_tick. */
void httpd_flush(struct httpd *h);
/* Returns when httpd_flush must next run, on the lease clock: 0 for immediately, UINT64_MAX if nothing is pending. */
uint64_t httpd_next_ms(const struct httpd *h);

struct httpd_counts {
    uint64_t accepted, refused, timed_out; /* connection totals; `timed_out` counts incomplete requests */
    uint64_t requests, by_class[6];        /* by_class counts responses by the first digit of the status code */
    uint64_t open, waiting, streams;       /* gauges: connections, requests waiting for a change, and streams */
    uint64_t cached;                       /* bytes in the response cache */
    uint64_t buffered, over_memory; /* bytes that count against ADMISSION_BYTES_MAX, and connections closed for it */
};
void httpd_counts(const struct httpd *h, struct httpd_counts *out);

extern const struct metric_table http_metrics;
/* Emits the values from httpd_counts as metrics. If `h` is NULL, the INFO section is empty. */
void httpd_collect(const struct httpd *h, struct metric_sink *sink);

#endif
