/* Saves the alert event history in the store's key-value state so that it survives a restart. In a cluster, the leader
 * writes the history and a starting node loads it.
 *
 *     history/0000000007     one event per line, oldest first; see control/alerts/alert_line.h
 *     history/0000000008     grows to HISTORY_CHUNK bytes, then a new chunk starts; HISTORY_CHUNKS are retained
 *
 * Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_ALERTS_HISTORY_H
#define CONTROL_ALERTS_HISTORY_H

#include "control/core/core.h"
#include "control/alerts/alert_event.h"

#define HISTORY_KEY    "history/" /* the prefix of the saved keys */
#define HISTORY_CHUNK  16384
#define HISTORY_CHUNKS 32

struct history_callbacks {
    void *arg;
    void (*save)(void *arg, const char *key, const void *value, size_t len); /* stores a value; len 0 deletes it */
};

struct history {
    struct history_callbacks callbacks;
    struct alert_tracker *tracker;
    uint32_t chunk;       /* index of the chunk being appended to */
    uint64_t from, saved; /* the current chunk holds the event numbers in (from, saved] */
    uint64_t next_ms;     /* earliest monotonic time of the next write */
};

/* Borrows the tracker and copies the callbacks. */
void history_init(struct history *h, struct alert_tracker *tracker, const struct history_callbacks *callbacks);
/* Appends the events of a saved chunk to the tracker's history, and makes it the chunk to which new events are added.
 * Call at startup, in key order. Ignores keys outside history/, empty or older chunks, and invalid lines. */
void history_load(struct history *h, const char *key, const void *value, size_t len);
/* Saves new events, at most once per second; the leader calls this after each event loop iteration. Returns the
 * monotonic time at which to call it again, or UINT64_MAX if all events are saved. */
uint64_t history_tick(struct history *h, const struct loop_time *t);
/* Saves all unsaved events immediately, for shutdown. */
void history_flush(struct history *h);

#endif
