/* The server for the rollcall protocol: listeners, connections and watchers. Control thread only.
 *
 *     readable ──► requests ──► core_event ──► replies, changes ──► protocol_server_flush (one send per client)
 *
 * At the end of each event loop iteration, the caller runs core_tick and then protocol_server_flush. If work remains,
 * the server schedules another iteration itself. The buffers of all connections share one limit
 * (platform/net/admission.h). */
#ifndef API_RESP_IO_SERVER_H
#define API_RESP_IO_SERVER_H

#include <stdbool.h>
#include <stdint.h>

#include <ev.h>

#include "base/err.h"
#include "base/metrics.h"
#include "control/core/core.h"
#include "api/resp/command.h"
#include "api/resp/io/module.h"

struct protocol_server;

#define PROTOCOL_REQUEST_MAX (256 * 1024)       /* bytes; enough to restore the largest instance from a backup */
#define PROTOCOL_REPLY_MAX   (32 * 1024 * 1024) /* bytes; a larger reply that is not streamed becomes -LIMIT */

/* Creates a server without listeners, and registers it with the core as a receiver of replies. Borrows `tasks` and
 * the objects in `deps`. Configure the server before adding listeners. */
struct protocol_server *protocol_server_new(const struct protocol_module_deps *deps, const struct command_tasks *tasks);
/* Closes all connections without reporting the disconnects to the core. Call before core_free. Accepts NULL. */
void protocol_server_free(struct protocol_server *c);
/* Adds a non-blocking listening socket, which the caller closes after freeing the server. */
void protocol_server_listen(struct protocol_server *c, int fd);
/* Applies new settings from the next request on. Borrows `registry`. */
void protocol_server_configure(struct protocol_server *c, uint32_t max_clients,
                               const struct registry_options *registry);
/* Checks each connection against a new token set: one with a watch or LIST closes if its rights change. Borrows
 * `tokens`; the previous set must still exist. */
void protocol_server_set_tokens(struct protocol_server *c, const struct access_tokens *tokens);
/* Calls `visit` for each connection, except those of other nodes. */
void protocol_server_each_client(const struct protocol_server *c, access_client_fn *visit, void *arg);

/* Borrows `tls`, which may be NULL, for new connections. If TLS is required, cleartext TCP connections close. */
void protocol_server_set_tls(struct protocol_server *c, struct tls *tls, bool is_required);

/* Sets whether the registry is still loading. Commands that read it are rejected meanwhile. */
void protocol_server_set_starting(struct protocol_server *c, bool is_starting);

/* While paused, the server neither accepts connections nor starts requests, but still sends outstanding replies. */
void protocol_server_pause(struct protocol_server *c, bool is_paused);
/* Shuts down a paused server: each connection closes once its outstanding replies are sent. Requests that have not
 * started are discarded. */
void protocol_server_finish(struct protocol_server *c);

/* Wakes the watchers after a change. `server` is a struct protocol_server. */
void protocol_server_changed(void *server);
/* Completes an asynchronous request such as NOTIFY TEST. Calls `write` to encode the reply if the client is
 * connected. */
void protocol_server_reply(struct protocol_server *c, uint64_t request,
                           void (*write)(struct resp_writer *w, const void *arg), const void *arg);
/* Sends pending output. Call after core_tick in each event loop iteration. */
void protocol_server_flush(struct protocol_server *c);

struct protocol_counts {
    uint64_t accepted, refused, requests, slow_watchers, framing_errors, auth_failures; /* totals since startup */
    uint64_t open, watching, max_open; /* current connections, watchers and limit */
    uint64_t cleartext, tls_failures;
    uint64_t buffered, over_memory; /* bytes that count against ADMISSION_BYTES_MAX, and connections closed for it */
};
void protocol_server_counts(const struct protocol_server *c, struct protocol_counts *out);

extern const struct metric_table protocol_metrics;
void protocol_server_collect(const struct protocol_server *c, struct metric_sink *sink); /* Emits the metrics. */

#endif
