/* Finds in the history when instances got their present states. Instances do not store that. */
#ifndef CONTROL_ALERTS_STATE_TIMES_H
#define CONTROL_ALERTS_STATE_TIMES_H

#include "control/alerts/alert_event.h"

struct recent_entry;

/* An index of one service's events, so that a thousand of its instances need only one pass over the history. It begins
 * zeroed, and is valid until the history changes. */
struct state_times {
    const struct service *service;       /* the one that was last asked for */
    const struct recent_entry **entries; /* by instance, and then newest first */
    size_t n, cap;
};

void state_times_fini(struct state_times *times);
/* Returns when the instance got its present state, or 0 if the history cannot tell. */
uint64_t state_times_find(struct state_times *times, const struct alert_tracker *tracker, const struct instance *i);

#endif
