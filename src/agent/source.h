/* The interface through which a source, such as the directory of service files or a container engine, hands its
 * instances to the agent's inventory.
 *
 *     s = inventory_add_source(inventory);     // before the event loop starts
 *     source_put(s, key, instances, n, &e);    // whenever a file or container appears or changes
 *     source_remove(s, key);
 *
 * A complete listing is enclosed in source_begin_listing and source_end_listing. A source that loses sight of its
 * subject, for example during an engine restart, calls nothing: its instances stay as they are until its next listing.
 *
 * Use only on the event loop's thread. No function blocks or calls back. */
#ifndef AGENT_SOURCE_H
#define AGENT_SOURCE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"
#include "model/spec/spec.h"

#define SOURCE_HOST_ADDRESS "this-host.invalid" /* In a spec or check_address, stands for the host's address. */

struct inventory;
struct service_file;
struct source;

struct source_instance {
    const char *service;
    /* The inventory takes a reference. The ID must be unique for the service on this host, and the same after a restart
     * of the agent; a suffix makes it unique among hosts. The agent runs all checks but those of the type ttl, and sets
     * the lease and the SOURCE attribute. */
    struct instance_spec *spec;
    const char *origin; /* such as "container shop-web-1"; SOURCE is this text, " on " and the host's name */

    /* Health that the source knows, such as that of a HEALTHCHECK. CHECK_NONE means that there is no result yet, so a
     * new instance is not served. Changing `has_health` registers the instance again; changing `health` does not. */
    bool has_health;
    enum check_status health;
    const char *output; /* explains `health`; may be NULL */
    bool is_draining;   /* The instance is registered but not served. */
    /* It is within its start allowance. A check that has never passed is then not reported as failing, so that the
     * instance remains in the state `starting`. */
    bool is_starting;

    const char *check_address; /* an IP address that replaces the spec's in its checks, or NULL */
    /* The checks are untrusted, and connect only to the instance's address or `check_address`. source_put rejects
     * scripts, ttl checks, redirects and checks that name another host. The source restricts the ports if it must. */
    bool is_confined;
    /* Holds the commands of script checks, or is NULL. A script check without a command is left to the server. */
    const struct service_file *file;
};

/* Adds a source, which the inventory owns. */
struct source *inventory_add_source(struct inventory *inventory);

/* Replaces the instances under `key`, such as a file name or a container ID, and copies what it needs. Repeating a call
 * changes nothing. Returns 0 or an error, which the caller reports. After ERR_BADARG, for a forbidden check, the key
 * keeps its instances. ERR_BLOCKED means that another key has one of the IDs, and only that instance was skipped. */
int source_put(struct source *s, const char *key, const struct source_instance *instances, size_t n,
               struct err *e) MUST_CHECK;
/* Removes the instances under `key`. Ignores an unknown key. */
void source_remove(struct source *s, const char *key);
/* Does the same, and tells the server that they have crashed, which raises an alert. One that the server has not
 * seen yet is first registered, without being served. */
void source_remove_crashed(struct source *s, const char *key);

/* Starts a complete listing, which may take many iterations of the event loop, and may be abandoned or restarted. */
void source_begin_listing(struct source *s);
/* Removes the keys that were not put since source_begin_listing. Once every source has ended a listing,
 * the agent deregisters what an earlier agent on this host has left behind. A source whose subject does not exist, such
 * as an engine without a socket, therefore ends an empty listing at startup. */
void source_end_listing(struct source *s);
/* While this is set, the containers that an earlier agent has left are exempt from that, and are kept as long as they
 * accept connections. */
void source_set_may_lack_containers(struct source *s, bool may_lack);

#endif
