/* The uplink keeps the server's registrations equal to the agent's latest list of instances, the manifest. It has a
 * thread of its own, because the client blocks, and a server that hangs must not delay checks or engine events.
 *
 *     event loop ── uplink_submit(manifest) ──► thread ──► server
 *                ◄────── on_facts ─────────────
 *
 * Call all functions on the event loop's thread. */
#ifndef AGENT_IO_UPLINK_H
#define AGENT_IO_UPLINK_H

#include <ev.h>

#include "agent/io/facts.h"
#include "agent/io/resolver_check.h"
#include "agent/manifest.h"
#include "client/settings.h"

struct uplink;

struct uplink_options {
    struct ev_loop *loop;
    struct client_settings *settings; /* Only the uplink may use them until uplink_stop returns. */
    const struct client_options *client_options;
    const char *host_name;  /* borrowed; for the host's report, which is not sent if this is NULL */
    const char *address;    /* borrowed; the host's address, or NULL to find it */
    const char *state_path; /* borrowed; see port_check_define in control/health/io/port_check.h */
    /* Called after the first connection and whenever the facts change. Nothing is sent until the next uplink_submit. */
    void (*on_facts)(void *arg, const struct agent_facts *facts);
    void *arg;
};

/* Starts the thread. Returns 0 or ERR_IO. */
int uplink_start(const struct uplink_options *o, struct uplink **out, struct err *e) MUST_CHECK;
/* Hands over a manifest. With `shares_files`, the agent leaves files to the server, which is then watched closely. */
void uplink_submit(struct uplink *u, struct manifest *m, bool shares_files);
/* Hands over the result of a lookup, which is reported after the next renewal. */
void uplink_set_lookup(struct uplink *u, struct lookup_result result);
/* Says whether a service file is invalid, which is reported once it has lasted. */
void uplink_set_invalid_file(struct uplink *u, bool is_invalid);
/* Reads client.conf, the token and the CA again, and reconnects. */
void uplink_reload(struct uplink *u);
/* Ends the thread and frees the uplink. With `must_leave`, first tries to deregister everything. Accepts NULL. */
void uplink_stop(struct uplink *u, bool must_leave);

#endif
