/* Writes a long RESP list reply incrementally, because it may exceed a connection's output limit. It serves LIST,
 * FIND, VIRTUAL, HOST, AGENT, GROUP, OVERRIDE, DRAINS, EVENTS and AUDIT. Performs no I/O; control thread only.
 *
 * Each item appears in its state at the time it is written. Every item that exists throughout the listing appears
 * once. The array length is fixed at the start, so the array is padded with nulls if items were removed. */
#ifndef API_RESP_LISTING_H
#define API_RESP_LISTING_H

#include <stdbool.h>
#include <stddef.h>

#include "api/resp/command.h"
#include "model/registry/override/override.h"
#include "api/render/event_cursor.h"

/* A listing copies its render context, and borrows what that points to. */
struct listing;

/* Creates a listing of the services that the client may read. */
struct listing *listing_of_services(const struct render_context *context);
/* Creates a listing of a service's instances, which is empty for an unknown service. The caller checks the client's
 * rights. */
struct listing *listing_of_instances(const struct render_context *context, const char *service);
/* Creates a listing of the instances on `host` that the client may read. */
struct listing *listing_of_host(const struct render_context *context, const struct override_host *host);
/* The same for the instances whose ID ends with a hyphen and `id_suffix`, which must be valid as an instance ID. */
struct listing *listing_of_agent(const struct render_context *context, const char *id_suffix);
/* The same for a tag or a region. If the group has a service, the caller checks the client's rights. */
struct listing *listing_of_group(const struct render_context *context, const struct override *group);
/* The same for the instances of `service`, or of all if it is NULL, that match `name` or `address`.
 * The former may be "", and the latter NULL; see model/spec/match.h. */
struct listing *listing_of_matches(const struct render_context *context, const char *service, const char *name,
                                   const struct address *address);
/* Creates a listing of the readable overrides of `service` and its instances, or of all readable overrides and host
 * drains if it is NULL. */
struct listing *listing_of_overrides(const struct render_context *context, const char *service);
/* Creates a listing of the drains of single instances. If `service` is not NULL, the caller checks the rights. */
struct listing *listing_of_drains(const struct render_context *context, const char *service);
/* Creates a listing of the latest `count` events of a new cursor, which is copied. */
struct listing *listing_of_events(const struct render_context *context, const struct event_cursor *events,
                                  uint64_t count);
/* Creates a listing of the readable virtual addresses of `service`, or of all if it is NULL, with their targets for
 * `client`, which it borrows. */
struct listing *listing_of_virtuals(const struct render_context *context, const char *service,
                                    const struct command_client *client);
void listing_free(struct listing *l);          /* call before freeing the registry; accepts NULL */
size_t listing_bytes(const struct listing *l); /* the memory that grows with the list; accepts NULL */

/* Writes about `budget` more bytes of the array; `budget` must be nonzero. Nulls replace items that were removed after
 * the length was announced. Returns true when the list is complete or the buffer failed, and false if it must be called
 * again. */
bool listing_pump(struct listing *l, struct resp_writer *out, size_t budget);

#endif
