#include "control/alerts/onset.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "control/alerts/notice.h"
#include "control/alerts/tracker.h"

static struct onset *find(const struct alert_tracker *tracker, const char *service, const char *id)
{
    if (tracker->onsets.len == 0) /* Each registration asks, and usually nothing fails. */
        return NULL;
    uint64_t hash = recent_events_subject_hash(&tracker->history, service, id);
    return map_entry(map_first(&tracker->onsets, hash), offsetof(struct onset, node));
}

static struct onset *set(struct alert_tracker *tracker, const char *service, const char *id, uint64_t since_us)
{
    struct onset *onset = find(tracker, service, id);
    if (onset == NULL) {
        onset = xcalloc(1, sizeof(*onset));
        map_insert(&tracker->onsets, &onset->node, recent_events_subject_hash(&tracker->history, service, id));
    }
    onset->since_us = since_us;
    return onset;
}

static void forget(struct alert_tracker *tracker, const char *service, const char *id)
{
    struct onset *onset = find(tracker, service, id);
    if (onset == NULL)
        return;
    map_remove(&tracker->onsets, &onset->node);
    free(onset);
}

/* ── instances ── */

/* A restart of a failed instance, or its suppression, does not end its failure. */
static bool prolongs_failure(enum instance_state state)
{
    return state == STATE_CRITICAL || state == STATE_STARTING || state == STATE_SUPPRESSED || state == STATE_LOST;
}

struct onset onset_follow_instance(struct alert_tracker *tracker, const struct occasion *o,
                                   const struct registry_change *x)
{
    const struct onset *known = find(tracker, o->name, o->spec->id);
    const struct onset previous = known != NULL ? *known : (struct onset){.since_us = 0};
    bool is_only_loaded = x->is_quiet && x->old_state == STATE_NONE;
    bool has_just_failed = x->new_state == STATE_CRITICAL && x->old_state != STATE_CRITICAL && !is_only_loaded;

    if (x->is_removed || !prolongs_failure(x->new_state))
        forget(tracker, o->name, o->spec->id);
    else if (has_just_failed && known == NULL)
        set(tracker, o->name, o->spec->id, o->wall_us)->was_healthy = instance_state_is_healthy(x->old_state);
    return previous;
}

/* ── services ── */

bool onset_may_be_outage(const struct service *s)
{
    return s->n_healthy == 0 && s->by_state[STATE_STARTING] + s->by_state[STATE_CRITICAL] > 0;
}

uint64_t onset_of_service(const struct alert_tracker *tracker, const struct occasion *o)
{
    const struct onset *onset = find(tracker, o->name, NULL);
    return onset != NULL ? onset->since_us : o->wall_us;
}

void onset_follow_service(struct alert_tracker *tracker, const struct occasion *o, bool is_undecided)
{
    if (is_undecided)
        set(tracker, o->name, NULL, onset_of_service(tracker, o));
    else
        forget(tracker, o->name, NULL);
}

/* ── saved events ── */

static bool tells_of_failure(const struct alert_event *saved)
{
    char state[NOTICE_VALUE_MAX];
    if (saved->kind != NOTICE_INSTANCE)
        return saved->kind == ALERT_CRITICAL || saved->kind == ALERT_FLAPPING;
    notice_detail(saved, "state", state);
    bool is_restarting = saved->since_us != 0 && strcmp(state, instance_state_name(STATE_STARTING)) == 0;
    return is_restarting || strcmp(state, instance_state_name(STATE_CRITICAL)) == 0;
}

static void recall_instance(struct alert_tracker *tracker, const struct alert_event *saved)
{
    const struct instance *i = registry_find(tracker->registry, saved->service, saved->subject);
    if (i == NULL || !prolongs_failure(i->verdict.state))
        return;
    if (tells_of_failure(saved))
        set(tracker, saved->service, saved->subject, alert_event_onset(saved))->was_healthy |= i->has_passed;
    else
        forget(tracker, saved->service, saved->subject);
}

static void recall_service(struct alert_tracker *tracker, const struct alert_event *saved)
{
    char since_us[NOTICE_VALUE_MAX];
    const struct service *s = alert_tracker_service(tracker, saved);
    bool is_silent_on_outage = saved->kind != NOTICE_INSTANCE && alert_kind_is_failure(saved->kind);
    if (s == NULL || !onset_may_be_outage(s) || is_silent_on_outage)
        return;
    if (notice_detail(saved, "down_since_us", since_us)[0] != '\0')
        set(tracker, saved->service, NULL, number_at_start(since_us));
    else
        forget(tracker, saved->service, NULL);
}

void onset_recall(struct alert_tracker *tracker, const struct alert_event *saved)
{
    if (saved->service == NULL || saved->kind == NOTICE_OVERRIDE)
        return;
    if (alert_event_is_about_instance(saved))
        recall_instance(tracker, saved);
    recall_service(tracker, saved);

    struct alert *alert = alerts_find(&tracker->alerts, saved->service, saved->subject);
    if (!is_raised(alert) || alert_kind_is_notice(saved->kind))
        return;
    uint64_t raised_us = alert->newest->event.wall_us;
    if (alert_kind_is_failure(saved->kind))
        alert->began_us = alert_event_onset(saved);
    else if (saved->wall_us < raised_us) /* The alert is about a later failure than that which has ended. */
        alert->began_us = MAX(alert->began_us, alert_event_onset(&alert->newest->event));
}

uint64_t alert_failing_since(const struct alert_tracker *tracker, const struct instance *i)
{
    const struct onset *onset = find(tracker, i->service->name, i->spec->id);
    return onset != NULL ? onset->since_us : 0;
}
