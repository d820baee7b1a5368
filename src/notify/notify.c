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

#define WAIT_MIN_MS 1000 /* initial retry delay; doubles with each failure */
#define WAIT_MAX_MS (5 * 60 * 1000)
#define HELD_MS     30000 /* interval for rechecking alerts muted by a silence or quiet hours */
#define SETTLE_MS   6000  /* time allowed after startup for service files and imports to load */
#define LAPSE_MS    (24 * 3600 * 1000)
#define NAMES_MAX   2000 /* budget of filter and silence name comparisons per event loop iteration */

int notify_new(const struct notify_hooks *h, struct notices *notices, const char *sender, struct notify **out)
{
    struct notify *n = calloc(1, sizeof(*n));
    if (n == NULL)
        return ERR_NOMEM;
    n->hooks = *h;
    n->notices = notices;
    n->problems = notices_problems(notices);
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

static bool has_tag(const struct config_notify *c, const struct description *d)
{
    uint16_t i = 0;
    while (d != NULL && i < d->n_tags && !has_name(c->tags, c->n_tags, d->more->tags[i]))
        i++;
    return d != NULL && i < d->n_tags;
}

/* For an alert about a whole service, returns true if any of its instances has a tag in the notifier's filter. */
static bool has_service_tag(const struct notify *n, const struct config_notify *c, const struct notice *x)
{
    const struct service *s = x->subject == NULL ? notices_service(n->notices, x) : NULL;
    struct list *at = s != NULL ? s->ordered.next : NULL;
    while (s != NULL && at != &s->ordered && !has_tag(c, CONTAINER_OF(at, struct instance, link)->desc))
        at = at->next;
    return s != NULL && at != &s->ordered;
}

static bool wants_kind(const struct notify_receiver *to, enum notice_kind k)
{
    return (to->config->events & (UINT32_C(1) << k)) != 0;
}

static bool wants(const struct notify *n, const struct notify_receiver *to, const struct problem *p)
{
    const struct config_notify *c = to->config;
    const struct alert_record *r = p->newest;
    return wants_kind(to, r->notice.kind) && p->severity >= c->severity &&
           (c->n_services == 0 ||
            (r->notice.service != NULL && has_name(c->services, c->n_services, r->notice.service))) &&
           (c->n_tags == 0 || has_tag(c, r->desc) || has_service_tag(n, c, &r->notice));
}

static bool is_quiet(const struct notify *n, const struct notify_receiver *to, uint64_t wall_us)
{
    const struct config_hours *h = &to->config->quiet;
    if (h->from == h->to)
        return false;
    unsigned minute = n->hooks.minute(n->hooks.arg, wall_us);
    return h->from < h->to ? minute >= h->from && minute < h->to : minute >= h->from || minute < h->to;
}

/* ── grouping window ── */

static void look_in(struct notify_receiver *to, const struct loop_time *t, uint64_t ms)
{
    if (t->mono_ms + ms < to->look_ms)
        to->look_ms = t->mono_ms + ms;
}

/* Applies the notifier's filters and opens its grouping window if needed. Even unsent alerts are saved, because the
 * next process or leader could not rediscover an expired lease. */
static void judge(struct notify *n, struct notify_receiver *to, struct problem *p, const struct loop_time *t)
{
    p->wanted |= wants(n, to, p) ? to->bit : 0;
    bool is_news = (notify_news(n, p) & to->bit) != 0;
    if (is_news)
        look_in(to, t, to->config->group_ms);
    to->values.is_old = to->values.is_old || is_news || ((p->told | p->due) & to->bit) != 0;
}

bool notify_judge(struct notify *n, const struct loop_time *t)
{
    struct problem *p = n->judged != n->problems->n_changes ? problems_since(n->problems, n->judged) : NULL;
    for (size_t names = 0; p != NULL && names < NAMES_MAX; p = problems_next(n->problems, p)) {
        p->is_silent = silence_covers(n, p);
        p->wanted = 0;
        names += 1 + n->n_silences;
        for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
            struct notify_receiver *to = &n->notifiers[i];
            if (to->config == NULL)
                continue;
            judge(n, to, p, t);
            names += to->config->n_services + to->config->n_tags;
        }
        n->judged = p->change;
    }
    n->judged = p == NULL ? n->problems->n_changes : n->judged;
    return p == NULL;
}

