/* A fake gRPC server, based on nghttp2, that runs on the test's event loop. The request path selects its behaviour:
 *
 *     /echo      echoes the request message     /error   UNAVAILABLE with the percent-encoded text "out of %41"
 *     /refuse    REFUSED_STREAM                 /goaway  GOAWAY: this stream and later ones are not processed
 *     /never     never responds                 /http    HTTP 502, as from a proxy
 *     /plain     HTTP 200 without grpc-status   /packed  a compressed message
 *     /two       two messages                   /endless an endless response
 *     /drop      closes the connection          /stream  sends "a", "bb", "ccc" and keeps the stream open
 *     others     sends the messages from grpc_target_add_message and keeps the stream open */
#ifndef TESTS_LIB_FAKES_GRPC_TARGET_H
#define TESTS_LIB_FAKES_GRPC_TARGET_H

#include <ev.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct grpc_target;

struct grpc_target *grpc_target_new(struct ev_loop *loop);
void grpc_target_free(struct grpc_target *t);
uint16_t grpc_target_port(const struct grpc_target *t);
unsigned grpc_target_connections(const struct grpc_target *t); /* Number of connections accepted so far. */
unsigned grpc_target_pings(const struct grpc_target *t);
unsigned grpc_target_cancelled(const struct grpc_target *t); /* Number of streams that the client has reset. */
/* Appends a message to the canned response that future streams receive. */
void grpc_target_add_message(struct grpc_target *t, const void *message, size_t len);
/* Fails the calls whose path starts with `path`, which it borrows, as etcd does for a user without the right. */
void grpc_target_deny(struct grpc_target *t, const char *path);
/* Suspends or resumes all of the server's I/O, to simulate a stopped process. */
void grpc_target_stop(struct grpc_target *t, bool is_stopped);

#endif
