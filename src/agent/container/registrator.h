/* Warns when a container has SERVICE_ settings for the tool registrator, and names the rollcall labels that replace
 * them. The agent does not obey the settings, because any image could set them, and many applications use SERVICE_NAME
 * for another purpose. */
#ifndef AGENT_CONTAINER_REGISTRATOR_H
#define AGENT_CONTAINER_REGISTRATOR_H

#include <jansson.h>
#include <stdbool.h>

#include "base/buf.h"

/* Appends a line to `warnings` for each such variable or label whose equivalent the container lacks. `container` is a
 * response of GET /containers/ID/json. */
void registrator_warn(const json_t *container, struct buf *warnings);
/* Returns whether registrator_warn would append a line. */
bool registrator_is_used(const json_t *container);

#endif
