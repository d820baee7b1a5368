/* Brings an alert's event up to date for a message or a listing, which can follow it by minutes or hours. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/backoff.h"
#include "base/xalloc.h"
#include "control/alerts/phrases.h"
#include "control/alerts/tracker.h"
#include "model/registry/host.h"
#include "model/spec/attribute.h"

#define HOLD_MIN_MS 2000
#define HOLD_MAX_MS (3600 * 1000)

/* ── reasons ── */

/* Returns true if this node has seen a check of the instance fail last time. The output of a check that is recovering,
 * or has not run since a restart, explains nothing. */
static bool has_own_failure(const struct instance *i)
{
    bool has_failure = false;
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        if (c->status != CHECK_CRITICAL || i->checks->specs[k].has_tag)
            continue;
        if (c->fall == 0)
            return false;
        has_failure = true;
    }
    return has_failure;
}

const char *alert_present_failure(struct instance *i, const char *known, char out[CHECKS_REASON_MAX])
{
    if (i == NULL || i->verdict.state != STATE_CRITICAL || !has_own_failure(i))
        return known;
    return change_health_reason(&(struct registry_change){.instance = i}, out);
}

static const char *event_reason(const struct service *s, const struct alert_event *event, char out[CHECKS_REASON_MAX])
{
    if (event->kind != ALERT_CRITICAL)
        return event->reason;
    return alert_present_failure(registry_instance(s, event->subject), event->reason, out);
}

/* Describes the latest failure or loss of an instance. A last resort has no alert, so the registry is searched too. */
static void write_outage(const struct service *s, const struct alert *alert, struct buf *out)
{
    struct instance *latest = NULL;
    LIST_FOR_EACH (struct instance, i, &s->ordered, link)
        if (i->verdict.state == STATE_CRITICAL && (latest == NULL || i->revision > latest->revision))
            latest = i;

    char reason[CHECKS_REASON_MAX], text[ERR_TEXT_MAX + SOURCE_MAX];
    struct alert_event failure = {.kind = ALERT_CRITICAL};
    const struct alert_event *recorded = latest_failure(alert->group);
    if (recorded != NULL && (latest == NULL || recorded->number >= instance_event_number(latest->revision))) {
        failure = *recorded;
        failure.reason = event_reason(s, recorded, reason);
    } else if (latest != NULL) {
        failure.subject = latest->spec->id;
        failure.spec = latest->spec;
        failure.reason = alert_present_failure(latest, NULL, reason);
    }

    if (failure.reason != NULL)
        alert_describe(&failure, text, sizeof(text));
    buf_puts(out, failure.reason != NULL ? text : alert->newest->event.reason);
}

/* ── the services of a silent host ── */

struct affected_service {
    const char *name;
    uint32_t n_healthy;
};

struct census {
    const struct alert_tracker *tracker;
    const struct service_list_options *listing;
    struct buf found; /* a struct affected_service for each instance */
};

static uint32_t count_left(const struct census *census, const struct service *s)
{
    uint32_t n = 0;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        const struct host_client *client = instance_client(i);
        n += instance_is_healthy(i) &&
             (client == NULL || !host_is_in_doubt(census->tracker, client->host, census->listing->wall_us));
    }
    return n;
}

static bool note_service(void *arg, const char *service, const struct instance_spec *spec)
{
    struct census *census = arg;
    if (census->listing->is_wanted(census->listing->arg, service, spec))
        buf_append(&census->found, &(struct affected_service){.name = service}, sizeof(struct affected_service));
    return false;
}

/* The clients of a dead host fall silent one by one, and the first of them raises the alert. */
static void note_services(struct census *census, const struct alert *alert)
{
    const struct client_host *host = registry_host(census->tracker->registry, alert_event_host(&alert->newest->event));
    (void)host_alert_affects(census->tracker, alert, note_service, census);
    if (!host_is_in_doubt(census->tracker, host, census->listing->wall_us))
        return;
    LIST_FOR_EACH (const struct host_client, client, &host->clients, in_host)
        LIST_FOR_EACH (const struct kept_instance, kept, &client->instances, in_client)
            if (!instance_is_drained(kept->instance))
                note_service(census, kept->instance->service->name, kept->instance->spec);
}

