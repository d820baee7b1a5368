/* Keeps the latest alert events in a bounded array, for `rollcall events`. The array has one spare entry, because a
 * record is appended before room is made for it. */
#include "control/alerts/recent_events.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/xalloc.h"

void recent_events_init(struct recent_events *recent, uint32_t cap, uint64_t hash_key)
{
    cap = MAX(cap, 1);
    recent->records = xcalloc((size_t)cap + 1, sizeof(struct alert_record *));
    fair_init(&recent->shares, cap, hash_key);
}

void recent_events_fini(struct recent_events *recent)
{
    for (uint32_t i = 0; i < recent->n; i++)
        alert_record_unref(recent->records[i]);
    free(recent->records);
    fair_fini(&recent->shares);
}

uint32_t recent_events_index(const struct recent_events *recent, uint64_t after)
{
    uint32_t low = 0;          /* the events before `low` have numbers up to `after` */
    uint32_t high = recent->n; /* those from `high` on have higher numbers */
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (recent_events_at(recent, middle)->number <= after)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Drops the oldest event of the token that has the most. */
static void drop_one(struct recent_events *recent)
{
    struct fair_share *largest = fair_largest(&recent->shares);
    struct alert_record *r = CONTAINER_OF(largest->waiting.next, struct alert_record, in_history);
    uint32_t i = recent_events_index(recent, r->event.number - 1);
    recent->n--;
    memmove(&recent->records[i], &recent->records[i + 1], (recent->n - i) * sizeof(r));
    fair_release(largest, &r->in_history, r->n_slots);
    fair_put(&recent->shares, largest);
    alert_record_unref(r);
}

void recent_events_append(struct recent_events *recent, struct alert_record *r)
{
    recent->last = r->event.number;
    struct fair_share *share = fair_get(&recent->shares, alert_record_token(r), NULL);
    fair_occupy(share, &r->in_history, r->n_slots);
    recent->records[recent->n++] = alert_record_ref(r);
    while (recent->shares.root.running > recent->shares.limit)
        drop_one(recent);
}
