/* Composes one message from many alerts. It lists the most severe and oldest alerts, and counts all of them.
 *
 * The message ID is the number of the newest event, which is the same on all nodes. A retry or a new leader therefore
 * produces the same ID, and receivers can drop duplicates. A message with node-local alerts gets a node-specific ID so
 * that it is not mistaken for a duplicate. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "notify/private.h"

/* ── selecting alerts ── */

/* Returns true if the alert belongs in the next message of a reminder: it is active, the notifier has received it, this
 * node sends it, and it is not muted. Excludes the alerts of unregistered instances. */
static bool should_repeat(const struct notify *n, const struct notify_receiver *to, const struct alert *alert)
{
    if (alert->change <= to->repeat_cursor) /* An earlier message of this reminder had it. */
        return false;
    if (!alert_is_active(alert) || (alert->notified & to->bit) == 0)
        return false;
    /* The alert of an expired instance is not repeated, because the operator cannot resolve it. */
    const struct alert_event *event = &alert->newest->event;
    bool is_about_instance = event->service != NULL && event->subject != NULL;
    bool is_unregistered = !list_is_empty(&alert->evictable);
    if (is_about_instance && is_unregistered)
        return false;
    return notify_is_responsible(n, alert) && !notify_is_muted(to, alert);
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

/* Returns true if the alert belongs in the reminder or, for a regular message, if it is due. In the second case, an
 * alert that need not be sent any more first loses its `due` bit. */
static bool select_alert(const struct notify *n, const struct notify_receiver *to, struct alert *alert)
{
    if (to->is_repeat)
        return should_repeat(n, to, alert);
    if ((alert->due & to->bit) != 0)
        withdraw_if_obsolete(to, alert);
    return (alert->due & to->bit) != 0;
}

/* ── building the message ── */

/* Stores the number of distinct services among the alerts in *out. Returns 0 or ERR_NOMEM. */
static int count_services(const struct alert *const *selected, size_t n_selected, uint32_t *out)
{
    size_t cap = 2 * n_selected + 1;             /* The set stays less than half full, so probing always ends. */
    uint64_t *seen = calloc(cap, sizeof(*seen)); /* a hash set with linear probing; 0 is an empty slot */
    if (seen == NULL)
        return ERR_NOMEM;
    *out = 0;
    for (size_t i = 0; i < n_selected; i++) {
        uint64_t hash = selected[i]->service_hash;
        if (hash == 0) /* The alert is about the server. */
            continue;
        size_t slot = hash % cap;
        while (seen[slot] != 0 && seen[slot] != hash)
            slot = (slot + 1) % cap;
        if (seen[slot] == 0) {
            seen[slot] = hash;
            (*out)++;
        }
    }
    free(seen);
    return 0;
}

/* Counts an event by kind, and raises the message's ID and severity to the event's number and severity. */
static void count_event(struct notify_message *m, const struct alert_event *event)
{
    m->n_by_kind[event->kind]++;
    m->id = MAX(m->id, event->number);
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

/* Fills the message's event list, most severe first, with at most NOTIFY_LISTED events except for Alertmanager. The
 * list is stored in n->listed and replaces that of the previous message. Returns 0 or ERR_NOMEM. */
static int list_events(struct notify *n, const struct notify_receiver *to, const struct alert *const *all, size_t n_all,
                       struct notify_message *m)
{
    size_t n_listed = n_all;
    if (!is_alertmanager(to->config))
        n_listed = MIN(n_all, NOTIFY_LISTED);
    free(n->listed);
    n->listed = calloc(n_listed, sizeof(*n->listed));
    if (n->listed == NULL)
        return ERR_NOMEM;
    for (int s = SEVERITY_CRITICAL; s >= SEVERITY_INFO; s--) {
        for (size_t i = 0; i < n_all && m->n_events < n_listed; i++)
            if (all[i]->newest->event.severity == (enum alert_severity)s)
                n->listed[m->n_events++] = all[i]->newest->event;
    }
    /* After the receiver rejected a message, omit all client-supplied text except names. */
    if (to->omits_details) {
        for (size_t i = 0; i < m->n_events; i++) {
            n->listed[i].reason = "";
            n->listed[i].spec = NULL;
        }
    }
    m->events = n->listed;
    return 0;
}

/* Collects the alerts of the message in `out`, marks them as in flight, and sets the message's ID, severity and counts.
 * Returns their number. An Alertmanager message takes at most NOTIFY_ALERTS; if it is full, cursor_in_flight records
 * where it ends. */
static size_t select_alerts(struct notify *n, struct notify_receiver *to, const struct alert **out,
                            struct notify_message *m)
{
    size_t max = is_alertmanager(to->config) ? NOTIFY_ALERTS : SIZE_MAX;
    size_t n_selected = 0;
    bool has_local = false;
    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        alert->sent &= ~to->bit;
        if (n_selected == max)
            continue;
        if (!select_alert(n, to, alert))
            continue;
        count_event(m, &alert->newest->event);
        alert->sent |= to->bit;
        notify_set_bit(&alert->sent_active, to, alert_is_active(alert));
        if (!alert->is_cluster_wide)
            has_local = true;
        out[n_selected++] = alert;
    }
    to->cursor_in_flight = 0;
    if (n_selected == max) /* More alerts may follow in another message. */
        to->cursor_in_flight = out[n_selected - 1]->change;
    if (to->is_repeat)
        m->id = to->repeat_id;
    if (has_local)
        m->id ^= hash_bytes(n->sender, strlen(n->sender), 0); /* other nodes may use the same number */
    return n_selected;
}

/* Selects the alerts for the notifier, marks them as in flight, and fills in the message's events and counts.
 * `selected` is scratch space for all alerts. Returns 0, ERR_NOTFOUND if there is nothing to send, or ERR_NOMEM. */
static int fill_message(struct notify *n, struct notify_receiver *to, const struct alert **selected,
                        struct notify_message *m)
{
    size_t n_selected = select_alerts(n, to, selected, m);
    if (n_selected == 0)
        return ERR_NOTFOUND;
    int rc = list_events(n, to, selected, n_selected, m);
    if (rc != 0)
        return rc;
    rc = count_services(selected, n_selected, &m->n_services);
    if (rc != 0)
        return rc;
    count_dropped(n, to, m);
    return 0;
}

int notify_compose(struct notify *n, struct notify_receiver *to, const struct loop_time *t, struct notify_message *m)
{
    *m = (struct notify_message){
        .notifier = to->name, .sender = n->sender, .wall_us = t->wall_us, .is_repeat = to->is_repeat};
    const struct alert **selected = malloc((n->alerts->by_key.len + 1) * sizeof(*selected));
    if (selected == NULL)
        return ERR_NOMEM;
    int rc = fill_message(n, to, selected, m);
    free(selected);
    return rc;
}
