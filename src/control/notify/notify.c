/* Decides when alerts are sent to each notifier, including grouping, retries and reminders. Each notifier has three
 * deadlines: the end of its grouping window, its next delivery attempt and its next reminder.
 *
 * A new alert opens the window. When the window closes, all unreported alerts become due and are sent as one message.
 * After delivery they are marked as notified, and their recoveries later go to the same notifiers.
 *
 * - If delivery fails, the alerts stay due and the retry reports their current state. An alert that has resolved by
 *   then is reported as a recovery, with its duration.
 * - shortening.c shortens a message that the receiver does not take (spam filter, size limit).
 * - Alerts muted by quiet hours or a silence are rechecked periodically. Those still active afterwards are sent in one
 *   message.
 * - Sending never waits until alerts or silences stop changing, because one client could keep changing them.
 * - deferred.c retries a mail that has reached only some recipients.
 * - state.c handles restarts and changes of the sending node. */
#include "control/notify/private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/backoff.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define MUTED_POLL_MS  30000 /* interval for rechecking alerts muted by a silence or quiet hours */
#define SETTLE_MS      6000  /* time allowed after startup for service files and imports to load */
#define ROBOT_PAUSE_MS 3100  /* DingTalk and WeCom accept 20 messages a minute, and Feishu 100. */
#define MATCH_BUDGET   2000  /* budget of filter and silence name comparisons per event loop iteration */

struct notify *notify_new(const struct notify_callbacks *h, struct alert_tracker *tracker, const char *sender)
{
    struct notify *n = xcalloc(1, sizeof(*n));
    n->callbacks = *h;
    n->tracker = tracker;
    n->alerts = alert_tracker_table(tracker);
    n->sender = sender;
    n->tracker_ms = NEVER_MS;
    silences_init(n);
    return n;
}

void notify_free(struct notify *n)
{
    if (n == NULL)
        return;
    silences_free(n);
    free(n);
}

/* Returns NULL for an unknown name. */
static struct notify_receiver *notify_find(struct notify *n, const char *name)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        if (n->notifiers[i].config != NULL && strcmp(n->notifiers[i].name, name) == 0)
            return &n->notifiers[i];
    return NULL;
}

/* ── filters ── */

static bool matches_any(char *const *patterns, size_t n_patterns, const char *name)
{
    for (size_t i = 0; i < n_patterns; i++)
        if (notify_matches(patterns[i], name))
            return true;
    return false;
}

/* Returns true if the spec, which may be NULL, has a tag of the notifier's filter. */
static bool has_tag(const struct config_notify *c, const struct instance_spec *spec)
{
    if (spec == NULL)
        return false;
    for (uint16_t i = 0; i < spec->n_tags; i++)
        if (matches_any(c->tags, c->n_tags, spec->more->tags[i]))
            return true;
    return false;
}

/* For an alert about a whole service, returns true if any of its instances has a tag in the notifier's filter. Returns
 * false for any other alert, or if the service is not registered. */
static bool has_service_tag(const struct notify *n, const struct config_notify *c, const struct alert_event *event)
{
    if (event->subject != NULL)
        return false;
    const struct service *s = alert_tracker_service(n->tracker, event);
    if (s == NULL)
        return false;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
        if (has_tag(c, i->spec))
            return true;
    return false;
}

bool notify_wants_instance(void *arg, const char *service, const struct instance_spec *spec)
{
    const struct host_filter *filter = arg;
    const struct config_notify *c = filter->config;
    if (c->n_services > 0 && !matches_any(c->services, c->n_services, service))
        return false;
    return (c->n_tags == 0 || has_tag(c, spec)) && !silence_covers_service(filter->notify, service);
}

