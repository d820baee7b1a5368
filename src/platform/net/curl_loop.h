/* Runs a libcurl multi handle on a libev loop, without threads or busy polling. libev watches the sockets and the
 * timeout that curl requests. Connections are reused between transfers.
 *
 * This module looks up host names itself, and caches them for up to a minute. It therefore has to know the host: a
 * transfer must use no proxy, and must not follow redirects by itself. Only HTTP and SMTP are allowed. */
#ifndef PLATFORM_NET_CURL_LOOP_H
#define PLATFORM_NET_CURL_LOOP_H

#include <curl/curl.h>
#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct curl_loop;
struct tls;

/* Called when a transfer has finished. The handle has been removed, so it may be reused, cleaned up or added again.
 * Called only from the event loop, never from within a function of this header. */
typedef void curl_done_fn(void *arg, CURL *easy, CURLcode code);

/* Creates a multi handle that caches at most `max_idle` idle connections. Returns 0, or ERR_NOMEM from libcurl. */
int curl_loop_new(struct ev_loop *loop, long max_idle, curl_done_fn *done, void *arg,
                  struct curl_loop **out) MUST_CHECK;
/* For CURLOPT_CONNECT_ONLY: keeps finished handles attached, and their connections open, until curl_loop_remove. */
void curl_loop_stay_connected(struct curl_loop *c);
/* Frees the multi handle. All transfers must have been removed. Accepts NULL. */
void curl_loop_free(struct curl_loop *c);
/* Makes a handle require TLS 1.2 or later, and trust only the CAs of `trust`, which must outlive its transfers. Returns
 * false if libcurl runs out of memory. */
bool curl_loop_set_trust(CURL *easy, struct tls *trust) MUST_CHECK;
/* Starts a transfer to the host of its URL, never through a proxy. The caller still owns `easy`. A lookup may take
 * 30 s in addition to the handle's timeouts. Returns 0, or ERR_NOMEM if libcurl or the lookup lacks resources. */
int curl_loop_add(struct curl_loop *c, CURL *easy) MUST_CHECK;

struct curl_destination {
    const char *host; /* that of CURLOPT_CONNECT_TO, or else of the URL; copied */
    uint16_t port;
    uint64_t timeout_ms; /* replaces CURLOPT_TIMEOUT_MS, and includes the lookup; not 0 */
};
/* Like curl_loop_add, for a transfer that has a deadline or that may connect to another host than that of its URL. */
int curl_loop_add_to(struct curl_loop *c, CURL *easy, const struct curl_destination *to) MUST_CHECK;
/* Cancels a transfer without calling `done`. Must not be called from the `done` callback. */
void curl_loop_remove(struct curl_loop *c, CURL *easy);

#endif
