/* Composes one notification from the alerts that are due to be sent. It lists each token's most severe and oldest
 * alerts, and counts all.
 *
 * The message ID is a hash of the alerts and their event numbers, which are the same on all nodes. A retry or a new
 * leader therefore produces the same ID, and receivers can drop duplicates. A message with node-local alerts gets a
 * node-specific ID so that it is not mistaken for a duplicate. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/notify/private.h"

#define DETAIL_SLOTS_MAX 64  /* The listed events show about 256 KiB of large specs, so that a receiver accepts them. */
#define NAMES_MAX        400 /* bytes for the services of a host; they must fit into syslog and chats */
#define MAIL_NAMES_MAX   8000

/* ── selecting alerts ── */

/* Returns true if the alert belongs in the next message of a reminder: it is active, the notifier has received it, this
 * node sends it, and it is not muted. Excludes the alerts of unregistered instances. */
static bool should_repeat(const struct notify *n, const struct notify_receiver *to, const struct alert *alert)
{
    if (alert->change <= to->repeat_cursor) /* An earlier message of this reminder had it. */
        return false;
    if (alert->change > to->repeat_end) /* Otherwise changing alerts could prolong the reminder forever. */
        return false;
    if (!alert_is_active(alert) || (alert->notified & to->bit) == 0)
        return false;
    /* The alert of an expired instance is not repeated, because it may be gone for good. An instance in a crash
     * loop is unregistered only for the moment. */
    bool is_about_instance = alert_event_is_about_instance(&alert->newest->event);
    bool is_unregistered = !list_is_empty(&alert->evictable);
    if (is_about_instance && is_unregistered && !alert_is_looping(alert))
        return false;
    if (host_alert_is_gone(n->tracker, alert))
        return false;
    return (notify_responsibility(n, alert) & to->bit) != 0 && !notify_is_muted(to, alert);
}

/* Withdraws a due alert that need not be sent any more: the notifier already knows that it is active, or the notifier's
 * `events` filter excludes its recovery. */
static void withdraw_if_obsolete(const struct notify_receiver *to, struct alert *alert)
{
    if (alert_is_active(alert)) {
        if ((alert->notified & to->bit) != 0)
            alert->due &= ~to->bit;
    } else if (!notify_wants_kind(to, alert->newest->event.kind)) {
        alert->due &= ~to->bit;
        alert->notified &= ~to->bit;
    }
}

/* Returns true if the alert belongs in the reminder or the retry, or else if it is due. In the last case, an
 * alert that need not be sent any more first loses its `due` bit. */
static bool select_alert(const struct notify *n, const struct notify_receiver *to, struct alert *alert)
{
    if (to->is_repeat)
        return should_repeat(n, to, alert);
    if (to->only_recipient != 0)
        return deferred_select(n, to, alert);
    if ((alert->due & to->bit) != 0)
        withdraw_if_obsolete(to, alert);
    return (alert->due & to->bit) != 0;
}

/* ── building the message ── */

/* Returns the number of distinct services among the alerts. */
static uint32_t count_services(struct alert *const *alerts, size_t n_alerts)
{
    uint32_t n_services = 0;
    for (size_t i = 0; i < n_alerts; i++)
        if (alerts[i]->group != NULL)
            alerts[i]->group->is_counted = false;
    for (size_t i = 0; i < n_alerts; i++) {
        struct alert_group *group = alerts[i]->group;
        if (group != NULL && !group->is_counted) {
            group->is_counted = true;
            n_services++;
        }
    }
    return n_services;
}

/* Counts an event by kind, and raises the message's severity to the event's. */
static void count_event(struct notify_message *m, const struct alert_event *event)
{
    m->n_by_kind[event->kind]++;
    if (alert_event_is_silent_host(event))
        m->n_silent_hosts++;
    m->severity = MAX(m->severity, event->severity);
}

/* Adds to the message's counts the alerts that the table had no room for since the last delivery, unless the notifier
 * has a service or tag filter, because their services are unknown. Always notes the totals in to->dropped_in_flight. */
static void count_dropped(const struct notify *n, struct notify_receiver *to, struct notify_message *m)
{
    memcpy(to->dropped_in_flight, n->alerts->dropped, sizeof(to->dropped_in_flight));
    if (to->config->n_services > 0 || to->config->n_tags > 0)
        return;
    for (size_t k = 0; k < ALERT_KINDS; k++)
        m->n_by_kind[k] += to->dropped_in_flight[k] - to->dropped[k];
}

/* Returns true for an Alertmanager webhook. It tracks and resolves each alert separately, so its messages cannot reduce
 * alerts to a count. */
static bool is_alertmanager(const struct config_notify *c)
{
    return c->type == CONFIG_NOTIFY_WEBHOOK && c->format == CONFIG_FORMAT_ALERTMANAGER;
}

/* An alert in the queue that orders a message. */
struct turn {
    struct list link;
    struct alert *alert;
};

/* Orders the alerts so that their tokens take turns, each with its most severe and then its oldest alerts first. A
 * message that has room for only some of them then omits those of the token with the most. */
