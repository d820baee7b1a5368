/* Applies a change of the tags that an instance gets from passing health checks, and makes other holders of a gained
 * tag confirm it. */
#ifndef MODEL_REGISTRY_HEALTH_TAG_CHANGE_H
#define MODEL_REGISTRY_HEALTH_TAG_CHANGE_H

#include "model/registry/entry.h"

/* Replaces the entry's spec with one that differs only in its check tags. The next step releases the old spec, and the
 * current step must not have replaced another. Other holders of a gained tag lose it unless they confirm it. */
void check_tags_install(struct registry *r, struct entry *e, struct instance_spec *spec, uint64_t now_ms);

#endif
