/* Notification scheduling. Each notifier has three deadlines: the end of its grouping window, its next delivery attempt
 * and its next reminder.
 *
 * A new alert opens the window. When the window closes, all unreported alerts become due and are sent as one message.
 * After delivery they are marked as notified, and their recoveries later go to the same notifiers.
 *
 * - If delivery fails, the alerts stay due and the retry reports their current state. An alert that has resolved by
 *   then is reported as a recovery, with its duration.
 * - If the receiver rejects a message (spam filter, size limit), it is resent without check output. Otherwise one
 *   client's output could block the alerts of all services.
 * - Alerts muted by quiet hours or a silence are rechecked periodically. Those still active afterwards are sent in one
 *   message.
 * - state.c handles restarts and leader changes. */
#include "notify/private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BACKOFF_MIN_MS 1000 /* initial retry delay; doubles with each failure */
#define BACKOFF_MAX_MS (5 * 60 * 1000)
#define MUTED_POLL_MS  30000 /* interval for rechecking alerts muted by a silence or quiet hours */
#define SETTLE_MS      6000  /* time allowed after startup for service files and imports to load */
#define MATCH_BUDGET   2000  /* budget of filter and silence name comparisons per event loop iteration */

int notify_new(const struct notify_callbacks *h, struct alert_tracker *tracker, const char *sender, struct notify **out)
{
    struct notify *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return ERR_NOMEM;
    n->callbacks = *h;
    n->tracker = tracker;
    n->alerts = alert_tracker_table(tracker);
    n->sender = sender;
    list_init(&n->silences);
    *out = n;
    return 0;
}

void notify_free(struct notify *n)
{
    if (n == NULL)
        return;
    silences_free(n);
    free(n->listed);
    free(n);
}

struct notify_receiver *notify_find(struct notify *n, const char *name)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        if (n->notifiers[i].config != NULL && strcmp(n->notifiers[i].name, name) == 0)
            return &n->notifiers[i];
    return NULL;
}

/* ── filters ── */

static bool has_name(char *const *list, size_t n, const char *name)
{
    size_t i = 0;
    while (i < n && !notify_matches(list[i], name))
        i++;
    return i < n;
}

static bool has_tag(const struct config_notify *c, const struct instance_spec *d)
{
    uint16_t i = 0;
    while (d != NULL && i < d->n_tags && !has_name(c->tags, c->n_tags, d->more->tags[i]))
        i++;
    return d != NULL && i < d->n_tags;
}

/* For an alert about a whole service, returns true if any of its instances has a tag in the notifier's filter. */
static bool has_service_tag(const struct notify *n, const struct config_notify *c, const struct alert_event *x)
{
    const struct service *s = x->subject == NULL ? alert_tracker_service(n->tracker, x) : NULL;
    struct list *at = s != NULL ? s->ordered.next : NULL;
    while (s != NULL && at != &s->ordered && !has_tag(c, CONTAINER_OF(at, struct instance, link)->spec))
        at = at->next;
    return s != NULL && at != &s->ordered;
}

static bool matches_kind(const struct notify_receiver *to, enum alert_kind k)
{
    return (to->config->events & (UINT32_C(1) << k)) != 0;
}

static bool matches_filters(const struct notify *n, const struct notify_receiver *to, const struct alert *p)
{
    const struct config_notify *c = to->config;
    const struct alert_record *r = p->newest;
    return matches_kind(to, r->event.kind) && p->severity >= c->severity &&
           (c->n_services == 0 ||
            (r->event.service != NULL && has_name(c->services, c->n_services, r->event.service))) &&
           (c->n_tags == 0 || has_tag(c, r->spec) || has_service_tag(n, c, &r->event));
}

static bool in_quiet_hours(const struct notify *n, const struct notify_receiver *to, uint64_t wall_us)
{
    const struct config_hours *h = &to->config->quiet;
    if (h->from == h->to)
        return false;
    unsigned minute = n->callbacks.minute(n->callbacks.arg, wall_us);
    return h->from < h->to ? minute >= h->from && minute < h->to : minute >= h->from || minute < h->to;
}

/* ── grouping window ── */