/* Returns true if the alert passes the notifier's options `events`, `severity`, `services` and `tags`. */
static bool matches_filters(const struct notify *n, struct notify_receiver *to, const struct alert *alert)
{
    const struct config_notify *c = to->config;
    const struct alert_event *event = &alert->newest->event;
    if (!notify_wants_kind(to, event->kind) || alert->severity < c->severity)
        return false;
    /* Alertmanager groups alerts itself, and routes them by the label `service`, which a host's alert lacks. */
    bool prefers_host = notify_wants_kind(to, ALERT_DEGRADED) && c->format != CONFIG_FORMAT_ALERTMANAGER;
    if (alert->host != NULL && prefers_host)
        return false;
    if (host_alert_affects(n->tracker, alert, notify_wants_instance, &(struct host_filter){n, c}))
        return true;
    if (c->n_services > 0) {
        if (event->service == NULL || !matches_any(c->services, c->n_services, event->service))
            return false;
    }
    if (c->n_tags == 0)
        return true;
    return has_tag(c, alert->newest->spec) || has_service_tag(n, c, event);
}

static bool is_within_quiet_hours(const struct notify *n, const struct notify_receiver *to, uint64_t wall_us)
{
    const struct config_hours *h = &to->config->quiet;
    if (h->from == h->to)
        return false;
    unsigned minute = n->callbacks.minute(n->callbacks.arg, wall_us);
    bool spans_midnight = h->from > h->to;
    if (spans_midnight)
        return minute >= h->from || minute < h->to;
    return minute >= h->from && minute < h->to;
}

/* ── grouping window ── */

/* Starts the grouping window, in which alerts are collected for one message, so that it ends in `ms` milliseconds. An
 * open window is only ever shortened. */
static void open_window(struct notify_receiver *to, const struct loop_time *t, uint64_t ms)
{
    if (t->mono_ms + ms < to->window_end_ms)
        to->window_end_ms = t->mono_ms + ms;
}

/* Records in the alert whether it matches the notifier's filters, and opens a grouping window if the notifier has yet
 * to receive it. Marks the notifier's saved state as out of date if the alert belongs in it. That includes unsent
 * alerts, because the next process or leader could not rediscover an expired lease. */
static void evaluate_alert(struct notify *n, struct notify_receiver *to, struct alert *alert, const struct loop_time *t)
{
    if (matches_filters(n, to, alert))
        alert->matched |= to->bit;
    bool is_unreported = (notify_unreported(n, alert) & to->bit) != 0;
    if (is_unreported)
        open_window(to, t, to->config->group_ms);
    bool is_in_saved_state = ((alert->notified | alert->due) & to->bit) != 0;
    if (is_unreported || is_in_saved_state)
        to->values.is_dirty = true;
}

/* Evaluates the alerts with change numbers in (*cursor, end], up to MATCH_BUDGET, and advances the cursor. */
static void evaluate_range(struct notify *n, uint64_t *cursor, uint64_t end, const struct loop_time *t)
{
    if (*cursor >= end)
        return;

    size_t n_comparisons = 0;
    struct alert *alert = alerts_since(n->alerts, *cursor);
    for (; alert != NULL && alert->change <= end; alert = alerts_next(n->alerts, alert)) {
        if (n_comparisons >= MATCH_BUDGET)
            return;

        alert->is_silenced = silence_covers(n, alert);
        alert->matched = 0;
        n_comparisons += 1 + n->n_patterns;

        for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
            struct notify_receiver *to = &n->notifiers[i];
            if (to->config == NULL)
                continue;
            evaluate_alert(n, to, alert, t);
            n_comparisons += to->config->n_services + to->config->n_tags;
        }

        *cursor = alert->change;
    }
    *cursor = end;
}

static bool is_sweeping(const struct notify *n)
{
    return n->swept < n->sweep_end;
}

static bool is_evaluated(const struct notify *n)
{
    return n->evaluated == n->alerts->n_changes && !is_sweeping(n) && !n->have_silences_changed;
}

bool notify_evaluate(struct notify *n, const struct loop_time *t)
{
    if (n->have_silences_changed && !is_sweeping(n)) {
        n->have_silences_changed = false;
        n->swept = 0;
        n->sweep_end = n->evaluated;
    }
    evaluate_range(n, &n->swept, n->sweep_end, t);
    evaluate_range(n, &n->evaluated, n->alerts->n_changes, t);
    return is_evaluated(n);
}

