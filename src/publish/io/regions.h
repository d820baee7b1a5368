/* What people are told of regions: who spills over, and names of regions that there are none of. */
#ifndef PUBLISH_IO_REGIONS_H
#define PUBLISH_IO_REGIONS_H

#include "base/buf.h"
#include "publish/publish.h"
#include "registry/registry.h"

#define REGIONS_UNKNOWN_MAX 32

struct server;

/* Names that the log has told of; more than these are not told. */
struct unknown_regions {
    char names[REGIONS_UNKNOWN_MAX][REGION_NAME_MAX + 1];
    size_t n;
};

/* Tells of the first instance with a region, or an address for one, that no section is for. */
void regions_change(struct server *s, const struct effect *change);
/* The same for all that is registered: at the start, and after a reload that had other regions. */
void regions_look(struct server *s);
publish_spill_hook regions_spilled; /* its argument is the server */

#endif
