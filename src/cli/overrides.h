/* Overrides, shares and drains in the client: reading them from the server, setting them again, and showing them. */
#ifndef CLI_OVERRIDES_H
#define CLI_OVERRIDES_H

#include "base/buf.h"
#include "client/client.h"
#include "model/registry/override/override.h"

struct override_list {
    struct override *items; /* release with free() */
    size_t n;
};

/* Converts an item of the reply to OVERRIDE or DRAINS. Returns 0 or ERR_FORMAT. */
int override_from_reply(const struct reply *map, struct override *out, struct err *e) MUST_CHECK;
/* Converts an item of a share's field "effects". The result borrows from it. */
struct share_effect share_effect_from_reply(const struct reply *map);
/* Reads all overrides that the client may see, sorted by override_compare. Returns 0, an error of client_call,
 * ERR_NOAUTH or ERR_UNAVAILABLE if the server rejects the request, or ERR_FORMAT. `out` is empty on error. */
int overrides_fetch(struct client *c, struct override_list *out, struct err *e) MUST_CHECK;
/* The same for the first OVERRIDES_MAX drains of single instances, unsorted. The previous release lists none. */
int overrides_fetch_drains(struct client *c, struct override_list *out, struct err *e) MUST_CHECK;
/* Orders two struct override by target, for qsort and bsearch. */
int override_compare(const void *a, const void *b);
/* Appends the request that sets the override, whether or not its target exists. */
void override_encode_request(const struct override *o, struct buf *requests);
#define GROUP_ARGC 4
/* Fills in the start of a GROUP request for a tag, a region or a share, and returns its length. */
size_t override_name_group(const struct override *o, const char *argv[GROUP_ARGC]);

/* Appends "SERVICE ID", "SERVICE", "host HOST", or the selection of a tag or a region as `rollcall drain` takes it. */
void override_print_target(const struct override *o, struct buf *out);
/* Returns true if `name` is that of an event about an override, a share or a stored drain, such as "override_set". */
bool override_is_event(const char *name);
/* Appends the target, the values and the actor of such an event, as in
 * "web a  weight=7  token=ops ...". */
void override_print_event(const struct reply *event, struct buf *out);

#endif
