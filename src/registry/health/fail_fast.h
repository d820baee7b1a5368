/* Fast failures. instance.h declares instance_may_fail_fast and instance_has_failed_fast. */
#ifndef REGISTRY_HEALTH_FAIL_FAST_H
#define REGISTRY_HEALTH_FAIL_FAST_H

#include "registry/instance.h"

/* Like instance_may_fail_fast, for the moment at which the failure is written to the cluster store. */
bool instance_may_store_failure(const struct instance *i, enum failure_kind kind);

#endif
