/* Regions by address: where a client or an instance is. Made from the configuration as a whole and never changed;
 * workers read it as part of the world. Regions have numbers from 1, in the order of their names, which is the same on
 * all nodes; 0 is no region. */
#ifndef ANSWER_DB_REGIONS_H
#define ANSWER_DB_REGIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/rcu_retire.h"
#include "config/config.h"
#include "dns/wire.h"

struct regions_options {
    const struct config_region *regions;
    size_t n;                               /* 0: there are no regions */
    const char *own;                        /* the region of clients that are in no subnet, folded; NULL: none */
    uint8_t threshold;                      /* see answer/db/spillover.h */
    const struct config_network *resolvers; /* whose clients' subnets are believed */
    size_t n_resolvers;
};

struct region_number { /* an address; of IPv4 the upper half of the first has it */
    uint64_t at[2];
};

/* Addresses from here to the next range, which is of another value. */
struct region_range {
    struct region_number from;
    uint8_t value;
};

struct region_map {
    uint32_t first, n; /* of the ranges; n is at least 1, and the first range begins at 0 */
};

#define REGION_HALVES 65536
#define REGION_MIXED  UINT8_MAX

struct region {
    char name[REGION_NAME_MAX + 1]; /* folded */
    uint8_t near[CONFIG_LIST_MAX];  /* numbers less 1, as answer/db/spillover.h wants them */
    uint8_t n_near;
};

struct regions {
    struct retired retired;
    uint8_t n, own, threshold;
    struct region list[CONFIG_REGIONS_MAX];
    struct region_map clients[2], resolvers[2]; /* of IPv4, of IPv6 */
    uint8_t v4[REGION_HALVES]; /* the region of all IPv4 addresses that begin with these 16 bits, or REGION_MIXED */
    struct region_range ranges[];
};

/* ERR_NOMEM. One allocation: freed or retired by its owner. */
int regions_new(const struct regions_options *o, struct regions **out) MUST_CHECK;
/* The region of the longest subnet that holds the address of `len` bytes (4 or 16, else it is in none); 0: it is in
 * none. */
uint8_t regions_search(const struct regions *r, const uint8_t *address, size_t len);
static inline uint8_t regions_at(const struct regions *r, const uint8_t *address, size_t len)
{
    uint8_t region = len == 4 ? r->v4[wire_get16(address)] : REGION_MIXED;
    return region != REGION_MIXED ? region : regions_search(r, address, len);
}
/* The same, and how many leading bits of the address say so: all addresses that begin with them are there. */
uint8_t regions_at_scope(const struct regions *r, const uint8_t *address, size_t len, uint8_t *scope);
bool regions_believe(const struct regions *r, const uint8_t *resolver, size_t len);
uint8_t regions_named(const struct regions *r, const char *folded); /* 0: there is none */
/* Do their numbers mean the same? Both may be NULL. */
bool regions_are_same(const struct regions *a, const struct regions *b);

#endif