static void look(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    bool is_held = false, has_new = false;
    to->look_ms = NEVER_MS;
    for (struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p)) {
        if ((notify_news(n, p) & to->bit) == 0)
            continue;
        if (!wants_kind(to, p->newest->notice.kind)) {
            p->told &= ~to->bit; /* resolved, but the notifier's `events` filter excludes this recovery */
        } else if (notify_is_held(to, p)) {
            is_held = true;
        } else {
            p->due |= to->bit;
            has_new = true;
        }
    }
    if (is_held)
        look_in(to, t, HELD_MS);
    if (has_new) {
        to->has_due = true;
        to->values.is_old = true;
        to->values.next_ms = 0;
    }
}

/* ── sending ── */

static void wait_after(struct notify_receiver *to, const struct notify_outcome *o, const struct loop_time *t)
{
    uint64_t asked_ms = (uint64_t)o->retry_after_s * 1000;
    to->wait_ms = to->wait_ms == 0 ? WAIT_MIN_MS : 2 * to->wait_ms;
    if (to->wait_ms > WAIT_MAX_MS || (o->code == ERR_BADARG && to->is_plain))
        to->wait_ms = WAIT_MAX_MS;
    to->is_plain = to->is_plain || o->code == ERR_BADARG;
    to->try_ms = t->mono_ms + (asked_ms > to->wait_ms ? asked_ms : to->wait_ms);
}

static void arm_repeat(struct notify_receiver *to, const struct loop_time *t)
{
    to->repeat_id = to->repeated = 0;
    to->repeat_ms = to->config->repeat_ms > 0 ? t->mono_ms + to->config->repeat_ms : NEVER_MS;
}

static void send_message(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    struct notify_message m;
    int code = 0;
    to->repeats = !to->has_due;
    if (notify_compose(n, to, t, &m, &code)) {
        to->on_way = m.id;
        n->hooks.send(n->hooks.arg, to->config, &m);
    } else if (code != 0) {
        wait_after(to, &(struct notify_outcome){.code = code}, t);
    } else if (to->repeats) {
        arm_repeat(to, t); /* nothing to repeat: all alerts are muted or resolved */
    } else {
        to->has_due = false;
    }
}

static void delivered(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    to->sent++;
    to->is_plain = false;
    to->wait_ms = 0;
    to->try_ms = 0;
    to->failing[0] = '\0';
    memcpy(to->missed, to->missed_on_way, sizeof(to->missed));
    if (to->repeats && to->repeated_on_way != 0) {
        to->repeated = to->repeated_on_way;
        to->repeat_id = t->wall_us;
        return;
    }
    if (to->repeats) {
        arm_repeat(to, t);
        return;
    }
    bool has_told = false;
    to->has_due = false;
    for (struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p)) {
        has_told = has_told || (p->told & to->bit) != 0;
        if ((p->sent & to->bit) != 0) {
            p->told = (p->told & ~to->bit) | (p->sent_lasts & to->bit);
            p->due &= ~to->bit;
        }
        to->has_due = to->has_due || (p->due & to->bit) != 0; /* e.g. left unsent by the previous leader */
    }
    if (!has_told)
        arm_repeat(to, t);                /* otherwise the reminder timer of the oldest alert keeps running */
    look_in(to, t, to->config->group_ms); /* pick up changes made during the delivery */
    to->values.is_old = true;
    to->values.next_ms = 0;
}

bool notify_sent(struct notify *n, const char *notifier, uint64_t message, const struct notify_outcome *o,
                 const struct loop_time *t)
{
    struct notify_receiver *to = notify_find(n, notifier);
    if (to == NULL || to->on_way != message || message == 0)
        return false;
    to->on_way = 0;
    if (o->code == 0) {
        delivered(n, to, t);
        return true;
    }
    bool is_first = to->failing[0] == '\0';
    to->failed++;
    (void)snprintf(to->failing, sizeof(to->failing), "%s", o->why[0] != '\0' ? o->why : err_meaning(o->code));
    wait_after(to, o, t);
    return is_first;
}

/* ── periodic work ── */

/* Runs one notifier's timers. Returns true after a scan of all alerts, which uses up this event loop iteration. */
static bool turn_one(struct notify *n, struct notify_receiver *to, const struct loop_time *t)
{
    if (to->config == NULL || to->on_way != 0)
        return false;
    to->is_quiet = is_quiet(n, to, t->wall_us);
    if (t->mono_ms >= to->look_ms) {
        look(n, to, t);
        return true;
    }
    if (t->mono_ms >= to->repeat_ms) {
        to->repeat_ms = NEVER_MS;
        to->repeat_id = t->wall_us;
    }
    if ((!to->has_due && to->repeat_id == 0) || t->mono_ms < to->try_ms || notify_keep_ms(to) <= t->mono_ms)
        return false;
    send_message(n, to, t);
    return true;
}

