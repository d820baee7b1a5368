/* The latest alert events in memory, in ascending order of their numbers. When the capacity is reached, the token with
 * the most events loses its oldest one. control/alerts/history.h saves them. Private to control/notify. */
#ifndef CONTROL_ALERTS_RECENT_EVENTS_H
#define CONTROL_ALERTS_RECENT_EVENTS_H

#include "control/alerts/alerts.h"

struct recent_events {
    struct alert_record **records; /* counted references, oldest first */
    uint32_t n;
    struct fair_queue shares; /* Its limit is the capacity. */
    uint64_t last;            /* number of the newest event */
};

/* Prepares a zeroed struct for `cap` events, at least one. */
void recent_events_init(struct recent_events *recent, uint32_t cap, uint64_t hash_key);
void recent_events_fini(struct recent_events *recent);
/* Appends a record whose number is above recent->last, and takes a reference to it. */
void recent_events_append(struct recent_events *recent, struct alert_record *r);
/* Returns the index of the oldest event whose number is above `after`, or recent->n. */
uint32_t recent_events_index(const struct recent_events *recent, uint64_t after);

/* Returns event `i`, where 0 is the oldest. */
static inline const struct alert_event *recent_events_at(const struct recent_events *recent, uint32_t i)
{
    return &recent->records[i]->event;
}

#endif
