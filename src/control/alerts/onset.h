/* Remembers when each present failure began. Its alert may come half a minute later, but all ages and durations count
 * from the onset. Control thread only.
 *
 * An instance's failure begins when it becomes critical, and lasts until it is healthy, drained or gone. A service's
 * outage begins when it has no healthy instance. Once that has raised an alert, the alert has the time. */
#ifndef CONTROL_ALERTS_ONSET_H
#define CONTROL_ALERTS_ONSET_H

#include "control/alerts/alert_event.h"

struct occasion;

struct onset {
    struct map_node node; /* The hash stands for the service and the instance. */
    uint64_t since_us;
    bool was_healthy; /* Otherwise the instance has been starting. */
};

/* Begins or ends the failure of the changed instance. Returns the onset from before the change, or a zeroed one. */
struct onset onset_follow_instance(struct alert_tracker *tracker, const struct occasion *o,
                                   const struct registry_change *x);

/* Returns true if the service has no healthy instance, but has one that should become healthy. */
bool onset_may_be_outage(const struct service *s);
/* Returns since when the service has had no healthy instance, if it has none now. */
uint64_t onset_of_service(const struct alert_tracker *tracker, const struct occasion *o);
/* Keeps that time if an alert may still follow (`is_undecided`), and forgets it otherwise. */
void onset_follow_service(struct alert_tracker *tracker, const struct occasion *o, bool is_undecided);

/* Takes the onsets from a saved event that is the latest of its service so far, in place of those that this process
 * has assumed at its start or after it had missed changes. */
void onset_recall(struct alert_tracker *tracker, const struct alert_event *saved);

#endif