void notify_turn(struct notify *n, const struct loop_time *t)
{
    problems_forget(n->problems, t->mono_ms, LAPSE_MS);
    silences_turn(n, t);
    notices_settle(n->notices, t->mono_ms >= n->settle_ms, t->wall_us);
    bool has_time = notify_judge(n, t), is_clear = n->problems->n_unsure == 0 || t->mono_ms >= n->settle_ms;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX && is_clear && has_time; i++)
        has_time = !turn_one(n, &n->notifiers[i], t);
    if (has_time)
        (void)notify_keep(n, t);
}

uint64_t notify_next_ms(const struct notify *n)
{
    uint64_t next_ms = n->judged != n->problems->n_changes ? 0 : NEVER_MS, keeps_ms = NEVER_MS;
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        if (to->config == NULL)
            continue;
        uint64_t keep_ms = notify_keep_ms(to);
        keeps_ms = keep_ms < keeps_ms ? keep_ms : keeps_ms;
        if (to->on_way != 0)
            continue;
        uint64_t own_ms = to->look_ms < to->repeat_ms ? to->look_ms : to->repeat_ms;
        if ((to->has_due || to->repeat_id != 0) && to->try_ms < own_ms)
            own_ms = to->try_ms;
        next_ms = own_ms < next_ms ? own_ms : next_ms;
    }
    next_ms = n->problems->n_unsure > 0 && next_ms < n->settle_ms ? n->settle_ms : next_ms;
    return keeps_ms < next_ms ? keeps_ms : next_ms;
}

/* ── leadership and configuration ── */

static void forget_bits(struct notify *n, uint64_t bits, bool only_common)
{
    for (struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p)) {
        if (!only_common || p->is_common) {
            p->told &= ~bits;
            p->due &= ~bits;
        }
    }
}

void notify_lead(struct notify *n, bool is_leader, const struct loop_time *t)
{
    if (is_leader == n->is_leader)
        return;
    n->is_leader = is_leader;
    n->settle_ms = t->mono_ms + SETTLE_MS;
    n->judged = 0;
    if (!is_leader)
        forget_bits(n, UINT64_MAX, true); /* the new leader now owns the state of cluster-wide alerts */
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

static void add(struct notify *n, const struct config_notify *c, const struct loop_time *t)
{
    size_t slot = 0;
    while (n->notifiers[slot].config != NULL)
        slot++; /* a free slot exists, because there are at most CONFIG_NOTIFY_MAX sections */
    struct notify_receiver *to = &n->notifiers[slot];
    *to = (struct notify_receiver){.config = c, .bit = UINT64_C(1) << slot, .look_ms = NEVER_MS, .repeat_ms = NEVER_MS};
    memcpy(to->name, c->name, sizeof(to->name));
    memcpy(to->missed, n->problems->missed, sizeof(to->missed));
    arm_repeat(to, t);
}

void notify_configure(struct notify *n, const struct config_notify *to, size_t count, const struct loop_time *t)
{
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        struct notify_receiver *old = &n->notifiers[i];
        if (old->config == NULL)
            continue;
        const struct config_notify *next = section_of(old->name, to, count);
        bool repeats_otherwise = next != NULL && next->repeat_ms != old->config->repeat_ms;
        old->try_ms = old->wait_ms = 0; /* retry immediately, because the reload may have fixed the failure */
        old->is_plain = false;
        old->config = next;
        if (next == NULL) {
            forget_bits(n, old->bit, false);
            notify_forget(n, old);
            *old = (struct notify_receiver){.config = NULL};
        } else if (repeats_otherwise) {
            arm_repeat(old, t);
        }
    }
    for (size_t i = 0; i < count; i++)
        if (notify_find(n, to[i].name) == NULL)
            add(n, &to[i], t);
    n->judged = 0;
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
    for (struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p))
        out->waiting += ((p->due | notify_news(n, p)) & to->bit) != 0;
    return true;
}

void notify_sums(const struct notify *n, struct notify_sums *out)
{
    *out = (struct notify_sums){.sent = 0};
    for (size_t i = 0; i < CONFIG_NOTIFY_MAX; i++) {
        const struct notify_receiver *to = &n->notifiers[i];
        out->sent += to->sent;
        out->failed += to->failed;
        out->failing += to->failing[0] != '\0';
    }
    for (const struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p)) {
        out->waiting += (unsigned)__builtin_popcountll(p->due | notify_news(n, p));
        out->problems += problem_lasts(p);
    }
    for (size_t k = 0; k < NOTICE_KINDS; k++)
        out->missed += n->problems->missed[k];
}