/* Ends the grouping window (group_wait): queues the alerts that the notifier has yet to receive for its next message,
 * and has that saved at once. Alerts that a silence or quiet hours mute get another window, and recoveries that the
 * `events` option excludes are discarded. */
static void close_window(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    bool has_muted = false;
    bool has_new = false, has_untried = false;
    to->window_end_ms = NEVER_MS;
    to->has_closed_window = true;

    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        if (alert->change > n->evaluated) /* Its evaluation will open the next window. */
            break;
        if ((notify_unreported(n, alert) & to->bit) == 0)
            continue;
        if (!notify_wants_kind(to, alert->newest->event.kind)) {
            alert->notified &= ~to->bit; /* resolved, but the notifier's `events` filter excludes this recovery */
        } else if (notify_is_muted(to, alert)) {
            has_muted = true;
        } else {
            has_untried |= (alert->due & to->bit) == 0;
            alert->due |= to->bit;
            has_new = true;
        }
    }

    if (has_muted)
        open_window(to, t, MUTED_POLL_MS);
    if (has_new) {
        to->has_due = true;
        notify_save_soon(to);
    }
    if (has_untried && to->shortening.is_awaiting_news) /* A robot must still have its pause. */
        to->retry_ms = MIN(to->retry_ms, t->mono_ms + ROBOT_PAUSE_MS);
}

/* ── sending ── */

/* Schedules the next attempt after a failed one: at once if it is shorter, and otherwise with exponential backoff. The
 * receiver can ask for a longer delay. */
