/* Writes the reply to LIST incrementally, because it may exceed a connection's output limit. Performs no I/O; control
 * thread only.
 *
 * Each service or instance appears in its state at the time it is written. Every item that exists throughout the
 * listing appears once. The array length is fixed at the start, so the array is padded with nulls if items were
 * removed. */
#ifndef PROTOCOL_LISTING_H
#define PROTOCOL_LISTING_H

#include <stdbool.h>
#include <stddef.h>

#include "protocol/command.h"
#include "registry/override/override.h"

struct listing;

/* Lists the instances of `service` (none if it is unknown), or if it is NULL, all services that the client may read.
 * Borrows `client`. Returns 0 or ERR_NOMEM. */
int listing_new(const struct command_server *s, const struct access_client *client, const char *service,
                struct listing **out) MUST_CHECK;
void listing_show_secrets(struct listing *l); /* lists checks without redaction while the client is an admin */
/* Turns a new list of services into the instances of `host`, or one of OVERRIDE_SERVICE into the overrides. */
void listing_select(struct listing *l, const struct override_host *host);
/* Turns a new list of the unknown service "" into the `n` events after `from` that concern `service` (folded). */
void listing_select_events(struct listing *l, const struct event_cursor *from, const char *service, uint64_t n);
void listing_free(struct listing *l); /* call before freeing the registry; accepts NULL */
/* Writes about `budget` bytes, which must be nonzero. Returns true when the list is complete or the buffer failed. */
bool listing_pump(struct listing *l, const struct command_server *s, struct resp_writer *out, size_t budget);

/* Writes an instance's check tags as an array. */
void listing_write_check_tags(struct resp_writer *w, const struct instance_spec *d);

#endif
