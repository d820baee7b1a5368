/* The history in memory: alert events and notices, in ascending order of their numbers. control/alerts/history.h saves
 * it. Control thread only.
 *
 * Each node of a cluster derives its own events, so that it needs no leader to show them. They are provisional: the
 * leader's saved copy replaces an event, and fills in what the node has missed. All nodes thus come to show the same
 * events, with the same numbers and times. */
#ifndef CONTROL_ALERTS_RECENT_EVENTS_H
#define CONTROL_ALERTS_RECENT_EVENTS_H

#include "control/alerts/alerts.h"

#define NO_CHUNK UINT32_MAX

/* The hashes let a search pass over the entries without reading their records. */
struct recent_entry {
    struct alert_record *record; /* a counted reference */
    uint64_t number;
    uint64_t service_hash, subject_hash; /* The second includes the service. */
    uint32_t chunk;                      /* The chunk in the store that has the event, or NO_CHUNK. */
    uint16_t saved_len;                  /* Bytes that it takes there. */
    uint16_t n_slots;
    bool is_awaited; /* The leader has saved it, and this node may yet derive it. */
};

struct recent_events {
    struct recent_entry *entries; /* oldest first */
    uint32_t n;
    uint32_t n_slots, cap; /* A long event, or one that keeps a large spec in memory, takes several slots. */
    uint64_t hash_key;
    uint64_t last;       /* The highest number so far. */
    uint64_t began_us;   /* When the history began, or 0 before it is loaded. */
    uint64_t dropped_us; /* The time of the newest event that was dropped, or 0. */
    uint64_t awaited_us; /* The time of the newest awaited event, or 0. */
    bool is_rearranged;  /* Since the last write, more has happened than that events were appended. */
    bool was_paused;     /* The store has the mark of history_pause, so it may lack any event until now. */
};

/* Prepares a zeroed struct for `cap` slots, at least one. */
void recent_events_init(struct recent_events *recent, uint32_t cap, uint64_t hash_key);
void recent_events_fini(struct recent_events *recent);

/* Appends a record whose number is above recent->last, and takes a reference to it. */
void recent_events_append(struct recent_events *recent, struct alert_record *r);
/* Returns the copy that the leader has already saved of an event that this node has just derived, or NULL.
 * event->number is the lowest that its revision allows. */
const struct alert_event *recent_events_claim(struct recent_events *recent, const struct alert_event *event);

/* Where a saved event comes from. */
struct saved_origin {
    uint32_t chunk;
    uint16_t len;
    bool is_running; /* This node has been following the registry, so it may derive the same event. */
};
/* Adds a saved event, or replaces this node's own copy of it. Returns the result if that is news and the latest
 * event of its service, or else NULL. */
const struct alert_event *recent_events_merge(struct recent_events *recent, const struct alert_event *saved,
                                              struct saved_origin origin);

/* Returns the index of the oldest event whose number is above `after`, or recent->n. */
uint32_t recent_events_index(const struct recent_events *recent, uint64_t after);
/* Return the hashes of struct recent_entry. Either name may be NULL. */
uint64_t recent_events_service_hash(const struct recent_events *recent, const char *service);
uint64_t recent_events_subject_hash(const struct recent_events *recent, const char *service, const char *subject);

/* Returns event `i`, where 0 is the oldest. */
static inline const struct alert_event *recent_events_at(const struct recent_events *recent, uint32_t i)
{
    return &recent->entries[i].record->event;
}

/* ── thinning.c ── */

/* If the history is over its capacity, drops the events that are missed least, until a fifth of the slots is free. Call
 * it after each addition. */
void recent_events_make_room(struct recent_events *recent);

#endif
