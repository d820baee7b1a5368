/* Loads the configured domains and their zone files, and collects the names that services may not use. */
#ifndef NAMESERVER_PUBLISH_IO_ZONES_H
#define NAMESERVER_PUBLISH_IO_ZONES_H

#include "base/err.h"
#include "platform/config/config.h"
#include "nameserver/publish/publish.h"

struct zones {
    size_t n_domains;
    struct publish_domain domains[CONFIG_LIST_MAX];
    struct zone *zones[CONFIG_LIST_MAX]; /* Owned; NULL for a domain without a zone file. */
    struct dns_name *clusters;           /* Owned array of the subdomains that belong to remote clusters. */
    size_t n_clusters;
    char **reserved; /* Owned names, such as "ns", "id.web" or ".service.local", for registry_reserve. */
    size_t n_reserved, cap_reserved;
};

/* Reads the zone files; release `out` with zones_fini. On failure, `e` has the first error as "FILE:LINE: ...". */
int zones_load(const struct config *c, struct zones *out, struct err *e) MUST_CHECK;
/* Frees the zones, cluster subdomains and reserved names, and leaves `n` empty. */
void zones_fini(struct zones *n);

#endif
