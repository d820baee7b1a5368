/* A server of gRPC on the loop of the test, by nghttp2, with the manners that a client can meet. By path:
 *
 *     /echo      the message of the request     /error   UNAVAILABLE, "out of %41" percent-encoded
 *     /refuse    REFUSED_STREAM                 /goaway  GOAWAY: this one and later ones are not looked at
 *     /never     no answer                      /http    HTTP 502, as a proxy would
 *     /plain     HTTP 200 without grpc-status   /packed  a compressed message
 *     /two       two messages                   /endless bytes without end
 *     /drop      closes the connection          /stream  "a", "bb", "ccc", and stays open
 *     others     what grpc_target_tell has said, and stays open
 */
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
unsigned grpc_target_connections(const struct grpc_target *t); /* accepted so far */
unsigned grpc_target_pings(const struct grpc_target *t);
unsigned grpc_target_cancelled(const struct grpc_target *t); /* streams that the client has reset */
/* Another message for the streams that begin from now on. */
void grpc_target_tell(struct grpc_target *t, const void *message, size_t len);
/* It reads nothing and says nothing until it is told to go on, as a stopped process. */
void grpc_target_stop(struct grpc_target *t, bool is_stopped);

#endif
