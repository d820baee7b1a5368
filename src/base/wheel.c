/* A hierarchical timing wheel, which keeps track of many deadlines.
 *
 * Arming rounds the deadline up to a tick, and selects the level and slot from the highest byte in which that tick
 * differs from the current one. Popping jumps between occupied slots until it passes the current time. The first
 * occupied slot after the current one, searching from level 0 upwards, is always the earliest, so skipping idle time is
 * free.
 *
 *     level 0                  level 1                 level 2
 *     one tick per slot        256 ticks per slot      ...
 *     |----now####|            |##########|            |#### ...
 *
 * A higher-level slot may hold a million leases, so it cascades in batches. Meanwhile the wheel stays at the slot's
 * first tick, which delays the entries of later slots.
 *
 * An entry does not record its slot, so disarming cannot clear the slot's bit in `used`. A search must therefore check
 * that a marked slot really has entries. The bit is cleared when time passes the slot. */
#include "base/wheel.h"

#include <string.h>

#include "base/must.h"

#define LEVEL_BITS 8
#define FAR_BITS   (WHEEL_LEVELS * LEVEL_BITS)
#define FAR_MASK   ((UINT64_C(1) << FAR_BITS) - 1)
#define BATCH      2048 /* Entries cascaded per wheel_pop: about 0.1 ms with a cold CPU cache. */

/* Converts a deadline to a tick, rounding up. */
static uint64_t tick_of(uint64_t deadline_ms)
{
    return deadline_ms / WHEEL_TICK_MS + (deadline_ms % WHEEL_TICK_MS != 0);
}

void wheel_init(struct wheel *w, uint64_t now_ms)
{
    memset(w->used, 0, sizeof(w->used));
    w->now_ms = now_ms;
    w->tick = now_ms / WHEEL_TICK_MS;
    w->n = 0;
    w->far_tick = UINT64_MAX;
    list_init(&w->due);
    list_init(&w->far);
    list_init(&w->cascading);
    for (size_t level = 0; level < WHEEL_LEVELS; level++)
        for (size_t slot = 0; slot < WHEEL_SLOTS; slot++)
            list_init(&w->slots[level][slot]);
}

void wheel_entry_init(struct wheel_entry *e)
{
    list_init(&e->link);
    e->deadline_ms = 0;
}

bool wheel_is_armed(const struct wheel_entry *e)
{
    return !list_is_empty(&e->link);
}

/* Inserts an unlinked entry into the list or slot that matches its deadline. */
static void insert_entry(struct wheel *w, struct wheel_entry *e)
{
    uint64_t tick = tick_of(e->deadline_ms);
    if (e->deadline_ms <= w->now_ms || tick <= w->tick) {
        list_push(&w->due, &e->link);
        return;
    }

    uint64_t differs = tick ^ w->tick;
    if (differs > FAR_MASK) {
        if (list_is_empty(&w->far))
            w->far_tick = UINT64_MAX; /* The old bound came from disarmed entries and may be in the past. */
        if ((tick & ~FAR_MASK) < w->far_tick)
            w->far_tick = tick & ~FAR_MASK;
        list_push(&w->far, &e->link);
        return;
    }

    size_t level = (size_t)(63 - __builtin_clzll(differs)) / LEVEL_BITS;
    size_t slot = (tick >> (level * LEVEL_BITS)) & (WHEEL_SLOTS - 1);
    w->used[level][slot / 64] |= UINT64_C(1) << (slot % 64);
    list_push(&w->slots[level][slot], &e->link);
}

void wheel_arm(struct wheel *w, struct wheel_entry *e, uint64_t deadline_ms)
{
    wheel_disarm(w, e);
    e->deadline_ms = deadline_ms;
    insert_entry(w, e);
    w->n++;
}

void wheel_disarm(struct wheel *w, struct wheel_entry *e)
{
    if (!wheel_is_armed(e))
        return;
    list_remove(&e->link);
    w->n--;
}

/* The position of an occupied slot, and the first tick that it covers. */
struct slot_pos {
    size_t level, slot;
    uint64_t tick;
};

