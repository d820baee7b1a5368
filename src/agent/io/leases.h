/* Registers and renews each instance in the agent's list (the manifest), and logs what happens to individual instances.
 * Sync the lease client only while there is a manifest. */
#ifndef AGENT_IO_LEASES_H
#define AGENT_IO_LEASES_H

#include "agent/manifest.h"
#include "base/map.h"
#include "client/lease_client.h"

#define LEASES_RENEW_MS RENEW_INTERVAL_MS /* the longest time between renewals */

struct leases {
    struct lease_client client;
    struct map by_key;
    const char *state_path;              /* The caller may set it; see port_check_define. */
    struct manifest *manifest;           /* owned; NULL at first */
    char surveyed[AGENT_SUFFIX_LEN + 1]; /* the suffix whose instances have been listed */
    uint64_t n_crashes_seen;             /* manifest_crashes.n_added of the previous manifest */
    uint64_t probing_ms;                 /* spent in this round */
    uint64_t status_hash;                /* of the status that systemd has */
};

/* The last two arguments are those of lease_client_init. */
void leases_init(struct leases *l, struct client_settings *settings, const struct client_options *options);
void leases_fini(struct leases *l); /* also disconnects */
/* Makes the next round list this agent's instances again, and deregister those that it does not have. */
void leases_survey_again(struct leases *l);
/* Takes ownership of a new manifest. */
void leases_set_manifest(struct leases *l, struct manifest *m);
/* Writes the containers that the agent has skipped or the server has refused; see model/spec/skipped.h. */
void leases_list_skipped(struct leases *l, struct buf *out);
/* Returns true, with a sentence that has the command, if the server's error means that the token lacks a right. */
bool leases_find_remedy(const char *error, const char *service, char out[ERR_TEXT_MAX]);
/* Logs a warning if DNS does not serve the name of the service that `source` defines. */
void leases_warn_of_name(const char *service, const char *source);

#endif