static void schedule_retry(struct notify_receiver *to, const struct notify_outcome *o, const struct loop_time *t)
{
    uint64_t wait_ms = (uint64_t)o->retry_after_s * 1000;
    bool was_shortened = shortening_is_active(&to->shortening);
    if (!shortening_advance(&to->shortening, o)) {
        to->backoff_ms = backoff_double(to->backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
        wait_ms = MAX(wait_ms, (uint64_t)to->backoff_ms);
    }
    to->retry_ms = MAX(to->retry_ms, t->mono_ms + wait_ms);

    /* A round stays with one message. The due alerts and a reminder then take turns, so neither blocks the other. */
    bool has_reminder = to->repeat_id != 0;
    if (shortening_is_active(&to->shortening))
        to->is_reminder_next = has_reminder && to->is_repeat;
    else if (was_shortened)
        to->is_reminder_next = has_reminder && !to->is_repeat;
}

/* Ends the current reminder, if any, and schedules the next one unless repeat_interval is 0. */
static void schedule_reminder(struct notify_receiver *to, const struct loop_time *t)
{
    to->repeat_id = 0;
    to->repeat_cursor = 0;
    to->is_reminder_next = false;
    to->repeat_ms = NEVER_MS;
    if (to->config->repeat_ms > 0)
        to->repeat_ms = t->mono_ms + to->config->repeat_ms;
}

/* Starts sending the due alerts or, if there are none or it is its turn, the reminder. If the message would be empty,
 * clears has_due or schedules the next reminder instead. */
static void send_message(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    to->only_recipient = 0;
    to->is_repeat = !to->has_due || to->is_reminder_next;
    to->is_reminder_next = false;
    to->has_closed_window = false;
    if (notify_send(n, to, t))
        return;
    to->shortening = (struct shortening){0};
    if (to->is_repeat) {
        schedule_reminder(to, t); /* nothing to repeat: all alerts are muted or resolved */
    } else {
        to->has_due = false;
        to->is_reminder_next = to->repeat_id != 0;
    }
}

/* Records that the notifier now knows the alerts of the delivered message, in the state that the message showed. Also
 * starts the reminder timer after the first alert, opens a new grouping window and has the state saved. */
static void mark_notified(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    bool had_notified = false;
    to->has_due = false;
    LIST_FOR_EACH (struct alert, alert, &n->alerts->all, link) {
        if ((alert->notified & to->bit) != 0)
            had_notified = true;
        if ((alert->sent & to->bit) != 0) {
            notify_set_bit(&alert->notified, to, (alert->sent_active & to->bit) != 0);
            alert->due &= ~to->bit;
            alert->suspected &= ~to->bit;
        }
        if ((alert->due & to->bit) != 0) /* For example, the previous leader left it unsent. */
            to->has_due = true;
    }
    if (!had_notified) /* Otherwise the reminder timer of the oldest alert keeps running. */
        schedule_reminder(to, t);
    open_window(to, t, to->config->group_ms); /* Pick up changes made during the delivery. */
    notify_save_soon(to);
}

/* Counts a successful delivery and resets the retry state. Then marks the alerts of a regular message as notified, or
 * continues a reminder that has further messages, or schedules the next reminder. */
static void handle_delivered(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    to->sent++;
    to->shortening = (struct shortening){0};
    to->backoff_ms = 0;
    to->failing[0] = '\0';
    memcpy(to->dropped, to->dropped_in_flight, sizeof(to->dropped));
    if (!to->is_repeat) {
        mark_notified(n, to, t);
        to->is_reminder_next = to->repeat_id != 0;
    } else if (to->cursor_in_flight != 0) { /* The reminder continues in another message. */
        to->repeat_cursor = to->cursor_in_flight;
        to->repeat_id = t->wall_us;
    } else {
        schedule_reminder(to, t);
    }
}

bool notify_sent(struct notify *n, const char *notifier, uint64_t message, const struct notify_outcome *o,
                 const struct loop_time *t)
{
    struct notify_receiver *to = notify_find(n, notifier);
    if (to == NULL || to->in_flight != message || message == 0)
        return false;
    to->in_flight = 0;
    if (to->only_recipient != 0) {
        deferred_record(n, to, o, t);
        to->sent += o->code == 0;
        return o->code == 0;
    }

    to->retry_ms = is_robot(to->config) ? t->mono_ms + ROBOT_PAUSE_MS : 0;
    if (o->code == 0) {
        deferred_record(n, to, o, t);
        handle_delivered(n, to, t);
        return true;
    }
    bool is_first = to->failing[0] == '\0';
    to->failed++;
    const char *reason = o->reason;
    if (reason[0] == '\0')
        reason = err_string(o->code);
    CSTR_COPY(to->failing, reason);
    schedule_retry(to, o, t);
    return is_first;
}

void notify_tested(struct notify *n, const char *notifier, uint32_t rejected, const char *reason)
{
    struct notify_receiver *to = notify_find(n, notifier);
    if (to == NULL)
        return;
    to->unreached &= rejected;
    CSTR_COPY(to->unreached_reason, reason);
}

/* ── periodic work ── */

/* Returns true if alerts or a reminder are due. */
static bool has_message(const struct notify_receiver *to)
{
    return to->has_due || to->repeat_id != 0;
}

/* Runs one notifier's timers: closes its grouping window, or sends its due alerts or reminder. Returns true if it did
 * either, because both scan all alerts and so use up this event loop iteration. Does nothing during a delivery. */
static bool tick_receiver(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    if (to->config == NULL || to->in_flight != 0)
        return false;
    to->is_in_quiet_hours = is_within_quiet_hours(n, to, t->wall_us);
    if (t->mono_ms >= to->repeat_ms) {
        to->repeat_ms = NEVER_MS;
        to->repeat_id = t->wall_us;
    }

    bool may_send = has_message(to) && t->mono_ms >= to->retry_ms;
    bool must_send_first = may_send && to->has_closed_window; /* Short windows could otherwise take every turn. */
    if (t->mono_ms >= to->window_end_ms && !must_send_first) {
        close_window(n, to, t);
        return true;
    }

    if (!may_send && t->mono_ms >= to->turn_ms) {
        to->is_repeat = false;
        if (deferred_next_turn(n, to, t))
            notify_send(n, to, t);
        return true;
    }

    if (!may_send)
        return false;
    if (notify_next_save_ms(to) <= t->mono_ms) /* Save the due alerts first, so that a crash cannot lose them. */
        return false;
    send_message(n, to, t);
    return true;
}

/* Runs the notifiers' timers in turn, until one of them has scanned the alerts. */
static void tick_receivers(struct notify *n, const struct loop_time *t)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        size_t slot = (n->next_notifier + i) % CONFIG_NOTIFY_MAX;
        if (tick_receiver(n, &n->notifiers[slot], t)) {
            n->next_notifier = slot + 1;
            return;
        }
    }
}

