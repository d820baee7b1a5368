/* Keeps a client from reading a cluster node's stale data while its list has a fresh server. A node is fresh while etcd
 * confirms its copy of the registry (see [etcd] max_staleness), and a standalone server always is.
 *
 * client_open does this for a new connection, and the functions here for one that stays open. Neither looks further if
 * the list has one server, or with client_options.accepts_stale. */
#ifndef CLIENT_FRESHNESS_H
#define CLIENT_FRESHNESS_H

#include "client/client.h"

/* Returns the monotonic time at which to ask the connected server again whether it is fresh, or UINT64_MAX. */
uint64_t client_freshness_due_ms(const struct client *c);
/* Asks if that is due. No other reply may be outstanding. If the server is stale and another is fresh, closes the
 * connection, makes the next client_open start with that one, and returns ERR_UNAVAILABLE. Otherwise returns 0 or an
 * error of client_call. */
int client_freshness_check(struct client *c, struct err *e) MUST_CHECK;
/* Like client_receive_frame, but does the same as client_freshness_check while it waits. */
int client_freshness_receive_frame(struct client *c, struct reply *out, struct err *e) MUST_CHECK;
/* For a client that has reconnected after it has seen the registry at `revision`. Returns ERR_UNAVAILABLE if the server
 * is stale and has not reached that, because its data would undo changes. Otherwise returns 0 or an error of
 * client_call. */
int client_freshness_require_revision(struct client *c, uint64_t revision, struct err *e) MUST_CHECK;
/* Makes this thread's clients accept a stale server for some seconds. */
void client_freshness_suspend_search(void);

/* ── for client.c ── */

/* Notes what a reply to HELLO says. */
void client_freshness_note(struct client *c, const struct reply *hello);
/* Looks for a fresh server other than the index `known`, and stores its index in *found. Servers that do not respond
 * cost less than half a second together, and a vain search is not repeated for some seconds. */
bool client_freshness_find_server(const struct client *c, size_t known, size_t *found);
/* Returns true if the connected server is stale, and the list may have a better one. */
bool client_freshness_is_worth_searching(const struct client *c);

#endif
