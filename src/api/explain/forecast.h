/* Says what the DNS names of a service will have after a drain. It applies the rules behind every explanation
 * (model/registry/served.h) to the instances that the drain leaves, with their present health. */
#ifndef API_EXPLAIN_FORECAST_H
#define API_EXPLAIN_FORECAST_H

#include "api/render/render.h"

/* Selects the instances that a drain takes. */
struct drain_selection {
    bool (*takes)(const void *arg, const struct instance *i);
    const void *arg;
    const char *tag; /* if the drain is that of a tag, or else NULL */
};

/* Writes a map into an open array for each name that would lose an instance: the service's own, and those of its
 * first tags. */
void forecast_write(struct writer *w, const struct service *s, struct drain_selection drain);

#endif