static void tick_tracker(struct notify *n, const struct loop_time *t)
{
    uint64_t wait_ms = alert_tracker_tick(n->tracker, t->wall_us);
    if (!list_is_empty(&n->silences)) /* When one ends, a host's alert may match another notifier. */
        wait_ms = MIN(wait_ms, (uint64_t)MUTED_POLL_MS);
    n->tracker_ms = NEVER_MS;
    if (wait_ms != UINT64_MAX)
        n->tracker_ms = t->mono_ms + wait_ms;
}

/* Each call evaluates a batch of alerts, scans them for at most one notifier, and saves at most one value. */
void notify_tick(struct notify *n, const struct loop_time *t)
{
    bool has_settled = t->mono_ms >= n->settle_ms;
    alerts_expire(n->alerts, t->mono_ms, ALERT_RETENTION_MS);
    silences_tick(n, t);
    tick_tracker(n, t);
    alert_tracker_verify(n->tracker, has_settled, t->wall_us);
    alerts_trim(n->alerts);
    notify_evaluate(n, t);
    if (has_settled || list_is_empty(&n->alerts->unverified))
        tick_receivers(n, t);
    notify_save(n, t);
}

/* Returns the monotonic time at which the notifier's grouping window ends, its reminder is due or its pending message
 * may be sent, whichever is first. Returns NEVER_MS if there is none, or during a delivery. */
static uint64_t receiver_next_ms(const struct notify_receiver *to)
{
    if (to->in_flight != 0)
        return NEVER_MS;
    uint64_t next_ms = MIN(to->window_end_ms, to->repeat_ms);
    next_ms = MIN(next_ms, to->turn_ms);
    if (has_message(to))
        next_ms = MIN(next_ms, to->retry_ms);
    return next_ms;
}

uint64_t notify_next_ms(const struct notify *n)
{
    uint64_t work_ms = n->tracker_ms;
    uint64_t save_ms = NEVER_MS;
    if (!is_evaluated(n))
        work_ms = 0;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL)
            continue;
        work_ms = clock_earlier(work_ms, receiver_next_ms(to));
        save_ms = clock_earlier(save_ms, notify_next_save_ms(to));
    }
    if (!list_is_empty(&n->alerts->unverified)) /* Unverified alerts delay sending, but not saving. */
        work_ms = MAX(work_ms, n->settle_ms);
    return MIN(work_ms, save_ms);
}

/* ── leadership and configuration ── */

/* Forgets which alerts the notifiers in the mask `bits` have received and which are due for them. With
 * `only_cluster_wide`, keeps that state for the alerts that only this node sees. */
static void clear_delivery_state(struct notify *n, uint64_t bits, bool only_cluster_wide)
{
    for (struct alert *alert = alerts_next(n->alerts, NULL); alert != NULL; alert = alerts_next(n->alerts, alert)) {
        if (!only_cluster_wide || alert->is_cluster_wide) {
            alert->notified &= ~bits;
            alert->due &= ~bits;
            alert->deferred &= ~bits;
            alert->suspected &= ~bits;
        }
    }
}

void notify_join_cluster(struct notify *n)
{
    n->is_in_cluster = true;
}

void notify_set_leader(struct notify *n, bool is_leader)
{
    n->is_leader = is_leader;
}

/* Continues the grouping window of the previous sender, which began with the oldest alert that it has left unsent. A
 * new window would let an outage of almost twice its length pass without a message. */
