/* A hierarchical timing wheel for millions of deadlines. Arming, moving and disarming a timer are O(1).
 *
 * Deadlines are in milliseconds on any monotonic clock. An entry never fires early. It fires less than WHEEL_TICK_MS
 * late, unless a cascade (see below) is in progress.
 *
 * An entry's level is the position of the highest byte in which its tick differs from the current tick:
 *
 *     tick of the entry     00 00 01 2c        level 1, slot 0x01
 *     current tick          00 00 00 ff
 *
 *     level 0: 256 slots of one tick    level 1: 256 slots of 256 ticks    ... 4 levels, then the `far` list
 *
 * When time reaches a slot of level 0, its entries are due. The entries of a higher slot cascade to the lower levels in
 * bounded batches. Between batches, wheel_pop returns NULL and wheel_next_ms returns 0.
 *
 * The caller fetches due entries one at a time, so it can limit its work:
 *
 *     while ((e = wheel_pop(&w, now_ms)) != NULL) { ...; if (enough) break; } */
#ifndef BASE_WHEEL_H
#define BASE_WHEEL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

#define WHEEL_TICK_MS 8
#define WHEEL_SLOTS   256
#define WHEEL_LEVELS  4

struct wheel_entry {
    struct list link;
    uint64_t deadline_ms;
};

struct wheel {
    uint64_t now_ms;                               /* Latest time passed to wheel_pop. */
    uint64_t tick;                                 /* Current tick; all slots up to it are empty. */
    uint64_t n;                                    /* Number of armed entries. */
    uint64_t far_tick;                             /* Lower bound for the ticks of the entries in `far`. */
    struct list due;                               /* Expired entries that have not been popped yet. */
    struct list far;                               /* Entries beyond the top level's range of 2^32 ticks. */
    struct list cascading;                         /* Entries of the current slot still to move to lower levels. */
    uint64_t used[WHEEL_LEVELS][WHEEL_SLOTS / 64]; /* One bit per slot, set if the slot may have entries. */
    struct list slots[WHEEL_LEVELS][WHEEL_SLOTS];
};

/* Initializes an empty wheel. It contains pointers to itself and must not be moved afterwards. */
void wheel_init(struct wheel *w, uint64_t now_ms);
/* Initializes an entry as disarmed. */
void wheel_entry_init(struct wheel_entry *e);
bool wheel_is_armed(const struct wheel_entry *e);
/* Arms or reschedules an entry. A deadline that had already passed at the last wheel_pop is due at the next one. */
void wheel_arm(struct wheel *w, struct wheel_entry *e, uint64_t deadline_ms);
void wheel_disarm(struct wheel *w, struct wheel_entry *e); /* Does nothing if the entry is not armed. */
/* Disarms and returns an entry that is due at `now_ms`, in unspecified order. Returns NULL if none is due, or to yield
 * after cascading one batch; in that case wheel_next_ms returns 0. */
struct wheel_entry *wheel_pop(struct wheel *w, uint64_t now_ms);
/* Returns when to call wheel_pop next: 0 if an entry is due or a cascade is in progress, and UINT64_MAX if the wheel is
 * empty. Any other result is later than the last wheel_pop that returned NULL, and no later than the next expiry. It is
 * earlier than that expiry if a slot must cascade first. */
uint64_t wheel_next_ms(const struct wheel *w);

#endif
