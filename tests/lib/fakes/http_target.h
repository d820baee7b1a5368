/* A fake HTTP server for health probe tests that runs on the test's event loop. The request path selects its behaviour:
 *
 *     /ok     200 with keep-alive  /huge    200 with an endless body
 *     /204    204                  /close   200, then closes without "Connection: close"
 *     /301    301 to /ok           /half    200, closes in the middle of the body
 *     /500    500                  /empty   closes without a response
 *     /slow   never responds       /noise   a response that is not HTTP
 *     /reset  TCP reset            /given   the text of http_target_give, then closes */
#ifndef TESTS_LIB_FAKES_HTTP_TARGET_H
#define TESTS_LIB_FAKES_HTTP_TARGET_H

#include <ev.h>
#include <stdint.h>

struct http_target;

/* Listens on loopback. `family` is AF_INET or AF_INET6. Returns NULL if the host does not support that family. */
struct http_target *http_target_new(struct ev_loop *loop, int family);
void http_target_free(struct http_target *t);
void http_target_give(struct http_target *t, const char *response); /* Borrows `response`. */
uint16_t http_target_port(const struct http_target *t);
unsigned http_target_connections(const struct http_target *t); /* Number of connections accepted so far. */
unsigned http_target_requests(const struct http_target *t);
const char *http_target_last(const struct http_target *t); /* Raw text of the latest request. */

#endif
