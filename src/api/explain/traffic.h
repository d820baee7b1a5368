/* Says how the weights and priorities in effect divide a service's traffic among its instances. */
#ifndef API_EXPLAIN_TRAFFIC_H
#define API_EXPLAIN_TRAFFIC_H

#include "api/render/render.h"

/* Writes an array with a group for each region and side of the service's share. It is empty if `s` is NULL. */
void traffic_write_groups(struct writer *w, const char *key, const struct render_context *context,
                          const struct service *s);

#endif