static void open_window(struct notify_receiver *to, const struct loop_time *t, uint64_t ms)
{
    if (t->mono_ms + ms < to->window_end_ms)
        to->window_end_ms = t->mono_ms + ms;
}

/* Applies the notifier's filters and opens its grouping window if needed. Even unsent alerts are saved, because the
 * next process or leader could not rediscover an expired lease. */
static void evaluate_alert(struct notify *n, struct notify_receiver *to, struct alert *p, const struct loop_time *t)
{
    p->matched |= matches_filters(n, to, p) ? to->bit : 0;
    bool is_unreported = (notify_unreported(n, p) & to->bit) != 0;
    if (is_unreported)
        open_window(to, t, to->config->group_ms);
    to->values.is_dirty = to->values.is_dirty || is_unreported || ((p->notified | p->due) & to->bit) != 0;
}

bool notify_evaluate(struct notify *n, const struct loop_time *t)
{
    struct alert *p = n->evaluated != n->alerts->n_changes ? alerts_since(n->alerts, n->evaluated) : NULL;
    for (size_t names = 0; p != NULL && names < MATCH_BUDGET; p = alerts_next(n->alerts, p)) {
        p->is_silenced = silence_covers(n, p);
        p->matched = 0;
        names += 1 + n->n_silences;
        for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
            struct notify_receiver *to = &n->notifiers[i];
            if (to->config == NULL)
                continue;
            evaluate_alert(n, to, p, t);
            names += to->config->n_services + to->config->n_tags;
        }
        n->evaluated = p->change;
    }
    n->evaluated = p == NULL ? n->alerts->n_changes : n->evaluated;
    return p == NULL;
}

static void close_window(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    bool has_muted = false, has_new = false;
    to->window_end_ms = NEVER_MS;
    for (struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p)) {
        if ((notify_unreported(n, p) & to->bit) == 0)
            continue;
        if (!matches_kind(to, p->newest->event.kind)) {
            p->notified &= ~to->bit; /* resolved, but the notifier's `events` filter excludes this recovery */
        } else if (notify_is_muted(to, p)) {
            has_muted = true;
        } else {
            p->due |= to->bit;
            has_new = true;
        }
    }
    if (has_muted)
        open_window(to, t, MUTED_POLL_MS);
    if (has_new) {
        to->has_due = true;
        to->values.is_dirty = true;
        to->values.next_ms = 0;
    }
}

/* ── sending ── */

static void back_off(struct notify_receiver *to, const struct notify_outcome *o, const struct loop_time *t)
{
    uint64_t requested_ms = (uint64_t)o->retry_after_s * 1000;
    to->backoff_ms = to->backoff_ms == 0 ? BACKOFF_MIN_MS : 2 * to->backoff_ms;
    if (to->backoff_ms > BACKOFF_MAX_MS || (o->code == ERR_BADARG && to->is_minimal))
        to->backoff_ms = BACKOFF_MAX_MS;
    to->is_minimal = to->is_minimal || o->code == ERR_BADARG;
    to->retry_ms = t->mono_ms + (requested_ms > to->backoff_ms ? requested_ms : to->backoff_ms);
}

static void arm_repeat(struct notify_receiver *to, const struct loop_time *t)
{
    to->repeat_id = to->repeat_cursor = 0;
    to->repeat_ms = to->config->repeat_ms > 0 ? t->mono_ms + to->config->repeat_ms : NEVER_MS;
}

static void send_message(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    struct notify_message m;
    int code = 0;
    to->is_repeat = !to->has_due;
    if (notify_compose(n, to, t, &m, &code)) {
        to->in_flight = m.id;
        n->callbacks.send(n->callbacks.arg, to->config, &m);
    } else if (code != 0) {
        back_off(to, &(struct notify_outcome){.code = code}, t);
    } else if (to->is_repeat) {
        arm_repeat(to, t); /* nothing to repeat: all alerts are muted or resolved */
    } else {
        to->has_due = false;
    }
}

