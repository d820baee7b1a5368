/* Counts the hosts whose clients keep instances registered (the attribute KEEPER), and those that are silent. Every
 * node of a cluster gets the same counts from its replica. Drained instances do not count, because their host may be
 * off on purpose. */
#ifndef MODEL_REGISTRY_LEASE_HOSTS_H
#define MODEL_REGISTRY_LEASE_HOSTS_H

#include "model/registry/instance.h"

struct registry;

/* Start with zeros. */
struct client_hosts {
    struct map by_name;                 /* Initialized on first use, like the other members. */
    struct list reportable;             /* The hosts that are new, silent or unused, or were at the last report. */
    struct claim *claims;               /* A lossy table of the latest registration at each address and port. */
    uint32_t n_hosts, n_silent, n_gone; /* Each includes the next. */
    uint32_t n_remote, n_remote_silent; /* The first two, without the hosts of the servers. */
    uint32_t n_writes;                  /* Silent marks that the store has yet to commit. */
    uint64_t writing_ms;                /* When n_writes was last 0. */
    uint64_t blind_ms;                  /* When hosts_observe last found the server blind, or 0. */
};

/* Allocates what hosts_count needs for the spec, until the next registry_report_hosts. Returns 0 or ERR_NOMEM. */
int hosts_prepare(struct registry *r, const struct instance_spec *d) MUST_CHECK;
/* Counts an instance of the service with this spec, which may be NULL, and this state, at its host and in the service's
 * n_silent. A `change` of -1 undoes that. If memory runs out, the host is not counted. */
void hosts_count(struct registry *r, struct service *s, const struct instance_spec *d, enum instance_state state,
                 int change);
void hosts_fini(struct client_hosts *h);

bool hosts_are_all_silent(const struct client_hosts *h); /* There are several remote hosts, and none is heard. */
/* Updates blind_ms. The server is blind while it has several remote clients and hears none of them, and while silent
 * marks have been waiting for the store for over a second, as thousands may. Call it whenever a silent instance is
 * reconciled, which also happens just before its client's return is stored. */
void hosts_observe(struct client_hosts *h, uint64_t now_ms);

/* Notes that a client has registered `d`, if its address and port differ from those of `old`, and the request has come
 * from that address. `old` and `actor` may be NULL. */
void hosts_note_claim(struct registry *r, const struct instance_spec *old, const struct instance_spec *d,
                      const struct actor *actor, uint64_t now_ms);
/* Returns whether a client other than the holder of `d` has newly registered its address and port after `since_ms`. It
 * may forget that after thousands of other registrations. */
bool hosts_have_rival_claim(const struct registry *r, const struct instance_spec *d, uint64_t since_ms);

#endif
