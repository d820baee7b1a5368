/* The history of notices, beside the registry (store_vtable.keep): what happened before a restart is still there after
 * it. In a cluster the leader writes it, and a node that starts begins with that.
 *
 *     history/0000000007     lines of notices, the oldest first: notify/alert_line.h
 *     history/0000000008     grows to HISTORY_CHUNK bytes, then a new chunk starts; HISTORY_CHUNKS are retained
 *
 * Control thread only; a pure step: time is an argument. */
#ifndef NOTIFY_HISTORY_H
#define NOTIFY_HISTORY_H

#include "core/core.h"
#include "notify/alert_event.h"

#define HISTORY_CHUNK  16384
#define HISTORY_CHUNKS 32

struct history_hooks {
    void *arg;
    void (*keep)(void *arg, const char *key, const void *value, size_t len); /* as in struct notify_hooks */
};

struct history {
    struct history_hooks hooks;
    struct notices *notices;
    uint32_t chunk;       /* the one that grows */
    uint64_t from, saved; /* numbers: it has what comes after the one, up to the other */
    uint64_t next_ms;     /* mono_ms: not before */
};

void history_init(struct history *h, struct notices *n, const struct history_hooks *hooks);
/* A value that was kept, in the order of their keys at the start; others are ignored. */
void history_kept(struct history *h, const char *key, const void *value, size_t len);
/* At the end of a turn, if this node writes it. Returns when there is work without an event (mono_ms; UINT64_MAX:
 * never). */
uint64_t history_turn(struct history *h, const struct loop_time *t);
/* All that is new, now: the process ends. */
void history_flush(struct history *h);

#endif
