/* Maps client and instance addresses to regions. The map is built from the configuration, is immutable, and is part of
 * the snapshot that workers read. Regions are numbered from 1 in name order, so all cluster nodes agree on the numbers.
 * 0 means no region. */
#ifndef PLATFORM_CONFIG_REGIONS_H
#define PLATFORM_CONFIG_REGIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/rcu_retire.h"
#include "platform/config/config.h"
#include "dns/wire.h"
#include "model/spec/spec.h"

struct regions_options {
    const struct config_region *regions;
    size_t n;          /* Number of regions; may be 0. */
    const char *local; /* Normalised name of the region of clients outside all subnets, or NULL. */
    uint8_t threshold; /* Healthy percentage below which a region spills over (nameserver/answer/db/spillover.h). */
    const struct config_network *resolvers; /* Resolvers whose EDNS Client Subnet option is trusted. */
    size_t n_resolvers;
};

struct region_key { /* An IP address as a 128-bit integer. IPv4 uses the top 32 bits of at[0]. */
    uint64_t at[2];
};

/* Assigns `value` to the addresses from `from` up to the start of the next range, which has a different value. */
struct region_range {
    struct region_key from;
    uint8_t value;
};

struct region_map {
    uint32_t first, n; /* A non-empty slice of regions.ranges, whose first range starts at address 0. */
};

#define REGION_V4_PREFIXES 65536
#define REGION_MIXED       UINT8_MAX

struct region {
    char name[REGION_NAME_MAX + 1];    /* Normalised to lower case. */
    uint8_t fallback[CONFIG_LIST_MAX]; /* Fallback regions as zero-based indexes (region number - 1). */
    uint8_t n_fallback;
};

struct regions {
    struct retired retired;
    size_t refs; /* Control thread only. */
    size_t size; /* Of the allocation, in bytes. */
    uint8_t n, local, threshold;
    struct region list[CONFIG_REGIONS_MAX];
    struct region_map clients[2], resolvers[2]; /* Index 0 is IPv4, index 1 is IPv6. */
    uint8_t v4[REGION_V4_PREFIXES];             /* The region of each IPv4 /16, or REGION_MIXED if it spans several. */
    struct region_range ranges[];
};

/* Builds the map as one allocation with one reference. */
struct regions *regions_new(const struct regions_options *o);
/* Releases a reference, and retires the map with the last one. Accepts NULL. */
void regions_unref(struct regions *r, struct retire_batch *batch);
/* Returns the region of an address by longest prefix match, or 0 if no subnet matches or `len` is not 4 or 16. */
uint8_t regions_search(const struct regions *r, const uint8_t *address, size_t len);
/* Returns the region of an address of `len` bytes, or 0 if it has none. A table by /16 saves the binary search for most
 * IPv4 addresses. */
static inline uint8_t regions_at(const struct regions *r, const uint8_t *address, size_t len)
{
    if (len == 4) {
        uint8_t region = r->v4[wire_get16(address)];
        if (region != REGION_MIXED)
            return region;
    }
    return regions_search(r, address, len);
}
/* Like regions_at, and sets `*scope` to the length of the shortest prefix whose addresses all have this region. */
uint8_t regions_at_scope(const struct regions *r, const uint8_t *address, size_t len, uint8_t *scope);
/* Returns true if EDNS Client Subnet options from this resolver address are trusted. */
bool regions_is_trusted(const struct regions *r, const uint8_t *resolver, size_t len);
uint8_t regions_find(const struct regions *r, const char *folded); /* Returns the region's number, or 0. */
const char *regions_name(const struct regions *r, uint8_t number); /* Returns NULL if no region has the number. */
/* Returns the number of the instance's region, or 0 if it has none. `r` may be NULL. */
uint8_t regions_of_spec(const struct regions *r, const struct instance_spec *d);
/* Returns the instance's address for clients in region `client` (may be 0), or NULL to use its default address. */
const struct region_address *regions_address(const struct regions *r, const struct instance_spec *d, uint8_t client);
/* Returns true if both maps assign the same numbers to the same region names. Either may be NULL. */
bool regions_have_same_numbers(const struct regions *a, const struct regions *b);
/* Returns true if the maps are equal in every respect. Either may be NULL. */
bool regions_are_equal(const struct regions *a, const struct regions *b);

#endif
