/* Runs a libcurl multi handle on a libev loop, without threads or busy polling. libev watches the sockets and the
 * timeout that curl requests. Connections are reused between transfers. */
#ifndef PLATFORM_NET_CURL_LOOP_H
#define PLATFORM_NET_CURL_LOOP_H

#include <curl/curl.h>
#include <ev.h>

#include "base/err.h"

struct curl_loop;

/* Called when a transfer has finished. The handle has been removed, so it may be reused, cleaned up or added again.
 * Called only from the event loop, never from within a function of this header. */
typedef void curl_done_fn(void *arg, CURL *easy, CURLcode code);

/* Creates a multi handle that caches at most `max_idle` idle connections. Returns 0 or ERR_NOMEM. */
int curl_loop_new(struct ev_loop *loop, long max_idle, curl_done_fn *done, void *arg,
                  struct curl_loop **out) MUST_CHECK;
/* For CURLOPT_CONNECT_ONLY: keeps finished handles attached, and their connections open, until curl_loop_remove. */
void curl_loop_stay_connected(struct curl_loop *c);
/* Frees the multi handle. All transfers must have been removed. Accepts NULL. */
void curl_loop_free(struct curl_loop *c);
/* Starts a transfer. The caller still owns `easy`. Returns 0 or ERR_NOMEM. */
int curl_loop_add(struct curl_loop *c, CURL *easy) MUST_CHECK;
/* Cancels a transfer without calling `done`. Must not be called from the `done` callback. */
void curl_loop_remove(struct curl_loop *c, CURL *easy);

#endif