static void order_alerts(const struct notify *n, struct alert **alerts, size_t n_alerts)
{
    struct fair_queue queue;
    fair_init(&queue, 0, n->alerts->hash_key);
    struct turn *turns = xcalloc(n_alerts, sizeof(*turns));
    for (int severity = SEVERITY_CRITICAL; severity >= SEVERITY_INFO; severity--) {
        for (size_t i = 0; i < n_alerts; i++) {
            const struct alert_record *r = alerts[i]->newest;
            if (r->event.severity != (enum alert_severity)severity)
                continue;
            struct fair_share *share = fair_get(&queue, alert_record_token(r), NULL); /* fair_fini frees it. */
            turns[i].alert = alerts[i];
            fair_push(share, &turns[i].link);
        }
    }
    for (size_t i = 0; i < n_alerts; i++)
        alerts[i] = CONTAINER_OF(fair_pop(&queue), struct turn, link)->alert;
    free(turns);
    fair_fini(&queue);
}

/* Lists the first form->n_listed alerts in the message as they are now, and sends it. */
static void send_listed(struct notify *n, const struct notify_receiver *to, struct alert *const *all,
                        const struct shortening *form, struct notify_message *m)
{
    size_t n_listed = form->n_listed;
    struct alert_event *listed = xcalloc(n_listed, sizeof(*listed));
    struct alert_record **records = xcalloc(n_listed, sizeof(*records));

    const struct service_list_options listing = {notify_wants_instance, &(struct host_filter){n, to->config},
                                                 m->wall_us,
                                                 to->config->type == CONFIG_NOTIFY_MAIL ? MAIL_NAMES_MAX : NAMES_MAX};
    uint32_t n_detail_slots = 0;
    for (size_t i = 0; i < n_listed; i++) {
        records[i] = alert_present(n->tracker, all[i], &listing);
        const struct alert_record *r = records[i];
        listed[i] = r->event;

        bool has_large_spec = r->event.spec != NULL && r->n_slots > 1;
        if (has_large_spec) {
            n_detail_slots += r->n_slots - 1;
            if (n_detail_slots > DETAIL_SLOTS_MAX)
                listed[i].spec = NULL;
        }

        if (form->omits_details) { /* Omit all client text except names. */
            listed[i].reason = "";
            listed[i].spec = NULL;
        }
    }

    m->events = listed;
    m->n_events = n_listed;
    n->callbacks.send(n->callbacks.arg, to->config, m);

    for (size_t i = 0; i < n_listed; i++)
        alert_record_unref(records[i]);
    free(records);
    free(listed);
}

/* Collects the alerts that the notifier should receive in `out`, oldest first, and returns their number. A reminder for
 * Alertmanager takes only as many as it can list; if it is full, cursor_in_flight records where it ends. */
static size_t select_alerts(struct notify *n, struct notify_receiver *to, struct alert **out)
{
    size_t max = SIZE_MAX;
    if (to->is_repeat && is_alertmanager(to->config))
        max = to->shortening.max_alerts != 0 ? to->shortening.max_alerts : NOTIFY_ALERTS;
    if (to->repeat_cursor == 0)
        to->repeat_end = n->alerts->n_changes;
    size_t n_selected = 0;
    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        alert->sent &= ~to->bit;
        if (n_selected < max && select_alert(n, to, alert))
            out[n_selected++] = alert;
    }
    to->cursor_in_flight = 0;
    if (n_selected == max) /* More alerts may follow in another message. */
        to->cursor_in_flight = out[n_selected - 1]->change;
    return n_selected;
}

/* Marks the alerts as in flight, and sets the message's ID, severity and counts. */
static void include_alerts(const struct notify *n, const struct notify_receiver *to, struct alert *const *alerts,
                           size_t n_alerts, struct notify_message *m)
{
    bool has_local = false;
    for (size_t i = 0; i < n_alerts; i++) {
        struct alert *alert = alerts[i];
        count_event(m, &alert->newest->event);
        m->id += hash_text(alert->key, alert->newest->event.number);
        alert->sent |= to->bit;
        notify_set_bit(&alert->sent_active, to, alert_is_active(alert));
        if (!alert->is_cluster_wide)
            has_local = true;
    }
    if (to->is_repeat)
        m->id = to->repeat_id;
    if (to->only_recipient != 0) /* The others' mail had these alerts too, but perhaps with other reasons. */
        m->id += to->sent + 1;
    if (has_local)
        m->id ^= hash_text(n->sender, 0); /* other nodes may use the same number */
}

bool notify_send(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    struct alert **selected = xmalloc(n->alerts->by_key.len * sizeof(*selected));
    size_t n_selected = select_alerts(n, to, selected);
    if (n_selected == 0) {
        free(selected);
        return false;
    }
    struct notify_message m = {
        .notifier = to->name, .sender = n->sender, .wall_us = t->wall_us, .is_repeat = to->is_repeat};
    order_alerts(n, selected, n_selected);
    struct shortening *form = to->only_recipient != 0 ? &to->turn_shortening : &to->shortening;
    size_t room = is_alertmanager(to->config) ? NOTIFY_ALERTS : NOTIFY_LISTED;
    n_selected = shortening_apply(form, to, selected, n_selected, room);
    if (is_alertmanager(to->config)) /* The others stay due. */
        n_selected = form->n_listed;
    include_alerts(n, to, selected, n_selected, &m);
    m.n_services = count_services(selected, n_selected);
    if (to->only_recipient != 0)
        m.skipped = ~to->only_recipient;
    else
        count_dropped(n, to, &m);

    to->in_flight = m.id;
    send_listed(n, to, selected, form, &m);
    free(selected);
    return true;
}