static int worst_first(const void *left, const void *right)
{
    const struct affected_service *a = left, *b = right;
    if (a->n_healthy != b->n_healthy)
        return a->n_healthy < b->n_healthy ? -1 : 1;
    return strcmp(a->name, b->name);
}

static int by_name(const void *left, const void *right)
{
    return strcasecmp(((const struct affected_service *)left)->name, ((const struct affected_service *)right)->name);
}

/* Leaves one of the `n` items for each service, the worst first. Returns their number. */
static size_t rank_services(const struct census *census, struct affected_service *all, size_t n)
{
    size_t n_kept = 0;
    qsort(all, n, sizeof(*all), by_name);
    for (size_t i = 0; i < n; i++) {
        if (n_kept > 0 && by_name(&all[n_kept - 1], &all[i]) == 0)
            continue;
        const struct service *s = registry_service(census->tracker->registry, all[i].name);
        all[n_kept++] = s != NULL ? (struct affected_service){s->name, count_left(census, s)} : all[i];
    }
    qsort(all, n_kept, sizeof(*all), worst_first);
    return n_kept;
}

/* Appends "; healthy instances left: db 0, web 2". */
static void write_services(struct census *census, struct buf *out)
{
    struct affected_service *all = (void *)census->found.data;
    size_t n = census->found.len / sizeof(*all), n_omitted = 0, end = out->len + census->listing->max_bytes;
    if (n > 0)
        n = rank_services(census, all, n);
    for (size_t i = 0; i < n; i++)
        if (out->len < end)
            buf_printf(out, "%s%s %u", i > 0 ? ", " : "; healthy instances left: ", all[i].name, all[i].n_healthy);
        else
            n_omitted++;
    if (n_omitted > 0)
        buf_printf(out, " (and %zu more)", n_omitted);
}

struct alert_record *alert_present(const struct alert_tracker *tracker, const struct alert *alert,
                                   const struct service_list_options *listing)
{
    char reason[CHECKS_REASON_MAX];
    struct buf text = {0};
    struct alert_event event = alert->newest->event;
    const struct service *s = alert_tracker_service(tracker, &event);
    event.n_served = s != NULL ? s->n_chosen : 0;
    event.n_registered = s != NULL ? s->n_registered : 0;
    if (alert_is_active(alert)) /* The history or another node may have known an earlier time since. */
        event.since_us = alert->began_us;

    if (s != NULL && event.kind == ALERT_SERVICE_DOWN)
        write_outage(s, alert, &text);
    else
        buf_puts(&text, s != NULL ? event_reason(s, &event, reason) : event.reason);

    if (listing != NULL && alert_event_is_silent_host(&event)) {
        struct census census = {tracker, listing, {0}};
        note_services(&census, alert);
        write_services(&census, &text);
        buf_fini(&census.found);
    }

    event.reason = buf_cstr(&text);
    struct alert_record *r = alert_record_new(&event, alert->newest->spec);
    buf_fini(&text);
    return r;
}

const char *alert_held_reason(const struct alert_tracker *tracker, const struct alert *alert, uint64_t mono_ms)
{
    struct alert *own = alerts_find(&tracker->alerts, alert->newest->event.service, alert->newest->event.subject);
    if (own->hold_ms != 0 && mono_ms < own->held_until_ms)
        return own->held_reason;
    struct alert_record *r = alert_present(tracker, alert, NULL);
    if (own->hold_ms == 0 || strcmp(own->held_reason, r->event.reason) != 0) {
        free(own->held_reason);
        own->held_reason = xstrdup(r->event.reason);
        own->hold_ms = backoff_double(own->hold_ms, HOLD_MIN_MS, HOLD_MAX_MS);
        own->held_until_ms = mono_ms + own->hold_ms;
    }
    alert_record_unref(r);
    return own->held_reason;
}
