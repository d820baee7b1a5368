/* Keeps a client's instances (lease.h) registered over one connection: pipelines their requests, times the renewals,
 * fails over between servers, and backs off. `rollcall run`, `register --keep` and the agent use it like this:
 *
 *     at lease_client_next_ms(&c):
 *         rc = lease_client_tend(&c, &e);
 *     then at c.due_ms, and after changing a lease:
 *         if (c.client.fd < 0)
 *             lease_client_reload(&c), rc = lease_client_open(&c, &e);
 *         if (rc == 0)
 *             rc = lease_client_sync(&c, &e);
 *         if (rc != 0)
 *             lease_client_back_off(&c);
 *
 * The functions block, and print nothing about leases. Use a lease client on one thread only. */
#ifndef CLIENT_LEASE_CLIENT_H
#define CLIENT_LEASE_CLIENT_H

#include "base/io/backoff.h"
#include "client/lease.h"
#include "client/machine.h"
#include "client/port_request.h"
#include "client/settings.h"

#define LEASE_REPORTS_MAX     UINT8_MAX /* for one instance */
#define LEASE_EXIT_TIMEOUT_MS 1000      /* If a deregistration takes longer, the lease is left to expire. */

struct lease_client;

struct lease_callbacks {
    /* Starts each lease_client_sync. May add leases, change goals, and send requests of its own. Returns 0, or an error
     * after which the next server is tried, unless it is ERR_UNAVAILABLE with a text of LEASE_OUTAGE. */
    int (*prepare)(struct lease_client *c, bool is_renewal, struct err *e);
    /* Appends REGISTER, with l->holder. */
    void (*encode_register)(struct lease_client *c, struct lease *l, struct buf *requests);
    /* Appends the REPORT requests, and returns their number. NULL if the client runs no checks but l->port. */
    size_t (*encode_reports)(struct lease_client *c, struct lease *l, bool only_failures, struct buf *requests);
    /* Called for each reply. May change goals, but not the list of leases. */
    void (*on_outcome)(struct lease_client *c, struct lease *l, enum lease_outcome outcome, const struct reply *reply);
    /* Called when a probe of l->port has news. */
    void (*on_port)(struct lease_client *c, struct lease *l, enum port_event event);
};

/* It must not move after lease_client_init. Close `client` at the end. */
struct lease_client {
    const struct lease_callbacks *callbacks;
    struct list leases; /* of struct lease; the user owns, adds and removes them */
    struct client_settings *settings;
    struct client_options options;
    struct client client;
    char machine[MACHINE_TEXT_SIZE];
    struct backoff backoff;
    uint64_t due_ms;           /* clock_mono_ms of the next renewal or, without a connection, of the next attempt */
    uint64_t heartbeat_ms;     /* clock_mono_ms of the next HEARTBEAT, or UINT64_MAX until the next sync */
    uint64_t probe_ms;         /* clock_mono_ms of the next probe of a port, or UINT64_MAX */
    uint64_t patient_until_ms; /* clock_mono_ms at which to give up on an overloaded server */
    uint64_t token_changed_ns; /* the ctime of the token file when it was last read, or 0 */
    uint64_t renew_ms; /* the interval that the shortest lease needs; UINT64_MAX at first, and the user may lower it */
    uint32_t timeout_ms; /* the basis of options.timeout_ms; the user may lower it */
    size_t n_unanswered; /* servers that have failed to reply since the latest prompt renewal */
    size_t used_index;   /* the server of the latest successful renewal, or SIZE_MAX */
    bool has_chosen;     /* client_choose_server has run since then. */
    bool is_leaving;     /* The server is unavailable, and gets only heartbeats until the next attempt. */
    bool watches_host;   /* client_watch_host has been called for this connection. */
    bool has_refusal;    /* The server has refused a request since the latest renewal began. */
    bool is_outage;      /* It has replied with LEASE_OUTAGE since then. */
};

/* Borrows `callbacks` and `settings`, and copies `options`. Does not connect. */
void lease_client_init(struct lease_client *c, const struct lease_callbacks *callbacks,
                       struct client_settings *settings, const struct client_options *options);
/* Takes over any changes in client.conf. Call it only without a connection. */
void lease_client_reload(struct lease_client *c);
/* Connects like client_open, which reads the token and the CA again. The next sync registers every instance again. */
int lease_client_open(struct lease_client *c, struct err *e) MUST_CHECK;
/* Sends what has changed. From c->due_ms on, also renews and retries everything. Returns 0 even if the server refuses
 * single instances. After an error, the connection stays open only if the server is merely unavailable. */
int lease_client_sync(struct lease_client *c, struct err *e) MUST_CHECK;
/* Sends a HEARTBEAT if one is due, by whose absence the server notices a dead host early, and leaves an unavailable
 * server when the next attempt is due. After an error, the connection is closed and that attempt is due at once.
 * Also probes the ports, and makes a renewal due if one has changed. Before a renewal, it closes the connection if the
 * token file has a new valid token. */
int lease_client_tend(struct lease_client *c, struct err *e) MUST_CHECK;
/* Returns the clock_mono_ms of the next heartbeat, probe, renewal or attempt. */
uint64_t lease_client_next_ms(const struct lease_client *c);
/* Sets c->due_ms for the next attempt after a failure, early enough to save the leases. */
void lease_client_back_off(struct lease_client *c);
/* Syncs for a client that is about to stop and cannot back off. After a failure or a refusal, it tries one new
 * connection to each server at once. Returns like lease_client_sync. */
int lease_client_sync_now(struct lease_client *c, struct err *e) MUST_CHECK;

#endif
