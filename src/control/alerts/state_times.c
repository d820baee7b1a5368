#include "control/alerts/state_times.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "control/alerts/notice.h"
#include "control/alerts/tracker.h"

static int by_subject_and_age(const void *left, const void *right)
{
    const struct recent_entry *a = *(const struct recent_entry *const *)left;
    const struct recent_entry *b = *(const struct recent_entry *const *)right;
    if (a->subject_hash != b->subject_hash)
        return a->subject_hash < b->subject_hash ? -1 : 1;
    return a->number > b->number ? -1 : 1;
}

static void index_service(struct state_times *times, const struct recent_events *recent, const struct service *s)
{
    uint64_t service_hash = recent_events_service_hash(recent, s->name);
    times->service = s;
    times->n = 0;
    for (uint32_t i = 0; i < recent->n; i++) {
        if (recent->entries[i].service_hash != service_hash)
            continue;
        times->entries = array_reserve(times->entries, sizeof(struct recent_entry *), times->n, &times->cap, 64);
        times->entries[times->n++] = &recent->entries[i];
    }
    if (times->n > 0)
        qsort(times->entries, times->n, sizeof(struct recent_entry *), by_subject_and_age);
}

void state_times_fini(struct state_times *times)
{
    free(times->entries);
}

static bool has_lower_hash(const void *entry, uint64_t subject_hash)
{
    return (*(const struct recent_entry *const *)entry)->subject_hash < subject_hash;
}

/* Returns the position of the subject's newest event, if it has any. */
static size_t position_of(const struct state_times *times, uint64_t subject_hash)
{
    return array_lower_bound(times->entries, sizeof(struct recent_entry *), times->n, subject_hash, has_lower_hash);
}

/* Returns the name of the state that the event has given its instance, or NULL if it has left the state as it was. An
 * alert names no state, so it counts as `present` if it fits that. */
static const char *state_begun_by(const struct alert_event *event, enum instance_state present,
                                  char out[NOTICE_VALUE_MAX])
{
    if (event->kind != NOTICE_INSTANCE)
        return event->kind == kind_of_state[present] ? instance_state_name(present) : NULL;
    if (notice_detail(event, "old", out)[0] == '\0')
        return NULL;
    return notice_detail(event, "state", out);
}

uint64_t state_times_find(struct state_times *times, const struct alert_tracker *tracker, const struct instance *i)
{
    const struct recent_events *recent = &tracker->history;
    if (times->service != i->service)
        index_service(times, recent, i->service);

    uint64_t hash = recent_events_subject_hash(recent, i->service->name, i->spec->id);
    for (size_t at = position_of(times, hash); at < times->n && times->entries[at]->subject_hash == hash; at++) {
        char text[NOTICE_VALUE_MAX];
        const struct alert_event *event = &times->entries[at]->record->event;
        const char *state = state_begun_by(event, i->verdict.state, text);
        if (state == NULL)
            continue;

        bool may_lack_later = event->wall_us <= recent->dropped_us;
        if (may_lack_later || strcmp(state, instance_state_name(i->verdict.state)) != 0)
            return 0;
        return event->kind == ALERT_CRITICAL ? alert_event_onset(event) : event->wall_us;
    }
    return 0;
}
