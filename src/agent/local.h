/* Holds a service instance that the agent has found on this host, and derives its registration and the health checks
 * that the agent runs. */
#ifndef AGENT_LOCAL_H
#define AGENT_LOCAL_H

#include "agent/manifest.h"
#include "agent/source.h"
#include "base/list.h"
#include "base/map.h"

struct agent_host {
    char name[NODE_NAME_MAX + 1];   /* up to the first dot */
    char node[NODE_NAME_MAX + 1];   /* the whole name, or "localhost" to let the server name the Consul node */
    char address[ADDRESS_TEXT_MAX]; /* "" while it is unknown */
    char outer[ADDRESS_TEXT_MAX];   /* If not "", `address` is on loopback, and instances get this one if they can. */
    char suffix[AGENT_SUFFIX_LEN + 1];
};

/* Which of an instance's two addresses a check uses; see agent/io/dual_prober.h. */
struct address_choice {
    bool is_ipv6;
    uint64_t next_syn_ms; /* The other address is not tried before this time. */
};

struct local_instance {
    struct map_node node; /* in the inventory; the hash is spec_key of the service and the source's ID */
    struct list link;     /* in `group` */
    struct source_group *group;
    struct source_instance stated;    /* holds a reference to its spec; `file` is NULL */
    char ***commands;                 /* for each check of the stated spec, its argv or NULL */
    struct instance_spec *registered; /* NULL until local_derive succeeds */
    struct instance_spec *probed;     /* has only the checks that the agent runs; NULL if there are none */
    struct address_choice *choices;   /* for each check of `probed`, with room for all stated ones */
    bool is_on_loopback;              /* Its program does not listen on agent_host.outer. */
    char strings[];                   /* those of `stated` */
};

/* Validates and copies an instance. Returns 0 or ERR_BADARG. */
int local_new(const struct source_instance *in, struct local_instance **out, struct err *e) MUST_CHECK;
void local_free(struct local_instance *i);
/* Replaces i->registered and i->probed. While the host's address is unknown, only finds the errors that do not depend
 * on it. Returns 0 or an error of spec_new. */
int local_derive(struct local_instance *i, const struct agent_host *host, struct err *e) MUST_CHECK;
/* Returns what all checks of the instance say about its port. i->registered must be set. */
enum port_cover local_port_cover(const struct local_instance *i);
/* Returns whether the checks may use either of two addresses. i->probed must be set. */
bool local_has_address_choice(const struct local_instance *i);
/* Returns the index in the stated spec of check `k` of i->probed. */
size_t local_stated_index(const struct local_instance *i, size_t k);

#endif