static void handle_delivered(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    to->sent++;
    to->is_minimal = false;
    to->backoff_ms = 0;
    to->retry_ms = 0;
    to->failing[0] = '\0';
    memcpy(to->dropped, to->dropped_in_flight, sizeof(to->dropped));
    if (to->is_repeat && to->cursor_in_flight != 0) {
        to->repeat_cursor = to->cursor_in_flight;
        to->repeat_id = t->wall_us;
        return;
    }
    if (to->is_repeat) {
        arm_repeat(to, t);
        return;
    }
    bool had_notified = false;
    to->has_due = false;
    for (struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p)) {
        had_notified = had_notified || (p->notified & to->bit) != 0;
        if ((p->sent & to->bit) != 0) {
            p->notified = (p->notified & ~to->bit) | (p->sent_active & to->bit);
            p->due &= ~to->bit;
        }
        to->has_due = to->has_due || (p->due & to->bit) != 0; /* e.g. left unsent by the previous leader */
    }
    if (!had_notified)
        arm_repeat(to, t);                    /* otherwise the reminder timer of the oldest alert keeps running */
    open_window(to, t, to->config->group_ms); /* pick up changes made during the delivery */
    to->values.is_dirty = true;
    to->values.next_ms = 0;
}

bool notify_sent(struct notify *n, const char *notifier, uint64_t message, const struct notify_outcome *o,
                 const struct loop_time *t)
{
    struct notify_receiver *to = notify_find(n, notifier);
    if (to == NULL || to->in_flight != message || message == 0)
        return false;
    to->in_flight = 0;
    if (o->code == 0) {
        handle_delivered(n, to, t);
        return true;
    }
    bool is_first = to->failing[0] == '\0';
    to->failed++;
    (void)snprintf(to->failing, sizeof(to->failing), "%s", o->reason[0] != '\0' ? o->reason : err_string(o->code));
    back_off(to, o, t);
    return is_first;
}

/* ── periodic work ── */

/* Runs one notifier's timers. Returns true after a scan of all alerts, which uses up this event loop iteration. */
static bool tick_receiver(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    if (to->config == NULL || to->in_flight != 0)
        return false;
    to->is_quiet = in_quiet_hours(n, to, t->wall_us);
    if (t->mono_ms >= to->window_end_ms) {
        close_window(n, to, t);
        return true;
    }
    if (t->mono_ms >= to->repeat_ms) {
        to->repeat_ms = NEVER_MS;
        to->repeat_id = t->wall_us;
    }
    if ((!to->has_due && to->repeat_id == 0) || t->mono_ms < to->retry_ms || notify_save_ms(to) <= t->mono_ms)
        return false;
    send_message(n, to, t);
    return true;
}

void notify_tick(struct notify *n, const struct loop_time *t)
{
    alerts_expire(n->alerts, t->mono_ms, ALERT_RETENTION_MS);
    silences_tick(n, t);
    alert_tracker_verify(n->tracker, t->mono_ms >= n->settle_ms, t->wall_us);
    bool has_time = notify_evaluate(n, t), is_verified = n->alerts->n_unverified == 0 || t->mono_ms >= n->settle_ms;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX && is_verified && has_time; i++)
        has_time = !tick_receiver(n, &n->notifiers[i], t);
    if (has_time)
        (void)notify_save(n, t);
}

uint64_t notify_next_ms(const struct notify *n)
{
    uint64_t next_ms = n->evaluated != n->alerts->n_changes ? 0 : NEVER_MS, first_save_ms = NEVER_MS;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL)
            continue;
        uint64_t save_ms = notify_save_ms(to);
        first_save_ms = save_ms < first_save_ms ? save_ms : first_save_ms;
        if (to->in_flight != 0)
            continue;
        uint64_t own_ms = to->window_end_ms < to->repeat_ms ? to->window_end_ms : to->repeat_ms;
        if ((to->has_due || to->repeat_id != 0) && to->retry_ms < own_ms)
            own_ms = to->retry_ms;
        next_ms = own_ms < next_ms ? own_ms : next_ms;
    }
    next_ms = n->alerts->n_unverified > 0 && next_ms < n->settle_ms ? n->settle_ms : next_ms;
    return first_save_ms < next_ms ? first_save_ms : next_ms;
}

/* ── leadership and configuration ── */

