/* Saves the history in the store's key-value state so that it survives a restart. In a cluster, the leader writes it,
 * and the other nodes merge what it has written into their own.
 *
 *     history/0000000007     "since BEGAN DROPPED", and then one event per line; see control/alerts/alert_line.h
 *     history/0000000009     the newest events, to which further ones are added
 *     history/0000000010     only the first line
 *     history-paused         exists while events wait in memory for lack of space
 *
 * The first line has the two times of struct recent_events. The store mirrors the history in memory, so a flood of
 * events displaces no more there than it does in memory.
 *
 * Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_ALERTS_HISTORY_H
#define CONTROL_ALERTS_HISTORY_H

#include "base/metrics.h"
#include "control/core/core.h"
#include "control/alerts/alert_event.h"

#define HISTORY_PAUSE_KEY "history-paused"
#define HISTORY_CHUNK     6144 /* The most bytes in one chunk. An existing etcd may limit its requests to 8 KiB. */

struct history_callbacks {
    void *arg;
    void (*save)(void *arg, const char *key, const void *value, size_t len); /* stores a value; len 0 deletes it */
};

struct history_chunk;

struct history {
    struct history_callbacks callbacks;
    struct alert_tracker *tracker;
    struct history_chunk *chunks; /* those in the store, in ascending order */
    size_t n_chunks, cap;
    uint64_t saved;   /* The events up to this number have a chunk, unless the history is rearranged. */
    uint64_t paid_ms; /* Each write moves this monotonic time on. The next one must wait while it is far ahead. */
};

/* Borrows the tracker and copies the callbacks. */
void history_init(struct history *h, struct alert_tracker *tracker, const struct history_callbacks *callbacks);
void history_fini(struct history *h);
/* Forgets what the store has. Call it before all chunks are loaded again. */
void history_reset(struct history *h);
/* Merges the events of a saved chunk into the tracker's history. An empty value is a deletion. Events that the chunk
 * has lost count as unsaved. Ignores other keys, and invalid lines. */
void history_load(struct history *h, const char *key, const void *value, size_t len);
/* Saves the changes, after a few writes at most once per second. The leader calls this after each event loop iteration.
 * Returns the monotonic time at which to call it again, or UINT64_MAX if all is saved. */
uint64_t history_tick(struct history *h, const struct loop_time *t);
/* Marks in the store that the changes are not being saved, so that the next process does not take the history for
 * complete. The next write removes the mark. Returns false if it is already there. */
bool history_pause(struct history *h);
/* Saves the changes at once, for shutdown. */
void history_flush(struct history *h);

extern const struct metric_table history_metrics;
void history_collect(const struct history *h, bool is_leader, struct metric_sink *sink);

#endif
