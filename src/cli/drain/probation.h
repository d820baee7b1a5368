/* Watches the instances that `rollcall drain --off --wait` has returned to service, because a bad release often works
 * for a moment. */
#ifndef CLI_DRAIN_PROBATION_H
#define CLI_DRAIN_PROBATION_H

#include "cli/drain/disruption.h"

/* Watches the targets that work in `released`, an answer to DISRUPTION_IS_RELEASED, and those that follow them, for
 * `duration_ms`. If no server replies then, it goes on for up to `patience_ms`. Returns CLI_OK, or CLI_REFUSED after
 * printing the first failure. */
int probation_watch(struct cli *cli, const struct disruption_scope *scope, const struct disruption *released,
                    uint64_t duration_ms, uint64_t patience_ms);

#endif
