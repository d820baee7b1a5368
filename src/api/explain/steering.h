/* Explains what operators have done to a service's traffic: its drains and its share, with who, when and why. */
#ifndef API_EXPLAIN_STEERING_H
#define API_EXPLAIN_STEERING_H

#include "api/render/render.h"

/* Formats the drains that cover an instance, as far as they fit, or "" if it has none. Returns `out`. */
const char *steering_describe_drains(const struct render_context *context, const struct instance *i, char *out,
                                     size_t size);
/* Adds sentences on the service's share, and on the drains of its own tags and regions, to an open array. */
void steering_write_sentences(struct writer *w, const struct render_context *context, const struct service *s);

#endif
