/* The turns of the control thread's loop, and the clock of a turn.
 *
 *     poll ──► read the clock ──► hooks.begin ──► socket and probe events ──► hooks.end ──► poll until hooks.next_ms
 *
 * All of a turn happens at one time. */
#ifndef SYS_LOOP_H
#define SYS_LOOP_H

#include <stdbool.h>

#include <ev.h>

#include "base/clock.h"
#include "base/err.h"

struct turn;

struct turn_hooks {
    void *arg;
    void (*begin)(void *arg); /* before any event is looked at; NULL: nothing */
    /* Everything that this turn's events have prepared. */
    void (*end)(void *arg);
    /* Lease clock: when there is work without an event; now or earlier: at once, after a look at the sockets. */
    uint64_t (*next_ms)(void *arg);
};

int turn_new(struct ev_loop *loop, const struct turn_hooks *hooks, struct turn **out) MUST_CHECK;
void turn_free(struct turn *t); /* NULL is allowed */
/* The first turn begins now, however long ago the loop was made. */
void turn_begin(struct turn *t);
/* While it is held the lease clock stands still: no lease ends. */
void turn_hold(struct turn *t, bool is_held);
/* Of the current turn; the pointer is good for the turn's life. */
const struct loop_time *turn_time(const struct turn *t);

#define TURN_LENGTHS 11
extern const uint32_t turn_lengths_ms[TURN_LENGTHS]; /* upper bounds; the last is for all */

struct turn_counts {
    uint64_t turns, sum_ms;
    uint64_t by_length[TURN_LENGTHS];
    uint64_t longest_ms; /* of all: for so long nobody else was served */
    uint64_t recent_ms;  /* longest of this minute and the one before */
};
void turn_counts(const struct turn *t, struct turn_counts *out);
/* Another turn soon. Any thread; fits store_vtable.open. */
void turn_wake(void *t);

#endif
