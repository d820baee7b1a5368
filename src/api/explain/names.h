/* Lists the DNS names of a service. Each is confirmed by the lookup that explains a name, so the list has none that the
 * zone file, a host or an instance's ID has taken. */
#ifndef API_EXPLAIN_NAMES_H
#define API_EXPLAIN_NAMES_H

#include "api/render/render.h"

/* Writes an array of the names in the first domain, with only the first few of its ports and tags. It is empty if `s`
 * is NULL, or is not in DNS. */
void names_write(struct writer *w, const char *key, const struct render_context *context, const struct service *s);

#endif
