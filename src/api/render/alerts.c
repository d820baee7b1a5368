/* Writes active alerts, silences and notifiers in API replies, as JSON or RESP. */
#include "base/text/cstr.h"
#include "control/alerts/alert_json.h"
#include "control/alerts/alerts.h"
#include "control/notify/notify.h"
#include "model/spec/author.h"
#include "api/render/render.h"

#define US_PER_MS 1000

static void write_alert(struct writer *w, const struct render_context *context, const struct alert *alert)
{
    struct alert_record *present = alert_present(context->alerts, alert, NULL);
    const struct alert_event *event = &present->event;
    uint64_t now_us = context->time->wall_us;
    char address[ADDRESS_TEXT_MAX];

    writer_open_map(w, NULL);
    alert_event_write(w, event);
    writer_number(w, "age_ms", now_us > alert->began_us ? (now_us - alert->began_us) / US_PER_MS : 0);
    writer_bool(w, "gone", alert_is_loss(context->alerts, alert) || host_alert_is_gone(context->alerts, alert));
    writer_bool(w, "silenced", alert->is_silenced);
    writer_text(w, "author", event->spec != NULL ? spec_author(event->spec) : NULL);
    writer_text(w, "address", event->spec != NULL ? spec_address(event->spec, address) : NULL);
    writer_close_map(w);
    alert_record_unref(present);
}

bool render_shows_alert(const struct render_context *context, const struct alert *alert, const char *pattern)
{
    const char *service = alert->newest->event.service;
    if (alert->host != NULL && strcmp(pattern, "*") == 0 && render_shows_alert(context, alert->host, pattern))
        return false;
    return alert_is_active(alert) && notify_matches(pattern, cstr_or_empty(service)) &&
           access_allows(context->client, RIGHT_READ, service);
}

size_t render_alerts(struct writer *w, const char *key, const struct render_context *context, const char *pattern,
                     size_t max)
{
    size_t n_found = 0;

    writer_open_array(w, key);
    for (int severity = SEVERITY_CRITICAL; severity >= SEVERITY_INFO; severity--) {
        const struct alert *alert = NULL;
        while ((alert = alert_tracker_next(context->alerts, alert)) != NULL) {
            int rank = alert->host != NULL ? SEVERITY_INFO : (int)alert->severity; /* Merged ones displace no other. */
            if (rank != severity || !render_shows_alert(context, alert, pattern))
                continue;
            n_found++;
            if (n_found <= max)
                write_alert(w, context, alert);
        }
    }
    writer_close_array(w);
    return n_found > max ? n_found - max : 0;
}

static void write_silence(struct writer *w, const struct notify_silence *silence, uint64_t now_us)
{
    uint64_t remaining_us = silence->until_us > now_us ? silence->until_us - now_us : 0;

    writer_open_map(w, NULL);
    writer_text(w, "service", silence->service);
    writer_number(w, "until_us", silence->until_us);
    writer_number(w, "remaining_ms", remaining_us / US_PER_MS);
    writer_text(w, "note", silence->note);
    writer_text(w, "author", silence->author);
    writer_bool(w, "saved", silence->storage != SILENCE_UNSAVED);
    writer_close_map(w);
}

/* Returns whether the pattern matches a readable service that `rollcall ls` lists. */
static bool matches_listed_service(const struct render_context *context, const char *pattern)
{
    const struct registry *registry = context->registry;
    for (const struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        if (access_allows(context->client, RIGHT_READ, s->name) && notify_matches(pattern, s->name))
            return true;

    struct alert *position = NULL;
    const struct alert_event *down;
    while ((down = alert_next_vanished(context->alerts, context->client, NULL, &position)) != NULL)
        if (notify_matches(pattern, down->service))
            return true;
    return false;
}

/* A pattern and its note may tell of other services, so it is not enough that *-db could match a name in web-*. */
static bool may_see_silence(const struct render_context *context, const char *pattern)
{
    if (access_allows(context->client, RIGHT_READ, pattern))
        return true;
    enum access_overlap overlap = access_read_overlap(context->client, pattern);
    return overlap == OVERLAP_CERTAIN || (overlap == OVERLAP_POSSIBLE && matches_listed_service(context, pattern));
}

void render_silences(struct writer *w, const char *key, const struct render_context *context)
{
    struct notify_silence silence;

    writer_open_array(w, key);
    for (size_t i = 0; context->notify != NULL && notify_silence_at(context->notify, i, &silence); i++)
        if (may_see_silence(context, silence.service))
            write_silence(w, &silence, context->time->wall_us);
    writer_close_array(w);
}

void render_notifiers(struct writer *w, const struct render_context *context)
{
    struct notify_counts notifier;

    writer_open_array(w, NULL);
    for (size_t i = 0; context->notify != NULL && notify_counts_at(context->notify, i, &notifier); i++) {
        writer_open_map(w, NULL);
        writer_text(w, "name", notifier.name);
        writer_number(w, "sent", notifier.sent);
        writer_number(w, "failed", notifier.failed);
        writer_number(w, "waiting", notifier.waiting);
        writer_text(w, "failing", notifier.failing);
        writer_close_map(w);
    }
    writer_close_array(w);
}