static void inherit_window(const struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    uint64_t oldest_us = t->wall_us;
    LIST_FOR_EACH (const struct alert, alert, &n->alerts->all, link) {
        bool is_waiting = (notify_unreported(n, alert) & to->bit) != 0 && !notify_is_muted(to, alert);
        if (is_waiting && alert_is_active(alert))
            oldest_us = MIN(oldest_us, alert->newest->event.wall_us);
    }
    uint64_t waited_ms = (t->wall_us - oldest_us) / 1000;
    if (waited_ms > 0)
        open_window(to, t, to->config->group_ms - MIN(waited_ms, (uint64_t)to->config->group_ms));
}

void notify_set_sending(struct notify *n, uint64_t notifiers, const struct loop_time *t)
{
    uint64_t changed = notifiers ^ n->sending;
    if (changed == 0)
        return;
    clear_delivery_state(n, n->sending & ~notifiers, true); /* Another node now owns that of cluster-wide alerts. */
    n->sending = notifiers;
    n->settle_ms = t->mono_ms + SETTLE_MS;
    n->evaluated = 0;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL || (changed & to->bit) == 0)
            continue;
        if ((notifiers & to->bit) != 0)
            inherit_window(n, to, t);
        schedule_reminder(to, t);
        memset(to->values.hashes, 0, sizeof(to->values.hashes)); /* another node may rewrite the saved state */
    }
}

uint64_t notify_sending(const struct notify *n)
{
    return n->sending;
}

uint64_t notify_all_bits(const struct notify *n)
{
    uint64_t mask = 0;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        mask |= n->notifiers[i].bit; /* It is 0 in an unused slot. */
    return mask;
}

uint64_t notify_bit_of(const struct notify *n, const char *id)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++)
        if (strcmp(n->notifiers[i].id, id) == 0)
            return n->notifiers[i].bit;
    return 0;
}

static void format_id(const struct notify *n, const struct config_notify *c, char out[NOTIFY_NOTIFIER_ID_MAX + 1])
{
    if (n->is_in_cluster)
        snprintf(out, NOTIFY_NOTIFIER_ID_MAX + 1, "%s@%08" PRIx32, c->name, notify_config_hash(c));
    else
        snprintf(out, NOTIFY_NOTIFIER_ID_MAX + 1, "%s", c->name);
}

static const struct config_notify *section_of(const char *name, const struct config_notify *sections, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(sections[i].name, name) == 0)
            return &sections[i];
    return NULL;
}

/* Sets up a free slot for a new notifier, and schedules its first reminder. Its messages will not count the alerts that
 * were dropped before now. */
static void add_receiver(struct notify *n, const struct config_notify *c, const struct loop_time *t)
{
    size_t slot = 0;
    while (n->notifiers[slot].config != NULL)
        slot++; /* a free slot exists, because there are at most CONFIG_NOTIFY_MAX sections */
    struct notify_receiver *to = &n->notifiers[slot];
    *to = (struct notify_receiver){
        .config = c, .bit = UINT64_C(1) << slot, .window_end_ms = NEVER_MS, .repeat_ms = NEVER_MS, .turn_ms = NEVER_MS};
    memcpy(to->name, c->name, sizeof(to->name));
    format_id(n, c, to->id);
    if (n->is_in_cluster)
        n->sending &= ~to->bit;
    memcpy(to->dropped, n->alerts->dropped, sizeof(to->dropped));
    schedule_reminder(to, t);
}

/* Frees the notifier's slot, and deletes its delivery state from the alerts and, unless another node may need it, from
 * the store. */
static void remove_receiver(struct notify *n, struct notify_receiver *to)
{
    clear_delivery_state(n, to->bit, false);
    if (!n->is_in_cluster)
        notify_delete_state(n, to);
    *to = (struct notify_receiver){.config = NULL};
}

/* Switches a notifier to its reloaded section and resets its retry state. A new repeat_interval restarts the reminder
 * timer. */
static void reconfigure_receiver(struct notify *n, struct notify_receiver *to, const struct config_notify *c,
                                 const struct loop_time *t)
{
    char id[sizeof(to->id)];
    format_id(n, c, id);
    if (strcmp(id, to->id) != 0) { /* The delivery state moves to new keys. */
        strcpy(to->id, id);
        to->values = (struct notifier_values){.is_dirty = true};
    }
    bool has_new_interval = c->repeat_ms != to->config->repeat_ms;
    deferred_reconfigure(n, to, c);
    to->config = c;
    if (has_new_interval)
        schedule_reminder(to, t);
    /* Retry immediately and in full, because the reload may have fixed the failure. */
    to->retry_ms = 0;
    to->backoff_ms = 0;
    to->shortening = (struct shortening){0};
}

