/* Chooses the events that a full history drops.
 *
 * Dropping the oldest would let one mass expiry or deployment push out an outage and an operator's changes. An event
 * therefore competes only with its own sort: those of the same token and the same name. Each sort keeps an equal number
 * and loses its oldest, so the rare sorts reach back furthest.
 *
 * Within a sort, one service or one burst keeps at most a tenth. A service keeps its newest events, and a burst its
 * first ones, which tell what has failed first.
 *
 * The newest events always stay, because watchers have yet to read them. */
#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/alerts/notice.h"
#include "control/alerts/recent_events.h"

#define FREED_PART     5 /* A fifth of the slots is freed at once, which spreads the cost of ranking. */
#define NEWEST_PARTS   2 /* The newest two fifths always stay. */
#define CROWD_WEIGHT   10
#define BURST_US       (UINT64_C(1000000) * 60 * 10)
#define KEYS_PER_EVENT 4 /* its sort, its service, its burst and its subject */

/* ── numbers by key ── */

struct keyed_number {
    struct map_node node; /* The hash is the key. */
    uint32_t value;
};

struct keyed_numbers {
    struct map by_key;
    struct keyed_number *items;
    size_t n;
};

/* Returns the number for a key, which begins as 0. */
static uint32_t *number_of(struct keyed_numbers *all, uint64_t key)
{
    struct keyed_number *item = map_entry(map_first(&all->by_key, key), offsetof(struct keyed_number, node));
    if (item == NULL) {
        item = &all->items[all->n++];
        map_insert(&all->by_key, &item->node, key);
    }
    return &item->value;
}

static uint32_t count(struct keyed_numbers *all, uint64_t key)
{
    return ++*number_of(all, key);
}

/* ── ranking ── */

struct ranked_event {
    uint32_t index;
    uint32_t rank; /* The highest goes first. */
    uint64_t sort;
};

static uint64_t combine(uint64_t hash, uint64_t number)
{
    return hash_bytes(&number, sizeof(number), hash);
}

static uint64_t sort_of(const struct recent_events *recent, const struct alert_record *r)
{
    char token[NOTICE_VALUE_MAX], name[NOTICE_VALUE_MAX];
    const struct alert_event *event = &r->event;
    if (alert_kind_is_notice(event->kind)) {
        uint64_t token_hash = hash_text(notice_detail(event, "token", token), recent->hash_key);
        return hash_text(notice_detail(event, "event", name), token_hash);
    }

    /* A mass expiry takes many services down, which must not count against the outages of those that remain. */
    bool has_vanished = event->service != NULL && event->n_registered == 0;
    uint64_t token_hash = hash_text(cstr_or_empty(alert_record_token(r)), recent->hash_key);
    return combine(token_hash, 2 * (uint64_t)event->kind + has_vanished);
}

static void rank_by_burst(const struct recent_events *recent, struct ranked_event *all, uint32_t n,
                          struct keyed_numbers *numbers)
{
    for (uint32_t i = 0; i < n; i++) {
        const struct alert_record *r = recent->entries[i].record;
        uint64_t sort = sort_of(recent, r);
        uint32_t place = count(numbers, combine(sort, r->event.wall_us / BURST_US));
        all[i] = (struct ranked_event){.index = i, .rank = CROWD_WEIGHT * place, .sort = sort};
    }
}

static void rank_by_age(const struct recent_events *recent, struct ranked_event *all, uint32_t n,
                        struct keyed_numbers *numbers)
{
    for (uint32_t end = n; end > 0; end--) {
        struct ranked_event *c = &all[end - 1];
        const struct recent_entry *entry = &recent->entries[c->index];
        const struct alert_event *event = &entry->record->event;

        uint32_t place_in_sort = count(numbers, c->sort);
        uint32_t place_in_service = event->service != NULL ? count(numbers, combine(c->sort, entry->service_hash)) : 0;
        c->rank = MAX(c->rank, MAX(place_in_sort, CROWD_WEIGHT * place_in_service));

        /* A failure goes no later than its recovery. Otherwise it would seem to last, and a restart would raise it. */
        if (!alert_kind_is_notice(event->kind) || notice_is_about_health(event)) {
            uint32_t *rank_of_newer = number_of(numbers, entry->subject_hash);
            c->rank = MAX(c->rank, *rank_of_newer);
            *rank_of_newer = c->rank;
        }
    }
}

static int first_to_go(const void *left, const void *right)
{
    const struct ranked_event *a = left, *b = right;
    if (a->rank != b->rank)
        return a->rank > b->rank ? -1 : 1;
    return a->index < b->index ? -1 : 1;
}

/* Returns the oldest `n` events in the order in which they should go. The caller frees the array. */
static struct ranked_event *rank_oldest(const struct recent_events *recent, uint32_t n)
{
    struct ranked_event *all = xcalloc(n, sizeof(*all));
    struct keyed_numbers numbers = {.items = xcalloc((size_t)n * KEYS_PER_EVENT, sizeof(struct keyed_number))};
    rank_by_burst(recent, all, n, &numbers);
    rank_by_age(recent, all, n, &numbers);
    map_fini(&numbers.by_key);
    free(numbers.items);

    qsort(all, n, sizeof(*all), first_to_go);
    return all;
}

/* ── dropping ── */

/* Returns the number of events that precede those which always stay. */
static uint32_t count_candidates(const struct recent_events *recent)
{
    uint32_t n = recent->n;
    uint32_t n_free_slots = MAX(recent->cap / FREED_PART * NEWEST_PARTS, 1);
    while (n > 0 && recent->entries[n - 1].n_slots <= n_free_slots) {
        n--;
        n_free_slots -= recent->entries[n].n_slots;
    }
    return n;
}

static void drop(struct recent_events *recent, struct recent_entry *entry)
{
    recent->dropped_us = MAX(recent->dropped_us, entry->record->event.wall_us);
    recent->n_slots -= entry->n_slots;
    alert_record_unref(entry->record);
    entry->record = NULL;
}

void recent_events_make_room(struct recent_events *recent)
{
    if (recent->n_slots <= recent->cap)
        return;
    uint32_t n_candidates = count_candidates(recent);
    uint32_t n_wanted_slots = recent->cap - recent->cap / FREED_PART;
    struct ranked_event *candidates = rank_oldest(recent, n_candidates);
    for (uint32_t i = 0; i < n_candidates && recent->n_slots > n_wanted_slots; i++)
        drop(recent, &recent->entries[candidates[i].index]);
    free(candidates);

    uint32_t n_kept = 0;
    for (uint32_t i = 0; i < recent->n; i++)
        if (recent->entries[i].record != NULL)
            recent->entries[n_kept++] = recent->entries[i];
    recent->n = n_kept;
    recent->is_rearranged = true;
}
