/* Explains why a service has no instances by finding the deregistration of its last one. That raises no alert, so only
 * the history remembers it. */
#ifndef API_EXPLAIN_DEPARTURE_H
#define API_EXPLAIN_DEPARTURE_H

#include "api/render/render.h"

#define DEPARTURE_TEXT_MAX 1024

/* Returns that change, or NULL if the service has instances, the client may not read it, or the history lacks the
 * change. `service` may be any text. */
const struct alert_event *departure_find(const struct render_context *context, const char *service);
/* Formats a result of departure_find as a sentence that says who made the change, and when. Returns `out`. */
const char *departure_describe(const struct render_context *context, const struct alert_event *notice,
                               char out[DEPARTURE_TEXT_MAX]);

#endif