/* Finds the first occupied slot after the current one on `level`. Returns false if there is none. */
static bool find_on_level(const struct wheel *w, size_t level, struct slot_pos *out)
{
    size_t shift = level * LEVEL_BITS;
    size_t from = ((w->tick >> shift) & (WHEEL_SLOTS - 1)) + 1;
    for (size_t slot = from; slot < WHEEL_SLOTS; slot++) {
        uint64_t word = w->used[level][slot / 64] >> (slot % 64);
        if (word == 0) {
            slot |= 63; /* Skip the rest of this word of the bitmap. */
            continue;
        }
        slot += (size_t)__builtin_ctzll(word);
        if (list_is_empty(&w->slots[level][slot]))
            continue;
        uint64_t above = w->tick >> shift >> LEVEL_BITS;
        *out = (struct slot_pos){level, slot, (above << LEVEL_BITS | slot) << shift};
        return true;
    }
    return false;
}

/* Finds the earliest occupied slot, or else the list of far entries, which counts as level WHEEL_LEVELS. Returns false
 * if all of them are empty. */
static bool find_next(const struct wheel *w, struct slot_pos *out)
{
    for (size_t level = 0; level < WHEEL_LEVELS; level++)
        if (find_on_level(w, level, out))
            return true;
    if (list_is_empty(&w->far))
        return false;
    *out = (struct slot_pos){WHEEL_LEVELS, 0, w->far_tick};
    return true;
}

/* Clears the `used` bits of all slots up to and including those of `tick`. These slots are empty, and stale bits would
 * cause needless checks in the next rotation. */
static void clear_used(struct wheel *w, uint64_t tick)
{
    uint64_t differs = tick ^ w->tick;
    for (size_t level = 0; level < WHEEL_LEVELS && differs >> (level * LEVEL_BITS) != 0; level++) {
        if (differs >> (level * LEVEL_BITS) >> LEVEL_BITS != 0) {
            memset(w->used[level], 0, sizeof(w->used[level])); /* This level has wrapped around. */
            continue;
        }
        size_t upto = (tick >> (level * LEVEL_BITS)) & (WHEEL_SLOTS - 1);
        for (size_t i = 0; i < upto / 64; i++)
            w->used[level][i] = 0;
        w->used[level][upto / 64] &= ~UINT64_C(0) << (upto % 64) << 1;
    }
}

/* Advances the wheel to the start of a slot. Its entries become due (level 0) or are queued for cascading. */
static void enter_slot(struct wheel *w, const struct slot_pos *at)
{
    if (at->level == 0)
        list_splice(&w->due, &w->slots[0][at->slot]);
    else if (at->level < WHEEL_LEVELS)
        list_splice(&w->cascading, &w->slots[at->level][at->slot]);
    else
        list_splice(&w->cascading, &w->far);
    clear_used(w, at->tick);
    w->tick = at->tick;
}

/* Moves one batch of cascading entries to their new slots. Returns true if none remain. */
static bool cascade(struct wheel *w)
{
    for (int i = 0; i < BATCH && !list_is_empty(&w->cascading); i++) {
        struct list *node = w->cascading.next;
        list_remove(node);
        insert_entry(w, CONTAINER_OF(node, struct wheel_entry, link));
    }
    return list_is_empty(&w->cascading);
}

struct wheel_entry *wheel_pop(struct wheel *w, uint64_t now_ms)
{
    if (now_ms > w->now_ms)
        w->now_ms = now_ms;
    uint64_t now_tick = w->now_ms / WHEEL_TICK_MS;

    while (list_is_empty(&w->due)) {
        struct slot_pos next;
        if (!cascade(w))
            return NULL;
        if (!list_is_empty(&w->due))
            break;
        if (!find_next(w, &next) || next.tick > now_tick) {
            clear_used(w, now_tick);
            w->tick = now_tick;
            return NULL;
        }
        enter_slot(w, &next);
    }

    struct wheel_entry *e = CONTAINER_OF(w->due.next, struct wheel_entry, link);
    must(e->deadline_ms <= w->now_ms);
    wheel_disarm(w, e);
    return e;
}

uint64_t wheel_next_ms(const struct wheel *w)
{
    struct slot_pos next;
    if (w->n == 0)
        return UINT64_MAX;
    if (!list_is_empty(&w->due) || !list_is_empty(&w->cascading))
        return 0;
    if (!find_next(w, &next))
        return UINT64_MAX;
    if (next.tick > UINT64_MAX / WHEEL_TICK_MS)
        return UINT64_MAX;
    return next.tick * WHEEL_TICK_MS;
}