void notify_configure(struct notify *n, const struct config_notify *sections, size_t count, const struct loop_time *t)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL)
            continue;
        const struct config_notify *section = section_of(to->name, sections, count);
        if (section != NULL)
            reconfigure_receiver(n, to, section, t);
        else
            remove_receiver(n, to);
    }
    for (size_t i = 0; i < count; i++)
        if (notify_find(n, sections[i].name) == NULL)
            add_receiver(n, &sections[i], t);
    n->evaluated = 0;
}

/* ── settings ── */

struct event notify_setting_event(struct notify *n, enum event_type type, const char *key, const struct actor *actor)
{
    struct registry_setting *s = &n->requested.setting;
    CSTR_COPY(n->requested.key, key);
    *s = (struct registry_setting){.kind = type == EVENT_SILENCE ? SETTING_SILENCE : SETTING_DISMISSAL,
                                   .key = n->requested.key,
                                   .len = strlen(n->requested.value)};
    if (s->len > 0)
        s->value = n->requested.value;
    return (struct event){.type = type, .actor = actor, .u.setting = s};
}

void notify_apply_setting(struct notify *n, const struct registry_setting *setting, const struct loop_time *t)
{
    char value[OPAQUE_VALUE_MAX + 1] = "";
    if (setting->value != NULL && setting->len < sizeof(value))
        cstr_from_bytes(value, setting->value, setting->len);
    if (setting->kind == SETTING_DISMISSAL)
        dismissal_apply(n, value, t->wall_us);
    else if (setting->kind == SETTING_SILENCE)
        silence_restore(n, SILENCE_SAVED, setting->key, value, strlen(value));
}

/* ── statistics ── */

/* Returns the notifier at a zero-based index that skips unused slots, or NULL. */
static const struct notify_receiver *receiver_at(const struct notify *n, size_t index)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        if (n->notifiers[i].config == NULL)
            continue;
        if (index == 0)
            return &n->notifiers[i];
        index--;
    }
    return NULL;
}

/* Returns the bitmask of the notifiers that have yet to receive the alert or its recovery. */
static uint64_t waiting_receivers(const struct notify *n, const struct alert *alert)
{
    return alert->due | alert->deferred | notify_unreported(n, alert);
}

/* Returns why the notifier, or one of its recipients, cannot be reached, or NULL. */
static const char *failure_of(const struct notify_receiver *to)
{
    if (to->failing[0] != '\0')
        return to->failing;
    return to->unreached != 0 ? to->unreached_reason : NULL;
}

bool notify_counts_at(const struct notify *n, size_t index, struct notify_counts *out)
{
    const struct notify_receiver *to = receiver_at(n, index);
    if (to == NULL)
        return false;
    *out = (struct notify_counts){.name = to->name, .sent = to->sent, .failed = to->failed, .failing = failure_of(to)};
    LIST_FOR_EACH (const struct alert, alert, &n->alerts->all, link)
        if ((waiting_receivers(n, alert) & to->bit) != 0)
            out->waiting++;
    return true;
}

void notify_totals(const struct notify *n, struct notify_totals *out)
{
    *out = (struct notify_totals){.sent = 0};
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        out->sent += to->sent;
        out->failed += to->failed;
        if (failure_of(to) != NULL)
            out->failing++;
    }
    LIST_FOR_EACH (const struct alert, alert, &n->alerts->all, link) {
        out->waiting += (unsigned)__builtin_popcountll(waiting_receivers(n, alert));
        if (alert_is_active(alert) && alert->host == NULL)
            out->active++;
    }
    for (size_t k = 0; k < ALERT_KINDS; k++)
        out->dropped += n->alerts->dropped[k];
}
