/* Composes one message from many alerts. It lists the most severe and oldest alerts, and counts all of them.
 *
 * The message ID is the number of the newest event, which is the same on all nodes. A retry or a new leader therefore
 * produces the same ID, and receivers can drop duplicates. A message with node-local alerts gets a node-specific ID so
 * that it is not mistaken for a duplicate. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "notify/private.h"

/* ── selecting alerts ── */

static bool should_repeat(const struct notify *n, const struct notify_receiver *to, struct alert *p)
{
    const struct alert_event *event = &p->newest->event;
    /* The alert of an expired instance is not repeated, because the operator cannot resolve it. */
    bool is_unregistered = event->service != NULL && event->subject != NULL && p->evictable.next != &p->evictable;
    return p->change > to->repeat_cursor && (p->notified & to->bit) != 0 && alert_is_active(p) && !is_unregistered &&
           notify_is_responsible(n, p) && !notify_is_muted(to, p);
}

/* Returns true if the alert must still be sent. Clears its due bit if the notifier already knows that it is active, or
 * if the notifier's `events` filter excludes its recovery. */
static bool is_still_due(const struct notify_receiver *to, struct alert *p)
{
    bool is_active = alert_is_active(p), is_notified = (p->notified & to->bit) != 0;
    if ((p->due & to->bit) == 0)
        return false;
    if ((is_active && !is_notified) ||
        (!is_active && (to->config->events & (UINT32_C(1) << p->newest->event.kind)) != 0))
        return true;
    p->due &= ~to->bit;
    if (!is_active)
        p->notified &= ~to->bit;
    return false;
}

static bool should_include(const struct notify *n, const struct notify_receiver *to, struct alert *p)
{
    return to->is_repeat ? should_repeat(n, to, p) : is_still_due(to, p);
}

/* ── building the message ── */

/* Counts distinct services. `names` is a zeroed scratch hash table whose size `cap` exceeds the number of services. */
static uint32_t count_services(const struct alert *const *all, size_t n, uint64_t *names, size_t cap)
{
    uint32_t distinct = 0;
    for (size_t i = 0; i < n; i++) {
        size_t at = all[i]->service % cap;
        while (names[at] != 0 && names[at] != all[i]->service)
            at = (at + 1) % cap;
        distinct += names[at] != all[i]->service;
        names[at] = all[i]->service;
    }
    return distinct;
}

static void count(struct notify_message *m, const struct alert_event *x)
{
    m->n_by_kind[x->kind]++;
    m->id = x->number > m->id ? x->number : m->id;
    m->severity = x->severity > m->severity ? x->severity : m->severity;
}

/* Adds dropped alerts to the counts. Their services are unknown, so notifiers with service or tag filters omit them. */
static void count_dropped(const struct notify *n, struct notify_receiver *to, struct notify_message *m)
{
    memcpy(to->dropped_in_flight, n->alerts->dropped, sizeof(to->dropped_in_flight));
    for (size_t k = 0; k < ALERT_KINDS && to->config->n_services + to->config->n_tags == 0; k++)
        m->n_by_kind[k] += to->dropped_in_flight[k] - to->dropped[k];
}

/* Alertmanager tracks and resolves each alert separately, so its messages cannot reduce alerts to a count. */
static bool lists_all(const struct config_notify *c)
{
    return c->type == CONFIG_NOTIFY_WEBHOOK && c->format == CONFIG_FORMAT_ALERTMANAGER;
}

/* Fills the message's event list, most severe first. Returns 0 or ERR_NOMEM. */
static int list_events(struct notify *n, const struct notify_receiver *to, const struct alert *const *all, size_t n_all,
                       struct notify_message *m)
{
    size_t n_listed = lists_all(to->config) || n_all < NOTIFY_LISTED ? n_all : NOTIFY_LISTED;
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
    for (size_t i = 0; to->is_minimal && i < m->n_events; i++) {
        n->listed[i].reason = "";
        n->listed[i].spec = NULL;
    }
    m->events = n->listed;
    return 0;
}

static size_t select_alerts(struct notify *n, struct notify_receiver *to, const struct alert **out,
                            struct notify_message *m)
{
    size_t n_all = 0, max = lists_all(to->config) ? NOTIFY_ALERTS : SIZE_MAX;
    bool has_local = false;
    for (struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p)) {
        p->sent &= ~to->bit;
        if (n_all == max || !should_include(n, to, p))
            continue;
        count(m, &p->newest->event);
        p->sent |= to->bit;
        p->sent_active = alert_is_active(p) ? p->sent_active | to->bit : p->sent_active & ~to->bit;
        has_local = has_local || !p->is_cluster_wide;
        out[n_all++] = p;
    }
    to->cursor_in_flight = n_all == max ? out[n_all - 1]->change : 0;
    if (to->is_repeat)
        m->id = to->repeat_id;
    if (has_local)
        m->id ^= hash_bytes(n->sender, strlen(n->sender), 0); /* other nodes may use the same number */
    return n_all;
}

bool notify_compose(struct notify *n, struct notify_receiver *to, const struct loop_time *t, struct notify_message *m,
                    int *code)
{
    size_t cap = 2 * n->alerts->by_key.len + 1;
    const struct alert **all = malloc(cap * sizeof(*all));
    uint64_t *names = calloc(cap, sizeof(*names));
    *m = (struct notify_message){
        .notifier = to->name, .sender = n->sender, .wall_us = t->wall_us, .is_repeat = to->is_repeat};
    *code = all != NULL && names != NULL ? 0 : ERR_NOMEM;
    size_t n_all = *code == 0 ? select_alerts(n, to, all, m) : 0;
    if (n_all > 0)
        *code = list_events(n, to, all, n_all, m);
    if (n_all > 0 && *code == 0) {
        m->n_services = count_services(all, n_all, names, cap);
        count_dropped(n, to, m);
    }
    free(all);
    free(names);
    return n_all > 0 && *code == 0;
}
