/* The addresses to which a name leads one client, with their shares. They point into the registry, and are valid until
 * its next change. Control thread only. */
#ifndef NAMESERVER_PUBLISH_TARGETS_H
#define NAMESERVER_PUBLISH_TARGETS_H

#include "model/registry/addresses.h"
#include "nameserver/publish/publish.h"

struct name_target {
    const struct instance *instance;
    struct ip_endpoint at;
    uint16_t priority;
    uint8_t region;  /* 0 if it is in all regions. */
    uint32_t weight; /* Its part of the instance's weight, in HOST_WEIGHT_UNIT. */
    uint64_t share;  /* Relative to the others. It is 0 for a standby, and in a region that the client does not use. */
};

struct targets {
    const struct publisher *publisher;
    uint8_t client_region;
    bool has_standbys;         /* Priorities are ignored. */
    struct name_target *items; /* The caller frees it. */
    size_t n, cap;
};

/* Returns an empty list for a client, whose address of 4 or 16 bytes selects its region. `client_len` is 0 if the
 * address is unknown. */
struct targets targets_for(const struct publisher *p, const uint8_t *client, size_t client_len);
/* Fills an empty list with the addresses that a name has in DNS before load balancing, each with a positive share. */
void targets_collect(struct targets *s, struct publish_lookup match);

/* ── the steps of targets_collect, for a caller that selects the addresses itself ── */

/* Returns the addresses at which the client reaches the instance. */
struct address_set targets_addresses_of(const struct targets *s, const struct instance *i,
                                        struct served_addresses *room);
/* Appends one of the instance's `n_addresses` addresses, which share its weight. */
void targets_add(struct targets *s, const struct instance *i, struct ip_endpoint at, unsigned n_addresses);
/* Sets the shares by weight and priority and, unless `name` is NULL, by that name's spillover between regions. */
void targets_share(struct targets *s, const struct pub_name *name);

#endif
