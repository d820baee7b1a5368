/* Tracks what the server has from this agent, and sends the requests that make it match a manifest. All functions block
 * on the client's connection, and log what happens to single instances. */
#ifndef AGENT_IO_LEASES_H
#define AGENT_IO_LEASES_H

#include "agent/manifest.h"
#include "base/map.h"
#include "client/client.h"

#define LEASES_RENEW_MS 2500 /* the longest time between renewals; a quarter of RENEW_TIMEOUT_DEFAULT */

struct leases {
    struct map by_key;
    struct manifest *manifest;           /* owned; NULL at first */
    char surveyed[AGENT_SUFFIX_LEN + 1]; /* the suffix whose instances have been listed */
    uint64_t renew_ms;                   /* the time between renewals that the shortest lease needs */
    bool has_refusal;                    /* In the last renewal, the server rejected an instance. */
    bool must_retry;                     /* In the last round, the server could not handle a request for now. */
};

int leases_init(struct leases *l) MUST_CHECK; /* returns 0 or ERR_NOMEM */
void leases_fini(struct leases *l);
/* Takes ownership of a new manifest. */
void leases_set_manifest(struct leases *l, struct manifest *m);
/* Makes the next round register every instance again. Call it for each new connection. */
void leases_reconnected(struct leases *l);
/* Sends what has changed, or with `is_renewal` also renews and retries everything. There must be a manifest. Returns 0,
 * or an error if the caller should close the connection and try the next server. */
int leases_round(struct leases *l, struct client *c, bool is_renewal, struct err *e) MUST_CHECK;

#endif
