#include "control/alerts/phrases.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "model/spec/attribute.h"

const struct alert_phrase alert_phrases[] = {
    {ALERT_SERVICE_DOWN, "down", "down", "is down"},
    {ALERT_SHORTAGE, "missing", "shortages", "is missing"},
    {ALERT_CRITICAL, "critical", "instances critical", "has failed"},
    {ALERT_CRASHED, "crashed", "instances crashed", "has crashed"},
    {ALERT_EXPIRED, "lease expired", "leases expired", "has not renewed its lease"},
    {ALERT_FLAPPING, "flapping", "instances flapping", "is flapping and temporarily excluded from DNS"},
    {ALERT_DEGRADED, "degraded", "server components degraded", "is degraded"},
    {ALERT_SERVICE_UP, "up again", "up again", "is up again"},
    {ALERT_PASSING, "passing again", "instances passing again", "is passing again"},
    {ALERT_REMOVED, "removed", "removed", "was removed while unhealthy"},
    {ALERT_RESTORED, "recovered", "recovered", "has recovered"},
};

const struct alert_phrase *alert_phrase_of(const struct alert_event *event)
{
    static const struct alert_phrase too_few = {ALERT_SHORTAGE, "too low", "shortages", "is too low"};
    static const struct alert_phrase gone = {ALERT_REMOVED, "removed", "removed", "is gone, and no longer monitored"};
    static const struct alert_phrase silent = {ALERT_DEGRADED, "silent", "hosts silent", "is silent"};
    if (alert_event_is_silent_host(event))
        return &silent;
    if (event->kind == ALERT_REMOVED && event->service == NULL)
        return &gone;
    if (event->kind == ALERT_SHORTAGE && strcmp(cstr_or_empty(event->subject), SHORTAGE_OF_INSTANCES) == 0)
        return &too_few;
    size_t i = 0;
    while (alert_phrases[i].kind != event->kind)
        i++;
    return &alert_phrases[i];
}

const char *alert_subject_name(const struct alert_event *event)
{
    const char *source = event->spec != NULL ? attribute_text(event->spec, ATTRIBUTE_SOURCE) : NULL;
    if (source != NULL && ascii_has_prefix(source, SOURCE_CONTAINER))
        return source;
    return event->subject;
}

bool alert_has_telling_reason(const struct alert_event *event)
{
    return event->reason[0] != '\0' && strcmp(event->reason, cstr_or_empty(alert_subject_name(event))) != 0;
}

void alert_describe(const struct alert_event *event, char *out, size_t cap)
{
    const char *sentence = alert_phrase_of(event)->sentence;
    if (alert_has_telling_reason(event))
        snprintf(out, cap, "%s %s: %s", alert_subject_name(event), sentence, event->reason);
    else
        snprintf(out, cap, "%s %s", alert_subject_name(event), sentence);
}
