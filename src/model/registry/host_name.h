/* Decides which host gets a DNS name or an address that several hosts claim ("Names of hosts" in
 * docs/design/query-path.md).
 *
 * An instance with a KEEPER claims its HOST_NAME and HOST_ADDRESS. Machines behind one NAT address thus have separate
 * claims. A host is named while its claim holds both. That depends on the stored instances and tokens and on the
 * cluster's nodes, but not on the order in which they were loaded. Control thread only. */
#ifndef MODEL_REGISTRY_HOST_NAME_H
#define MODEL_REGISTRY_HOST_NAME_H

#include "model/registry/host.h"

/* The IDs change with the name, so a mere restart of the agent would leave the old instances to expire. */
#define HOST_RENAME_ADVICE "on one of them, stop the agent, change the host name, and start the agent again"

enum claim_key { CLAIM_NAME, CLAIM_ADDRESS, N_CLAIM_KEYS };

struct host_claim {
    struct map_node node; /* By the invitation that would reserve its name. */
    struct claim_part {
        struct map_node node;
        struct host_claim *claim;
        bool is_proven;               /* The token was invited under this name, or connects from this address. */
        char text[NODE_NAME_MAX + 1]; /* Normalized. */
    } parts[N_CLAIM_KEYS];
    struct list changed;
    uint32_t rank;                 /* ATTRIBUTE_HOST_RANK */
    uint32_t n_instances, n_alive; /* An instance is alive unless it is drained, or silent and unhealthy. */
    bool had_name;                 /* At its last review. This only detects a change. */
    char token[AUTHOR_SIZE];       /* For all tokens of an invitation, host-NAME. */
    char source[KEEPER_MAX + 1];   /* client_host.address */
};

/* Returns the claim of the named host with this normalized name or address, or NULL. */
const struct host_claim *registry_named_host(const struct registry *r, enum claim_key key, const char *text);
/* Returns the HOST_NAME of any instance, even a former one, or NULL if it has none or the name is another host's. */
const char *registry_host_name(const struct registry *r, const struct instance_spec *d);
/* Returns the address of a live host that has `name`, if that is not the one at `address`, or else NULL. It is
 * "the server" for a standalone server that claims no address. `source` is the client_host.address of the asker. */
const char *registry_name_holder(const struct registry *r, const char *name, const char *address, const char *source);
/* Returns whether a token other than that of `d`, which may be NULL, was invited under the name. */
bool registry_name_is_reserved(const struct registry *r, const char *name, const struct instance_spec *d);
/* Returns whether the claim of a new registration may be stored, and sets its rank, which puts it behind competing
 * claims. `is_address_used` says that another host has registered an instance at its HOST_ADDRESS. */
bool registry_admit_claim(const struct registry *r, const struct instance_spec *d, bool is_address_used,
                          uint32_t *rank);

/* Claims a name for a standalone server's host, whose agent leaves the service files to the server. It gets the first
 * of `addresses`, unless that is a loopback address. A NULL `name` withdraws the claim. */
void registry_name_own_host(struct registry *r, const char *name, const char *addresses);

/* Iterates over all claims, starting with NULL. */
const struct host_claim *registry_next_claim(const struct registry *r, const struct host_claim *after);
/* Returns the first claim whose name or address may have changed hands, or NULL. */
const struct host_claim *registry_changed_claim(const struct registry *r);
void registry_pop_changed_claim(struct registry *r);               /* Frees that claim if it has no instance. */
void registry_review_name(struct registry *r, const char *folded); /* Makes the claims to a name count as changed. */

/* The rest is for the registry. */
void host_claim_update(struct registry *r, const struct instance *i);
void host_claims_review_token(struct registry *r, const char *token);
void host_claims_fini(struct registry *r);

#endif
