/* Builds the REGISTER request with which a client sends an instance's definition to the server. */
#ifndef CLIENT_SPEC_REQUEST_H
#define CLIENT_SPEC_REQUEST_H

#include "base/buf.h"
#include "model/spec/spec.h"

#define REQUEST_ARGS_MAX 2048 /* the server's limit on arguments per request */

/* Returns false if the REGISTER request for `d` could exceed REQUEST_ARGS_MAX. The server would then disconnect. */
bool spec_request_fits(const struct instance_spec *d);
/* Appends the REGISTER request for a spec that fits. A NULL `ttl` leaves the lease to the server. With `keeps_node`,
 * the server does not record its own name for a spec without a node. `holder` may be NULL. */
void spec_request_encode(struct buf *requests, const char *service, const struct instance_spec *d, const char *ttl,
                         const char *holder, bool keeps_node);

#endif
