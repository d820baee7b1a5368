/* Loads the configured domains and their zone files, and collects the names that services may not use. */
#ifndef NAMESERVER_PUBLISH_IO_ZONES_H
#define NAMESERVER_PUBLISH_IO_ZONES_H

#include "base/err.h"
#include "model/registry/reserved.h"
#include "platform/config/config.h"
#include "nameserver/publish/publish.h"

/* Immutable. Configurations with the same domains, files and clusters share it. */
struct zones {
    unsigned refs;
    size_t n_domains;
    struct publish_domain domains[CONFIG_LIST_MAX];
    struct zone *zones[CONFIG_LIST_MAX]; /* Owned; NULL for a domain without a zone file. */
    struct dns_name *clusters;           /* Owned array of the subdomains that belong to remote clusters. */
    size_t n_clusters;
    struct reserved_names reserved;
};

/* Reads the zone files. If `current`, which may be NULL, has the same contents, it is shared and nothing is parsed.
 * On failure, `e` has the first error as "FILE:LINE: ...". Returns ERR_BLOCKED if a file that has records in `current`
 * has become empty. */
int zones_load(const struct config *c, struct zones *current, struct zones **out, struct err *e) MUST_CHECK;
/* Returns that ERR_BLOCKED without a load, for another process that is about to replace this one. */
int zones_verify_files(const struct zones *n, struct err *e) MUST_CHECK;
void zones_unref(struct zones *n); /* Accepts NULL. */

#endif
