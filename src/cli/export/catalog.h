/* Reads the registry with LIST, one service at a time, so that a large registry is never in memory all at once.
 *
 * Each instance is validated like a registration. Names and addresses can therefore be written to another program's
 * configuration without escaping. Metadata, and tags that are not DNS labels, still need escaping. */
#ifndef CLI_EXPORT_CATALOG_H
#define CLI_EXPORT_CATALOG_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"
#include "client/client.h"
#include "model/registry/registry.h"
#include "model/spec/listed_names.h"

#define CATALOG_ALL_RECORDS (LISTED_ADDRESSES | LISTED_SRV)
#define CATALOG_PUBLISHED   8 /* A flag beside those of enum listed_record: DNS has the name. */

struct catalog_instance {
    struct instance_spec *spec; /* owned; excludes checks inherited from a [service NAME] section */
    enum instance_state state;
    bool is_served;     /* the service's name has chosen it */
    bool is_stopping;   /* drained only by its own client, until it is registered again */
    bool is_static;     /* A server's service file or etcd import defines it. */
    bool is_name_taken; /* A host has the name ID.SERVICE. */
    uint16_t srv_weight;
    const char *stated_id; /* NULL unless the name of that ID has the instance. Points into `spec`, as does the next. */
    const char *target;    /* the ID in its SRV target */
    /* Owned. For each of the spec's listed names, the flags of the records that the server gives the instance there.
     * In a name that is not published, a served instance has all. */
    uint8_t *records;
    unsigned ordinal; /* numbers the copies of an instance whose host name has several addresses, from 0 */
};

/* Returns true if the service's name has the instance, at least as a standby. */
static inline bool catalog_is_in_service(const struct catalog_instance *i)
{
    return (i->records[LISTED_SERVICE] & LISTED_SRV) != 0;
}

struct catalog_service {
    const char *name;                         /* spelled as the caller requested it, or else as the server lists it */
    const char *folded;                       /* the name normalized with label_fold */
    const struct catalog_instance *instances; /* sorted by ID and ordinal */
    size_t n;
};

struct catalog_reader {
    /* Replace an instance that has a host name with one copy per pair of an IPv4 and an IPv6 address of that name. */
    bool resolves_hosts;
    const char *tag; /* If not NULL, reads only instances with this tag, whose name then stands in for the service's. */
    bool (*filter)(void *arg, const struct catalog_instance *i); /* returns false to omit the instance */
    /* Called for each service; `s` is valid only during the call. A nonzero result aborts the read. */
    int (*on_service)(void *arg, const struct catalog_service *s, struct err *e);
    void *arg;
    bool *has_hosts;    /* If not NULL, it is set when an instance has a host name. */
    bool needs_secrets; /* Read the checks without redaction, which needs admin rights. */
};

/* Reads the named services, or all if n_names is 0, sorted and without duplicates. An unknown service has no instances.
 * An error closes the connection. Returns 0, an error from client_call or on_service, ERR_NOAUTH or ERR_UNAVAILABLE if
 * the server rejects a request, or ERR_FORMAT for invalid data. */
int catalog_read(struct client *c, const char *const *names, size_t n_names, const struct catalog_reader *reader,
                 struct err *e) MUST_CHECK;

/* Parses one instance of a LIST reply; see catalog_reader for `resolves_hosts`, and catalog_instance for
 * `ordinal`. Returns 0, or ERR_FORMAT for an invalid instance. */
int catalog_parse(const struct reply *map, bool resolves_hosts, unsigned ordinal, struct catalog_instance *out,
                  struct err *e) MUST_CHECK;
void catalog_instance_fini(struct catalog_instance *i);

#endif