static void clear_delivery_state(struct notify *n, uint64_t bits, bool only_cluster_wide)
{
    for (struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p)) {
        if (!only_cluster_wide || p->is_cluster_wide) {
            p->notified &= ~bits;
            p->due &= ~bits;
        }
    }
}

void notify_set_leader(struct notify *n, bool is_leader, const struct loop_time *t)
{
    if (is_leader == n->is_leader)
        return;
    n->is_leader = is_leader;
    n->settle_ms = t->mono_ms + SETTLE_MS;
    n->evaluated = 0;
    if (!is_leader)
        clear_delivery_state(n, UINT64_MAX, true); /* the new leader now owns the state of cluster-wide alerts */
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL)
            continue;
        arm_repeat(to, t);
        memset(to->values.hashes, 0, sizeof(to->values.hashes)); /* another leader may rewrite the saved state */
    }
}

static const struct config_notify *section_of(const char *name, const struct config_notify *to, size_t count)
{
    size_t i = 0;
    while (i < count && strcmp(to[i].name, name) != 0)
        i++;
    return i < count ? &to[i] : NULL;
}

static void add_receiver(struct notify *n, const struct config_notify *c, const struct loop_time *t)
{
    size_t slot = 0;
    while (n->notifiers[slot].config != NULL)
        slot++; /* a free slot exists, because there are at most CONFIG_NOTIFY_MAX sections */
    struct notify_receiver *to = &n->notifiers[slot];
    *to = (struct notify_receiver){
        .config = c, .bit = UINT64_C(1) << slot, .window_end_ms = NEVER_MS, .repeat_ms = NEVER_MS};
    memcpy(to->name, c->name, sizeof(to->name));
    memcpy(to->dropped, n->alerts->dropped, sizeof(to->dropped));
    arm_repeat(to, t);
}

void notify_configure(struct notify *n, const struct config_notify *to, size_t count, const struct loop_time *t)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *old = &n->notifiers[i];
        if (old->config == NULL)
            continue;
        const struct config_notify *next = section_of(old->name, to, count);
        bool is_repeat_changed = next != NULL && next->repeat_ms != old->config->repeat_ms;
        old->retry_ms = old->backoff_ms = 0; /* retry immediately, because the reload may have fixed the failure */
        old->is_minimal = false;
        old->config = next;
        if (next == NULL) {
            clear_delivery_state(n, old->bit, false);
            notify_delete_state(n, old);
            *old = (struct notify_receiver){.config = NULL};
        } else if (is_repeat_changed) {
            arm_repeat(old, t);
        }
    }
    for (size_t i = 0; i < count; i++)
        if (notify_find(n, to[i].name) == NULL)
            add_receiver(n, &to[i], t);
    n->evaluated = 0;
}

/* ── statistics ── */

bool notify_counts_at(const struct notify *n, size_t index, struct notify_counts *out)
{
    size_t i = 0;
    while (i < CONFIG_NOTIFY_MAX && (n->notifiers[i].config == NULL || index-- > 0))
        i++;
    if (i == CONFIG_NOTIFY_MAX)
        return false;
    const struct notify_receiver *to = &n->notifiers[i];
    *out = (struct notify_counts){.name = to->name,
                                  .sent = to->sent,
                                  .failed = to->failed,
                                  .failing = to->failing[0] != '\0' ? to->failing : NULL};
    for (struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p))
        out->waiting += ((p->due | notify_unreported(n, p)) & to->bit) != 0;
    return true;
}

void notify_totals(const struct notify *n, struct notify_totals *out)
{
    *out = (struct notify_totals){.sent = 0};
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        out->sent += to->sent;
        out->failed += to->failed;
        out->failing += to->failing[0] != '\0';
    }
    for (const struct alert *p = alerts_next(n->alerts, NULL); p != NULL; p = alerts_next(n->alerts, p)) {
        out->waiting += (unsigned)__builtin_popcountll(p->due | notify_unreported(n, p));
        out->active += alert_is_active(p);
    }
    for (size_t k = 0; k < ALERT_KINDS; k++)
        out->dropped += n->alerts->dropped[k];
}
