/* Fast failures. instance.h declares instance_may_fail_fast and instance_has_failed_fast. */
#ifndef MODEL_REGISTRY_HEALTH_FAIL_FAST_H
#define MODEL_REGISTRY_HEALTH_FAIL_FAST_H

#include "model/registry/instance.h"

/* Returns whether the service can spare the instance, so that a failure of only a few seconds may be written to the
 * cluster store. Unlike instance_may_fail_fast, it also tests an instance that only this node shows as critical so
 * far. */
bool instance_may_store_failure(const struct instance *i, enum failure_kind kind);

#endif
