/* Writes the reply to LIST, HOST, OVERRIDE, EVENTS or AUDIT incrementally, because it may exceed a connection's output
 * limit. Performs no I/O; control thread only.
 *
 * Each item appears in its state at the time it is written. Every item that exists throughout the listing appears
 * once. The array length is fixed at the start, so the array is padded with nulls if items were removed. */
#ifndef PROTOCOL_LISTING_H
#define PROTOCOL_LISTING_H

#include <stdbool.h>
#include <stddef.h>

#include "protocol/command.h"
#include "registry/override/override.h"
#include "render/event_cursor.h"

struct listing;

/* These create a listing of what the client may read, or return NULL if out of memory. They copy `context`, and
 * borrow what it points to. A listing of an unknown service is empty. */
struct listing *listing_of_services(const struct render_context *context);
struct listing *listing_of_instances(const struct render_context *context, const char *service);
struct listing *listing_of_host(const struct render_context *context, const struct override_host *host);
/* Lists the overrides of `service` and its instances, or all overrides and host drains if it is NULL. */
struct listing *listing_of_overrides(const struct render_context *context, const char *service);
/* Lists the latest `count` events of a new cursor. */
struct listing *listing_of_events(const struct render_context *context, const struct event_cursor *events,
                                  uint64_t count);
void listing_free(struct listing *l); /* call before freeing the registry; accepts NULL */

/* Writes about `budget` bytes, which must be nonzero. Returns true when the list is complete or the buffer failed. */
bool listing_pump(struct listing *l, struct resp_writer *out, size_t budget);

#endif
