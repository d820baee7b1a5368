/* Overrides and host drains in the client: reading them from the server, setting them again, and showing them. */
#ifndef CLI_OVERRIDES_H
#define CLI_OVERRIDES_H

#include "base/buf.h"
#include "client/client.h"
#include "model/registry/override/override.h"

struct override_list {
    struct override *items; /* release with free() */
    size_t n;
};

/* Reads all overrides that the client may see, sorted by override_compare. Returns 0, an error of client_call,
 * ERR_NOAUTH or ERR_UNAVAILABLE if the server rejects the request, or ERR_FORMAT. `out` is empty on error. */
int overrides_fetch(struct client *c, struct override_list *out, struct err *e) MUST_CHECK;
/* Orders two struct override by target, for qsort and bsearch. */
int override_compare(const void *a, const void *b);
/* Appends the request that sets the override, whether or not its target exists. */
void override_encode_request(const struct override *o, struct buf *requests);

/* Appends "SERVICE ID", "SERVICE" or "host HOST". */
void override_print_target(const struct override *o, struct buf *out);
/* Returns true if `name` is that of an event about an override or a host drain, such as "override_set". */
bool override_is_event(const char *name);
/* Appends the target, the values and the actor of an event about an override or a host drain, as in
 * "web a  weight=7  token=ops ...". */
void override_print_event(const struct reply *event, struct buf *out);

#endif
