/* Resolves an instance's host name against the published names, as a client's A and AAAA queries would be answered. An
 * instance whose host name is in a local domain is called an alias. Control thread only. */
#ifndef NAMESERVER_PUBLISH_RESOLVE_H
#define NAMESERVER_PUBLISH_RESOLVE_H

#include "nameserver/publish/publish.h"

#define RESOLVE_LINKS_MAX     8    /* Aliases and CNAME records in a row. */
#define RESOLVE_NAMES_MAX     64   /* Distinct names that one host name may lead to. */
#define RESOLVE_ADDRESSES_MAX 1024 /* The search ends when it has found so many addresses of one family. */

/* Tells the caller what the result depends on, apart from publish_zone_version. */
struct resolve_callbacks {
    /* The result depends on the service with this normalised name, which need not exist. */
    void (*on_service)(void *arg, const char *service);
    /* The result includes a name outside the local domains. Returns its known addresses. */
    const struct host_addresses *(*on_external)(void *arg, const char *name);
    /* Returns the name in the server's domains that an external name is known to be a CNAME for, or NULL. */
    const struct dns_name *(*local_name_of)(void *arg, const char *name);
    void *arg;
};

struct resolve_result {
    struct address_set *addresses; /* The caller owns the reference. NULL if there is no address. */
    const char *reason;            /* Why a local name has no address, or NULL. A string constant. */
    const char *limit;             /* The limit that may have left addresses out, or NULL. A string constant. */
    size_t cost;                   /* The names and instances that were examined, as a measure of the time taken. */
};

/* Resolves a valid host name, with much lower limits if its token `is_over_quota`. publish_flush must have succeeded
 * since the last change of the registry. */
void publish_resolve(const struct publisher *p, const char *host, bool is_over_quota,
                     const struct resolve_callbacks *callbacks, struct resolve_result *out);
/* Returns a number that changes whenever the domains or the static names may have changed. */
uint64_t publish_zone_version(const struct publisher *p);

#endif
