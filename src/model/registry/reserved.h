/* A set of names that services must not have, for registry_reserve. Any thread may build one. */
#ifndef MODEL_REGISTRY_RESERVED_H
#define MODEL_REGISTRY_RESERVED_H

#include "base/arena.h"
#include "base/map.h"

struct reserved_names { /* A zeroed struct is an empty set. */
    struct map names;
    struct arena arena;
    uint64_t digest; /* Lets a reload with the same names skip the services. */
};

/* Adds a name that is relative to the domain, such as "ns", "id.web" or "_http._tcp.web". A name with a dot in front is
 * a served domain, in which a new service name must not end. */
void reserved_add(struct reserved_names *all, const char *name);
void reserved_fini(struct reserved_names *all); /* Leaves the set empty. */

#endif
